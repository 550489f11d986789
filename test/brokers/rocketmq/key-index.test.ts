import { beforeAll, expect, test } from 'vitest';
import { KeyIndex } from '../../../src/brokers/rocketmq/storage/key-index.js';
import { fromRecord } from '../../../src/brokers/rocketmq/storage/records.js';
import { BatchBuilder, type Record } from '../../../src/main.js';

const [RECORDS, PAGE] = [10_240, 256];
const ALWAYS = { since: 0, until: Number.POSITIVE_INFINITY };
let index: KeyIndex;

/** The record at offset n has the time n and the key `key-n`. */
beforeAll(async () => {
  const read = async (offset: number) => {
    const builder = new BatchBuilder();
    for (let n = offset; n < offset + PAGE; n++) builder.append(n, `key-${n}`, 'x');
    const batch = builder.finish();
    // Set the batch's base offset and leader epoch.
    batch.writeBigInt64BE(BigInt(offset));
    batch.writeInt32BE(1, 12);
    return { offset, views: [batch], bytes: batch.length, nextOffset: offset + PAGE, abortedTransactions: [] };
  };
  index = new KeyIndex({ read, messageOf: (record: Record) => fromRecord(record, '0'.repeat(20)) } as never);
  while (index.end < RECORDS) await index.extend();
});

const ranges = (key: string, times = ALWAYS) =>
  index.candidates({ key, ...times }).map(({ start, end }) => [start, end] as const);

test("the key index finds every key's block, with few false positives", async () => {
  const all = Array.from({ length: RECORDS }, (_, n) => ranges(`key-${n}`));
  expect(all.every((blocks, n) => blocks.some(([start, end]) => start <= n && n < end))).toBe(true);
  const falseRate = (all.flat().length - RECORDS) / (RECORDS * (index.size - 1));
  expect([index.size, falseRate < 0.002]).toEqual([20, true]);
});

test('blocks whose filters were evicted are searched by time, and the index follows the bounds of the log', async () => {
  index.shrink();
  expect([index.size, ranges('absent'), ranges('absent', { ...ALWAYS, since: 1024 })]).toEqual([19, [[0, 1024]], []]);
  index.fit(2048, RECORDS);
  expect([index.size, index.end]).toEqual([16, RECORDS]);
  index.fit(2048, RECORDS - 1);
  expect([index.size, index.end]).toEqual([0, 2048]);
});
