// Failed syncs and writes, and running out of file descriptors.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, renameSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { cutPower, PoweredDisk, whyNoPowerCut } from '../../harness/power/powered-disk.js';
import type { FlushMode } from '../../src/disk/disk.js';
import { journalFileName } from '../../src/disk/journal-format.js';
import { openDisk } from '../../src/disk/native-disk.js';
import { Trace, type TraceEvent } from '../../src/disk/trace.js';
import type { Log } from '../../src/log/log.js';
import type { LogName, Store } from '../../src/store/store.js';
import { batchOf, TestCluster, until } from '../cluster/harness.js';
import { openTestJournal } from '../disk/temporary-disk.js';
import { Faults, openFailing } from '../log/failing-disk.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { openStore } from './small-store.js';
import { requireAddon } from '../requirements.js';

/**
 * "fsyncgate" on a real, thin-provisioned disk: a sync fails, and the store is reopened on the same page cache. Regression:
 * recovery rewrote the journal's records into the same pages and synced them without error, but on ext4 they never reached the
 * disk, so the next power cut lost acknowledged records.
 */
describe('bytes that a failed sync lost', async () => {
  const missing = await whyNoPowerCut();
  if (missing) console.warn(`skipped: ${missing}`);

  const MIB = 1024 * 1024;
  const OPTIONS = {
    create: true,
    journalFileBytes: 8 * MIB,
    reserveBytes: 0,
    checkpointIntervalMs: 3_600_000,
    // Fixed thresholds keep the large records out of the journal, whatever the speed of the disk.
    directFlushBytes: 400_000,
    relaxedDirectFlushBytes: 400_000,
  };

  interface Case {
    readonly what: string;
    readonly flush: FlushMode;
    readonly records: number;
    readonly bytes: number;
    readonly segmentBytes: number;
  }

  const CASES: readonly Case[] = [
    { what: 'records that the journal has', flush: 'sync', records: 30, bytes: 10_000, segmentBytes: MIB },
    // The page cache keeps these records in large folios, which are dropped as a whole.
    {
      what: 'records that only the page cache has',
      flush: 'async',
      records: 20,
      bytes: 500_000,
      segmentBytes: 32 * MIB,
    },
  ];

  /**
   * An ext4 inode holds four extents, and a fifth takes a new block of metadata. The shrunken device would lose that block too,
   * which corrupts the file system itself. Extents far beyond the end of each segment make ext4 allocate it in advance.
   */
  function allocateExtentBlocks(path: string): void {
    const segments = readdirSync(path, { recursive: true }).filter((file) => file.endsWith('.log'));
    expect(segments).toHaveLength(1);
    for (let i = 0; i < 5; i++)
      execFileSync('fallocate', [
        '--keep-size',
        `--offset=${(64 + i) * MIB}`,
        '--length=4096',
        join(path, segments[0]),
      ]);
  }

  test.skipIf(missing).each(CASES)(
    '$what are on the disk after a failed sync, a restart and another crash',
    async (one) => {
      const { flush, records: count, bytes, segmentBytes } = one;
      // Large records are mostly zeros, like the space after the last record.
      const recordOf = (number: number): Buffer => {
        const record = Buffer.alloc(bytes);
        record.write(`record ${number}`, bytes - 20);
        return record;
      };
      const disk = await PoweredDisk.createThin(join(temporaryDirectory(), 'disk'), 128 * MIB);
      onTestFinished(() => disk.remove());
      const path = join(disk.path, 'data');
      const open = async (): Promise<{ store: Store; log: Log }> => {
        const store = await openStore(path, OPTIONS);
        return { store, log: await store.openLog('t', 0, { flush, segmentBytes }) };
      };
      const { store, log } = await open();
      await store.checkpoint();
      allocateExtentBlocks(path);
      await disk.sync();
      await disk.device.shrink();
      // The journal's space is already allocated, so only segment writes fail. A log with a relaxed flush mode may hit that at
      // once.
      let accepted = 0;
      try {
        while (accepted < count) {
          await log.append([{ value: recordOf(accepted) }]);
          accepted++;
        }
      } catch (error) {
        expect(error).toMatchObject({ code: 'DISK_FAILED' });
      }
      expect(accepted).toBeGreaterThan(0);
      await expect(store.checkpoint()).rejects.toMatchObject({ code: 'DISK_FAILED' });
      await store.close().catch(() => {});
      await disk.device.grow();

      const again = await open();
      const { end } = again.log;
      expect(end).toBeGreaterThanOrEqual(accepted);
      await again.store.close();
      await cutPower([{ disk, machine: { pause: () => {}, kill: async () => {} } }]);

      const after = await open();
      expect(after.log).toMatchObject({ start: 0, end, health: 'sound' });
      for (let next = 0; next < end; ) {
        const { records, nextOffset } = await after.log.read(next);
        for (const { offset, value } of records) expect(value!.equals(recordOf(offset)), `record ${offset}`).toBe(true);
        expect(nextOffset).toBeGreaterThan(next);
        next = nextOffset;
      }
      await after.store.close();
    },
  );
});

