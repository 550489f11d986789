// Opening and closing on a full disk, and the disk reserve.
import { mkdirSync, readdirSync, statSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test, vi } from 'vitest';
import { bootId } from '../../src/disk/boot-id.js';
import { openDisk } from '../../src/disk/native-disk.js';
import { Trace } from '../../src/disk/trace.js';
import { DiskSpace } from '../../src/store/disk-space.js';
import { Store } from '../../src/store/partition-store.js';
import { systemEnvironment as environment } from '../../src/system/environment.js';
import { TwinDisk } from '../../torture/twin/twin-disk.js';
import { TwinFileSystem } from '../../torture/twin/twin-file-system.js';
import { PromptScheduler } from '../../torture/twin/twin-schedulers.js';
import { batchOf, TestCluster } from '../cluster/harness.js';
import { leave, noSmallDisk, smallDisk } from '../disk/small-disk.js';
import { powerCutImage, temporaryDirectory } from '../log/crash-image.js';
import { Faults, openFailing } from '../log/failing-disk.js';
import { withFreeBytes } from '../log/free-bytes.js';
import { openStore } from './small-store.js';
import { requireAddon } from '../requirements.js';
import { keepPreallocation } from './kept-preallocation.js';

// A journal without space for its next file waits. Regression: closing waited for that journal for ever, so a node hung on
// SIGTERM.
describe('close on a full disk', () => {
  const KIB = 1024;
  /** Large enough that no checkpoint comes early, and leaves spare journal files. */
  const DISK_BYTES = 24_576 * KIB;
  /** No reserve, which would provide space, and no direct flush, which would not need journal space. */
  const JOURNAL = { journalFileBytes: 64 * KIB, reserveBytes: 0, directFlushBytes: 0 };
  const OPTIONS = { ...JOURNAL, create: true, checkpointIntervalMs: 3_600_000 };
  const VALUE = 'x'.repeat(20 * KIB);
  /** More appends than fit in the current journal file and the next two. */
  const COUNT = 16;

  /** The next journal file is allocated in the background. Without it, even the first append on the full disk may wait. */
  async function untilNextFile(directory, { fileRolls }) {
    const file = join(directory, 'journal', `${String(fileRolls + 2).padStart(20, '0')}.wal`);
    await expect.poll(() => statSync(file).size).toBe(JOURNAL.journalFileBytes);
  }

  test.skipIf(noSmallDisk)('a store closes while its journal waits for space, and reports what was lost', async () => {
    keepPreallocation();
    const path = await smallDisk(DISK_BYTES);
    const store = await openStore(path, OPTIONS);
    const log = await store.openLog('t', 0);
    // Grow the segment until its preallocated space covers the appends below.
    while (log.end < 50) await log.append([{ value: VALUE }]);
    await untilNextFile(path, store.stats().journal);
    await leave(path, 16 * KIB);
    const appends = Array.from({ length: COUNT }, () => log.append([{ value: VALUE }]));
    const settled = Promise.allSettled(appends);
    await appends[0];
    await expect(store.close()).rejects.toMatchObject({ code: 'DISK_FAILED', cause: { code: 'DISK_FULL' } });
    const results = await settled;
    const acknowledged = results.filter(({ status }) => status === 'fulfilled').length;
    expect(acknowledged).toBeLessThan(COUNT);
    for (const result of results.slice(acknowledged)) {
      expect(result).toMatchObject({ status: 'rejected', reason: { name: 'VarveError', code: 'DISK_FAILED' } });
    }

    await rm(join(path, 'ballast'));
    const again = await openStore(path, OPTIONS);
    const found = await again.openLog('t', 0);
    expect(found.recovery.clean).toBe(false);
    expect(found.recovery.damaged).toEqual([]);
    expect(found.end).toBeGreaterThanOrEqual(50 + acknowledged);
    await again.close();
  });

  test.skipIf(noSmallDisk)('a node stops while its journal waits for space', async () => {
    keepPreallocation();
    const dataDirectory = join(await smallDisk(DISK_BYTES), 'node');
    const cluster = await TestCluster.start(1, { dataDirectory, store: JOURNAL });
    const client = await cluster.client(await cluster.leader());
    for (let i = 0; i < 50; i++) await client.produce(batchOf(VALUE));
    await untilNextFile(dataDirectory, cluster.node(1).status().journal);
    await leave(join(dataDirectory, '..'), 16 * KIB);
    const produced = Array.from({ length: COUNT }, () => client.produce(batchOf(VALUE)));
    const settled = Promise.allSettled(produced);
    await produced[0];
    await expect(cluster.node(1).close()).rejects.toMatchObject({ code: 'DISK_FAILED' });
    expect((await settled).some(({ status }) => status === 'rejected')).toBe(true);
    await cluster.stopNode(1).catch(() => {});
    await cluster.close();
  });

  test('closing a store completes all pending work when there is space', async () => {
    const path = `${temporaryDirectory({ onDisk: false })}/store`;
    const store = await openStore(path, OPTIONS);
    const log = await store.openLog('t', 0);
    const appends = Array.from({ length: 50 }, () => log.append([{ value: VALUE }]));
    await Promise.all([...appends, store.close()]);

    const again = await openStore(path, OPTIONS);
    const found = await again.openLog('t', 0);
    expect(found.recovery.clean).toBe(true);
    expect(found.end).toBe(50);
    await again.close();
  });
});

