import fc from 'fast-check';
import { expect, test } from 'vitest';
import { crc32c, crc32cImplementation, scanBatches } from '../../src/disk/addon.js';
import { SCAN_STRIDE } from '../../src/disk/batch-scan.js';

/** A bitwise reference implementation of CRC-32C. */
function reference(bytes: Uint8Array): number {
  let crc = 0xffffffff;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  return ~crc >>> 0;
}

/** A minimal batch with one empty record, which is enough for a scan. */
function batch(baseOffset: number, epoch = 0): Buffer {
  const bytes = Buffer.alloc(62);
  bytes.writeBigInt64BE(BigInt(baseOffset), 0);
  bytes.writeInt32BE(50, 8);
  bytes.writeInt32BE(epoch, 12);
  bytes[16] = 2;
  bytes.writeBigInt64BE(1234n, 35);
  bytes.writeInt32BE(1, 57);
  bytes.writeUInt32BE(reference(bytes.subarray(21)), 17);
  return bytes;
}

test('CRC-32C matches RFC 3720, and uses the fastest implementation for this CPU', () => {
  expect(crc32c(Buffer.from('123456789'), 0, 9)).toBe(0xe3069283);
  expect(crc32c(Buffer.alloc(32), 0, 32)).toBe(0x8a9136aa);
  expect(['sse4.2', 'armv8', 'table']).toContain(crc32cImplementation());
});

test('the CRC of any range matches the reference, also when it is computed in two parts', () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 4000 }), fc.nat(4000), fc.nat(4000), (bytes, a, b) => {
      const [start, end] = [Math.min(a, b, bytes.length), Math.min(Math.max(a, b), bytes.length)];
      expect(crc32c(bytes, start, end)).toBe(reference(bytes.subarray(start, end)));
      const cut = Math.floor((start + end) / 2);
      expect(crc32c(bytes, cut, end, crc32c(bytes, start, cut))).toBe(crc32c(bytes, start, end));
    }),
  );
});

test('a batch scan reports the header fields of each batch, from any position', () => {
  const bytes = Buffer.concat([Buffer.from('head'), batch(7, 3), batch(8, 4)]);
  const { end, validEnd, batches } = scanBatches(bytes, 4, bytes.length, 7, 3, 100);
  expect({ end, validEnd }).toEqual({ end: 'complete', validEnd: bytes.length });
  expect([...batches]).toEqual([4, 62, 7, 7, 3, 1234, 66, 62, 8, 8, 4, 1234]);
  expect(batches.length).toBe(2 * SCAN_STRIDE);
});

test('a batch scan reports why it stopped', () => {
  const good = batch(0);
  const flipped = Buffer.from(good);
  flipped[61]! ^= 1;
  const oldMagic = Buffer.from(good);
  oldMagic[16] = 1;
  const endOf = (bytes: Buffer, expected = 0) => scanBatches(bytes, 0, bytes.length, expected, 0, 100).end;
  expect(endOf(Buffer.concat([good, Buffer.alloc(100)]))).toBe('short');
  expect(endOf(good.subarray(0, 61))).toBe('short');
  expect(endOf(flipped)).toBe('bad-crc');
  expect(endOf(oldMagic)).toBe('malformed');
  expect(endOf(good, 1)).toBe('out-of-order');
});

test('a range outside the bytes, or no bytes at all, is INVALID_ARGUMENT', () => {
  const bytes = Buffer.alloc(10);
  const invalid = expect.objectContaining({ name: 'VarveError', code: 'INVALID_ARGUMENT' });
  expect(() => crc32c(bytes, 0, 11)).toThrow(invalid);
  expect(() => crc32c(bytes, 5, 4)).toThrow(invalid);
  expect(() => crc32c(bytes, -1, 4)).toThrow(invalid);
  expect(() => crc32c(bytes, Number.NaN, 4)).toThrow(invalid);
  expect(() => crc32c('text' as never, 0, 1)).toThrow(invalid);
  expect(() => crc32c(new Float64Array(4) as never, 0, 1)).toThrow(invalid);
  expect(() => scanBatches(bytes, 0, 11, 0, 0, 1)).toThrow(invalid);
});
