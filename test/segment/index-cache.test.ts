import { expect, test } from 'vitest';
import type { Disk } from '../../src/disk/disk.js';
import { IndexCache } from '../../src/segment/index-cache.js';
import { SegmentIndexes } from '../../src/segment/segment-indexes.js';

const POOL_BYTES = 100_000;

test('the index cache thins out older indexes, and keeps only the tails of the oldest', async () => {
  const cache = new IndexCache(POOL_BYTES);
  const all = Array.from({ length: 100 }, () => new SegmentIndexes(0, 4096));
  for (const indexes of all) {
    for (let offset = 0; offset < 2000; offset++) indexes.add(4096 * offset, offset, offset);
    await indexes.save({ replaceFiles: async () => {} } as unknown as Disk, '');
    cache.add(indexes);
  }
  expect(all.reduce((sum, { memoryBytes }) => sum + memoryBytes, 0)).toBeLessThan(2 * POOL_BYTES + all.length * 320);
  const states = [all[0]!, all[90]!, all[99]!].map((each) => [each.covers(1900), each.covers(5), each.isWhole]);
  expect(states).toEqual([
    [true, false, false],
    [true, true, false],
    [true, true, true],
  ]);
});
