// Behaviour specific to the portable backend. scripts/portable.mjs runs the store, log and broker suites on it.
import fs from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { DiskChoice } from '../../src/disk/disk-backend.js';
import { Trace } from '../../src/disk/trace.js';
import { openStore } from '../../src/store/store.js';
import { temporaryDirectory, temporaryDisk } from './temporary-disk.js';
import { requireAddon } from '../requirements.js';

const BYTES = Buffer.from('0123456789');
const ROOM = { reserveBytes: 1024 };

async function tracedDisk(maxOpenFiles = 8) {
  const trace = new Trace();
  const { root, disk } = await temporaryDisk({ disk: 'portable', trace, maxOpenFiles });
  const steps = (): string[] =>
    trace
      .take()
      .filter(({ kind, directory }) => !directory && ['sync-end', 'rename', 'unlink'].includes(kind))
      .map(({ kind, path }) => `${kind} ${path}`);
  return { root, disk, trace, steps };
}

test.each<[string, DiskChoice | undefined, string]>([
  ['', undefined, 'native'],
  ['', 'auto', 'native'],
  ['', 'portable', 'portable'],
  ['auto', undefined, 'native'],
  ['portable', undefined, 'portable'],
  ['portable', 'auto', 'portable'],
  ['portable', 'native', 'native'],
])('with VARVE_DISK=%s and disk: %s a store uses the backend %s', async (variable, disk, expected) => {
  requireAddon();
  vi.stubEnv('VARVE_DISK', variable);
  const options = { create: true, journalFileBytes: 64 * 1024, reserveBytes: 0, ...(disk && { disk }) };
  const store = await openStore(await temporaryDirectory(), options);
  await store.close();
  expect(store.options.disk).toBe(expected);
});

test('a backend that does not exist is refused before anything is created', async () => {
  const path = join(await temporaryDirectory(), 'data');
  await expect(openStore(path, { create: true, disk: 'js' as never })).rejects.toThrow(/invalid disk 'js'/);
  await expect(openStore(path, { create: true, disk: 'native', temporary: true })).rejects.toThrow(/portable backend/);
  vi.stubEnv('VARVE_DISK', 'js');
  await expect(openStore(path, { create: true })).rejects.toThrow(/invalid VARVE_DISK 'js'/);
  expect(fs.existsSync(path)).toBe(false);
});

test('a temporary store never syncs, takes little space, and reopens whole on the addon', async () => {
  requireAddon();
  const root = await temporaryDirectory();
  const trace = new Trace();
  const store = await openStore(root, { create: true, temporary: true, trace });
  const log = await store.openLog('t', 0);
  // Each append takes a block of the journal, 4.3 MiB in total.
  for (let i = 0; i < 1100; i++) await log.append([{ value: `${i}` }]);
  await store.close();
  expect(trace.take().filter(({ kind }) => kind === 'sync-begin')).toEqual([]);
  const files = fs.readdirSync(root, { recursive: true, encoding: 'utf8' });
  expect(files.reduce((sum, file) => sum + fs.statSync(join(root, file)).size, 0)).toBeLessThan(4 * 2 ** 20);

  const reopened = await openStore(root, { disk: 'native', journalFileBytes: 64 * 1024, reserveBytes: 0 });
  onTestFinished(() => reopened.close());
  expect((await (await reopened.openLog('t', 0)).read(0)).records).toHaveLength(1100);
});

test('descriptors are bounded: a clean one is closed first, and a dirty one only after a sync', async () => {
  requireAddon();
  const { disk, steps } = await tracedDisk(2);
  const [a, b] = ['a', 'b'].map((name) => disk.createSegment(name, ROOM));
  a!.append(BYTES, 0, 10);
  b!.append(BYTES, 0, 5);
  await b!.sync();
  disk.createSegment('c', ROOM);
  expect(steps()).toEqual(['sync-end b']);
  expect(String(b!.view(0, 5))).toBe('01234');
  expect(steps()).toEqual(['sync-end a']);
  expect(disk.stats().openFiles).toBe(2);
});

test('a failed sync while a file descriptor is evicted fails the store', async () => {
  requireAddon();
  const { disk, trace } = await tracedDisk(1);
  const segment = disk.createSegment('a', ROOM);
  segment.append(BYTES, 0, 10);
  trace.fail({ error: 'EIO', call: 1, kinds: ['sync-begin'] });
  disk.createSegment('b', ROOM);
  await expect(segment.sync()).rejects.toMatchObject({ code: 'DISK_FAILED' });
});

