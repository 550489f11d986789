// Compaction on a disk that is full or has failed.
import { readdirSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { Trace } from '../../../src/disk/trace.js';
import { type Environment, systemEnvironment } from '../../../src/system/environment.js';
import type { Log } from '../../../src/log/log.js';
import { openStore, type Store } from '../../../src/store/store.js';
import { until } from '../../cluster/harness.js';
import { leave, noExt4, noSmallDisk, smallDisk, smallExt4 } from '../../disk/small-disk.js';
import { temporaryDirectory } from '../crash-image.js';
import { Faults, openFailing } from '../failing-disk.js';
import { requireAddon } from '../../requirements.js';

// Regression: a store that failed during a background compaction kept restarting that compaction.
describe('compaction of a failed store', () => {
  const MIB = 1024 * 1024;

  test('nothing is compacted any more once the store has failed', async () => {
    const faults = new Faults();
    const store = await openFailing(temporaryDirectory(), faults, {
      create: true,
      journalFileBytes: MIB,
      journalMaxBytes: 4 * MIB,
      checkpointIntervalMs: 3_600_000,
    });
    const log = await store.openLog('t', 0, { cleanup: 'compact', segmentBytes: MIB });
    for (let i = 0; i < 12; i++) await log.append([{ key: `key ${i % 2}`, value: 'x'.repeat(100_000) }]);
    let written = 0;
    const compactedFile = new Promise<void>((resolve) => {
      faults.check = (method, path) => {
        if (method !== 'writeFile' || !String(path).includes('.1000000000001.')) return;
        written++;
        faults.failJournal('fdatasync: input/output error');
        resolve();
      };
    });
    await store.checkpoint();
    await compactedFile;
    // Do many times the disk work of a pass, so that a restarted compaction would have begun by now.
    const directory = temporaryDirectory();
    for (let i = 0; i < 100; i++) await writeFile(join(directory, 'file'), 'x', { flush: true });
    expect(store.failed).toMatchObject({ code: 'DISK_FAILED' });
    expect(written).toBe(1);
    await store.close();
  });
});

/**
 * Regression: records that had passed minCompactionLagMs were not compacted in an idle store, because compaction was triggered
 * only by checkpoints.
 */
describe('compaction of a store that nobody writes to', () => {
  const HOUR_MS = 3_600_000;

  test('records that pass the compaction lag in an idle store are compacted', async () => {
    let later = 0;
    let maintain = (): void => {};
    const environment: Environment = {
      ...systemEnvironment,
      now: () => Date.now() + later,
      monotonic: () => performance.now() + later,
      every: (ms, task) => {
        maintain = task;
        return systemEnvironment.every(ms, task);
      },
    };
    const options = { create: true, checkpointIntervalMs: HOUR_MS, journalFileBytes: 2 ** 20 };
    const store = await openFailing(temporaryDirectory(), new Faults(), options, environment);
    const log = await store.openLog('table', 0, { cleanup: 'compact', minCompactionLagMs: HOUR_MS });
    for (const value of ['1', '2', '3']) await log.append([{ key: 'a', value }]);
    // This rolls the active segment.
    expect(await log.compact()).toMatchObject({ end: 'nothing-to-do' });
    await store.checkpoint();
    const { checkpoints } = store.stats();

    later = 2 * HOUR_MS;
    maintain();
    await expect.poll(() => store.stats().compaction.recordsRemoved, { timeout: 60_000 }).toBe(2);
    expect(store.stats().checkpoints).toBe(checkpoints);
    expect((await log.read(0)).records.map(({ value }) => String(value))).toEqual(['3']);
    await store.close();
  });
});

/**
 * Regression: running out of space for the new, still unreferenced file failed the whole store. Compaction also rewrote the whole
 * log when nothing could be removed.
 */
describe('compaction on a full disk', () => {
  const MIB = 1024 * 1024;
  const OPTIONS = { create: true, journalFileBytes: MIB, journalMaxBytes: 4 * MIB, checkpointIntervalMs: 3_600_000 };
  const LOG_OPTIONS = { segmentBytes: MIB, cleanup: 'compact' } as const;
  const VALUE_BYTES = 50_000;
  const COUNT = 50;
  const value = (index: number): string => `${index}:`.padEnd(VALUE_BYTES, 'x');

  /** Two thirds of the records in the first half are superseded by a later record. */
  const keyOf = (index: number): string => (index % 3 === 0 ? `only ${index}` : `key ${index % 25}`);

  async function fill(log: Log, key: (index: number) => string): Promise<void> {
    for (let i = 0; i < COUNT; i++) await log.append([{ key: key(i), value: value(i) }]);
  }

  async function valuesOf(log: Log): Promise<Map<string, string>> {
    const found = new Map<string, string>();
    for (let offset = log.start; offset < log.end; ) {
      const { records, nextOffset } = await log.read(offset);
      for (const record of records) found.set(String(record.key), String(record.value));
      offset = nextOffset;
    }
    return found;
  }

  /** Returns the files written by compaction, which have a compaction tag in their names. */
  function compactedFiles(path: string): string[] {
    return readdirSync(path, { recursive: true })
      .map(String)
      .filter((name) => name.includes('.1000000'));
  }

  async function opened(path: string, options: object = {}): Promise<{ readonly store: Store; readonly log: Log }> {
    const store = await openStore(path, { ...OPTIONS, ...options });
    return { store, log: await store.openLog('t', 0, LOG_OPTIONS) };
  }

  /** Fills a log without triggering automatic compaction. */
  async function filled(
    path: string,
    key: (index: number) => string,
    options: object = {},
  ): Promise<{ readonly store: Store; readonly log: Log }> {
    const store = await openStore(path, { ...OPTIONS, ...options });
    const log = await store.openLog('t', 0, { segmentBytes: MIB });
    await fill(log, key);
    await store.checkpoint();
    await log.close();
    return { store, log: await store.openLog('t', 0, LOG_OPTIONS) };
  }

  const FILE_SYSTEMS = [
    { name: 'tmpfs', skip: noSmallDisk, mount: () => smallDisk(16 * MIB) },
    { name: 'ext4', skip: noExt4, mount: () => smallExt4(20 * MIB) },
  ];

  for (const { name, skip, mount } of FILE_SYSTEMS) {
    test.skipIf(skip)(
      `a compaction without space on ${name} changes nothing, and is done when there is some`,
      async () => {
        const root = await mount();
        const path = join(root, 'store');
        const { store, log } = await filled(path, keyOf);
        const before = await valuesOf(log);
        await leave(root, 100 * 1024);
        expect(await log.compact()).toMatchObject({
          end: 'disk-full',
          segmentsAfter: 0,
          reason: expect.stringContaining('.log failed: ENOSPC'),
        });
        expect(store.failed).toBe(undefined);
        expect(store.stats().compaction).toMatchObject({ failures: 1, recordsRemoved: 0 });
        expect(compactedFiles(path)).toEqual([]);
        await new Promise<void>((resolve) => log.saveHardState({ term: 1, vote: 1 }, resolve));

        await rm(join(root, 'ballast'));
        const report = await log.compact();
        expect(report).toMatchObject({ end: 'complete' });
        expect(compactedFiles(path)).not.toEqual([]);
        expect(report.recordsRemoved).toBeGreaterThan(0);
        expect(await valuesOf(log)).toEqual(before);
        await log.append([{ key: 'a', value: 'b' }]);
        await store.close();
        const again = await opened(path);
        expect(again.log.recovery).toMatchObject({ clean: true, damaged: [] });
        expect(await valuesOf(again.log)).toEqual(before.set('a', 'b'));
        await again.store.close();
      },
    );
  }

  test('a compaction in the background that found no space is tried again after the next checkpoint', async () => {
    requireAddon();
    const trace = new Trace();
    // A large journal, so that no checkpoint starts a compaction before the fault is set.
    const store = await openStore(temporaryDirectory(), { ...OPTIONS, journalMaxBytes: 16 * MIB, trace });
    const log = await store.openLog('t', 0, { ...LOG_OPTIONS, minCleanableDirtyRatio: 0 });
    await fill(log, keyOf);
    trace.fail({ error: 'ENOSPC', call: 1, kinds: ['write'], path: '.1000000000001.log' });
    await store.checkpoint();
    await until('it found no space', () => store.stats().compaction.failures === 1);
    expect([store.failed, store.stats().compaction.recordsRemoved]).toEqual([undefined, 0]);
    await log.append([{ key: 'a', value: 'b' }]);
    await store.checkpoint();
    await until('it was done', () => store.stats().compaction.recordsRemoved > 0);
    expect(store.stats().compaction.failures).toBe(1);
    await store.close();
  });

  describe('the compacted file', () => {
    test.each([
      { error: 'ENOSPC', kinds: ['sync-begin'] },
      { error: 'EIO', kinds: ['sync-begin'] },
      { error: 'EIO', kinds: ['write'] },
    ] as const)('fails the store when $kinds of it fails with $error', async ({ error, kinds }) => {
      requireAddon();
      const trace = new Trace();
      const { store, log } = await filled(temporaryDirectory(), keyOf, { trace });
      trace.fail({ error, call: 1, kinds, path: '.1000000000001.log' });
      await expect(log.compact()).rejects.toMatchObject({ code: 'DISK_FAILED' });
      expect(trace.injected).toBe(1);
      expect(store.failed).toMatchObject({ code: 'DISK_FAILED' });
      // Closing succeeds, since all records were durable before the failure.
      await store.close();
    });

    test('is not written where nothing can be removed', async () => {
      const { store, log } = await filled(temporaryDirectory(), (index) => `key ${index}`);
      expect(await log.compact()).toMatchObject({ end: 'complete', recordsRemoved: 0, segmentsAfter: 0 });
      expect(store.stats().compaction).toMatchObject({ bytesWritten: 0, failures: 0 });
      await store.close();
    });

    test('begins with the unchanged prefix, however long that is', async () => {
      const path = temporaryDirectory();
      const store = await openStore(path, OPTIONS);
      let log = await store.openLog('t', 0, { segmentBytes: 12 * MIB });
      // The first removable record (key `twice`) lies beyond the first two chunks that compaction writes.
      for (let i = 0; i < 200; i++) await log.append([{ key: i === 190 ? 'twice' : `key ${i}`, value: value(i) }]);
      while (log.end < 205) await log.append([{ key: 'twice', value: value(log.end) }]);
      await log.close();
      log = await store.openLog('t', 0, { segmentBytes: 12 * MIB, cleanup: 'compact' });
      const before = await valuesOf(log);
      const report = await log.compact();
      expect(report).toMatchObject({ end: 'complete' });
      expect(report.recordsRemoved).toBeGreaterThan(0);
      expect(store.stats().compaction.bytesWritten).toBe(report.bytesAfter);
      expect(await valuesOf(log)).toEqual(before);
      expect((await log.verify()).damaged).toEqual([]);
      await store.close();
      const again = await openStore(path, OPTIONS);
      expect(await valuesOf(await again.openLog('t', 0))).toEqual(before);
      await again.close();
    });
  });
});
