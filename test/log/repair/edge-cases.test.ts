// Verification and repair that overlap truncation, deletion, reset or a crash.
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { VarveError } from '../../../src/errors/errors.js';
import type { Health, Log, OfferedBatches, WantedBatches } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { stampBatch } from '../../../src/record/record-batch.js';
import type { Store } from '../../../src/store/store.js';
import { crashImage, temporaryDirectory } from '../crash-image.js';
import { replicateRecords, rotByte } from '../replicated-records.js';
import { openStore } from '../../store/small-store.js';

/**
 * Regression: damage that a truncation had removed came back from the checkpoint after a crash, so an intact log counted as
 * damaged.
 */
test('a log is healthy after a crash if its corrupted range had been truncated', async () => {
  const path = temporaryDirectory();
  const store = await openStore(path, { create: true });
  const log = await store.openLog('t', 0, { replicated: true });
  const [size] = [0, 1, 2, 3, 4].map(() => replicateRecords(log, 'a value'));
  await log.flush();
  rotByte(path, 4 * size! - 1);
  await log.verify({ active: true });
  expect(log.damaged).toMatchObject([{ baseOffset: 3 }]);
  await store.checkpoint();
  log.truncate(2);
  expect(log.health).toBe('sound');
  await log.flush();
  const image = crashImage(path);
  await store.close();

  const again = await openStore(image);
  const recovered = await again.openLog('t', 0, { replicated: true });
  expect([recovered.end, recovered.health, recovered.damaged]).toEqual([2, 'sound', []]);
  await again.close();
});

/**
 * Regression: deleting a corrupted range made the log healthy without notifying its replica, which then did not lead until a
 * restart.
 */
test("onHealth is called when a log's corrupted range has been deleted", async () => {
  const path = temporaryDirectory();
  const store = await openStore(path, { create: true, checkpointIntervalMs: 3_600_000 });
  const log = await store.openLog('t', 0, { replicated: true, segmentBytes: 2 ** 20 });
  // Each record takes a segment of its own.
  for (let i = 0; i < 3; i++) replicateRecords(log, 'x'.repeat(700_000));
  await log.flush();
  log.advanceHighWatermark(3);
  const told: Health[] = [];
  log.onHealth = () => told.push(log.health);
  rotByte(path, 5000);
  await log.verify();
  await log.deleteBefore(1);
  expect(told).toEqual(['damaged', 'sound']);
  await store.close();
});

/**
 * Known damage survives a crash. Regression: a missing or short file was recorded again at each recovery, so ten crashes listed
 * it ten times.
 */
describe('damage that was known before a crash', () => {
  async function open(path: string): Promise<{ store: Store; log: Log }> {
    const store = await openStore(path, { create: true, checkpointIntervalMs: 3_600_000 });
    return { store, log: await store.openLog('t', 0, { replicated: true, segmentBytes: 2 ** 20 }) };
  }

  test('a missing file is reported as the same damage after each crash', async () => {
    const path = temporaryDirectory();
    const { store, log } = await open(path);
    // Each record takes a segment of its own.
    for (let i = 0; i < 3; i++) replicateRecords(log, 'x'.repeat(700_000));
    await store.checkpoint();
    let image = crashImage(path);
    await store.close();
    const directory = join(image, readdirSync(image).find((name) => name.startsWith('t-0.'))!);
    rmSync(join(directory, '00000000000000000000.log'));

    for (let crash = 0; crash < 2; crash++) {
      const after = await open(image);
      expect(after.log.damaged).toMatchObject([{ segmentBaseOffset: 0, position: 0 }]);
      image = crashImage(image);
      await after.store.close();
    }
  });
});

/**
 * Regression: a replica discarded its log during a repair with a peer's compacted batches. The new log was then marked as
 * possibly lacking tombstones, which ruled out repairs between it and uncompacted peers.
 */