/**
 * Regression: closing a log found no space for its index file and failed the whole store, instead of using the reserve as a
 * checkpoint does.
 */
describe('closing a log on a full disk', () => {
  test.skipIf(noSmallDisk)('closing a log on a full disk uses the reserve, and the store goes on', async () => {
    const root = await smallDisk(16 * 2 ** 20);
    const path = join(root, 'store');
    const store = await openStore(path, { create: true, checkpointIntervalMs: 3_600_000 });
    // A segment shorter than the index interval is closed without index files, so use a small interval.
    const log = await store.openLog('t', 0, { indexIntervalBytes: 64 });
    const other = await store.openLog('other', 0);
    await log.append([{ value: 'a' }]);
    await leave(root, 0);
    await log.close();
    expect([store.stats().full, store.failed]).toEqual([true, undefined]);
    await rm(join(root, 'ballast'));
    await store.whenSpace();
    await other.append([{ value: 'b' }]);
    await store.checkpoint();

    // The records that the retried close reported as durable must survive a power cut.
    const image = powerCutImage(path, () => false);
    const recovered = await openStore(image);
    expect((await recovered.openLog('t', 0)).end).toBe(1);
    await recovered.close();
    const again = await store.openLog('t', 0);
    expect((await again.read(0)).records.map(({ value }) => String(value))).toEqual(['a']);
    await store.close();
  });

  test('a log that cannot be closed on a full disk stays in the store, and can be reopened once there is space', async () => {
    const path = `${temporaryDirectory({ onDisk: false })}/store`;
    mkdirSync(path);
    const faults = new Faults();
    const store = await openFailing(path, faults, { create: true, checkpointIntervalMs: 3_600_000 });
    const log = await store.openLog('t', 0);
    const other = await store.openLog('other', 0);
    await log.append([{ value: 'a' }]);
    faults.fail('replaceFile', 't-0', 'DISK_FULL');
    await expect(log.close()).rejects.toMatchObject({ code: 'DISK_FULL' });
    await expect(log.append([{ value: 'b' }])).rejects.toMatchObject({ code: 'CLOSED' });
    await expect(store.openLog('t', 0)).rejects.toMatchObject({ code: 'DISK_FULL' });
    await store.whenSpace();
    await other.append([{ value: 'b' }]);

    const image = await openStore(powerCutImage(path, () => false));
    expect((await image.openLog('t', 0)).end).toBe(1);
    await image.close();
    faults.heal();
    // Only one of two concurrent opens succeeds.
    const opened = await Promise.allSettled([store.openLog('t', 0), store.openLog('t', 0)]);
    expect(opened).toMatchObject([{ value: { end: 1 } }, { reason: { code: 'INVALID_ARGUMENT' } }]);
    expect([store.stats().openLogs, store.failed]).toEqual([2, undefined]);
    await store.close();
  });
});

const MIB = 1024 * 1024;

/** An allocator without a store, which the test stands in for. */
async function startedAllocator(isReserveGiven, facts = {}) {
  const fileSystem = new TwinFileSystem();
  const disk = new TwinDisk(fileSystem, { scheduler: new PromptScheduler() });
  const journalFileBytes = { min: MIB, max: MIB };
  const bounds = { journalFileBytes, reserveBytes: { min: 4 * MIB, max: 4 * MIB }, journalGroupMaxBytes: MIB };
  const space = new DiskSpace({ disk, path: '/store', environment }, { ...bounds, isReserveGiven });
  const user = { journalBytes: () => MIB, releaseUnused: () => false, onLack: vi.fn(), giveUp: vi.fn() };
  const retry = vi.fn();
  await space.adopt();
  space.attach({ ...user, ...facts, journal: { retry } });
  await space.start();
  return { fileSystem, disk, space, user, retry };
}

// If `whenSpace` resolved while appends are refused, the manual's retry would spin and starve the journal's own retries.
test.each([
  ['by a whole file', { journalled: MIB, share: 0.1 }],
  ['to half of its limit', { journalled: 1, share: 0.5 }],
])('a journal that was lengthened %s is a shortage until it has its next file', async (_, grown) => {
  let journal = { journalled: 0, share: 0 };
  const facts = { journalledBytes: () => journal.journalled, uncoveredShare: () => journal.share };
  const { space } = await startedAllocator(false, facts);
  space.journalSpace = 'lengthened';
  expect([space.admit('records', 100, false), space.shortage]).toEqual([undefined, undefined]);

  journal = grown;
  expect([space.admit('records', 100, false)?.code, space.shortage]).toEqual(['DISK_FULL', 'space']);
  expect([space.admit('shrinking', 100, true), space.hardShortage]).toEqual([undefined, undefined]);
  const onSpace = vi.fn();
  const waiting = space.whenSpace().then(onSpace);
  await space.review();
  expect(onSpace).not.toHaveBeenCalled();

  space.journalSpace = 'enough';
  await waiting;
  expect([space.admit('records', 100, false), space.shortage]).toEqual([undefined, undefined]);
  await space.stop();
});

