import { execFileSync } from 'node:child_process';
import { stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { temporaryDisk } from './temporary-disk.js';
import { requireAddon } from '../requirements.js';

const withCode = (code: string) => expect.objectContaining({ name: 'VarveError', code });
const MIB = 1024 * 1024;

const WRITERS = ['mapped', 'pwrite', 'cheaper'] as const;

test.each(WRITERS)(
  '%s: what was appended is in the views, before and after the segment grows over them',
  async (writer) => {
    const { disk } = await temporaryDisk();
    const segment = disk.createSegment('s.log', { reserveBytes: 8 * MIB, writer });
    expect(segment.append(Buffer.from('..hello..'), 2, 7)).toBe(0);
    const hello = segment.view(0, 5);
    expect(hello.toString()).toBe('hello');
    const large = Buffer.alloc(5 * MIB, 'abc');
    expect(segment.append(large, 0, large.length)).toBe(5);
    expect(segment.size).toBe(5 + large.length);
    expect(hello.toString()).toBe('hello');
    expect(segment.view(5, large.length).equals(large)).toBe(true);
  },
);

test.each(WRITERS)(
  '%s: any sequence of appends reads back as their concatenation, also after a trimming reopen',
  async (writer) => {
    const { disk } = await temporaryDisk();
    let number = 0;
    const appends = fc.array(fc.uint8Array({ minLength: 1, maxLength: 70_000 }), { minLength: 1, maxLength: 12 });
    await fc.assert(
      fc.asyncProperty(appends, fc.double({ min: 0, max: 1, noNaN: true }), async (pieces, fraction) => {
        const path = `${number++}.log`;
        const options = { reserveBytes: MIB, writer };
        const segment = disk.createSegment(path, options);
        for (const piece of pieces) segment.append(piece, 0, piece.length);
        const all = Buffer.concat(pieces);
        expect(segment.view(0, segment.size).equals(all)).toBe(true);
        await segment.sync();
        segment.close();

        const size = Math.floor(all.length * fraction);
        const again = disk.openSegment(path, { ...options, writable: true, size });
        expect(again.size).toBe(size);
        const last = pieces.at(-1)!;
        expect(again.append(last, 0, last.length)).toBe(size);
        const expected = Buffer.concat([all.subarray(0, size), last]);
        expect(again.view(0, again.size).equals(expected)).toBe(true);
        again.close();
        // The file holds the appended bytes, followed only by the zeros of the last preallocated chunk.
        const stored = (await disk.readFile(path))!;
        expect(stored.subarray(0, expected.length).equals(expected)).toBe(true);
        expect(stored.subarray(expected.length).every((byte) => byte === 0)).toBe(true);
        await disk.removeFiles([path]);
      }),
      { numRuns: 40 },
    );
  },
);

test('a read-only segment is as long as its file, and refuses appends', async () => {
  const { disk } = await temporaryDisk();
  await disk.writeFile('s.log', 0, Buffer.from('stored'));
  const segment = disk.openSegment('s.log', { reserveBytes: MIB, writable: false });
  expect(segment.size).toBe(6);
  expect(segment.view(1, 3).toString()).toBe('tor');
  expect(() => segment.append(Buffer.from('x'), 0, 1)).toThrow(withCode('INVARIANT_BROKEN'));
  await disk.writeFile('empty.log', 0, Buffer.alloc(0));
  const empty = disk.openSegment('empty.log', { reserveBytes: MIB, writable: false });
  expect(empty.view(0, 0).length).toBe(0);
});

test('views outside the stored bytes are refused', async () => {
  const { disk } = await temporaryDisk();
  const segment = disk.createSegment('s.log', { reserveBytes: MIB });
  segment.append(Buffer.alloc(10), 0, 10);
  for (const [position, length] of [
    [0, 11],
    [10, 1],
    [-1, 2],
    [0, -1],
    [Number.NaN, 1],
  ] as const) {
    expect(() => segment.view(position, length)).toThrow(withCode('INVALID_ARGUMENT'));
  }
  expect(segment.view(10, 0).length).toBe(0);
});

test('an append outside its source or beyond the reservation is refused and changes nothing', async () => {
  const { disk } = await temporaryDisk();
  const segment = disk.createSegment('s.log', { reserveBytes: 100 });
  const source = Buffer.alloc(200);
  expect(() => segment.append(source, 0, 201)).toThrow(withCode('INVALID_ARGUMENT'));
  expect(() => segment.append(source, 5, 4)).toThrow(withCode('INVALID_ARGUMENT'));
  expect(() => segment.append(source, 0, 101)).toThrow(withCode('INVARIANT_BROKEN'));
  expect(segment.size).toBe(0);
  expect(segment.append(source, 0, 100)).toBe(0);
  expect(() => segment.append(source, 0, 1)).toThrow(withCode('INVARIANT_BROKEN'));
});

test('a closed segment refuses every call, but existing views stay valid', async () => {
  const { root, disk } = await temporaryDisk();
  const segment = disk.createSegment('s.log', { reserveBytes: MIB });
  segment.append(Buffer.from('kept'), 0, 4);
  const view = segment.view(0, 4);
  segment.close();
  segment.close();
  segment.prepare(1000);
  expect(() => segment.append(Buffer.from('x'), 0, 1)).toThrow(withCode('CLOSED'));
  expect(() => segment.view(0, 1)).toThrow(withCode('CLOSED'));
  await expect(segment.sync()).rejects.toThrow(withCode('CLOSED'));
  await disk.removeFiles(['s.log']);
  await disk.close();
  expect(view.toString(), root).toBe('kept');
});

test.each(WRITERS)('%s: preallocation has no visible effect', async (writer) => {
  const { disk } = await temporaryDisk({ maxOpenFiles: 1 });
  const segment = disk.createSegment('s.log', { reserveBytes: 4 * MIB, writer });
  const expected: Buffer[] = [];
  for (let i = 0; i < 300; i++) {
    segment.prepare(i * 10_000);
    const piece = Buffer.alloc(10_000, i);
    segment.append(piece, 0, piece.length);
    expected.push(piece);
  }
  await segment.sync();
  expect(segment.view(0, segment.size).equals(Buffer.concat(expected))).toBe(true);
});

test('touch() resolves once the range is loaded into memory, and changes no bytes', async () => {
  const { disk } = await temporaryDisk();
  await disk.writeFile('s.log', 0, Buffer.alloc(5 * MIB, 'abc'));
  const segment = disk.openSegment('s.log', { reserveBytes: 5 * MIB, writable: false });
  await Promise.all([segment.touch(0, segment.size), segment.touch(1, 1), segment.touch(segment.size, 0)]);
  expect(segment.poisoned).toBe(false);
  expect(segment.view(0, segment.size).equals(Buffer.alloc(5 * MIB, 'abc'))).toBe(true);
  await expect(segment.touch(1, segment.size)).rejects.toThrow(withCode('INVALID_ARGUMENT'));
  segment.close();
  await expect(segment.touch(0, 1)).rejects.toThrow(withCode('CLOSED'));
});

test('touching lost pages poisons the segment instead of killing the process', async () => {
  requireAddon();
  const { root, disk } = await temporaryDisk();
  const segment = disk.createSegment('s.log', { reserveBytes: MIB });
  segment.append(Buffer.alloc(200_000, 7), 0, 200_000);
  await segment.touch(0, 200_000);
  expect(segment.poisoned).toBe(false);
  await truncate(join(root, 's.log'), 4096);
  await segment.touch(0, 4096);
  expect(segment.poisoned).toBe(false);
  await segment.touch(0, 200_000);
  expect(segment.poisoned).toBe(true);
});

test('closing the disk settles every pending touch', async () => {
  const { disk } = await temporaryDisk();
  await disk.writeFile('s.log', 0, Buffer.alloc(5 * MIB, 1));
  const segment = disk.openSegment('s.log', { reserveBytes: 5 * MIB, writable: false });
  const touches = Array.from({ length: 100 }, () => segment.touch(0, segment.size));
  const settled = Promise.allSettled(touches);
  await disk.close();
  for (const touch of await settled) {
    if (touch.status === 'rejected') expect(touch.reason).toEqual(withCode('CLOSED'));
  }
});

test('a page lost under a view reads as zeros and poisons the segment, and the process lives', async () => {
  requireAddon();
  const { root, disk } = await temporaryDisk();
  const segment = disk.createSegment('s.log', { reserveBytes: MIB });
  segment.append(Buffer.alloc(200_000, 7), 0, 200_000);
  const view = segment.view(0, 200_000);
  expect(segment.poisoned).toBe(false);
  await truncate(join(root, 's.log'), 0);
  expect(view[150_000]).toBe(0);
  expect(segment.poisoned).toBe(true);
  expect(() => segment.append(Buffer.alloc(10), 0, 10)).toThrow(withCode('DISK_FAILED'));
});

test.each(WRITERS)('%s: a finished segment frees exactly the space allocated after its data', async (writer) => {
  requireAddon();
  const { disk, root } = await temporaryDisk();
  const segment = disk.createSegment('s.log', { reserveBytes: 64 * MIB, writer });
  const bytes = Buffer.alloc(100_001, 'abc');
  for (let i = 0; i < 60; i++) segment.append(bytes, 0, bytes.length);
  segment.view(0, 4 * MIB);
  const view = segment.view(0, segment.size);
  const before = await stat(join(root, 's.log'));
  expect(before.blocks * 512).toBeGreaterThanOrEqual(before.size);
  expect(before.size).toBeGreaterThan(segment.size + MIB);
  segment.prepare(8 * MIB);
  await segment.releaseTail();
  const after = await stat(join(root, 's.log'));
  expect(after.size).toBeGreaterThanOrEqual(before.size);
  expect(after.blocks * 512).toBeGreaterThanOrEqual(segment.size);
  expect(after.blocks * 512).toBeLessThan(segment.size + 128 * 1024);
  expect(view.equals(Buffer.concat(Array.from({ length: 60 }, () => bytes)))).toBe(true);
  expect(view.buffer.byteLength).toBeGreaterThan(view.length + MIB);
  // The view's buffer extends into the freed range, which must still be readable, as zeros.
  expect(new Uint8Array(view.buffer, view.length).every((byte) => byte === 0)).toBe(true);
  expect(() => segment.append(bytes, 0, 1)).toThrow(withCode('INVARIANT_BROKEN'));
  await segment.sync();
  const stored = (await disk.readFile('s.log'))!;
  expect(stored.subarray(0, segment.size).equals(view)).toBe(true);
});

test.each(WRITERS)('%s: an active segment gives up its preallocated space, and allocates it again', async (writer) => {
  requireAddon();
  const { disk, root } = await temporaryDisk();
  const segment = disk.createSegment('s.log', { reserveBytes: 64 * MIB, writer });
  const heldBytes = async () => (await stat(join(root, 's.log'))).blocks * 512;
  const pieces = [];
  const append = (count, bytes) => {
    for (let i = 0; i < count; i++) {
      pieces.push(Buffer.alloc(bytes, `${pieces.length},`));
      segment.append(pieces.at(-1), 0, bytes);
    }
  };
  append(60, 100_001);
  const view = segment.view(0, segment.size);
  expect(await heldBytes()).toBeGreaterThan(segment.size + MIB);
  expect([segment.releaseAhead(), segment.releaseAhead()]).toEqual([true, false]);
  expect(await heldBytes()).toBeLessThan(segment.size + 192 * 1024);
  expect(disk.stats().mappedBytes).toBeLessThan(segment.size + 192 * 1024);
  // The background thread preallocates and prefaults meanwhile.
  for (let round = 0; round < 200; round++) {
    segment.prepare(2 * MIB);
    append(8, round % 2 === 0 ? 301 : 20_001);
    segment.releaseAhead();
  }
  await segment.sync();
  const whole = Buffer.concat(pieces);
  expect(view.equals(whole.subarray(0, view.length))).toBe(true);
  expect(segment.view(0, segment.size).equals(whole)).toBe(true);
  expect((await disk.readFile('s.log')).subarray(0, segment.size).equals(whole)).toBe(true);
});

test('preallocated space that was kept for live views is not freed', async () => {
  const { disk, root } = await temporaryDisk();
  const bytes = Buffer.alloc(MIB, 'x');
  const segment = disk.createSegment('s.log', { reserveBytes: 4 * MIB });
  segment.append(bytes, 0, MIB);
  const view = segment.view(0, MIB);
  await segment.sync();
  segment.close();
  const again = disk.openSegment('s.log', { reserveBytes: 4 * MIB, size: 10, writable: true, keepTail: true });
  again.append(Buffer.from('x'), 0, 1);
  again.prepare(3 * MIB);
  await expect.poll(async () => (await stat(join(root, 's.log'))).size).toBeGreaterThan(3 * MIB);
  // Only the space after the kept tail is freed.
  expect(again.releaseAhead()).toBe(true);
  expect((await stat(join(root, 's.log'))).blocks * 512).toBeLessThan(2 * MIB);
  await again.releaseTail();
  expect(view.equals(bytes)).toBe(true);
  expect((await stat(join(root, 's.log'))).blocks * 512).toBeGreaterThanOrEqual(MIB);
});

test('an exact touch reads nothing ahead, also in the middle of a scan', async ({ skip }) => {
  const { root, disk } = await temporaryDisk();
  await disk.writeFile('s.log', 0, Buffer.alloc(32 * MIB, 1));
  execFileSync('dd', [`if=${join(root, 's.log')}`, 'iflag=nocache', 'count=0', 'status=none']);
  const segment = disk.openSegment('s.log', { reserveBytes: 32 * MIB, writable: false });
  if (segment.isCached?.(0, 1) !== false) skip('this file system keeps its files in memory');
  await segment.touch(0, 3 * MIB);
  for (let at = 3 * MIB; at < 30 * MIB; at += MIB) await segment.touch(at, MIB, true);
  expect(segment.isCached(30 * MIB, 1)).toBe(false);
});
