// The cost of compaction depends on the work that is due, not on the number of logs or of past producers.
import { expect, onTestFinished, test, vi } from 'vitest';
import { ProducerBatches } from '../../src/log/compaction/producer-batches.js';
import { LogCompaction } from '../../src/log/partition/log-compaction.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { openStore } from '../../src/store/store.js';
import { temporaryDirectory } from '../temporary-directory.js';

async function open() {
  const store = await openStore(temporaryDirectory(), {
    create: true,
    journalFileBytes: 1 << 20,
    checkpointIntervalMs: 3_600_000,
  });
  onTestFinished(() => store.close());
  onTestFinished(() => void vi.restoreAllMocks());
  const openLog = (partition: number) =>
    store.openLog('t', partition, { cleanup: 'compact', flush: 'none', segmentBytes: 1 << 20 });
  return { store, openLog };
}

test('the compactor does not re-examine an idle log after each pass over another log', async () => {
  const { store, openLog } = await open();
  const [idle, ...due] = await Promise.all([0, 1, 2, 3, 4, 5].map(openLog));
  for (const log of due) {
    await log.append([{ key: 'k', value: 'v' }]);
    log.segments.roll(log.generation);
  }
  const looks = vi.spyOn(LogCompaction.prototype, 'isClosed', 'get');
  await store.checkpoint();
  await vi.waitUntil(() => store.stats().compaction.passes === due.length, 30_000);
  expect(looks.mock.contexts.filter((log) => log === idle.compaction)).toHaveLength(2);
});

test('a compaction pass tracks only the producers that the log still has state for', async () => {
  const { store, openLog } = await open();
  store.producerMemory.memoryLimitBytes = () => 80_000;
  const log = await openLog(0);
  for (let producerId = 0; producerId < 200; producerId++) {
    const builder = new BatchBuilder();
    builder.append(1, 'k', 'v');
    const batch = builder.finish({ producerId, producerEpoch: 0, baseSequence: 0 });
    log.appendProduced(batch, 0, batch.length);
  }
  const tracked = vi.spyOn(ProducerBatches.prototype, 'add');
  expect(await log.compact()).toMatchObject({ recordsKept: 1 });
  expect(tracked.mock.calls.map(([id]) => id)).toEqual(
    log.producerState.describe().map(({ producerId }) => producerId),
  );
  expect(tracked.mock.calls.length).toBeLessThan(50);
});
