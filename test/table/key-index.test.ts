// The packed index against a plain sorted map.
import { expect, test } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { pack } from '../../src/machine/values.js';
import { type IndexPart, KeyIndex, type KeyView, type Row } from '../../src/table-state/key-index.js';
import { bytesOf, keyOf } from '../../src/table-state/key-map.js';
import type { Range } from '../../src/table-state/table-calls.js';
import { sized } from '../size.js';

const ALL: Range = [Buffer.alloc(0), null, false, Infinity];

function restoredFrom(parts: Iterable<IndexPart>): KeyIndex {
  const index = new KeyIndex();
  for (const part of parts) index.restore(part);
  return index;
}

const rowsOf = (index: KeyIndex) => pack(Array.from(index.range(ALL), ([key, row]) => [keyOf(key), row]));

test.each(sized([1], [1, 2, 3, 4, 5]))(
  'the index, its frozen views and its snapshots agree with a map: seed %i',
  (seed) => {
    const random = new Prng(seed);
    const keys = Array.from({ length: 6000 }, (_, i) => {
      const key = Array.from({ length: random.below(9) }, () => random.pick(['\0', 'a', 'b', '\x80', '\xff'])).join('');
      // A header changes its form where a shared prefix or a suffix passes 255 bytes.
      const prefix = 'b'.repeat(random.pick([0, 0, 0, 252]));
      return (prefix + key).padEnd(i % 2000 === 1 ? 65_536 : random.pick([0, 0, 100, 258]), 'x');
    });
    const check = (view: KeyView, model: Map<string, Row>) => {
      const sorted = [...model].sort(([a], [b]) => (a < b ? -1 : 1));
      for (let i = 0; i < 10; i++) {
        const [from, to] = [random.pick(['', random.pick(keys)]), random.pick([null, random.pick(keys)])];
        const [isReverse, limit] = [random.chance(0.5), random.pick([0, 3, 200, Infinity])];
        const within = sorted.filter(([key]) => key >= from && (to === null || key < to));
        const range: Range = [bytesOf(from), to === null ? null : bytesOf(to), isReverse, limit];
        const found = [];
        if (i % 2 === 0) found.push(...view.range(range));
        else view.every(range, (key, row) => found.push([key, row]) > 0);
        expect(JSON.stringify(found.map(([key, row]) => [keyOf(key), row]))).toBe(
          JSON.stringify((isReverse ? within.reverse() : within).slice(0, limit)),
        );
        expect(view.get(from)).toEqual(model.get(from));
        expect(view.keyBefore(from)?.toString('latin1')).toBe(sorted.findLast(([key]) => key < from)?.[0]);
      }
    };
    let index = new KeyIndex();
    const model = new Map<string, Row>();
    const frozen = [];
    for (const putShare of [1, 0.5, 0, 0, 0, 0.9, 0.2, 1]) {
      for (let i = 0; i < 6000; i++) {
        const key = random.pick(keys);
        const value = i % 100 === 0 ? { pieces: [[i, 1, 2, 3]] } : [random.pick([0, 2 ** 47]) + i, i, 2 ** (i % 23)];
        const row = random.chance(putShare) && {
          value,
          revision: random.pick([1, 2 ** 33]) + i,
          expiresAt: random.pick([0, 2 ** 41 + i]),
        };
        const old = row ? index.set(key, row) : index.delete(key);
        if (old?.revision !== model.get(key)?.revision) expect.fail(`wrong row for ${key}`);
        if (row) model.set(key, row);
        else model.delete(key);
        if (i % 3000 === 1500) frozen.push([index.freeze(), new Map(model)]);
      }
      const [from, isReverse, most] = [random.pick(keys), random.chance(0.5), random.below(600)];
      const within = [...model.keys()].filter((key) => key >= from).sort();
      const taken = [];
      const isComplete = index.deleteWhile([bytesOf(from), null, isReverse, Infinity], (key, { revision }) => {
        if (taken.length === most || revision !== model.get(key).revision) return false;
        taken.push(key);
        return model.delete(key);
      });
      expect([taken, isComplete]).toEqual([
        (isReverse ? within.reverse() : within).slice(0, most),
        within.length <= most,
      ]);
      const old = [];
      index.findBefore(3000, ALL, (key) => old.push(key));
      expect(old).toEqual([...model.keys()].filter((key) => (model.get(key).value[0] ?? 0) < 3000).sort());
      const copy = restoredFrom(index.parts());
      expect([copy.memoryBytes, copy.nextExpiry]).toEqual([index.memoryBytes, index.nextExpiry]);
      expect(rowsOf(copy).equals(rowsOf(index))).toBe(true);
      if (frozen.length % 3 !== 2) index = copy;
    }
    for (const [view, contents] of [...frozen, [index, model]]) check(view, contents);
  },
);

test('both stored forms of the keys stay as they are', () => {
  const rows: [string, Row][] = [
    ['ab', { value: [1, 2, 3], revision: 4, expiresAt: 0 }],
    ['ac', { value: [64, 5, 6], revision: 7, expiresAt: 8 }],
  ];
  const hex = (text: string) => Buffer.from(text.replaceAll(' ', ''), 'hex');
  const packed: IndexPart = ['pages', [hex('04 00 02 6162 02 04 06 08' + '46 01 01 63 8001 0a 0c 0e 10')]];
  const first = '000002 6162 000000000001 000002 000003 000000000004 000000000000';
  const flat: IndexPart = ['keys', hex(`${first} 000002 6163 000000000040 000005 000006 000000000007 000000000008`)];
  for (const part of [packed, flat]) {
    const index = restoredFrom([part]);
    expect(Array.from(index.range(ALL), ([key, row]) => [keyOf(key), row])).toEqual(rows);
    expect([...index.parts()]).toEqual([packed]);
  }
});

test('a key that shares a long prefix takes a few bytes', () => {
  const index = new KeyIndex();
  for (let i = 0; i < 10_000; i++)
    index.set(`tenants/europe/orders/${(i * 7919) % 10_000}`, { value: [i, i, 200], revision: i + 1, expiresAt: 0 });
  expect(pack([...index.parts()]).length / 10_000).toBeLessThan(16);
});
