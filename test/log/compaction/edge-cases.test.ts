// Compaction with unusual timestamps, and overlapping with deletion, reset and repair.
import { copyFileSync, existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import type { Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { stampBatch } from '../../../src/record/record-batch.js';
import { encodeMarker } from '../../../src/record/transaction-marker.js';
import type { Store } from '../../../src/store/store.js';
import { openStore } from '../../store/small-store.js';
import { crashImage, temporaryDirectory } from '../crash-image.js';
import { openDelayed } from '../delayed-reads.js';
import { Faults, openFailing } from '../failing-disk.js';
import { rotByte } from '../replicated-records.js';

// Regression: compact() removed records from a log with cleanup 'delete', the default.
describe('compact() and the cleanup policy', () => {
  test("compact() of a log whose cleanup is 'delete' is refused, and removes nothing", async () => {
    const store = await openStore(temporaryDirectory(), { create: true });
    const log = await store.openLog('t', 0);
    for (const value of ['old', 'new']) await log.append([{ key: 'a', value }]);
    await expect(log.compact()).rejects.toMatchObject({
      code: 'INVALID_ARGUMENT',
      message: expect.stringMatching(/^t-0: .*cleanup 'delete'.*'compact'/),
    });
    expect((await log.read(0)).records.map(({ value }) => String(value))).toEqual(['old', 'new']);
    await store.close();
  });

  test.each(['compact', 'compact,delete'] as const)(
    'compact() of a log whose cleanup is %s compacts it',
    async (cleanup) => {
      const store = await openStore(temporaryDirectory(), { create: true });
      const log = await store.openLog('t', 0, { cleanup });
      for (const value of ['old', 'new']) await log.append([{ key: 'a', value }]);
      expect(await log.compact()).toMatchObject({ recordsKept: 1, recordsRemoved: 1 });
      await store.close();
    },
  );
});

// Regression: a compacted segment was sealed only by the next checkpoint. After a crash before that, it never got a seal, so
// another file with valid batches in its place was served, and then sealed by `verify`.
describe('compacted segment without a seal', () => {
  const OPTIONS = { create: true, checkpointIntervalMs: 3_600_000 };

  /** Returns a store that was killed between a compaction and the next checkpoint, and its compacted segment. */
  async function killedAfterCompaction(value: string): Promise<{ readonly path: string; readonly segment: string }> {
    const directory = join(temporaryDirectory(), 'store');
    const store = await openStore(directory, OPTIONS);
    const log = await store.openLog('t', 0, { cleanup: 'compact' });
    for (let i = 0; i < 6; i++) await log.append([{ key: `key ${i % 2}`, value: `${value} ${i}` }]);
    expect(await log.compact()).toMatchObject({ end: 'complete', recordsRemoved: 4 });
    await log.append([{ key: 'behind', value }]);
    const path = crashImage(directory);
    await store.close();
    const [segment] = readdirSync(path, { recursive: true, encoding: 'utf8' }).filter((name) =>
      /\d{13}\.log$/.test(name),
    );
    return { path, segment: join(path, segment!) };
  }

  test('a compacted segment is sealed as soon as it is swapped in', async () => {
    const { path, segment } = await killedAfterCompaction('value');
    expect(existsSync(segment.replace('.log', '.seal'))).toBe(true);
    const store = await openStore(path, OPTIONS);
    const log = await store.openLog('t', 0, { cleanup: 'compact' });
    expect(await log.verify()).toMatchObject({ damaged: [], resealed: [] });
    await store.close();
  });

  test('verify detects a compacted segment that was exchanged after a crash', async () => {
    const { path, segment } = await killedAfterCompaction('value');
    const other = await killedAfterCompaction('other');
    copyFileSync(other.segment, segment);
    const store = await openStore(path, OPTIONS);
    const log = await store.openLog('t', 0, { cleanup: 'compact' });
    await store.checkpoint();
    expect((await log.verify()).damaged).toHaveLength(1);
    await expect(log.read(0)).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
    await store.close();
  });
});

/**
 * Regression: a log was compacted and later discarded, and its new first segment reused the name of the one that compaction had
 * replaced. After a crash, the journal's compaction record was applied to the new segment, and the store did not open.
 */
describe('compaction before a log was discarded', () => {
  async function open(path: string): Promise<{ store: Store; log: Log }> {
    const store = await openStore(path, { create: true, checkpointIntervalMs: 3_600_000 });
    return { store, log: await store.openLog('t', 0, { replicated: true, cleanup: 'compact' }) };
  }

  function replicate(log: Log, epoch: number, value: string): void {
    const builder = new BatchBuilder();
    builder.append(1, 'the same key', value);
    const bytes = Buffer.from(builder.finish());
    stampBatch(bytes, 0, log.end, epoch);
    log.appendReplicated(bytes, 0, bytes.length, epoch);
  }

  test('a store opens after a crash although a log was compacted and then discarded', async () => {
    const path = temporaryDirectory();
    const { store, log } = await open(path);
    for (let i = 0; i < 5; i++) replicate(log, 1, `old ${i}`);
    await log.flush();
    log.advanceHighWatermark(5);
    expect(await log.compact()).toMatchObject({ end: 'complete', segmentsBefore: 1 });
    // This checkpoint frees the name of the replaced segment.
    await store.checkpoint();
    await log.giveUp();
    await store.checkpoint();
    for (let i = 0; i < 3; i++) replicate(log, 2, `new ${i}`);
    await log.flush();
    const image = crashImage(path);
    await store.close();

    const after = await open(image);
    expect(after.log).toMatchObject({ start: 0, end: 3, health: 'sound' });
    after.log.advanceHighWatermark(3);
    expect(await after.log.read(0)).toMatchObject({ records: [{ offset: 0 }, { offset: 1 }, { offset: 2 }] });
    await after.store.close();
  });
});

// Regression: with minCompactionLagMs, a record dated in the far future (microseconds for milliseconds, say) kept its segment,
// and all later ones, from ever being compacted.
test('a date in the future does not keep a log from being compacted', async () => {
  const store = await openStore(temporaryDirectory(), { create: true });
  const log = await store.openLog('table', 0, { cleanup: 'compact', minCompactionLagMs: 1 });
  await log.append([{ key: 'a', value: 'old', timestamp: Date.now() * 1000 }]);
  await log.append([{ key: 'a', value: 'new' }]);
  const compacted = async (): Promise<number> => {
    await log.compact();
    return (await log.read(0)).records.length;
  };
  await expect.poll(compacted, { timeout: 60_000 }).toBe(1);
  await store.close();
});

// Regression: records without a timestamp (−1) counted as infinitely old, so minCompactionLagMs did not protect them. Their age
// counts from the last append, as for retention.
test('records without a timestamp are not compacted before minCompactionLagMs either', async () => {
  const store = await openStore(temporaryDirectory(), { create: true });
  const log = await store.openLog('table', 0, { cleanup: 'compact', minCompactionLagMs: 3_600_000 });
  await log.append([{ key: 'a', value: 'old', timestamp: -1 }]);
  await log.append([{ key: 'a', value: 'new', timestamp: -1 }]);
  expect(await log.compact()).toMatchObject({ end: 'nothing-to-do' });
  expect((await log.read(0)).records).toHaveLength(2);
  await store.close();
});

/**
 * Regression: a log was compacted after a repair, but before its producer state was rebuilt from the repaired batches. An aborted
 * record then replaced the last committed one of its key.
 */
describe('compaction right after a repair', () => {
  const STORE = { create: true, checkpointIntervalMs: 3_600_000 };
  const LOG = { replicated: true, cleanup: 'compact' } as const;
  const EPOCH = 1;

  function batchAt(offset: number, value: string, producer?: Parameters<BatchBuilder['finish']>[0]): Buffer {
    const builder = new BatchBuilder();
    builder.append(1, 'key', value);
    const batch = builder.finish(producer);
    stampBatch(batch, 0, offset, EPOCH);
    return batch;
  }

  test('a repaired log is compacted only after its aborted transactions are rebuilt', async () => {
    const batches = [
      batchAt(0, 'committed'),
      batchAt(1, 'aborted', { producerId: 7, producerEpoch: 0, baseSequence: 0, transactional: true }),
      encodeMarker(7, 0, { result: 'abort', coordinatorEpoch: 0 }, 2, EPOCH, 1),
    ];
    const bytes = Buffer.concat(batches);
    const path = temporaryDirectory();
    const before = await openStore(path, STORE);
    const whole = await before.openLog('t', 0, LOG);
    whole.appendReplicated(Buffer.from(bytes), 0, bytes.length, EPOCH);
    await whole.flush();
    whole.advanceHighWatermark(3);
    await before.checkpoint();
    const image = crashImage(path);
    await before.close();
    // Remove the producer files, so that the state must come from the batches, one of which is corrupted.
    for (const name of readdirSync(image, { recursive: true, encoding: 'utf8' })) {
      if (/\.(snapshot|txnindex)$/.test(name)) rmSync(join(image, name));
    }
    rotByte(image, batches[0]!.length + batches[1]!.length - 3);

    let log: Log | undefined;
    let compaction: Promise<unknown> | undefined;
    const store = await openDelayed(image, STORE, async (file) => {
      // Start the compaction when the repaired segment is read again.
      if (!/\.5\d{11}\.log$/.test(file) || compaction !== undefined) return;
      compaction = log!.compact();
      await compaction;
    });
    log = await store.openLog('t', 0, LOG);
    log.advanceHighWatermark(3);
    await log.verify({ active: true });
    expect(log.health).toBe('damaged');
    await log.repair({
      batches: async ({ offset, end }) => {
        return { bytes: Buffer.concat(batches.slice(offset, end)), compactedTo: 0, tombstonesRemovedTo: 0 };
      },
    });
    expect(await compaction).toMatchObject({ end: 'nothing-to-do' });
    expect(await log.compact()).toMatchObject({ end: 'complete', recordsRemoved: 1 });
    expect((await log.read(0)).records.map(({ value }) => `${value}`)).toEqual(['committed']);
    await store.close();
  });
});

// Regression: a log was deleted while its compaction was writing files. The missing directory was treated as a disk failure,
// which stopped the whole store.
describe('deleting a log during its compaction', () => {
  const VALUE = Buffer.alloc(1_000_000, 'x');
  const CASES = ['.log', '.index', '.timeindex'].flatMap((kind) => [
    { kind, state: 'closed' },
    { kind, state: 'open' },
  ]);

  test.each(CASES)('a log that is $state is deleted as its compaction writes a new $kind', async ({ kind, state }) => {
    const directory = temporaryDirectory();
    const store = await openStore(directory, { create: true });
    const other = await store.openLog('other', 0);
    const log = await store.openLog('table', 0, { cleanup: 'compact', segmentBytes: 2 ** 23, flush: 'async' });
    for (let i = 0; i < 9; i++) await log.append([{ key: `${i % 6}`, value: VALUE }]);
    await log.flush();
    await store.checkpoint();
    const folder = join(directory, readdirSync(directory).find((name) => name.startsWith('table'))!);
    const isBegun = (): boolean => readdirSync(folder).some((name) => name.includes('.1') && name.includes(kind));
    while (!isBegun()) await new Promise((resolve) => setImmediate(resolve));
    if (state === 'closed') await log.close();
    await log.delete();
    expect(await other.append([{ value: 'goes on' }])).toMatchObject({ baseOffset: 0 });
    await store.close();
  });
});

/**
 * Regression: a replica discarded its log during a compaction, and the compacted offset carried over to the new log. A record and
 * its tombstone below that offset were skipped, so the key reappeared when the tombstone expired.
 */
describe('log discarded during compaction', () => {
  function replicate(
    log: Log,
    epoch: number,
    records: readonly (readonly [key: string, value: string | null])[],
  ): void {
    for (const [key, value] of records) {
      const builder = new BatchBuilder();
      builder.append(1, key, value);
      const bytes = Buffer.from(builder.finish());
      stampBatch(bytes, 0, log.end, epoch);
      log.appendReplicated(bytes, 0, bytes.length, epoch);
    }
    log.advanceHighWatermark(log.end);
  }

  test('the compaction progress of a discarded log does not carry over to its replacement', async () => {
    const faults = new Faults();
    const store = await openFailing(temporaryDirectory(), faults, { create: true, checkpointIntervalMs: 3_600_000 });
    const log = await store.openLog('t', 0, { replicated: true, cleanup: 'compact', deleteRetentionMs: 0 });
    replicate(log, 1, [
      ['a', '1'],
      ['b', '1'],
      ['c', '1'],
    ]);
    let givenUp: Promise<void> | undefined;
    faults.onCall = (method, path) => {
      if (givenUp !== undefined || method !== 'readFile' || !String(path).endsWith('.log')) return;
      givenUp = log.giveUp();
      replicate(log, 2, [
        ['deleted', '1'],
        ['deleted', null],
        ['kept', '1'],
      ]);
    };
    expect(await log.compact()).toMatchObject({ end: 'interrupted' });
    await givenUp;
    // The first pass finds the tombstone, and the second removes it.
    await log.compact();
    await log.compact();
    expect((await log.read(0)).records.map(({ key }) => String(key))).toEqual(['kept']);
    await store.close();
  });
});