test("a peer's compaction of a discarded log does not apply to its replacement", async () => {
  const path = temporaryDirectory();
  const store = await openStore(path, { create: true, checkpointIntervalMs: 3_600_000 });
  const log = await store.openLog('t', 0, { replicated: true, cleanup: 'compact' });
  const size = replicateRecords(log, 'a');
  await log.flush();
  const bytes = Buffer.concat(log.viewsFrom(0, size, 'end').views);
  rotByte(path, size - 1);
  await log.verify({ active: true });
  let givenUp: Promise<void> | undefined;
  await log.repair({
    batches: async ({ form }) => {
      if (form === 'original') throw new VarveError('CORRUPT_LOG', 'everybody has compacted it');
      givenUp = log.giveUp();
      return { bytes, compactedTo: 1, tombstonesRemovedTo: 1 };
    },
  });
  await givenUp;
  expect(log.compaction).toMatchObject({ compactedTo: 0, tombstonesRemovedTo: 0 });
  await store.close();
});

/**
 * Regression: a log was closed while its repair waited for a peer, then reopened and repaired. When the first repair resumed, it
 * cleaned up its file, whose name the second repair had reused.
 */
test('a repair interrupted by closing the log does not touch the files of the next log', async () => {
  const path = temporaryDirectory();
  const store = await openStore(path, { create: true, checkpointIntervalMs: 3_600_000 });
  let log = await store.openLog('t', 0, { replicated: true });
  const [size] = ['a', 'b'].map((value) => replicateRecords(log, value));
  await log.flush();
  const stored = Buffer.concat(log.viewsFrom(0, 1000, 'end').views);
  const batches = async ({ offset, end }: WantedBatches): Promise<OfferedBatches> => {
    return { bytes: stored.subarray(offset * size!, end * size!), compactedTo: 0, tombstonesRemovedTo: 0 };
  };
  rotByte(path, size! - 1);
  await log.verify({ active: true });

  let answer = (): void => {};
  const answered = new Promise<void>((resolve) => {
    answer = resolve;
  });
  let first: Promise<unknown> | undefined;
  await new Promise<void>((asked) => {
    first = log.repair({
      batches: async (wanted) => {
        asked();
        await answered;
        return batches(wanted);
      },
    });
  });
  await log.close();
  log = await store.openLog('t', 0, { replicated: true });
  expect(await log.repair({ batches })).toMatchObject({ segments: 1 });
  answer();
  await Promise.allSettled([first]);
  expect((await log.verify({ active: true })).damaged).toEqual([]);
  await store.close();
});

/** Regression: verification threw at a segment whose files were missing, and skipped the later segments. */
describe('verify of a file that is gone', () => {
  const MIB = 1024 * 1024;
  const OPTIONS = { create: true, journalFileBytes: MIB, checkpointIntervalMs: 3_600_000 };

  test('a segment whose files are gone is reported as damage, and the segments after it are read', async () => {
    const path = temporaryDirectory();
    const first = await openStore(path, OPTIONS);
    const filled = await first.openLog('t', 0, { segmentBytes: MIB });
    while (filled.end < 40) await filled.append([{ value: 'x'.repeat(100_000) }]);
    await first.close();
    const directory = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
    for (const name of readdirSync(directory))
      if (name.startsWith('00000000000000000000.')) rmSync(join(directory, name));

    const store = await openStore(path, OPTIONS);
    const log = await store.openLog('t', 0, { segmentBytes: MIB });
    const report = await log.verify();
    expect(report.damaged.map(({ segmentBaseOffset }) => segmentBaseOffset)).toEqual([0]);
    expect(report.segments).toBeGreaterThan(1);
    await expect(log.read(0)).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
    expect((await log.read(39)).records[0]?.offset).toBe(39);
    await store.close();
  });
});

/**
 * Regression: a segment truncated during verification was reported as damaged, because its epochs differed from those of the new
 * records at its offsets.
 */
describe('verify during a truncation', () => {
  function replicate(log: Log, epoch: number): void {
    const builder = new BatchBuilder();
    builder.append(1, null, Buffer.alloc(1000));
    const bytes = Buffer.from(builder.finish());
    stampBatch(bytes, 0, log.end, epoch);
    log.appendReplicated(bytes, 0, bytes.length, epoch);
  }

  test('records truncated during verification are not reported as damaged', async () => {
    const store = await openStore(temporaryDirectory(), { create: true });
    const log = await store.openLog('t', 0, { replicated: true });
    for (let i = 0; i < 10; i++) replicate(log, 1);
    await log.flush();
    const verification = log.verify({ active: true });
    log.truncate(0);
    for (let i = 0; i < 10; i++) replicate(log, 2);
    expect((await verification).damaged).toEqual([]);
    expect(log.health).toBe('sound');
    await store.close();
  });
});
