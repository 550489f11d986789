/** Selectors: the rules of JMS and RocketMQ, the limits, and random input. */
import { expect, test } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { type PropertyValue, parseSelector, type SelectorDialect } from '../../src/queue/main.js';
import { FIRST_SEED, sized } from '../size.js';

const { QUEUE_SEEDS = sized(1, 5) } = process.env;
const RANDOM = { timeout: 120_000 * +QUEUE_SEEDS };
const TYPED = {
  n: 5,
  x: 2.5,
  big: 2n ** 62n + 1n,
  s: "it's",
  t: true,
  f: false,
  digits: '5',
  path: 'a_b%😀',
  größe: 1,
};
const STRINGS = { n: '5', ten: '10', x: '2.5', big: '4611686018427387905', s: 'hello', t: 'TRUE' };

/** Evaluates a selector to true, false or null (UNKNOWN). Its negation distinguishes false from UNKNOWN. */
function truth(text: string, values: Record<string, PropertyValue>, dialect?: SelectorDialect): boolean | null {
  const lookUp = (name: string) => new Map(Object.entries(values)).get(name);
  if (parseSelector(text, dialect)(lookUp)) return true;
  return parseSelector(`NOT (${text})`, dialect)(lookUp) ? false : null;
}

test.each<[boolean | null, ...string[]]>([
  [true, '', ' ', 't', 'not f', 'n = 5.0', 'n <> 6', 'größe = 1', "s = 'it''s'", 't = TRUE', 'n /* five */ = 5 -- yes'],
  [true, 'n = 0x5', 'n + 3 = 010', 'n = 5L', 'x = 25E-1', 'x = 2.5f', 'n / 2 = x', '2 + n * 2 = 12', 'n - 2 - 1 = 2'],
  [true, '-n < +0', 'n % 2 = 1', 'big = 4611686018427387905', 'big - 1 <> big', 'big + 0 = big', 'big > n'],
  [true, 'n BETWEEN 5 AND 5 AND t', 'n NOT BETWEEN 6 AND 7', "s IN ('a', 'it''s')", "s NOT IN ('a')", 'NOT n = 6'],
  [true, "s LIKE 'i_''%'", "path LIKE 'a\\_b\\%_' ESCAPE '\\'", "s NOT LIKE 'I%'", 'no IS NULL', 'n IS NOT NULL'],
  [true, 't OR f AND f', 'no OR t', 'N IS NULL', 'constructor IS NULL', 'ın IS NULL', 'contains IS NULL'],
  [true, 'convert_string_expressions:digits = 5', '-9223372036854775808 < 0'],
  [
    false,
    'digits = 5',
    "n = '5'",
    'digits > 1',
    't = 1',
    'n',
    'no AND f',
    "n LIKE '5'",
    '(t OR f) AND f',
    "s LIKE 'it'",
  ],
  [null, 'no', 'no = 1', '1 <> no', 'no + 1 > 0', 's * 2 = 1', "no IN ('a')", "no NOT LIKE '%'", 'no AND t', 'no OR f'],
  [null, 'no BETWEEN 1 AND 2', 'no NOT BETWEEN 1 AND 2'],
])('a JMS selector evaluates to %s for %s and similar expressions', (expected, ...texts) => {
  for (const text of texts) expect(truth(text, TYPED), text).toBe(expected);
});

test('the selector dialects other than JMS convert strings', () => {
  for (const dialect of ['jms-strings', 'rocketmq'] as const) {
    for (const text of [
      'n = 5',
      '4 < n',
      'x BETWEEN 2 AND 3',
      't = TRUE',
      't',
      'big > 4611686018427387904',
      "n = '5'",
    ]) {
      expect(truth(text, STRINGS, dialect), text).toBe(true);
    }
  }
  for (const text of ["s CONTAINS 'ell'", "s STARTSWITH 'he'", "s ENDSWITH 'lo'", "s NOT CONTAINS '%'", 'ten > n']) {
    expect(truth(text, STRINGS, 'rocketmq'), text).toBe(true);
  }
  expect([truth('s > 1', STRINGS, 'rocketmq'), truth('s > 1', STRINGS, 'jms-strings')]).toEqual([null, false]);
});

