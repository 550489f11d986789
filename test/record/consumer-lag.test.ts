import { expect, test } from 'vitest';
import { lagFrom } from '../../src/record/consumer-lag.js';
import { stampBatch } from '../../src/record/record-batch.js';
import { batchOf } from '../cluster/harness.js';

test('computing lag stops reading at the first records, and counts the rest of the log by offsets', async () => {
  const body = batchOf('a', 'b', 'c');
  stampBatch(body, 0, 10, 1);
  const reads: number[] = [];
  const read = async (offset: number) => {
    reads.push(offset);
    return offset < 10
      ? { body: Buffer.alloc(0), nextOffset: offset + 5, highWatermark: 100 }
      : { body, nextOffset: 13, highWatermark: 100 };
  };
  expect(await lagFrom(0, read)).toEqual({ lag: 90, end: 100 });
  expect(reads).toEqual([0, 5, 10]);
  expect(await lagFrom(12, read)).toEqual({ lag: 88, end: 100 });
});
