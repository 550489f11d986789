// Batches encoded by other programs: accepted batches must be readable and searchable, and the rest are refused.
import { gzipSync } from 'node:zlib';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { COMPRESSIONS, decodeBatch, type Log, readBatchHeader, stampLogAppendTime } from '../../../src/main.js';
import { completeBatch } from '../../../src/record/batch-header.js';
import { ATTRIBUTES_AT, BATCH_HEADER_BYTES, MAX_TIMESTAMP_AT } from '../../../src/record/record-batch.js';
import { buildBatch, recordInput } from '../../record/records.js';
import { sized } from '../../size.js';
import { sharedStore } from '../shared-store.js';

const openLog = sharedStore();
const TIME = 1_700_000_000_000;
const UNORDERED = [1, 9, 5].map((ms) => ({ key: 'k', value: 'v'.repeat(100), timestamp: TIME + ms }));

const append = (log: Log, batch: Buffer) => log.appendProduced(batch, 0, batch.length);
const failsWith = (code: string, text = '') =>
  expect.objectContaining({ code, message: expect.stringContaining(text) });
const recordsOf = (batch: Buffer) => batch.subarray(BATCH_HEADER_BYTES);

function withRecords(batch: Buffer, codec: number, ...parts: Buffer[]): Buffer {
  const changed = Buffer.concat([batch.subarray(0, BATCH_HEADER_BYTES), ...parts]);
  changed.writeInt16BE(codec, ATTRIBUTES_AT);
  return completeBatch(changed);
}

/** A zstd frame of one raw block, with no content size and a window of 2^windowLog bytes. */
function asZstdStream(batch: Buffer, windowLog: number): Buffer {
  const head = Buffer.of(0x28, 0xb5, 0x2f, 0xfd, 0, (windowLog - 10) << 3, 0, 0, 0);
  head.writeUIntLE((recordsOf(batch).length << 3) | 1, 6, 3);
  return withRecords(batch, 4, head, recordsOf(batch));
}

describe.each(COMPRESSIONS)('with %s', (compression) => {
  test.each([-1, TIME + 1, TIME + 1000])('a max timestamp of %i is corrected', async (claimed) => {
    const log = await openLog();
    const batch = await buildBatch(UNORDERED, compression);
    batch.writeBigInt64BE(BigInt(claimed), MAX_TIMESTAMP_AT);
    append(log, completeBatch(batch));
    await log.append([{ value: 'later', timestamp: TIME + 20 }]);
    expect(await log.offsetForTimestamp(TIME + 6)).toMatchObject({ offset: 1 });
    const stored = Buffer.concat((await log.readViews(0)).views);
    expect(readBatchHeader(stored, 0).maxTimestamp).toBe(TIME + 9);
    expect(decodeBatch(stored, 0, stored.length, { checkCrc: true })).toHaveLength(3);
  });

  test('records with log-append time are read and looked up by that time, also after compaction', async () => {
    const log = await openLog({ cleanup: 'compact' });
    const batch = await buildBatch([{ key: 'first', value: 'v', timestamp: TIME }, ...UNORDERED], compression);
    stampLogAppendTime(batch, TIME + 500);
    append(log, batch);
    await log.flush();
    const timestamps = async () => (await log.read(0)).records.map(({ timestamp }) => timestamp);
    expect(await timestamps()).toEqual(Array(4).fill(TIME + 500));
    expect(await log.offsetForTimestamp(TIME + 100)).toMatchObject({ offset: 0, timestamp: TIME + 500 });
    await log.compact();
    expect(await timestamps()).toEqual(Array(2).fill(TIME + 500));
  });

  test('a compacted log refuses a record without a key', async () => {
    const log = await openLog({ cleanup: 'compact' });
    const batch = await buildBatch([...UNORDERED, { value: 'v' }], compression);
    expect(() => append(log, batch)).toThrow(failsWith('INVALID_BATCH', 'record 3 has no key'));
  });
});

test('stampLogAppendTime does not give a corrupted batch a valid CRC', async () => {
  const batch = await buildBatch(UNORDERED);
  batch[batch.length - 2]! ^= 1;
  expect(() => stampLogAppendTime(batch, TIME)).toThrow(failsWith('CORRUPT_BATCH'));
  expect(() => stampLogAppendTime(batch, -1)).toThrow(failsWith('INVALID_ARGUMENT'));
});

test('the 128 MiB window of zstd level 22 is read and compacted, and a larger one is refused', async () => {
  const log = await openLog({ cleanup: 'compact' });
  const batch = await buildBatch(UNORDERED);
  expect(() => append(log, asZstdStream(batch, 28))).toThrow(failsWith('BATCH_TOO_LARGE'));
  append(log, asZstdStream(batch, 27));
  await log.flush();
  expect((await log.read(0)).records).toHaveLength(3);
  expect(await log.compact()).toMatchObject({ recordsRemoved: 2 });
});

test('an unreadable batch is refused together with the rest of its append', async () => {
  const log = await openLog();
  const good = await buildBatch(UNORDERED);
  const records = recordsOf(good);
  const unreadable: [code: string, batch: Buffer][] = [
    ['INVALID_BATCH', withRecords(good, 0, records.subarray(0, -1))],
    ['INVALID_BATCH', withRecords(good, 0, records, Buffer.of(0))],
    ['INVALID_BATCH', withRecords(good, 1, gzipSync(records.subarray(0, -1)))],
    ['BATCH_TOO_LARGE', withRecords(good, 1, gzipSync(Buffer.alloc(16 << 20)))],
    ...[1, 3, 4].map((codec): [string, Buffer] => ['UNSUPPORTED_CODEC', withRecords(good, codec, records)]),
  ];
  for (const [code, batch] of unreadable) {
    expect(() => append(log, Buffer.concat([good, batch]))).toThrow(failsWith(code));
  }
  expect(log.end).toBe(0);
});

test('the batches of one append share the decompression limit', async () => {
  const log = await openLog();
  const batch = await buildBatch([{ value: Buffer.alloc(3 << 20) }], 'zstd');
  expect(() => append(log, Buffer.concat(Array(22).fill(batch)))).toThrow(failsWith('BATCH_TOO_LARGE'));
  expect(append(log, batch)).toEqual({ baseOffset: 0, lastOffset: 0 });
});

test('with any byte of its records changed, a batch is refused or can be decoded', async () => {
  const log = await openLog();
  const fewRecords = fc.array(recordInput, { minLength: 1, maxLength: 3 });
  await fc.assert(
    fc.asyncProperty(fewRecords, fc.nat(40), fc.nat(255), async (inputs, at, byte) => {
      const batch = await buildBatch(inputs);
      await log.whenWritable();
      append(log, Buffer.from(batch));
      recordsOf(batch)[at % recordsOf(batch).length] = byte;
      try {
        append(log, completeBatch(batch));
      } catch (error) {
        return void expect(error).toEqual(failsWith('INVALID_BATCH'));
      }
      const timestamps = decodeBatch(batch).map(({ timestamp }) => timestamp);
      expect(readBatchHeader(batch, 0).maxTimestamp).toBe(Math.max(-1, ...timestamps));
    }),
    { numRuns: sized(150, 300) },
  );
});
