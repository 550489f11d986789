// Producer and transaction state when the log start moves or the log is reset.
import { describe, expect, test } from 'vitest';
import type { Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { stampBatch } from '../../../src/record/record-batch.js';
import type { Store } from '../../../src/store/store.js';
import { producedBatch } from '../../../torture/images/produced-batch.js';
import { crashImage, temporaryDirectory } from '../crash-image.js';
import { openDelayed } from '../delayed-reads.js';
import { replicateRecords } from '../replicated-records.js';
import { openStore } from '../../store/small-store.js';

/**
 * Regression: retention deleted a segment during a read_committed read of it. Its batches were still mapped but its transaction
 * index was gone, so the consumer got aborted records.
 */
describe('aborted records of a deleted segment', () => {
  const MIB = 1024 * 1024;

  test('a read_committed read returns no aborted records from a segment that is deleted during the read', async () => {
    let beforeIndex = async (): Promise<void> => {};
    const options = { create: true, checkpointIntervalMs: 3_600_000 };
    const store = await openDelayed(temporaryDirectory(), options, async (file) => {
      if (file.endsWith('.txnindex')) await beforeIndex();
    });
    const log = await store.openLog('t', 0, { segmentBytes: MIB });
    const aborted = producedBatch({ producerId: 1, epoch: 0, sequence: 0, count: 1, transactional: true });
    log.appendProduced(aborted, 0, aborted.length);
    log.appendMarker(1, 0, 'abort', 0);
    for (let i = 0; i < 3; i++) await log.append([{ value: Buffer.alloc(400_000) }]);
    // The checkpoint writes the transaction indexes.
    await store.checkpoint();

    beforeIndex = async () => {
      beforeIndex = async () => {};
      await log.deleteBefore(log.end);
    };
    const read = log.read(0, { isolation: 'read_committed', maxBytes: 1 });
    await expect(read).rejects.toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
    expect(log.start).toBe(log.end);
    await store.close();
  });
});

/**
 * Regression: a replica was reset to a log start inside a batch, and a checkpoint recorded no producers up to there. The whole
 * batch arrived later, and the next opening skipped it, so its producer's retry was stored twice.
 */
describe('producer of the batch around the log start', () => {
  async function open(path: string): Promise<{ store: Store; log: Log }> {
    const store = await openStore(path, { create: true, checkpointIntervalMs: 3_600_000 });
    return { store, log: await store.openLog('t', 0, { replicated: true }) };
  }

  function sixRecords(): Buffer {
    const builder = new BatchBuilder();
    for (let i = 0; i < 6; i++) builder.append(1, null, `${i}`);
    return Buffer.from(builder.finish({ producerId: 7, producerEpoch: 0, baseSequence: 0 }));
  }

  test('the producer of a batch that holds the log start is known after a restart', async () => {
    const path = temporaryDirectory();
    const { store, log } = await open(path);
    log.reset(100, 5, undefined);
    await log.flush();
    await store.checkpoint();
    const bytes = sixRecords();
    stampBatch(bytes, 0, 97, 5);
    log.appendReplicated(bytes, 0, bytes.length, 5);
    await store.close();

    const after = await open(path);
    const again = sixRecords();
    const range = after.log.appendProduced(again, 0, again.length, 6);
    expect(range).toEqual({ baseOffset: 97, lastOffset: 102, duplicate: true });
    await after.store.close();
  });
});

/**
 * Regression: a checkpoint recorded that a log had no producers. The log was then discarded and the node crashed. Recovery
 * applied that checkpoint to the new records and did not scan them for producers, so retries were stored twice.
 */
describe('producers after a log was discarded', () => {
  async function open(path: string): Promise<{ store: Store; log: Log }> {
    const store = await openStore(path, { create: true, checkpointIntervalMs: 3_600_000 });
    return { store, log: await store.openLog('t', 0, { replicated: true }) };
  }

  function firstOfProducer(): Buffer {
    const builder = new BatchBuilder();
    builder.append(1, null, 'once');
    return Buffer.from(builder.finish({ producerId: 7, producerEpoch: 0, baseSequence: 0 }));
  }

  test('after a crash a log knows the producers that have written since it was discarded', async () => {
    const path = temporaryDirectory();
    const { store, log } = await open(path);
    for (const value of ['old', 'old', 'old']) replicateRecords(log, value);
    await log.flush();
    log.advanceHighWatermark(3);
    await store.checkpoint();
    await log.giveUp();
    const bytes = firstOfProducer();
    stampBatch(bytes, 0, 0, 1);
    log.appendReplicated(bytes, 0, bytes.length, 1);
    for (const value of ['new', 'new', 'new']) replicateRecords(log, value);
    await log.flush();
    const image = crashImage(path);
    await store.close();

    const after = await open(image);
    const again = firstOfProducer();
    const range = after.log.appendProduced(again, 0, again.length, 2);
    expect(range).toEqual({ baseOffset: 0, lastOffset: 0, duplicate: true });
    await after.store.close();
  });
});

/**
 * Regression: a replica that discarded its log kept its producer snapshots, and applied them to the new log after a crash. A new
 * batch was then dropped as a duplicate, and uncommitted records counted as committed.
 */
describe('producers of a log that was discarded', () => {
  const PRODUCER = { producerId: 7, producerEpoch: 0 };

  async function open(path: string): Promise<{ store: Store; log: Log }> {
    const store = await openStore(path, { create: true, checkpointIntervalMs: 3_600_000 });
    return { store, log: await store.openLog('t', 0, { replicated: true }) };
  }

  function batch(value: string, baseSequence?: number): Buffer {
    const builder = new BatchBuilder();
    builder.append(1, null, Buffer.from(value));
    return Buffer.from(builder.finish(baseSequence === undefined ? undefined : { ...PRODUCER, baseSequence }));
  }

  function replicate(log: Log, epoch: number, bytes: Buffer): void {
    stampBatch(bytes, 0, log.end, epoch);
    log.appendReplicated(bytes, 0, bytes.length, epoch);
  }

  test('a discarded log keeps neither its producers nor its high watermark, also after a crash', async () => {
    const path = temporaryDirectory();
    const before = await open(path);
    for (let i = 0; i < 5; i++) replicate(before.log, 1, batch(`old ${i}`, i));
    await before.log.flush();
    before.log.advanceHighWatermark(5);
    // Writes a snapshot of the producers at offset 5.
    await before.store.close();

    const { store, log } = await open(path);
    await log.giveUp();
    for (let i = 0; i < 7; i++) replicate(log, 2, batch(`new ${i}`));
    await log.flush();
    const image = crashImage(path);
    await store.close();

    const after = await open(image);
    expect(after.log).toMatchObject({ end: 7, highWatermark: 0 });
    const bytes = batch('never seen here', 4);
    expect(after.log.appendProduced(bytes, 0, bytes.length, 3)).toEqual({ baseOffset: 7, lastOffset: 7 });
    await after.store.close();
  });
});

// As in Kafka, an open transaction does not block retention, which follows the high watermark. The log start may pass its first
// records, and the rest still commit or abort as usual.
describe('retention of an open transaction', () => {
  const MIB = 1024 * 1024;
  const OPTIONS = { create: true, checkpointIntervalMs: 3_600_000 };
  const LOG = { segmentBytes: MIB, retentionBytes: MIB };
  /** Two batches fill a segment. */
  const transactional = (sequence: number): Buffer =>
    producedBatch({ producerId: 1, epoch: 0, sequence, count: 1, transactional: true, bytes: 400_000 });

  function begin(log: Log, from: number): void {
    for (let sequence = from; sequence < from + 8; sequence++) {
      const batch = transactional(sequence);
      log.appendProduced(batch, 0, batch.length);
    }
  }

  async function committed(log: Log): Promise<number[]> {
    const offsets: number[] = [];
    for (let offset = log.start; offset < log.lastStableOffset; ) {
      const { records, nextOffset } = await log.read(offset, { isolation: 'read_committed', maxBytes: 16 * MIB });
      offsets.push(...records.map((record) => record.offset));
      offset = nextOffset;
    }
    return offsets;
  }

  test.each(['commit', 'abort'] as const)(
    'retention can delete the start of an open transaction, and a later %s still applies to its remaining records',
    async (result) => {
      const path = temporaryDirectory();
      let store = await openStore(path, OPTIONS);
      let log = await store.openLog('t', 0, LOG);
      begin(log, 0);
      await log.flush();
      expect(log.lastStableOffset).toBe(0);
      await store.checkpoint();
      expect(log.start).toBeGreaterThan(0);
      expect(log.start).toBeLessThan(8);
      const { start } = log;
      // The transaction's records stay invisible while it is open, also after a crash.
      expect(log.lastStableOffset).toBe(start);
      const image = crashImage(path);
      await store.close();
      for (const directory of [path, image]) {
        store = await openStore(directory, OPTIONS);
        log = await store.openLog('t', 0, LOG);
        expect([log.start, log.lastStableOffset]).toEqual([start, start]);
        log.appendMarker(1, 0, result, 0);
        await log.append([{ value: 'after' }]);
        expect(log.lastStableOffset).toBe(10);
        const kept = Array.from({ length: 8 - start }, (_, i) => start + i);
        expect(await committed(log)).toEqual(result === 'commit' ? [...kept, 9] : [9]);
        await store.close();
        store = await openStore(directory, OPTIONS);
        log = await store.openLog('t', 0, LOG);
        expect(await committed(log)).toEqual(result === 'commit' ? [...kept, 9] : [9]);
        await store.close();
      }
    },
  );
});