// Regression: a failed store closed without an error, although accepted records were not durable.
describe('close of a failed store', () => {
  const OPTIONS = { create: true, asyncMaxMs: 60_000, checkpointIntervalMs: 3_600_000 };

  test('closing rejects with the failure when accepted records are not durable, and unlocks the directory', async () => {
    const path = temporaryDirectory();
    const faults = new Faults();
    const store = await openFailing(path, faults, OPTIONS);
    const log = await store.openLog('t', 0, { flush: 'async' });
    await log.append([{ value: 'a' }]);
    await log.flush();
    for (let i = 0; i < 10; i++) await log.append([{ value: 'b' }]);
    faults.failJournal('fdatasync: input/output error');
    expect(log.durable).toBeLessThan(log.end);
    await expect(log.flush()).rejects.toBe(store.failed);
    await expect(store.close()).rejects.toBe(store.failed);
    await expect(store.close()).rejects.toBe(store.failed);

    const again = await openStore(path, OPTIONS);
    expect((await again.openLog('t', 0)).recovery.clean).toBe(false);
    await again.close();
  });

  test('closing a failed store resolves when everything accepted was durable', async () => {
    const faults = new Faults();
    const store = await openFailing(temporaryDirectory(), faults, OPTIONS);
    const log = await store.openLog('t', 0);
    await log.append([{ value: 'a' }]);
    faults.failJournal('fdatasync: input/output error');
    expect(store.failed).toMatchObject({ code: 'DISK_FAILED' });
    await store.close();
    await store.close();
  });

  test('a node whose store failed with a record that is not durable stops, and reports the error', async () => {
    requireAddon();
    const trace = new Trace();
    const cluster = await TestCluster.start(1, { store: { trace } });
    const node = cluster.node(1);
    const client = await cluster.client(await cluster.leader());
    await client.produce(batchOf('a'));
    // Every write fails, since the first one may be that of the next journal file's zeros.
    trace.fail({ error: 'EIO', call: 1, repeat: true, kinds: ['write'], path: '.wal' });
    await expect(client.produce(batchOf('b'))).rejects.toMatchObject({ name: 'VarveError' });
    await until('the node noticed', () => node.status().diskFailure !== '');
    await expect(node.close()).rejects.toMatchObject({ code: 'DISK_FAILED' });
    expect(await node.stopped).toMatchObject({ code: 'DISK_FAILED', message: node.status().diskFailure });
    await cluster.stopNode(1).catch(() => {});
    await cluster.close();
  });
});

