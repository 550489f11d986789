// Truncation combined with crashes and corruption.
import { describe, expect, test } from 'vitest';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { LAST_OFFSET_DELTA_AT, MAX_TIMESTAMP_AT, stampBatch } from '../../../src/record/record-batch.js';
import { Store } from '../../../src/store/partition-store.js';
import { TwinDisk } from '../../../torture/twin/twin-disk.js';
import { TwinFileSystem } from '../../../torture/twin/twin-file-system.js';
import type { CrashUnit } from '../../../torture/twin/twin-file.js';
import { PromptScheduler } from '../../../torture/twin/twin-schedulers.js';
import { crashImage, temporaryDirectory } from '../crash-image.js';
import { replicateRecords, rotByte } from '../replicated-records.js';
import { openStore } from '../../store/small-store.js';

// Until a truncation is durable, nothing above its offset counts as written, since a crash restores the old bytes. Regression: a
// second truncation at a higher offset raised that limit while the first was still pending.
describe('two consecutive truncations', () => {
  function batch(): Buffer {
    const builder = new BatchBuilder();
    builder.append(1, null, 'x');
    return builder.finish();
  }

  test('appends after a truncation that is not durable do not count as written after a second truncation', async () => {
    const store = await openStore(`${temporaryDirectory()}/store`, { create: true });
    const log = await store.openLog('events', 0, { flush: 'async', replicated: true });
    const append = (count: number, epoch: number) => {
      for (let i = 0; i < count; i++) {
        const bytes = batch();
        log.appendProduced(bytes, 0, bytes.length, epoch);
      }
    };
    // The first append counts as written only once the journal has recorded the relaxed flush mode.
    append(1, 1);
    await log.flush();
    append(9, 1);
    expect(log.written).toBe(10);
    log.truncate(5);
    append(5, 2);
    log.truncate(8);
    append(1, 3);
    expect([log.end, log.written]).toEqual([9, 5]);
    await log.flush();
    expect([log.end, log.written]).toEqual([9, 9]);
    await store.close();
  });
});

/**
 * Regression: a corrupted header made a committed batch seem to cross the truncation offset. That stopped the node instead of
 * being reported as damage.
 */
test('a committed batch that seems to cross the truncation point is damage, and nothing is truncated', async () => {
  const path = temporaryDirectory();
  const store = await openStore(path, { create: true });
  const log = await store.openLog('t', 0, { replicated: true });
  replicateRecords(log, 'one', 'two');
  replicateRecords(log, 'one', 'two');
  await log.flush();
  log.advanceHighWatermark(2);
  rotByte(path, LAST_OFFSET_DELTA_AT + 3, 9);
  expect(() => log.truncate(2)).toThrow(expect.objectContaining({ code: 'CORRUPT_LOG' }));
  expect([log.end, log.health]).toEqual([4, 'suspect']);
  await store.close();
});

/**
 * A truncation reads the timestamps of the remaining batches. Regression: a corrupted one aborted it half-way, with the log
 * truncated only in memory and later segments queued for deletion. The next append stopped the node.
 */
test('a log is truncated although a timestamp before that point is corrupted', async () => {
  const path = temporaryDirectory();
  const store = await openStore(path, { create: true });
  const log = await store.openLog('t', 0, { replicated: true });
  const [size] = [0, 1, 2, 3].map(() => replicateRecords(log, 'a value'));
  await log.flush();
  rotByte(path, size! + MAX_TIMESTAMP_AT);
  log.truncate(2);
  expect(log.end).toBe(2);
  replicateRecords(log, 'a value');
  await log.flush();
  await store.checkpoint();
  log.advanceHighWatermark(3);
  expect(await log.read(2)).toMatchObject({ records: [{ offset: 2 }] });
  expect(await log.read(0)).toMatchObject({ records: [{ offset: 0 }], nextOffset: 1 });
  await expect(log.read(1)).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
  await store.close();
});

