// The store reports each kind of resource shortage correctly, and recovers from it automatically.
import { execFile } from 'node:child_process';
import { existsSync, readdirSync, statfsSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import timers from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Trace } from '../../src/disk/trace.js';
import { openStore } from '../../src/store/store.js';
import { Table } from '../../src/table/main.js';
import { copyFiles } from '../log/crash-image.js';
import { noSmallDisk, smallDisk } from '../disk/small-disk.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { requireAddon } from '../requirements.js';

const MIB = 2 ** 20;
const WAIT = { timeout: 60_000 };
const value = Buffer.alloc(600_000, 'v');

async function openFilled(path: string, trace?: Trace) {
  const store = await openStore(path, {
    create: true,
    journalFileBytes: MIB,
    directFlushBytes: 0,
    ...(trace && { trace }),
  });
  onTestFinished(() => store.close().catch(() => {}));
  const log = await store.openLog('t', 0, { segmentBytes: MIB });
  for (let i = 0; i < 8; i++) await log.append([{ value }]);
  return { store, log };
}

test('a directory sync waits for a file descriptor however long it takes, but not beyond close()', async () => {
  requireAddon();
  // The waits for a file descriptor run 50 times as fast.
  const sleep = timers.setTimeout;
  const hurried = vi.spyOn(timers, 'setTimeout').mockImplementation((ms, ...rest) => sleep(ms / 50, ...rest));
  syncBuiltinESMExports();
  onTestFinished(() => {
    hurried.mockRestore();
    syncBuiltinESMExports();
  });
  const trace = new Trace();
  const { store, log } = await openFilled(temporaryDirectory({ onDisk: false }), trace);
  const starve = () => trace.fail({ error: 'EMFILE', call: 1, repeat: true, kinds: ['sync-begin'], path: 't-0' });
  await store.checkpoint();
  starve();
  const deleting = log.deleteBefore(2);
  // Other calls give up after 200 attempts.
  await expect.poll(() => trace.injected, WAIT).toBeGreaterThan(250);
  expect([store.failed, store.stats().shortage]).toEqual([undefined, 'descriptors']);
  trace.heal();
  await deleting;
  await store.whenSpace();
  expect(store.stats()).toMatchObject({ full: false, shortage: undefined });

  starve();
  const stuck = log.deleteBefore(4).catch((error) => error);
  await expect.poll(() => store.stats().shortage, WAIT).toBe('descriptors');
  await store.close().catch(() => {});
  expect((await stuck).message).toContain('ulimit -n');
});

test('a journal that lacks a file descriptor reports that shortage, and does not release the disk reserve', async () => {
  requireAddon();
  const trace = new Trace();
  const path = temporaryDirectory({ onDisk: false });
  const { store, log } = await openFilled(path, trace);
  trace.fail({ error: 'EMFILE', call: 1, repeat: true, kinds: ['create', 'open'], path: '.wal' });
  const fillUp = async () => {
    for (let i = 0; i < 100; i++) await log.append([{ value: value.subarray(0, 100_000) }]);
  };
  await expect(fillUp()).rejects.toMatchObject({
    code: 'DISK_FULL',
    message: expect.stringContaining('out of file descriptors'),
  });
  expect([store.stats().shortage, existsSync(join(path, 'reserve'))]).toEqual(['descriptors', true]);
  trace.heal();
  await store.whenSpace();
  await log.append([{ value }]);
});

test.each(['native', 'portable'])(
  'a %s journal lengthens its file while it has no descriptor, and each length is synced before a group needs it',
  async (disk) => {
    if (disk === 'native') requireAddon();
    const trace = new Trace();
    const path = temporaryDirectory({ onDisk: false });
    const store = await openStore(path, { create: true, disk, directFlushBytes: 0, trace });
    onTestFinished(() => store.close());
    const log = await store.openLog('t', 0);
    trace.fail({ error: 'EMFILE', call: 1, repeat: true, kinds: ['create', 'open'], path: '.wal' });
    trace.take();
    for (let i = 0; i < 20; i++) await log.append([{ value: value.subarray(0, 100_000) }]);
    const events = trace.take();
    expect(readdirSync(join(path, 'journal'))).toHaveLength(1);
    let [writtenTo, syncedTo] = [256 * 1024, 256 * 1024];
    const groupEnds = [];
    for (const { kind, position, length, bytes } of events.filter((event) => event.path?.endsWith('.wal'))) {
      if (kind === 'sync-end') syncedTo = writtenTo;
      if (kind !== 'write') continue;
      writtenTo = Math.max(writtenTo, position + length);
      if (bytes?.some((byte) => byte !== 0)) groupEnds.push(position + length < syncedTo);
    }
    expect(groupEnds).toEqual(Array(20).fill(true));
    await using recovered = await openStore(copyFiles(path));
    expect((await recovered.openLog('t', 0)).end).toBe(20);
    trace.heal();
  },
);

test('a local table takes puts and deletions while no file can be created', async () => {
  requireAddon();
  const trace = new Trace();
  const table = new Table({
    directory: temporaryDirectory({ onDisk: false }),
    valueEncoding: 'buffer',
    store: { trace },
  });
  onTestFinished(() => table.close());
  await table.put('first', value);
  // A segment can always be opened again, with the descriptor that it has just given up.
  trace.fail({ error: 'EMFILE', call: 1, repeat: true, kinds: ['create'] });
  onTestFinished(() => trace.heal());
  // Small values go through the journal. These are more than a growing segment holds, and than the journal's planned size.
  for (let i = 0; i < 200; i++) await table.put(`${i}`, value.subarray(0, 50_000));
  await table.del('first');
  await table.clear();
  expect(await table.keys().all()).toEqual([]);
});

test.skipIf(noSmallDisk)(
  'deleted segments free their space on a disk that is not full; held views stay valid',
  async () => {
    const path = await smallDisk(64 * MIB);
    const { store, log } = await openFilled(path);
    const held = (await log.read(0)).records[0]!.value!;
    for (let offset = 1; offset < 8; offset++) await log.read(offset);
    await store.checkpoint();
    const freeBytes = () => statfsSync(path).bavail * statfsSync(path).bsize;
    const before = freeBytes();
    await log.deleteBefore(7);
    await expect.poll(() => freeBytes() - before, WAIT).toBeGreaterThan(4 * value.length);
    await expect.poll(() => store.stats().segments.pinnedDeletedBytes, WAIT).toBeLessThan(2 * value.length);
    expect(held.equals(value)).toBe(true);
  },
);

test('a process that is out of address space reports that shortage, and continues', async () => {
  requireAddon();
  const child = fileURLToPath(new URL('address-space-child.mjs', import.meta.url));
  const { stdout } = await promisify(execFile)(process.execPath, [child, temporaryDirectory({ onDisk: false })]);
  expect(JSON.parse(stdout)).toEqual({
    refusals: [['DISK_FULL', 'address-space', true]],
    values: Array.from({ length: 8 }, (_, i) => `${i}`),
  });
});
