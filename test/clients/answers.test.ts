import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import activemq from './activemq/differences.mjs';
import amqp from './amqp/differences.mjs';
import { compare, parseAnswers, parseDifferences } from './answers.mjs';
import { currentPage, PROTOCOLS, pageOf } from './programs/manual.mjs';

const check = (actual, recorded, listed = '', isComplete = true) =>
  compare(parseAnswers(actual), parseAnswers(recorded), parseAnswers(listed), isComplete);

test('results are matched by name, in any order', () => {
  expect(check('b: x: y\na: 1\n', 'a: 1\nb: x: y\n')).toEqual({ equal: 2, different: 0, problems: [] });
});

test.each([
  ['another result', 'a: 2', 'a: 1', ''],
  ['a missing result', 'a: 1', 'a: 1\nb: 2', ''],
  ['a result that was never recorded', 'a: 1\nb: 2', 'a: 1', ''],
  ['no output', '', '', ''],
  ['another result than the listed one', 'a: 3', 'a: 1', 'a: 2'],
  ['a listed difference that is gone', 'a: 1', 'a: 1', 'a: 2'],
  ['a listed difference that is none', 'a: 1', 'a: 1', 'a: 1'],
])('the comparison with recorded answers reports %s as a problem', (_, actual, recorded, listed) => {
  expect(check(actual, recorded, listed).problems).toHaveLength(1);
});

test('a listed difference passes and is counted', () => {
  expect(check('a: 2', 'a: 1', 'a: 2')).toEqual({ equal: 0, different: 1, problems: [] });
});

test('a result name that is printed twice is refused', () => {
  expect(() => parseAnswers('a: 1\na: 2')).toThrow('"a" was printed twice');
});

test('each listed difference has a reason', () => {
  for (const protocol of readdirSync(import.meta.dirname)) {
    const file = join(import.meta.dirname, protocol, 'differences.txt');
    if (!existsSync(file)) continue;
    expect(parseDifferences(readFileSync(file, 'utf8')).filter(({ reason }) => !reason)).toEqual([]);
  }
});

test("ActiveMQ's double count at a close excuses neither a missing mark nor another message", () => {
  const { explains } = activemq.find(({ difference }) => difference === 'A closing connection counts a delivery once');
  const opened = [0, 1].map((consumer) => ({ op: 'open', consumer }));
  const place = { earlier: [...opened, { op: 'receive' }, { op: 'reconnect' }], earlierLines: ['m1 q'] };
  expect(explains('[m1 q delivery=2, m2 q]', '[m1 q delivery=3, m2 q delivery=2]', place)).toBe(true);
  expect(explains('m1 q', 'm1 q delivery=2', place)).toBe(false);
  expect(explains('m1 q delivery=2', 'm1 q delivery=4', place)).toBe(false);
  expect(explains('m2 topic://t', 'm2 topic://t delivery=2', place)).toBe(false);
  expect(explains('m2 q', 'm3 q delivery=2', place)).toBe(false);
  expect(explains('m2 q', 'm2 q delivery=2', { ...place, earlier: opened })).toBe(false);
});

test("RabbitMQ's later message under a global prefetch excuses no later message of Varve", () => {
  const { explains } = amqp.find(({ difference }) => difference.endsWith('first also under a global prefetch'));
  const place = { step: { op: 'basic.recover' }, earlier: [{ op: 'basic.qos', global: true }] };
  const inOrder = 'c0: m1 /q redelivered, m2 /q redelivered';
  const overtaken = 'c0: m1 /q redelivered, m4 /q';
  expect(explains(inOrder, overtaken, place)).toBe(true);
  expect(explains(overtaken, inOrder, place)).toBe(false);
  expect(explains('c0: m1 /q, m2 /q redelivered', overtaken, place)).toBe(false);
  expect(explains('c0: m1 /q redelivered', 'c0: m1 /q', place)).toBe(false);
  expect(explains('c0: m1 /q redelivered', overtaken, place)).toBe(false);
  expect(explains(inOrder, overtaken, { ...place, earlier: [] })).toBe(false);
  expect(explains(inOrder, overtaken, { ...place, step: { op: 'publish' } })).toBe(false);
});

test.each(PROTOCOLS)(
  "the manual's table has the listed differences of %s: see programs/manual.mjs",
  async (protocol) => {
    expect(readFileSync(pageOf(protocol), 'utf8')).toBe(await currentPage(protocol));
  },
);