// Regression: a failed sync was reported to its caller, but other syncs continued. The directory sync for a prepared journal file
// was retried (and failed with INVARIANT_BROKEN), other waiters synced the same directory, and the journal kept syncing after a
// checkpoint's sync had failed.
describe('a failed sync is never retried', () => {
  const KIB = 1024;
  const OPTIONS = { create: true, journalFileBytes: 64 * KIB, checkpointIntervalMs: 3_600_000 };

  /** Lists the syncs begun after the store failed, except by threads that had just passed the failure check. */
  function syncsAfterLatch(events: readonly TraceEvent[]): string[] {
    const latch = events.findIndex(({ kind }) => kind === 'latch');
    expect(latch).toBeGreaterThan(0);
    return events.slice(latch).flatMap(({ kind, path, asked }) => (kind === 'sync-begin' && !asked ? [path] : []));
  }

  test('no sync follows a failed sync of the journal directory while the next file is prepared', async () => {
    requireAddon();
    const trace = new Trace();
    const store = await openStore(temporaryDirectory(), { ...OPTIONS, trace });
    const log = await store.openLog('t', 0);
    await log.append([{ value: 'x' }]);
    trace.fail({ error: 'EIO', call: 1, kinds: ['sync-begin'], path: 'journal' });
    // Write past the first quarter of the journal file, where the next file is prepared, and past its end.
    const appends = Array.from({ length: 12 }, () => log.append([{ value: Buffer.alloc(16 * KIB, 'x') }]));
    for (const outcome of await Promise.allSettled(appends)) {
      if (outcome.status === 'rejected') expect(outcome.reason).toMatchObject({ code: 'DISK_FAILED' });
    }
    await expect(log.append([{ value: 'y' }])).rejects.toMatchObject({ code: 'DISK_FAILED' });
    // Records that were not durable at the failure are lost, and closing reports that.
    const reason = log.durable < log.end ? store.failed : undefined;
    expect(await store.close().catch((error: unknown) => error)).toBe(reason);
    expect(trace.injected).toBe(1);
    expect(syncsAfterLatch(trace.take())).toEqual([]);
  });

  test('no sync follows a failed sync of a checkpoint file, not even in the journal', async () => {
    requireAddon();
    const trace = new Trace();
    const store = await openStore(temporaryDirectory(), { ...OPTIONS, trace });
    const logs = [await store.openLog('t', 0), await store.openLog('t', 1)];
    for (const log of logs) await log.append([{ value: 'x' }]);
    trace.fail({ error: 'EIO', call: 1, kinds: ['sync-begin'], path: 'checkpoint.tmp' });
    await expect(store.checkpoint()).rejects.toMatchObject({ code: 'DISK_FAILED' });
    for (const log of logs) await expect(log.append([{ value: 'y' }])).rejects.toMatchObject({ code: 'DISK_FAILED' });
    await store.close();
    expect(syncsAfterLatch(trace.take())).toEqual([]);
  });
});

// Devices report many errors besides EIO. Regression: a checkpoint ignored one while waiting for a write-back. The journal was
// then recycled, and acknowledged records were missing after a restart.
describe('write-back errors', () => {
  const VALUE = Buffer.alloc(500_000, 'v');
  // A direct flush would leave nothing to write back.
  const OPTIONS = { create: true, journalFileBytes: 2 ** 24, checkpointIntervalMs: 600_000, directFlushBytes: 0 };

  test('any error of a write-back fails the store before it relies on what was written', async () => {
    requireAddon();
    const directory = temporaryDirectory();
    const trace = new Trace();
    const store = await openStore(directory, { ...OPTIONS, trace });
    const log = await store.openLog('events', 0);
    // Write too little to start write-behind, but enough for the checkpoint to wait for a write-back.
    for (let i = 0; i < 4; i++) await log.append([{ value: VALUE }]);
    trace.fail({ error: 'ENODATA', call: 1, kinds: ['write-back'] });
    await expect(store.close()).rejects.toMatchObject({ code: 'DISK_FAILED' });
    expect(trace.injected).toBe(1);

    const again = await openStore(directory);
    const found = await again.openLog('events', 0);
    expect(found.recovery.clean).toBe(false);
    expect((await found.read(0, { maxBytes: 2 ** 24 })).records).toHaveLength(4);
    await again.close();
  });

  test('write-behind pauses while the journal has a backlog', async () => {
    requireAddon();
    const trace = new Trace();
    const store = await openStore(temporaryDirectory(), { ...OPTIONS, trace });
    onTestFinished(() => store.close());
    const behind = await store.openLog('behind', 0, { flush: 'none' });
    const calm = await store.openLog('calm', 0);
    for (let i = 0; i < 6; i++) await behind.append([{ value: VALUE }]);
    for (let i = 0; i < 6; i++) await calm.append([{ value: VALUE }]);
    // One thread writes back both logs in order, so the first write-back shows whether `behind` was skipped.
    const isOfSegment = ({ kind, path }: TraceEvent) => kind === 'write-back' && path.endsWith('.log');
    const first = await vi.waitUntil(() => trace.take().find(isOfSegment), 20_000);
    expect(first.path).toMatch(/^calm-0/);
  });

  test('a write-behind error also fails the store, although no caller waits for it', async () => {
    requireAddon();
    const directory = temporaryDirectory();
    const trace = new Trace();
    const store = await openStore(directory, { ...OPTIONS, trace });
    const log = await store.openLog('events', 0);
    for (let i = 0; i < 4; i++) await log.append([{ value: VALUE }]);
    trace.fail({ error: 'ENODATA', call: 1, kinds: ['write-back'], path: '.log' });
    // This append starts the write-behind, and its own fsync ends before or after that fails.
    const [last] = await Promise.allSettled([log.append([{ value: VALUE }])]);
    await vi.waitUntil(() => store.failed, 20_000);
    await expect(log.append([{ value: 'x' }])).rejects.toMatchObject({ code: 'DISK_FAILED' });
    // Closing fails exactly if something that was accepted is not durable.
    const [closed] = await Promise.allSettled([store.close()]);
    expect([closed.status, closed.reason?.code]).toEqual([last.status, last.reason?.code]);
    expect(existsSync(join(directory, 'clean'))).toBe(false);

    const again = await openStore(directory);
    const found = await again.openLog('events', 0);
    const { records } = await found.read(0, { maxBytes: 2 ** 24 });
    expect(records.length).toBeGreaterThanOrEqual(last.status === 'fulfilled' ? 5 : 4);
    await again.close();
  });
});

