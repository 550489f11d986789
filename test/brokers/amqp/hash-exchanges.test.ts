import { expect, test } from 'vitest';
import { Field, NO_FIELDS, tableOf } from '../../../src/exchange/format/field-table.js';
import { jumpHash, listHash, seedOf } from '../../../src/exchange/routing/hashes.js';
import { MATCHERS } from '../../../src/exchange/routing/matchers.js';

const KEYS = Array.from({ length: 500 }, (_, i) => `order-${i}`);
const binding = (name, weight, position) => ({ key: `${weight}`, destination: { id: 1, name }, position });

function matcherOf(type, bindings, args = NO_FIELDS) {
  const matcher = MATCHERS[type](args);
  for (const each of bindings) matcher.add(each);
  return matcher;
}

function chosen(matcher, key, properties = {}) {
  const found = new Set();
  Array.from(matcher.match(key, properties, found));
  return Array.from(found, ({ destination }) => destination.name).join();
}

const placement = (matcher) => KEYS.map((key) => chosen(matcher, key));

test.each([
  ['', 13_708_901, 38_220_213, 429_670_698],
  ['order-12345', 87_590_003, 33_526_888, 608_201_509],
  ['123456789012', 40_293_642, 19_581_925, 775_817_362],
  ['customer.eu.west.000\xff\xc8', 28_205_466, 113_514_161, 961_344_360],
])('the hashes of "%s" are those of Erlang', (key, seed, ofList, bucket) => {
  expect([seedOf(key), listHash(key), jumpHash(seed, 1e9)]).toEqual([seed, ofList, bucket]);
});

test('a new binding takes its share of the keys, and no other key moves', () => {
  const matcher = matcherOf('x-consistent-hash', [binding('b', 1, 1), binding('c', 1, 2)]);
  const before = placement(matcher);
  const added = binding('a', 2, 3);
  matcher.add(added);
  const moved = placement(matcher).filter((name, i) => name !== before[i]);
  expect(new Set(moved)).toEqual(new Set('a'));
  expect(moved.length / KEYS.length).toBeCloseTo(0.5, 1);
  matcher.remove(added);
  expect(placement(matcher)).toEqual(before);
});

test.each(['x-consistent-hash', 'x-modulus-hash'])(
  'nodes agree on the routing of %s, in whatever order they load its bindings',
  (type) => {
    const bindings = [binding('c', 1, 1), binding('a', 3, 2), binding('b', 2, 2), binding('c', 9, 3)];
    const placed = placement(matcherOf(type, bindings));
    expect(new Set(placed)).toEqual(new Set('abc'));
    expect(placement(matcherOf(type, bindings.toReversed()))).toEqual(placed);
    expect(chosen(matcherOf(type, []), 'key')).toBe('');
  },
);

test('a hash exchange can hash a header or a property instead of the routing key', () => {
  const bindings = [binding('a', 1, 1), binding('b', 1, 2), binding('c', 1, 3)];
  const by = (name, value) => matcherOf('x-consistent-hash', bindings, tableOf({ [name]: Field.text(value) }));
  const [byHeader, byId] = [by('hash-header', 'h'), by('hash-property', 'message_id')];
  const expected = placement(matcherOf('x-consistent-hash', bindings));
  expect(KEYS.map((key) => chosen(byHeader, '', { headers: tableOf({ h: Field.text(key) }) }))).toEqual(expected);
  expect(KEYS.map((messageId) => chosen(byId, '', { messageId }))).toEqual(expected);
  expect(new Set(placement(byHeader)).size).toBe(1);
});
