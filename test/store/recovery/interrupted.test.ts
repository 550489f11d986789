// Recovery after a crash at an awkward point, including a crash during recovery.
import { readdirSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { openDisk } from '../../../src/disk/native-disk.js';
import { VarveError } from '../../../src/errors/errors.js';
import type { Log } from '../../../src/log/log.js';
import { Store } from '../../../src/store/partition-store.js';
import { openStore } from '../../../src/store/store.js';
import { TwinDisk } from '../../../torture/twin/twin-disk.js';
import type { CrashUnit } from '../../../torture/twin/twin-file.js';
import { TwinFileSystem } from '../../../torture/twin/twin-file-system.js';
import type { TwinCall } from '../../../torture/twin/twin-process.js';
import { PromptScheduler, SteppedScheduler } from '../../../torture/twin/twin-schedulers.js';
import { crashImage, temporaryDirectory } from '../../log/crash-image.js';
import { Faults, openFailing } from '../../log/failing-disk.js';
import { replicateRecords } from '../../log/replicated-records.js';

const OPTIONS = { create: true, journalFileBytes: 256 * 1024, checkpointIntervalMs: 3_600_000 };

// The journal merges consecutive appends of a log into one record. Regression: a checkpoint between two merged appends put its
// durable mark inside a record, and replay reported CORRUPT_JOURNAL for an intact store.
test.each(['sync', 'async', 'none'] as const)(
  'a store opens after a crash although a checkpoint fell between appends that share one journal record (flush %s)',
  async (flush) => {
    for (let round = 0; round < 4; round++) {
      const directory = temporaryDirectory({ onDisk: false });
      const store = await openStore(directory, OPTIONS);
      const log = await store.openLog('events', 0, { flush });
      const appends: Promise<unknown>[] = [];
      const append = (count: number) => {
        for (let i = 0; i < count; i++) appends.push(log.append([{ value: 'x'.repeat(200) }]));
      };
      append(50);
      const checkpoint = store.checkpoint();
      for (let turn = 0; turn < round; turn++) await null;
      append(50);
      await Promise.all([checkpoint, ...appends, log.flush()]);
      const image = crashImage(directory);
      await store.close();

      const reopened = await openStore(image, OPTIONS);
      const recovered = await reopened.openLog('events', 0, { flush });
      expect(recovered.end).toBe(100);
      expect(recovered.recovery.damaged).toEqual([]);
      await reopened.close();
    }
  },
);

// Regression: a recovery truncated a torn tail and was killed before the sync. The next recovery had nothing to truncate, so it
// did not sync either. A power cut could then restore the tail after a new batch of the torn one's length, which resurrected a
// truncated record.
describe('truncation by a recovery that was killed', () => {
  const VALUE = 'x'.repeat(100);

  function open(disk: TwinDisk, bootId: string): Promise<Store> {
    return Store.open({ disk, path: '/twin', bootId }, OPTIONS);
  }

  function openLog(store: Store): Promise<Log> {
    return store.openLog('events', 0, { topicId: 'a'.repeat(32), flush: 'none' });
  }

  function isSegment(path: string): boolean {
    return path.endsWith('.log');
  }

  test('records truncated by a killed recovery do not come back', async () => {
    const scheduler = new PromptScheduler();
    const first = new TwinDisk(new TwinFileSystem(), { scheduler });
    const store = await open(first, 'first boot');
    const log = await openLog(store);
    for (let i = 0; i < 2; i++) await log.append([{ value: VALUE }]);
    await store.checkpoint();
    for (let i = 0; i < 2; i++) await log.append([{ value: VALUE }]);
    const { views } = log.viewsFrom(0, 1000, 'end');
    const batchBytes = views[0]!.length / 4;
    // The journal loses the third and fourth batches, and the third is torn in the segment.
    const keepsSegments = (count: number, { kind, path }: CrashUnit): number =>
      kind === 'entry' || isSegment(path) ? count - 1 : 0;
    const torn = first.crash({ kind: 'power', choose: keepsSegments });
    const path = [...torn.files().keys()].find(isSegment)!;
    torn.file(path, 'open').rot(2 * batchBytes, Buffer.alloc(batchBytes));

    const steps = new SteppedScheduler();
    const killed = new TwinDisk(torn, { scheduler: steps });
    void open(killed, 'second boot');
    const isCut = (): boolean => torn.file(path, 'open').size === 2 * batchBytes;
    while (!isCut()) {
      await new Promise((resolve) => setImmediate(resolve));
      expect(steps.step()).toBe(true);
    }
    const second = new TwinDisk(killed.crash({ kind: 'process' }), { scheduler });
    const again = await open(second, 'second boot');
    const recovered = await openLog(again);
    expect(recovered.end).toBe(2);
    await recovered.append([{ value: VALUE }]);
    await recovered.flush();

    const left = second.crash({ kind: 'power', choose: (count, { kind }) => (kind === 'entry' ? count - 1 : 0) });
    const last = await open(new TwinDisk(left, { scheduler }), 'third boot');
    expect((await openLog(last)).end).toBe(3);
    await last.close();
  });
});

/**
 * Regression: after a clean close and a reboot, an interrupted opening erased the record of the clean close. Replicas with a
 * relaxed flush mode were then marked as possibly having lost data.
 */
describe('interrupted opening after a clean stop', () => {
  const LOG = { flush: 'async', replicated: true } as const;

  async function openInBoot(path: string, bootId: string): Promise<Store> {
    return Store.open({ disk: await openDisk(path), path, bootId }, OPTIONS);
  }

  /** Aborts an opening at its nth checkpoint. An opening writes two: one before it starts the journal, and one after. */
  async function breakOff(path: string, nth: number): Promise<void> {
    let left = nth;
    const faults = new Faults();
    faults.onCall = (method, file) => {
      if (method !== 'replaceFile' || file !== 'checkpoint' || --left > 0) return;
      throw new VarveError('DISK_FULL', 'made to fail');
    };
    await expect(openFailing(path, faults, OPTIONS)).rejects.toMatchObject({ code: 'DISK_FULL' });
  }

  test.each([[[1]], [[2]], [[1, 2, 2]]])(
    'a cleanly closed log reports no possible data loss after openings that stop at checkpoint %j',
    async (failing) => {
      const path = temporaryDirectory();
      await (await openStore(path, OPTIONS)).close();
      const before = await openInBoot(path, 'before');
      const log = await before.openLog('t', 0, LOG);
      await new Promise<void>((resolve) => log.saveHardState({ term: 1, vote: 1 }, resolve));
      replicateRecords(log, 'a');
      await before.close();
      for (const nth of failing) await breakOff(path, nth);
      const store = await openInBoot(path, 'after');
      const { recovery, hardState, end } = await store.openLog('t', 0, LOG);
      expect([recovery.mayHaveForgotten, hardState, end]).toEqual([false, { term: 1, vote: 1 }, 1]);
      await store.close();
    },
  );

  test('the clean-stop mark does not apply to a checkpoint once a new journal has begun', async () => {
    const path = temporaryDirectory();
    await (await openStore(path, OPTIONS)).close();
    const before = await openStore(path, OPTIONS);
    const log = await before.openLog('t', 0, { flush: 'sync' });
    await log.append([{ value: Buffer.from('a') }]);
    const image = crashImage(path);
    await before.close();
    // Destroy the newest checkpoint. The previous one was written before the journal began.
    truncateSync(join(image, 'checkpoint'));
    const store = await openStore(image, OPTIONS);
    expect((await store.openLog('t', 0, { flush: 'sync' })).end).toBe(1);
    await store.close();
  });
});

/**
 * Regression: a process was killed between the write and the sync of a journal record that replaces segments. The next opening
 * read it from the page cache and removed the old segments. A power cut then lost the record, so the checkpoint named segments
 * that no longer existed.
 */
describe('recovery from an unsynced journal', () => {
  /** A scheduler that never completes selected calls. */
  class StallingScheduler extends PromptScheduler {
    readonly #stalls: (call: TwinCall) => boolean;

    constructor(stalls: (call: TwinCall) => boolean) {
      super();
      this.#stalls = stalls;
    }

    override complete(call: TwinCall, task: () => void): void {
      if (!this.#stalls(call)) super.complete(call, task);
    }
  }

  function diskOn(fileSystem: TwinFileSystem, stalls: (call: TwinCall) => boolean = () => false): TwinDisk {
    return new TwinDisk(fileSystem, { scheduler: new StallingScheduler(stalls) });
  }

  function open(disk: TwinDisk): Promise<Store> {
    return Store.open({ disk, path: '/twin', bootId: 'the same' }, OPTIONS);
  }

  /** Runs until only stalled calls are left. */
  async function standstill(): Promise<void> {
    for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setImmediate(resolve));
  }

  test('a power cut during recovery does not lose the journal records that recovery acted on', async () => {
    let isSealed = false;
    const killed = diskOn(new TwinFileSystem(), ({ operation, path }) => {
      isSealed ||= operation === 'rename' && path.includes('.seal');
      return isSealed && operation === 'sync' && path.startsWith('journal/');
    });
    const store = await open(killed);
    const log = await store.openLog('t', 0, { cleanup: 'compact' });
    for (const value of ['1', '2', '3']) await log.append([{ key: 'the same', value }]);
    await store.checkpoint();
    void log.compact();
    await standstill();
    expect(isSealed).toBe(true);

    const cut = diskOn(killed.crash({ kind: 'process' }), ({ path }) => path === 'checkpoint.tmp');
    void open(cut);
    await standstill();

    const again = await open(diskOn(cut.crash({ kind: 'power', choose: () => 0 })));
    const recovered = await again.openLog('t', 0, { cleanup: 'compact' });
    expect(recovered.recovery.damaged).toEqual([]);
    expect((await recovered.read(0)).records.at(-1)).toMatchObject({ offset: 2 });
    await again.close();
  });
});

// Regression: recovery ended the log before a torn batch, but did not durably remove the bytes after it. A second power cut could
// restore a whole batch from there. If a new batch of the torn one's size and count preceded it, the truncated record was part of
// the log again, out of order.
describe('torn tail is cut off the file', () => {
  function segmentOf(directory: string): string {
    const partition = join(directory, readdirSync(directory).find((name) => name.startsWith('events-0.'))!);
    return join(partition, readdirSync(partition).find((name) => name.endsWith('.log'))!);
  }

  test('once the store is open, no file holds anything after the end of its log', async () => {
    const directory = `${temporaryDirectory()}/store`;
    const store = await openStore(directory, OPTIONS);
    const log = await store.openLog('events', 0, { flush: 'none' });
    for (let i = 0; i < 4; i++) await log.append([{ value: 'x'.repeat(100) }]);
    const { views } = log.viewsFrom(0, 1000, 'end');
    const batchBytes = views[0]!.length / 4;
    const image = crashImage(directory);
    await store.close();

    // The third batch is torn, the fourth is whole.
    const bytes = readFileSync(segmentOf(image));
    bytes.fill(0, 2 * batchBytes + 70, 3 * batchBytes);
    writeFileSync(segmentOf(image), bytes);
    const reopened = await openStore(image, OPTIONS);
    expect(statSync(segmentOf(image)).size).toBe(2 * batchBytes);
    const recovered = await reopened.openLog('events', 0);
    expect(recovered.end).toBe(2);
    await reopened.close();
  });
});
