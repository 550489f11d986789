/** A value in a command or snapshot decodes equal, or is refused with its path. */
import { isDeepStrictEqual } from 'node:util';
import { Packr } from 'msgpackr';
import { expect, test } from 'vitest';
import { ItemReader, pack, unpack, unpackCopy, ValueWriter } from '../../src/machine/values.js';
import { sized } from '../size.js';

const boundaries = [0, 15, 16, 31, 32, 255, 256, 65_535, 65_536];
const keyed = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, i) => [`k${i}`, i]));
const integers = [0, 5, 7, 8, 16, 31, 32, 53].flatMap((bits) => [2 ** bits, 2 ** bits - 1, 2 ** bits + 1]);

const released = {
  scalars: [null, undefined, true, false, Number.NaN, Number.POSITIVE_INFINITY, 0.1, 5n, -(2n ** 63n), new Date(1e12)],
  integers: [...integers, ...integers.map((n) => 0 - n)],
  strings: boundaries.flatMap((length) => ['a'.repeat(length), 'é😀'.repeat(length)]),
  buffers: boundaries.map((length) => Buffer.alloc(length, 7)),
  arrays: boundaries.map((length) => Array.from({ length }, (_, i) => i)),
  objects: [...boundaries.slice(0, -1).map(keyed), { a: undefined }],
};

test.each(Object.entries(released))(
  '%s are equal after encoding and decoding, also as format version 1 encoded them',
  (_, values) => {
    expect(isDeepStrictEqual(unpack(pack(values)), values)).toBe(true);
    expect(isDeepStrictEqual(unpack(new Packr({ useRecords: false }).pack(values)), values)).toBe(true);
  },
);

test.each([
  ['negative zero', -0],
  ['an object with 70,000 keys', keyed(70_000)],
  ['keys that are names of methods', { constructor: 1, toJSON: 1 }],
  ['typed arrays at odd positions', ['', Float64Array.of(1.5, 300), BigInt64Array.of(-1n), new Uint16Array(0)]],
  ['a view of part of a buffer', Int32Array.of(1, 2, 3, 4).subarray(1, 3)],
  ['dates', [new Date(-1), new Date(1001), new Date(8.64e15), new Date(-8.64e15)]],
  ['a large bigint', [2n ** 70n, -(2n ** 70n), 2n ** 64n - 1n]],
])('%s is equal after encoding and decoding', (_, value) => {
  expect(isDeepStrictEqual(unpack(pack(value)), value)).toBe(true);
});

test('a value from unpackCopy shares no memory with its source bytes or with the next value', () => {
  const { scalars, integers, strings, buffers, arrays, objects } = released;
  const kinds = [
    scalars,
    integers,
    strings,
    buffers,
    sized(arrays.slice(0, -2), arrays),
    sized(objects.toSpliced(-2, 1), objects),
  ];
  const values = [...kinds.flat(), Float64Array.of(1.5), 2n ** 70n, [Buffer.of(1), Buffer.of(2)]];
  const copies = values.map((value) => {
    const bytes = Buffer.concat([Buffer.of(0), pack(value)]);
    const copy = unpackCopy(bytes, 1);
    bytes.fill(0);
    return copy;
  });
  expect(isDeepStrictEqual(copies, values)).toBe(true);
});

const circular: unknown[] = [];
circular.push(circular);

test.each([
  [{ jobs: [1, new Map()] }, 'command.jobs[1]: an instance of Map'],
  [{ 'a b': new Set() }, "command['a b']: an instance of Set"],
  [{ at: new (class Point {})() }, 'command.at: an instance of Point'],
  [{ f() {} }, 'command.f: a function'],
  [JSON.parse('{"__proto__":1}'), 'command.__proto__: this key'],
  [{ text: 'ab😀'.slice(0, 3) }, 'command.text: the string has a lone surrogate'],
  [{ list: new Array(2) }, 'command.list[0]: the array has a hole'],
  [{ list: Object.assign([1], { name: 'x' }) }, 'command.list: the array has named properties'],
  [{ [Symbol('key')]: 1 }, 'command: it has a symbol as a key'],
  [{ circular }, 'it is circular'],
])('the encoder refuses unsupported value %#: $1', (value, message) => {
  const writer = new ValueWriter();
  expect(() => writer.value(value, 'command')).toThrow(
    expect.objectContaining({ code: 'INVALID_ARGUMENT', message: expect.stringContaining(message) }),
  );
  expect(writer.length).toBe(0);
});

test.each([1, 3, 50, 1000])('length-prefixed items are reassembled from chunks of %i bytes', (chunkBytes) => {
  const values = ['', 'x'.repeat(120), [1, 2], null];
  const writer = new ValueWriter(16);
  for (const value of values) writer.item(() => writer.value(value, 'item'));
  const reader = new ItemReader();
  const found: unknown[] = [];
  while (writer.length > 0) found.push(...reader.push(writer.take(chunkBytes)).map(unpack));
  expect(found).toEqual(values);
});

test('what pack has returned stays as it is, also if a getter packs, a value is refused or one is large', () => {
  const inner: Buffer[] = [];
  const withGetter = {
    before: 'a',
    get packs() {
      return inner.push(pack('inner'));
    },
  };
  const values = Array.from({ length: 300 }, (_, i) => 'x'.repeat(i % 50 === 0 ? 10_000 : i));
  const packed = values.map((value) => {
    expect(() => pack(['half', new Map()])).toThrow('Map');
    expect(unpack(pack(withGetter))).toEqual({ before: 'a', packs: inner.length });
    return pack(value);
  });
  expect(packed.map(unpack)).toEqual(values);
  expect(new Set(inner.map(unpack))).toEqual(new Set(['inner']));
});

test('a small result of pack does not hold on to the memory of a large one', () => {
  pack([Buffer.alloc(100_000), 1]);
  expect(pack(1).buffer.byteLength).toBeLessThanOrEqual(8192);
});
