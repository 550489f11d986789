import fc from 'fast-check';
import { expect, test } from 'vitest';
import { SequenceMap } from '../../src/queue/contract/sequence-map.js';

const step = fc.tuple(fc.constantFrom('add', 'add', 'delete', 'delete-first'), fc.nat(200));

test('a SequenceMap agrees with a Map', () => {
  const property = fc.property(fc.array(step, { maxLength: 600, size: 'max' }), (steps) => {
    const [map, model] = [new SequenceMap<object>(), new Map<number, object>()];
    let last = 0;
    for (const [kind, number] of steps) {
      const key = kind === 'delete-first' ? (model.keys().next().value ?? 0) : last - number;
      if (kind === 'add') {
        last += number < 150 ? 1 : number - 149;
        model.set(last, { key: last });
        map.add(last, model.get(last)!);
      } else if (map.delete(key) !== model.delete(key)) return false;
      if (map.size !== model.size || map.get(last - number) !== model.get(last - number)) return false;
    }
    const from = last >> 1;
    expect([...map.values(from)]).toEqual([...model].filter(([key]) => key >= from).map(([, value]) => value));
    return true;
  });
  fc.assert(property, { seed: 1, numRuns: 100 });
});

test('an iteration sees each entry once, while entries are added and deleted', () => {
  const map = new SequenceMap<{ key: number }>();
  for (let key = 1; key <= 5000; key++) map.add(key, { key });
  const seen = [];
  for (const { key } of map.values()) {
    seen.push(key);
    if (key > 1) map.delete(key);
    map.delete(key + 1);
    if (key === 4999) map.add(5001, { key: 5001 });
  }
  expect(seen).toEqual(Array.from({ length: 2501 }, (_, i) => 2 * i + 1));
  expect([...map.values()]).toEqual([{ key: 1 }]);
});

test('a key that is out of order is refused', () => {
  const map = new SequenceMap<object>();
  map.add(2, {});
  expect(() => map.add(2, {})).toThrow('key 2 is out of order');
});