test.each([
  ['n = ', 'character 5: expected a name or a value, found the end'],
  ["s = 'open", 'character 5: the string or comment is not closed'],
  ['n != 1', 'character 3: unexpected "!"'],
  ['n = 1 m', 'character 7: expected an operator or the end, found "m"'],
  ['n = NULL', 'use IS NULL'],
  ['TRUE > 0', 'expected a number, found a boolean'],
  ['n + 1', 'expected a condition, found a number'],
  ['n IN (1)', 'expected a string'],
  ['LIKE > 0', 'expected a name or a value'],
  ["XPATH '//a'", 'found "XPATH"'],
  ["s CONTAINS 'a'", 'found "CONTAINS"'],
  ["s LIKE 'a' ESCAPE ''", 'ESCAPE takes one character'],
  ['n = 99999999999999999999', '64 bits'],
  ['('.repeat(30_000), 'more than 100 levels'],
  ['NOT '.repeat(8000), 'more than 100 levels'],
  ['- '.repeat(8000), 'more than 100 levels'],
  ['t'.repeat(32_769), 'at most 32768 characters'],
])('malformed selector %# is refused with the place and the problem', (text, message) => {
  expect(() => parseSelector(text)).toThrow(message);
});

test('long lists do not count as nesting, and the work of a pattern is bounded', () => {
  expect(truth(`${'n = 1 OR '.repeat(3000)}n = 5`, TYPED)).toBe(true);
  expect(truth(`${'1+'.repeat(15_000)}n = 15005`, TYPED)).toBe(true);
  const s = 'a'.repeat(1_000_000);
  expect(truth(`s LIKE '${'%a'.repeat(5000)}%b'`, { s })).toBe(false);
  expect(truth(`s LIKE '%${'a'.repeat(5000)}b'`, { s })).toBe(null);
});

test('LIKE agrees with a regular expression', RANDOM, () => {
  const random = new Prng(FIRST_SEED);
  const word = (letters: string[]) => Array.from({ length: random.below(7) }, () => random.pick(letters)).join('');
  for (let i = 0; i < 1000 * +QUEUE_SEEDS; i++) {
    const [s, pattern] = [word(['a', 'b', '😀', '\n']), word(['a', 'b', '😀', '%', '%', '_'])];
    const expected = new RegExp(`^${pattern.replaceAll('%', '.*').replaceAll('_', '.')}$`, 'su').test(s);
    if (truth(`s LIKE '${pattern}'`, { s }) !== expected) expect.fail(`${s} LIKE ${pattern}`);
  }
});

test('random text is refused as an invalid argument, or gives a selector that never throws', RANDOM, () => {
  const random = new Prng(FIRST_SEED + 1);
  const values = [...Object.keys(TYPED), 'no', '0', '09', '1e999', '.5', '0xffffffffffffffff', "'a%'", 'NULL', 'TRUE'];
  const joints = [
    '=',
    '<>',
    '<',
    '>=',
    '+',
    '-',
    '*',
    '/',
    '%',
    'AND',
    'OR',
    'LIKE',
    'BETWEEN',
    'IS',
    'IS NOT',
    'ESCAPE',
  ];
  const noise = ['(', ')', 'NOT', 'IN (', ',', "'", '/*', '--', '\ud800', '\0', '.', 'CONTAINS', ...values, ...joints];
  let parsed = 0;
  for (let i = 0; i < 2000 * +QUEUE_SEEDS; i++) {
    const length = 1 + 2 * random.below(4);
    const text = Array.from({ length }, (_, at) => random.pick(random.chance(0.1) ? noise : at % 2 ? joints : values));
    try {
      parseSelector(text.join(' '), random.pick(['jms', 'jms-strings', 'rocketmq'] as const))((name) => TYPED[name]);
      parsed++;
    } catch (error) {
      if (!`${error}`.includes('invalid selector at character')) expect.fail(`${text.join(' ')}: ${error}`);
    }
  }
  expect(parsed).toBeGreaterThan(300 * +QUEUE_SEEDS);
});
