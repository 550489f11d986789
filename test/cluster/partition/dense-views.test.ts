import { expect, test } from 'vitest';
import { denseViews } from '../../../src/cluster/partition/dense-views.js';
import type { Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { stampBatch } from '../../../src/record/record-batch.js';

/** Returns small and large batches of one record each, starting at `offset`. */
function batchesFrom(offset: number): Buffer {
  const builder = new BatchBuilder();
  const batches = [10, 10, 70_000, 70_000, 10, 10].map((bytes, i) => {
    builder.append(0, null, Buffer.alloc(bytes, i));
    const batch = builder.finish();
    stampBatch(batch, 0, offset + i, 1);
    return batch;
  });
  return Buffer.concat(batches);
}

test.each([
  [5, 2],
  [2 ** 32 - 1, 4],
  [2 ** 40, 2 ** 33 + 3],
])('batch offsets from %d on are lowered by %d hidden batches', (from, count) => {
  const log = { hidden: { below: () => count, nextFrom: () => Number.POSITIVE_INFINITY } } as unknown as Log;
  const { views } = denseViews(log, [batchesFrom(from)], from);
  expect(Buffer.concat(views).equals(batchesFrom(from - count))).toBe(true);
});
