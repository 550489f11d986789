// Compares the TypeScript batch scans with the addon's: both must give the same result for the same bytes, valid or not.
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { addon } from '../../src/disk/addon.js';
import { crc32c, scanBatches, walkRecords } from '../../src/disk/portable-scans.js';
import { sized } from '../size.js';
import { requireAddon } from '../requirements.js';

const SCAN_ENDS = ['complete', 'short', 'malformed', 'bad-crc', 'out-of-order'];
const EDGES = [0n, 1n, 63n, 64n, 2n ** 31n, 2n ** 52n, 2n ** 53n - 1n, 2n ** 53n, 2n ** 63n - 1n];
const edge = fc.constantFrom(...EDGES, ...EDGES.map((value) => -value), -(2n ** 63n));
/** Generates up to two byte changes, and none in half of the cases. */
const damage = fc.oneof(
  fc.constant([]),
  fc.array(fc.tuple(fc.nat(), fc.constantFrom(0, 1, 2, 0x0f, 0x10, 0x7f, 0x80, 0xff)), { minLength: 1, maxLength: 2 }),
);

function damaged(bytes: Buffer, changes: readonly (readonly [number, number])[]): Buffer {
  for (const [at, value] of changes) bytes[at % bytes.length] = value;
  return bytes;
}

function varint(value: bigint | number): number[] {
  const bytes: number[] = [];
  let rest = BigInt.asUintN(64, (BigInt(value) << 1n) ^ (BigInt(value) >> 63n));
  for (; rest > 0x7fn; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  return [...bytes, Number(rest)];
}

function record(index: number, timestampDelta: bigint, fields: readonly (Uint8Array | null)[]): number[] {
  const [key, value, ...header] = fields.map((field) => (field ? [...varint(field.length), ...field] : varint(-1)));
  const headers = header.length === 2 ? [...varint(1), ...header.flat()] : varint(0);
  const body = [0, ...varint(timestampDelta), ...varint(index), ...key!, ...value!, ...headers];
  return [...varint(body.length), ...body];
}

test('walking records gives the same result as the addon', () => {
  requireAddon();
  const fields = fc.array(fc.option(fc.uint8Array({ maxLength: 3 })), { minLength: 2, maxLength: 4 });
  const records = fc.array(fc.tuple(edge, fields), { minLength: 1, maxLength: 2 });
  const base = fc.constantFrom(0, -1, 1_700_000_000_000, Number.MAX_SAFE_INTEGER, Number.MIN_SAFE_INTEGER);
  const verdicts = new Set<boolean>();
  const property = fc.property(records, base, fc.boolean(), damage, (given, baseTimestamp, needsKeys, changes) => {
    const bytes = damaged(Buffer.from([9, ...given.flatMap((each, i) => record(i, ...each)), 9]), changes);
    const range = [bytes, 1, bytes.length - 1, given.length, baseTimestamp] as const;
    const expected = addon().walkRecords(...range, needsKeys ? 1 : 0);
    expect(walkRecords(...range, needsKeys)).toBe(expected);
    verdicts.add(expected === undefined);
  });
  fc.assert(property, { numRuns: sized(1000, 3000) });
  expect(verdicts.size).toBe(2);
});

test('a timestamp delta is exact up to the largest safe integer', () => {
  const bytes = Buffer.from(record(0, 2n ** 53n - 1n, [null, null]));
  expect(walkRecords(bytes, 0, bytes.length, 1, 0, false)).toBe(Number.MAX_SAFE_INTEGER);
});

test('scanning batches gives the same result as the addon', () => {
  requireAddon();
  const header = fc.record({
    baseOffset: fc.oneof(fc.constantFrom(0n, 1n, 2n), edge),
    epoch: fc.integer({ min: -1, max: 1 }),
    lastDelta: fc.constantFrom(0, 0, 1),
    maxTimestamp: edge,
  });
  const ends = new Set<string>();
  const headers = fc.array(header, { minLength: 1, maxLength: 3 });
  const tail = fc.constantFrom(0, 0, 10, 70);
  const property = fc.property(headers, damage, tail, fc.integer({ min: 1, max: 3 }), (given, changes, zeros, max) => {
    const batches = given.map(({ baseOffset, epoch, lastDelta, maxTimestamp }) => {
      const batch = Buffer.alloc(62);
      batch.writeBigInt64BE(baseOffset, 0);
      batch.writeInt32BE(50, 8);
      batch.writeInt32BE(epoch, 12);
      batch[16] = 2;
      batch.writeInt32BE(lastDelta, 23);
      batch.writeBigInt64BE(maxTimestamp, 35);
      batch.writeInt32BE(1, 57);
      batch.writeUInt32BE(crc32c(batch, 21, 62, 0), 17);
      return batch;
    });
    const bytes = damaged(Buffer.concat([...batches, Buffer.alloc(zeros)]), changes);
    const expected = addon().scanBatches(bytes, 0, bytes.length, -1, 0, max, 0);
    const found = scanBatches(bytes, 0, bytes.length, -1, 0, max);
    expect([found.end, found.validEnd, ...found.batches]).toEqual([
      SCAN_ENDS[expected.end],
      expected.validEnd,
      ...expected.batches,
    ]);
    ends.add(found.end);
  });
  fc.assert(property, { numRuns: sized(1000, 3000) });
  expect(ends).toEqual(new Set(SCAN_ENDS));
});

test.each([0, 1, 2, 3, 7])('a scan that lists only its ends still checks each of %i batches', (count) => {
  requireAddon();
  const batches = Array.from({ length: count + 2 }, (_, offset) => {
    const batch = Buffer.alloc(62);
    batch.writeBigInt64BE(BigInt(offset), 0);
    batch.writeInt32BE(50, 8);
    batch[16] = 2;
    batch.writeUInt32BE(crc32c(batch, 21, 62, 0), 17);
    return batch;
  });
  batches[count][61] ^= 1;
  const bytes = Buffer.concat(batches);
  const rows = [...new Set([0, count - 1])].flatMap((offset) => [62 * offset, 62, offset, offset, 0, 0]);
  for (const scan of [scanBatches, addon().scanBatches]) {
    const found = scan(bytes, 0, bytes.length, 0, 0, 100, 1);
    expect([found.validEnd, ...found.batches]).toEqual([62 * count, ...(count === 0 ? [] : rows)]);
  }
});
