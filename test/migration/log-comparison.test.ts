import { expect, test } from 'vitest';
import { compareLogs, type ReadLog } from '../../src/migration/log-comparison.js';
import { encodeEmptyBatch } from '../../src/record/empty-batch.js';
import { stampBatch } from '../../src/record/record-batch.js';
import { batchOf, piece, SEVERAL_FRAMES } from '../record/framed-batches.js';
import { batch, inTransaction } from './clusters.js';

/** One word for each offset: "-" is a gap, "!" marks an aborted record, and "@" a later timestamp. */
function logOf(text: string): ReadLog {
  const words = text.split(' ');
  return async (offset) => {
    const word = words[offset];
    const bytes =
      word === '-'
        ? encodeEmptyBatch(0, 0, 0)
        : batch(word.replace(/[!@]/, ''), inTransaction(1), Number(word.includes('@')));
    stampBatch(bytes, 0, offset, 0);
    const aborted = word.includes('!') ? [{ producerId: 1, firstOffset: offset }] : [];
    return { batches: [bytes], aborted, start: 0, stable: words.length, end: words.length };
  };
}

const compare = (source: string, copy: string, options = {}) =>
  compareLogs({
    source: logOf(source),
    copy: logOf(copy),
    start: 0,
    end: copy.split(' ').length,
    isCompacted: true,
    ...options,
  });

test.each([
  ['an old value on the source', 'a=1 a=2', '- a=2'],
  ['an old value on Varve', '- a=2', 'a=1 a=2'],
  ['an old value whose successor is not copied yet', '- b=1 a=2', 'a=1 b=1'],
  ['a tombstone that the source has removed', '- - b=1', 'a=1 a b=1'],
  ['a tombstone that an earlier leader of the source had removed', 'a=1 a b=1', '- - b=1'],
  ['an aborted record', 'a=1 a=2!', 'a=1 -'],
])('only compaction explains %s', async (_, source, copy) => {
  expect(await compare(source, copy)).toMatchObject({ records: 1 });
  await expect(compare(source, copy, { isCompacted: false })).rejects.toThrow('on Varve');
});

test.each([
  ['a missing last value', 'a=1 a=2', 'a=1 -', 'offset 1 is missing'],
  ['a missing tombstone', 'a=1 a', 'a=1 -', 'offset 1 is missing'],
  ['a missing tombstone whose value only Varve still has', '- a', 'a=1 -', 'offset 1 is missing'],
  ['a value that only an aborted one follows', 'a=1 a=2!', '- a=2!', 'offset 0 is missing'],
  ['a deleted key that lives on', '- -', 'a=1 -', 'offset 0 is on Varve'],
  ['another outcome of a transaction', 'a=1!', 'a=1', 'committed only on Varve'],
  ['another timestamp', 'a=1', 'a=1@', 'timestamp'],
  ['an empty value for a tombstone', 'a', 'a=', 'value'],
])('compaction does not explain %s', (_, source, copy, message) =>
  expect(compare(source, copy)).rejects.toThrow(message),
);

test('a missing tombstone may delete a record that is not compared', () =>
  expect(compare('a=1 a', 'a=1 -', { start: 1, isPartial: true })).rejects.toThrow('offset 1 is missing'));

test('compares records that the sides have batched differently', async () => {
  const source: ReadLog = async () => ({
    batches: [batch('a=1 b=2 c=3', undefined, 0)],
    aborted: [],
    start: 0,
    stable: 3,
    end: 3,
  });
  expect(await compare('', 'a=1 b=2 c=3', { source })).toEqual({ records: 3, compacted: 0 });
  await expect(compare('', 'a=1 - c=3', { source })).rejects.toThrow('offset 1 is missing');
});

test('a batch that cannot be decoded is a difference, even if both sides have the same bytes', async () => {
  const only = (bytes: Buffer) => async () => ({ batches: [bytes], aborted: [], start: 0, stable: 3, end: 3 });
  const against = (source: Buffer, copy: Buffer) => compare('', '- - -', { source: only(source), copy: only(copy) });
  const [good, bad] = [SEVERAL_FRAMES['two zstd frames'](), batchOf('lz4', piece('lz4'), Buffer.from('rest'))];
  expect(await against(good, good)).toEqual({ records: 3, compacted: 0 });
  await expect(against(bad, bad)).rejects.toThrow('the batch at offset 0 on Varve cannot be decoded: lz4');
  await expect(against(bad, good)).rejects.toThrow('the batch at offset 0 on the source cannot be decoded');
});

test('finds any one missing key among more than fit in memory', async () => {
  const values = Array.from({ length: 6 }, (_, i) => `k${i}=1`);
  const [source, gaps] = [[...values, ...values].join(' '), values.map(() => '-')];
  const against = (copy: string[]) => compare(source, [...gaps, ...copy].join(' '), { pendingKeysMax: 3 });
  expect(await against(values)).toEqual({ records: 6, compacted: 6 });
  for (const i of values.keys())
    await expect(against(values.with(i, '-'))).rejects.toThrow(`offset ${6 + i} is missing`);
});

test('reads each log once, however many keys only one side has', async () => {
  const keys = 150_000;
  const reads: number[] = [];
  // Every key is written twice, in batches of 1,000.
  const log =
    (isGone: (offset: number) => boolean): ReadLog =>
    async (offset) => {
      reads.push(offset);
      const records = Array.from(
        { length: 1000 },
        (_, i) => `${`${(offset % keys) + i}`.padEnd(24 + (i % 16), 'k')}=v`,
      );
      const bytes = isGone(offset) ? encodeEmptyBatch(0, 999, 0) : batch(records.join(' '));
      stampBatch(bytes, 0, offset, 0);
      return { batches: [bytes], aborted: [], start: 0, stable: 2 * keys, end: 2 * keys };
    };
  const logs = { source: log((offset) => offset < keys), copy: log(() => false), end: 2 * keys };
  expect(await compare('', '', logs)).toEqual({ records: keys, compacted: keys });
  expect(reads).toHaveLength((4 * keys) / 1000);
});