// Regression: a brief lack of file descriptors failed the store while a log was closing or retention was deleting segments. A log
// deletion reported "nothing was changed" after renaming the directory, so its retry failed.
describe('running out of file descriptors during an operation', () => {
  const value = Buffer.alloc(600_000, 'v');

  /** Opens a store with a log of four segments. */
  async function openFilled(trace: Trace): Promise<{ store: Store; log: Log }> {
    const store = await openStore(temporaryDirectory(), { create: true, trace, journalFileBytes: 2 ** 20 });
    const log = await store.openLog('events', 0, { segmentBytes: 2 ** 20 });
    for (let i = 0; i < 4; i++) await log.append([{ value }]);
    return { store, log };
  }

  test('a deletion completes although no file descriptor is free for its directory at first', async () => {
    requireAddon();
    const trace = new Trace();
    const { store, log } = await openFilled(trace);
    trace.fail({ error: 'EMFILE', call: 1, kinds: ['sync-begin'], path: 'events-0' });
    await log.deleteBefore(2);
    expect(trace.injected).toBe(1);
    await log.close();
    trace.fail({ error: 'EMFILE', call: 1, kinds: ['sync-begin'] });
    await store.deleteLog(store.listLogs()[0]!.topicId, 0);
    expect(trace.injected).toBe(2);
    expect(store.listLogs()).toEqual([]);
    await store.close();
  });

  test('a log that is closed waits for a file descriptor', async () => {
    requireAddon();
    const trace = new Trace();
    const { store, log } = await openFilled(trace);
    trace.fail({ error: 'EMFILE', call: 1, repeat: true, kinds: ['create', 'open'] });
    const closing = log.close();
    await expect.poll(() => trace.injected, { timeout: 60_000 }).toBeGreaterThan(0);
    trace.heal();
    await closing;
    expect(store.failed).toBe(undefined);
    await store.close();
  });

  test('a segment that cannot be opened for lack of a file descriptor is not reported as corrupt', async () => {
    const faults = new Faults();
    const store = await openFailing(temporaryDirectory(), faults, { create: true, journalFileBytes: 2 ** 20 });
    const written = await store.openLog('events', 0, { segmentBytes: 2 ** 20 });
    for (let i = 0; i < 4; i++) await written.append([{ value }]);
    await written.close();
    const log = await store.openLog('events', 0, { segmentBytes: 2 ** 20 });
    faults.fail('openSegment', '.log', 'DISK_FULL');
    await expect(log.read(0)).rejects.toMatchObject({ code: 'DISK_FULL' });
    faults.heal();
    expect((await log.read(0)).records).toHaveLength(1);
    await store.close();
  });

  test('a log that could not be deleted for lack of a file descriptor is deleted by the next attempt', async () => {
    const faults = new Faults();
    const store = await openFailing(temporaryDirectory(), faults, { create: true, journalFileBytes: 2 ** 20 });
    await (await store.openLog('events', 0)).close();
    const [{ topicId }] = store.listLogs() as [LogName];
    faults.fail('readDirectory', 'events-0', 'DISK_FULL');
    await expect(store.deleteLog(topicId, 0)).rejects.toMatchObject({ code: 'DISK_FULL' });
    faults.heal();
    await store.deleteLog(topicId, 0);
    expect([store.listLogs(), store.failed]).toEqual([[], undefined]);
    await store.close();
  });
});

