// The packed index against a plain map.
import { expect, test } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { KeyIndex, type KeyView, type Row } from '../../src/table-state/key-index.js';
import { bytesOf, keyOf } from '../../src/table-state/key-map.js';
import { sized } from '../size.js';

test.each(sized([1], [1, 2, 3, 4, 5]))(
  'the index, its frozen views and its snapshots agree with a map: seed %i',
  (seed) => {
    const random = new Prng(seed);
    const keys = Array.from({ length: 6000 }, (_, i) => {
      const key = Array.from({ length: random.below(9) }, () => random.pick(['\0', 'a', 'b', '\x80', '\xff'])).join('');
      return key.padEnd(i % 2000 === 1 ? 65_536 : random.pick([0, 100]), 'x');
    });
    const check = (view: KeyView, model: Map<string, Row>) => {
      const sorted = [...model].sort(([a], [b]) => (a < b ? -1 : 1));
      for (let i = 0; i < 10; i++) {
        const [from, to] = [random.pick(['', random.pick(keys)]), random.pick([null, random.pick(keys)])];
        const [isReverse, limit] = [random.chance(0.5), random.pick([0, 3, 200, Infinity])];
        const within = sorted.filter(([key]) => key >= from && (to === null || key < to));
        const found = [...view.range([bytesOf(from), to === null ? null : bytesOf(to), isReverse, limit])];
        expect(JSON.stringify(found.map(([key, row]) => [keyOf(key), row]))).toBe(
          JSON.stringify((isReverse ? within.reverse() : within).slice(0, limit)),
        );
        expect(view.get(from)).toEqual(model.get(from));
      }
    };
    let index = new KeyIndex();
    const model = new Map<string, Row>();
    const frozen = [];
    for (const putShare of [1, 0.5, 0, 0, 0, 0.9, 0.2, 1]) {
      for (let i = 0; i < 6000; i++) {
        const key = random.pick(keys);
        const value = i % 100 === 0 ? { pieces: [[i, 1, 2, 3]] } : [2 ** 47 + i, i, 2 ** 22];
        const row = random.chance(putShare) && {
          value,
          revision: 2 ** 33 + i,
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
      const restored = new KeyIndex();
      for (const part of index.parts()) restored.restore(part);
      expect([restored.memoryBytes, restored.nextExpiry]).toEqual([index.memoryBytes, index.nextExpiry]);
      index = random.pick([index, restored]);
    }
    for (const [view, contents] of [...frozen, [index, model]]) check(view, contents);
  },
);
