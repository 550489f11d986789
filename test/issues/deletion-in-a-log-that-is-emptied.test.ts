/**
 * sim 26847: a log was emptied while a deletion in it waited for the snapshot of its producers. The deletion then set the start of the
 * new log to an offset of the old one: above its end, or below its first segment.
 */
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Log } from '../../src/log/log.js';
import { PartitionProducers } from '../../src/log/partition-producers.js';
import { openStore } from '../../src/log/store.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { stampBatch } from '../../src/record/record-batch.js';
import { temporaryDirectory } from '../log/crash-image.js';

async function commitOne(log: Log): Promise<void> {
  const builder = new BatchBuilder();
  builder.append(1, null, 'a record');
  const bytes = Buffer.from(builder.finish());
  stampBatch(bytes, 0, log.end, 1);
  log.appendReplicated(bytes, 0, bytes.length, 1);
  await log.flush();
  log.advanceHighWatermark(log.end);
}

test.each([
  { how: 'given up', start: 0, empty: (log: Log) => log.giveUp() },
  { how: 'reset', start: 100, empty: async (log: Log) => log.reset(100, 1, undefined) },
])('a deletion leaves a log alone that was $how meanwhile', async ({ start, empty }) => {
  const store = await openStore(temporaryDirectory(), { create: true });
  onTestFinished(() => store.close());
  const log = await store.openLog('t', 0, { replicated: true });
  for (let i = 0; i < 5; i++) await commitOne(log);

  let emptied: Promise<void> | undefined;
  const saving = vi.spyOn(PartitionProducers.prototype, 'saveBefore').mockImplementationOnce(async () => {
    emptied = empty(log);
  });
  onTestFinished(() => saving.mockRestore());
  await log.deleteBefore(3);
  await emptied;

  expect([log.start, log.end]).toEqual([start, start]);
  await commitOne(log);
  expect(await log.read(start)).toMatchObject({ records: [{ offset: start }] });
});
