import fc from 'fast-check';
import { expect, test } from 'vitest';
import { Confirms } from '../../../src/brokers/amqp/server/confirms.js';
import { NO_FIELDS } from '../../../src/exchange/format/field-table.js';
import { MATCHERS } from '../../../src/exchange/routing/matchers.js';
import { delayQueueName, qualify, unqualify } from '../../../src/exchange/routing/names.js';
import { sized } from '../../size.js';

const wordsOf = (key) => (key === '' ? [] : key.split('.'));

function matches([first, ...pattern], words) {
  if (first === undefined) return words.length === 0;
  if (first === '#')
    return matches(pattern, words) || (words.length > 0 && matches([first, ...pattern], words.slice(1)));
  return words.length > 0 && (first === '*' || first === words[0]) && matches(pattern, words.slice(1));
}

function matching(matcher, key) {
  const found = new Set();
  Array.from(matcher.match(key, NO_FIELDS, found));
  return Array.from(found, (binding) => binding.key).sort();
}

test.each([
  ['short', fc.array(fc.constantFrom('a', 'b', '', '*', '#'), { maxLength: 4 })],
  ['long', fc.array(fc.constantFrom('a', 'a', 'b', '*', '#', '#'), { minLength: 7, maxLength: 12 })],
])(
  'a topic exchange matches like a naive reference matcher after %s binding keys are added and removed',
  (_, words) => {
    const key = words.map((each) => each.join('.'));
    const property = fc.property(fc.array(fc.tuple(key, fc.boolean())), key, (patterns, routingKey) => {
      const matcher = MATCHERS.topic();
      const bindings = patterns.map(([key, stays]) => ({ key, stays, arguments: NO_FIELDS }));
      for (const binding of bindings) matcher.add(binding);
      for (const binding of bindings) if (!binding.stays) matcher.remove(binding);
      const expected = bindings.filter(({ key, stays }) => stays && matches(wordsOf(key), wordsOf(routingKey)));
      expect(matching(matcher, routingKey)).toEqual(expected.map(({ key }) => key).sort());
    });
    fc.assert(property, { seed: 1, numRuns: sized(500, 1500) });
  },
);

test('a topic pattern that would backtrack for ever is matched in bounded time', () => {
  const matcher = MATCHERS.topic();
  matcher.add({ key: `${'#.a.'.repeat(60)}b`, arguments: NO_FIELDS });
  expect(matching(matcher, 'a.'.repeat(127))).toEqual([]);
});

test('no queue name can refer to another virtual host, or to the queue of delayed messages', () => {
  const text = fc.string({ unit: fc.constantFrom('/', '@', ':', '%2F', 'a', 'delayed'), maxLength: 4 });
  const property = fc.property(text, text, (vhost, name) => {
    expect(unqualify(qualify(vhost, name))).toEqual({ vhost, name });
    expect(qualify('/', delayQueueName(vhost))).not.toBe(delayQueueName(vhost));
  });
  fc.assert(property, { seed: 1, numRuns: sized(300, 1000) });
});

test('a multiple confirm never covers a message whose result is unknown or different', () => {
  const sent = [];
  const confirms = new Confirms(
    (...frame) => sent.push(frame.join(' ')),
    () => {},
  );
  for (const tag of [2, 3, 4, 6]) confirms.record(tag, tag !== 4);
  confirms.flush();
  expect(sent).toEqual([]);
  confirms.record(1, true);
  confirms.flush();
  expect(sent).toEqual(['basic.ack 3 true', 'basic.nack 4 false']);
});