// Regression: a brief lack of file descriptors during a roll or a checkpoint failed the store until it was reopened.
describe('temporary lack of file descriptors', () => {
  test('a store that runs out of file descriptors resumes when one is free', async () => {
    requireAddon();
    const trace = new Trace();
    const store = await openStore(temporaryDirectory(), {
      create: true,
      trace,
      checkpointIntervalMs: 20,
      journalFileBytes: 2 ** 20,
    });
    const log = await store.openLog('events', 0, { segmentBytes: 2 ** 20 });
    const value = Buffer.alloc(100_000, 'v');
    let [accepted, refused] = [0, 0];
    for (let i = 0; i < 60; i++) {
      if (i === 10) trace.fail({ error: 'EMFILE', call: 1, repeat: true, kinds: ['create', 'open'] });
      if (i === 40) trace.heal();
      await log.append([{ value }]).then(
        () => accepted++,
        (error: { code: string }) => {
          expect(error.code).toBe('DISK_FULL');
          refused++;
        },
      );
    }
    expect(trace.injected).toBeGreaterThan(0);
    expect(refused).toBeGreaterThan(0);
    await log.whenWritable();
    await expect
      .poll(() => log.append([{ value }]).then(() => 'accepted', String), { timeout: 60_000 })
      .toBe('accepted');
    expect((await log.read(0, { maxBytes: 2 ** 24 })).records).toHaveLength(accepted + 1);
    await store.close();
  });

  test('a new segment takes over a file descriptor that the store is not using', async () => {
    requireAddon();
    const trace = new Trace();
    const store = await openStore(temporaryDirectory(), { create: true, trace });
    const log = await store.openLog('events', 0, { segmentBytes: 2 ** 20 });
    const value = Buffer.alloc(600_000, 'v');
    await log.append([{ value }]);
    trace.fail({ error: 'EMFILE', call: 1, kinds: ['create'], path: '.log' });
    await log.append([{ value }]);
    expect(trace.injected).toBe(1);
    await store.close();
  });
});

// Regression: a spare journal file that was renamed but could not be opened was forgotten. The retry mistook it for a file in
// use, and the journal failed with INVARIANT_BROKEN.
test('a spare journal file that cannot be opened in advance is opened when it is needed', async () => {
  requireAddon();
  const trace = new Trace();
  const disk = await openDisk(temporaryDirectory(), { trace });
  await disk.makeDirectory('journal');
  const spareFiles = [1, 2, 3].map(journalFileName);
  for (const name of spareFiles) await disk.writeFile(`journal/${name}`, 0, Buffer.alloc(20_480));
  trace.fail({ error: 'EIO', call: 1, kinds: ['open'], path: journalFileName(5) });
  const { journal, durable, failures } = await openTestJournal(disk, {
    firstFileNumber: 4,
    fileBytes: 20_480,
    spareFiles,
  });
  const log = journal.registerLog({ topicId: Buffer.alloc(16, 1), partition: 0 });
  // The first group fills a quarter of the file, which triggers preparing the next one. The third group does not fit.
  await durable(journal.append(log, 2, 0, 0, Buffer.alloc(3000), 'sync'));
  await expect.poll(() => trace.injected, { timeout: 60_000 }).toBe(1);
  for (let i = 1; i < 6; i++) await durable(journal.append(log, 2, 0, 0, Buffer.alloc(3000), 'sync'));
  expect(failures).toEqual([]);
  expect(journal.currentFileNumber).toBe(5);
  await journal.close();
  await disk.close();
});