test('renaming a directory syncs and closes its segments, which stay usable under the new name', async () => {
  requireAddon();
  const { root, disk, steps } = await tracedDisk();
  await disk.makeDirectory('old');
  const segment = disk.createSegment('old/a', ROOM);
  segment.append(BYTES, 0, 5);
  await disk.rename('old', 'new');
  expect(steps()).toEqual(['sync-end old/a', 'rename old']);
  expect(disk.stats().openFiles).toBe(0);
  segment.append(BYTES, 5, 10);
  expect(fs.readFileSync(join(root, 'new/a'))).toEqual(BYTES);
});

test('a deleted segment is closed without a sync, and never reads a new file of the same name', async () => {
  requireAddon();
  const { root, disk, steps } = await tracedDisk();
  const segment = disk.createSegment('a', ROOM);
  segment.append(BYTES, 0, 10);
  const view = segment.view(0, 10);
  await disk.removeFiles(['a']);
  expect([steps(), disk.stats().openFiles, view]).toEqual([['unlink a'], 0, BYTES]);
  fs.writeFileSync(join(root, 'a'), 'other bytes');
  expect([segment.view(0, 10), segment.poisoned]).toEqual([Buffer.alloc(10), true]);
});

test('a rename waits until a virus scanner has closed the file', async () => {
  requireAddon();
  const { root, disk } = await tracedDisk();
  await disk.writeFile('a', 0, BYTES);
  const rename = vi.spyOn(fs, 'renameSync');
  onTestFinished(() => rename.mockRestore());
  for (const code of ['EPERM', 'EBUSY']) {
    rename.mockImplementationOnce(() => {
      throw Object.assign(new Error(code), { code });
    });
  }
  await disk.rename('a', 'b');
  expect(fs.readFileSync(join(root, 'b'))).toEqual(BYTES);
});

test('an append that only partly fits on the disk leaves nothing behind, and the next one succeeds', async () => {
  requireAddon();
  const { root, disk } = await tracedDisk();
  const segment = disk.createSegment('a', ROOM);
  segment.append(BYTES, 0, 2);
  const write = vi.spyOn(fs, 'writeSync');
  onTestFinished(() => write.mockRestore());
  write.mockImplementationOnce(() => {
    fs.appendFileSync(join(root, 'a'), BYTES.subarray(2, 6));
    throw Object.assign(new Error('ENOSPC'), { code: 'ENOSPC' });
  });
  expect(() => segment.append(BYTES, 2, 10)).toThrow(expect.objectContaining({ code: 'DISK_FULL' }));
  expect(fs.readFileSync(join(root, 'a'), 'utf8')).toBe('01');
  expect(segment.append(BYTES, 2, 4)).toBe(2);
});

test('a view is a copy, and one of a file that was cut short poisons the segment', async () => {
  requireAddon();
  const { root, disk } = await tracedDisk();
  const segment = disk.createSegment('a', ROOM);
  segment.append(BYTES, 0, 10);
  segment.view(0, 10).fill(0);
  expect([segment.view(0, 10), segment.poisoned]).toEqual([BYTES, false]);
  fs.truncateSync(join(root, 'a'), 2);
  expect([String(segment.view(0, 4)), segment.poisoned]).toEqual(['01\0\0', true]);
});

test('a segment whose file was replaced while it had no descriptor does not modify the new file', async () => {
  const { root, disk } = await tracedDisk(1);
  const [path, aside] = [join(root, 's.log'), join(root, 'aside')];
  const segment = disk.createSegment('s.log', ROOM);
  segment.append(BYTES, 0, 10);
  disk.createSegment('other.log', ROOM);
  fs.renameSync(path, aside);
  fs.writeFileSync(path, 'another');
  for (let i = 0; i < 2; i++) expect(() => segment.append(BYTES, 0, 10)).toThrow(/s\.log is not the file/);
  expect(fs.readFileSync(path, 'utf8')).toBe('another');

  fs.renameSync(aside, path);
  segment.append(BYTES, 0, 10);
  expect(`${segment.view(0, 20)}`).toBe(`${BYTES}${BYTES}`);
});