// Regression: an empty log in a second-generation file took a batch, was truncated to nothing, and took another batch in a file
// that reused the first generation's name. A power cut kept that file, but lost the truncation and the first batch. Recovery
// found two segments at offset 0, and the store did not open.
describe('truncation lost together with the truncated records', () => {
  const scheduler = new PromptScheduler();

  function batchOf(value: string, offset: number, epoch: number): Buffer {
    const builder = new BatchBuilder();
    builder.append(1, null, Buffer.from(value));
    const bytes = Buffer.from(builder.finish());
    stampBatch(bytes, 0, offset, epoch);
    return bytes;
  }

  function open(disk: TwinDisk, bootId: string): Promise<Store> {
    return Store.open({ disk, path: '/twin', bootId }, { create: true, checkpointIntervalMs: 3_600_000 });
  }

  test('a log whose last truncation was lost opens, with the records appended after it', async () => {
    const disk = new TwinDisk(new TwinFileSystem(), { scheduler });
    const store = await open(disk, 'first boot');
    const log = await store.openLog('events', 0, { replicated: true, flush: 'none', topicId: 'a'.repeat(32) });
    const append = (epoch: number): void => {
      const bytes = batchOf(`of epoch ${epoch}`, log.end, epoch);
      log.appendReplicated(bytes, 0, bytes.length, epoch);
    };
    append(1);
    log.truncate(0);
    await store.checkpoint();
    // The file name becomes reusable only once the previous checkpoint is obsolete too.
    log.saveHardState({ term: 1, vote: 0 }, () => {});
    await store.checkpoint();
    append(2);
    log.truncate(0);
    append(3);

    const isKept = ({ kind, path }: CrashUnit): boolean =>
      kind === 'entry' || path.endsWith('/00000000000000000000.log');
    const left = disk.crash({ kind: 'power', choose: (count, unit) => (isKept(unit) ? count - 1 : 0) });
    const again = await open(new TwinDisk(left, { scheduler }), 'second boot');
    const recovered = await again.openLog('events', 0, { replicated: true, flush: 'none' });
    expect(recovered).toMatchObject({ start: 0, end: 1 });
    expect(recovered.viewsFrom(0, 1000, 'end').views[0]!.toString()).toContain('of epoch 3');
    await again.close();
  });
});

/**
 * A truncation inside a corrupted range has no known file position, so the segment keeps its length. Regression: after a crash
 * the segment counted as sealed, and the truncated records as lost.
 */
describe('truncation inside a corrupted range before a crash', () => {
  const LENGTH_AT = 8;

  test('damage ends where the log was truncated, also after a crash', async () => {
    const path = temporaryDirectory();
    const options = { replicated: true, segmentBytes: 2 ** 20 };
    const store = await openStore(path, { create: true, checkpointIntervalMs: 3_600_000 });
    const log = await store.openLog('t', 0, options);
    const [size] = ['a', 'b', 'c'].map((value) => replicateRecords(log, value));
    const stored = Buffer.concat(log.viewsFrom(0, 1000, 'end').views);
    // This record goes into the next segment.
    replicateRecords(log, 'x'.repeat(2 ** 20));
    await store.checkpoint();
    // A corrupted length hides where the next batch begins.
    rotByte(path, size! + LENGTH_AT);
    await log.verify();
    await store.checkpoint();
    log.truncate(2);
    await log.flush();
    expect(log.damaged).toMatchObject([{ baseOffset: 1, lastOffset: 1 }]);
    const image = crashImage(path);
    await store.close();

    const again = await openStore(image);
    const recovered = await again.openLog('t', 0, options);
    expect(recovered.damaged).toMatchObject([{ baseOffset: 1, lastOffset: 1 }]);
    // A peer offers the intact bytes of the part that was not truncated.
    const bytes = stored.subarray(size, 2 * size!);
    const offered = { bytes, compactedTo: 0, tombstonesRemovedTo: 0 };
    await recovered.repair({
      batches: async ({ form }, refuse) => {
        expect([form, refuse(offered)]).toEqual(['original', undefined]);
        return offered;
      },
    });
    expect(recovered.health).toBe('sound');
    await again.close();
  });
});