test.each(['native', 'portable'] as const)(
  "a spare journal file's sync that fails for lack of space is not retried (%s)",
  async (backend) => {
    requireAddon();
    const trace = new Trace();
    const disk = await openDisk(temporaryDirectory(), { trace, disk: backend });
    await disk.makeDirectory('journal');
    await disk.writeFile(`journal/${journalFileName(1)}`, 0, Buffer.alloc(20_480), { syncLater: true });
    trace.fail({ error: 'ENOSPC', call: 1, kinds: ['sync-begin'], path: journalFileName(2) });
    const options = { firstFileNumber: 2, fileBytes: 20_480, spareFiles: [journalFileName(1)] };
    const { journal } = await openTestJournal(disk, options);
    await expect(journal.started).rejects.toMatchObject({ code: 'DISK_FAILED' });
    const syncs = trace.take().filter(({ kind, path }) => kind === 'sync-end' && path.endsWith(journalFileName(2)));
    expect(syncs).toMatchObject([{ error: 'ENOSPC' }]);
    await Promise.allSettled([journal.close(), disk.close()]);
  },
);

test('a spare journal file is written at its end and synced before its header is written, since its length may not be durable', async () => {
  requireAddon();
  const trace = new Trace();
  const disk = await openDisk(temporaryDirectory(), { trace });
  await disk.makeDirectory('journal');
  await disk.writeFile(`journal/${journalFileName(1)}`, 0, Buffer.alloc(20_480), { syncLater: true });
  const options = { firstFileNumber: 2, fileBytes: 20_480, spareFiles: [journalFileName(1)] };
  const { journal, durable } = await openTestJournal(disk, options);
  const log = journal.registerLog({ topicId: Buffer.alloc(16, 1), partition: 0 });
  await durable(journal.append(log, 2, 0, 0, Buffer.alloc(100), 'sync'));
  const events = trace.take().filter(({ path }) => path.endsWith(journalFileName(2)));
  expect(events.filter(({ kind }) => kind === 'write' || kind === 'sync-end').slice(0, 3)).toMatchObject([
    { kind: 'write', position: 20_479 },
    { kind: 'sync-end' },
    { kind: 'write', position: 0 },
  ]);
  await journal.close();
  await disk.close();
});

// Regression: a symbolic link in place of a journal file was read and recycled, and then made every later opening fail. A
// directory with such a name did the same.
describe('journal file name that is not a regular file', () => {
  const OPTIONS = { create: true, journalFileBytes: 64 * 1024 };

  async function append(path: string): Promise<number> {
    const store = await openStore(path, OPTIONS);
    const log = await store.openLog('t', 0);
    await log.append([{ value: 'a record' }]);
    await store.close();
    return log.end;
  }

  function firstJournalFile(path: string): string {
    return join(path, 'journal', readdirSync(join(path, 'journal')).sort()[0]!);
  }

  test('a symbolic link in place of a journal file is refused with its name, and the store opens once the file is back', async () => {
    const path = join(temporaryDirectory(), 'store');
    await append(path);
    const file = firstJournalFile(path);
    renameSync(file, `${path}.wal`);
    symlinkSync(`${path}.wal`, file);
    await expect(append(path)).rejects.toThrow(`open of ${file} failed: ELOOP`);
    renameSync(`${path}.wal`, file);
    expect([await append(path), await append(path)]).toEqual([2, 3]);
  });

  test('a directory that has the name of a journal file is left alone', async () => {
    const path = join(temporaryDirectory(), 'store');
    await append(path);
    mkdirSync(join(path, 'journal', journalFileName(0)));
    expect([await append(path), await append(path)]).toEqual([2, 3]);
  });
});
