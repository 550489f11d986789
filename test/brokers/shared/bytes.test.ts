import { expect, test } from 'vitest';
import { ByteReader, ByteWriter } from '../../../src/listener/bytes.js';

class Reader extends ByteReader {
  protected malformed(problem: string): Error {
    return new Error(problem);
  }
}

test('numbers are big-endian, and read back signed or unsigned', () => {
  const bytes = new ByteWriter(4)
    .int8(-2)
    .int16(-2)
    .int32(-2)
    .int64(-2)
    .int64(2 ** 63)
    .take();
  expect(bytes.toString('hex')).toBe('fe' + 'fffe' + 'fffffffe' + 'fffffffffffffffe' + '7fffffffffffffff');
  const [a, b] = [new Reader(bytes), new Reader(bytes)];
  expect([a.int8(), a.int16(), a.int32(), a.int64(), a.int64()]).toEqual([-2, -2, -2, -2, 2 ** 63]);
  expect([b.uint8(), b.uint16(), b.uint32(), b.uint64()]).toEqual([254, 65_534, 2 ** 32 - 2, 2 ** 64]);
  expect(() => b.view(9)).toThrow('9 bytes expected at byte 15, 8 left');
  expect(() => b.skip(-1)).toThrow('-1 bytes expected');
});

test('a size prefix includes uncopied parts, and later writes do not change bytes that were already taken', () => {
  const [writer, long] = [new ByteWriter(8, 3), Buffer.from('abc')];
  const first = writer.int8(1).take();
  const mark = writer.bytes(long).beginSize();
  const parts = writer.bytes(long).text('0123456789').endSize(mark).takeParts();
  expect(parts.map(String)).toEqual(['abc', '\0\0\0\x0d', 'abc', '0123456789']);
  expect(parts[0]).toBe(long);
  expect([[...first], writer.takeParts()]).toEqual([[1], []]);
});

test('a name that was decoded in one encoding is not reused for the same bytes in another encoding', () => {
  const reader = new Reader(Buffer.from([0xe9, 0xe9]));
  expect([reader.name(1, 'latin1'), reader.name(1)]).toEqual(['é', '\ufffd']);
});