// A node stops the journal's wait some time before it closes the store.
test('a journal gets the reserve only once it waits for space, even if the store no longer waits', async () => {
  const { fileSystem, disk, space, user, retry } = await startedAllocator(true);
  fileSystem.foreignBytes += fileSystem.freeSpace().freeBytes;

  space.journalSpace = 'lacking';
  space.stopWaiting();
  await space.review();
  expect([await disk.fileSize('reserve'), retry.mock.calls.length]).toEqual([4 * MIB, 0]);

  space.journalSpace = 'waiting';
  await space.review();
  expect(await disk.fileSize('reserve')).toBeLessThanOrEqual(3 * MIB);
  expect(retry).toHaveBeenCalled();
  expect(user.giveUp).not.toHaveBeenCalled();
  await space.stop();
});

// Opening waits for the journal's first file. Without space for it, opening must fail instead of waiting, and must succeed once
// there is space.
test.each([
  ['ENOSPC', 'DISK_FULL'],
  ['EIO', 'DISK_FAILED'],
] as const)('a first journal file that meets %s fails the opening with %s', async (errno, code) => {
  const fileSystem = new TwinFileSystem();
  let fails = true;
  const open = (): Promise<Store> => {
    const disk = new TwinDisk(fileSystem, {
      scheduler: new PromptScheduler(),
      faults: ({ operation, path }) => (fails && operation === 'create' && path.endsWith('.wal') ? errno : undefined),
    });
    return Store.open({ disk, path: '/store', bootId: '' }, { create: true, journalFileBytes: 64 * 1024 });
  };
  await expect(open()).rejects.toMatchObject({ code });
  await expect(open()).rejects.toMatchObject({ code });
  fails = false;
  const store = await open();
  const log = await store.openLog('t', 0);
  await log.append([{ value: 'x' }]);
  expect(log.end).toBe(1);
  await store.close();
});

// Regression: creating a log hit a full disk after its directory was made. The retry chose a new topic id and a second directory,
// so after a restart the partition was ambiguous.
test('a log whose creation hit a full disk keeps its identity at the next attempt', async () => {
  const directory = `${temporaryDirectory({ onDisk: false })}/store`;
  mkdirSync(directory);
  const faults = new Faults();
  const store = await openFailing(directory, faults, { create: true });
  faults.fail('createSegment', 'events-0', 'DISK_FULL');
  await expect(store.openLog('events', 0)).rejects.toMatchObject({ code: 'DISK_FULL' });
  faults.heal();
  const log = await store.openLog('events', 0);
  await log.append([{ value: 'a' }]);
  await store.close();
  expect(readdirSync(directory).filter((name) => name.startsWith('events-'))).toHaveLength(1);

  const reopened = await openStore(directory);
  expect((await reopened.openLog('events', 0)).end).toBe(1);
  await reopened.close();
});

/**
 * Regression: a store was reopened with less free space than its reserve. It did not count the existing reserve, tried to
 * allocate another, and refused all records.
 */
describe('reserve left by the previous run', () => {
  const OPTIONS = { create: true, journalFileBytes: MIB, journalMaxBytes: 8 * MIB, reserveBytes: 16 * MIB };

  test('a store whose reserve already exists accepts records, however little other space is free', async () => {
    const path = temporaryDirectory({ onDisk: false });
    await (await openStore(path, OPTIONS)).close();

    const disk = withFreeBytes(await openDisk(path), 12 * MIB);
    const store = await Store.open({ disk, path, bootId: bootId(path) }, OPTIONS);
    const log = await store.openLog('t', 0);
    expect(await log.append([{ value: 'a' }])).toMatchObject({ baseOffset: 0 });
    expect(store.stats().full).toBe(false);
    await store.close();
  });
});

/**
 * Regression: an append was refused for lack of file descriptors, on a disk with less than 1 GiB free. `whenSpace` then waited
 * for a deletion, although descriptors were available again at once.
 */
describe('waiting for space after running out of file descriptors', () => {
  const OPTIONS = { create: true, journalFileBytes: MIB };

  test('a wait for space ends when file descriptors are available again', async () => {
    requireAddon();
    const path = temporaryDirectory({ onDisk: false });
    await (await openStore(path, OPTIONS)).close();
    const trace = new Trace();
    const disk = withFreeBytes(await openDisk(path, { trace }), 100 * MIB);
    const store = await Store.open({ disk, path, bootId: bootId(path) }, OPTIONS);
    const log = await store.openLog('t', 0, { segmentBytes: MIB });
    const value = Buffer.alloc(600_000, 'v');
    await log.append([{ value }]);
    trace.fail({ error: 'EMFILE', call: 1, repeat: true, kinds: ['create', 'open'], path: '.log' });
    await expect(log.append([{ value }])).rejects.toMatchObject({ code: 'DISK_FULL' });
    trace.heal();
    await store.whenSpace();
    expect(await log.append([{ value }])).toMatchObject({ baseOffset: 1 });
    await store.close();
  });
});
