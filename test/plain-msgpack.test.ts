import { Packr } from 'msgpackr';
import { expect, test } from 'vitest';
import { pack } from '../src/machine/values.js';
import { isPlainMsgpack } from '../src/input/plain-msgpack.js';
import { unpackHeader } from '../src/rpc/frame.js';

const ERROR = Buffer.from([0xd4, 0x65, 0, 0x90]);
const lookalike = (bytes: number) => Buffer.alloc(bytes, ERROR);

test('the check steps over every type that Varve writes, and finds an extension after it', () => {
  const numbers = [1, -1, 0xd4, 0xd465, 0xd465d465, -44, -0x2b9b, -0x2b9b2b9b, 0.1, 0xd465d465d465d465n, -(2n ** 62n)];
  const sized = [3, 40, 300, 70_000].flatMap((n) => [
    lookalike(n),
    'ԥ'.repeat(n),
    Array(n).fill(1),
    new Int8Array(lookalike(n)),
  ]);
  const dates = [0, 1, -1].map((ms) => new Date(ms));
  for (const value of [null, undefined, true, ...numbers, ...sized, ...dates, { a: 1 }]) {
    const bytes = pack(value);
    expect([isPlainMsgpack(bytes), isPlainMsgpack(Buffer.concat([bytes, ERROR]))]).toEqual([true, false]);
  }
});

test.each([
  ['a string bundle', { bundleStrings: true }, 'a long string'],
  ['a record definition', { useRecords: true }, { a: 1 }],
  ['an Error', { moreTypes: true }, new Error('x')],
  ['a RegExp', { moreTypes: true }, /x/],
])('a frame header with %s is refused', (_name, options, value) => {
  expect(() => unpackHeader(new Packr({ useRecords: false, ...options }).pack([value]))).toThrow('an extension');
});
