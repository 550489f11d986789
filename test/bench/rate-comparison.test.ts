// The rule by which the main table's rows are compared.
import { expect, test } from 'vitest';
import { compareRates } from '../../bench/result/rate-comparison.js';
import { randomFrom } from '../../harness/statistics.js';

const steady = (rate, limitedBy = undefined) => ({ rates: Array(24).fill(rate), limitedBy });

test.each([
  [68, 'differs', 0.62, 0.74],
  [100, 'same', 0.92, 1.08],
  [104, 'unclear', 0.96, 1.12],
  [140, 'differs', 1.3, 1.5],
  [1500, 'differs', 14, 17],
  [10, 'differs', 1 / 11, 1 / 9.3],
])('a rate of %d against 100 is "%s", at least 7 % wide and rounded outward', (rate, verdict, low, high) => {
  expect(compareRates(steady(rate), steady(100))).toEqual({ verdict, interval: { low, high } });
});

test.each([
  ["the machine's CPU capped both", steady(70, 'node'), steady(100, 'client'), 'capped', 'node'],
  ['a link held both to one rate', steady(100, 'network'), steady(100, 'network'), 'capped', 'network'],
  ['a client held both to one rate', steady(101, 'client'), steady(100, 'client'), 'capped', 'client'],
  ['a link carries more of one', steady(600, 'network'), steady(100, 'network'), 'differs', undefined],
  ['only the faster is capped', steady(70), steady(100, 'node'), 'at-least', 'node'],
  ['only the slower is capped', steady(70, 'node'), steady(100), 'differs', undefined],
  ['one of two equal rates is capped', steady(100), steady(100, 'network'), 'unclear', undefined],
])('if %s, the verdict names that', (_, subject, base, verdict, limit) => {
  const comparison = compareRates(subject, base);
  expect([comparison.verdict, comparison.limit]).toEqual([verdict, limit]);
});

test('a round in which a row has no samples is no pair', () => {
  expect(compareRates({ rates: [1, undefined, 1] }, { rates: [1, 1, 1] })).toEqual({ verdict: 'too-few-pairs' });
});

test.each([
  [0.05, false],
  [0.15, false],
  [0.25, true],
])('with a noise of %d, stalls: %s, and a bias of each run, under 5 % of the claims are false', (sigma, stalls) => {
  const random = randomFrom(1);
  const normal = () => Math.sqrt(-2 * Math.log(1 - random())) * Math.cos(2 * Math.PI * random());
  const draw = (rate) => rate * Math.exp(sigma * normal()) * (stalls && random() < 0.1 ? 0.5 : 1);
  const slices = (rate) => ({ rates: Array.from({ length: 20 }, () => draw(rate)) });
  for (const truth of [1, 0.87, 0.7]) {
    const runs = Array.from({ length: 1000 }, () => compareRates(slices(truth * Math.exp(0.03 * normal())), slices(1)));
    const wrong = runs.filter(({ interval }) => truth < interval.low || truth > interval.high);
    expect(wrong.length).toBeLessThan(0.05 * runs.length);
    const differing = runs.filter(({ verdict }) => verdict === 'differs').length / runs.length;
    if (truth === 1) expect(differing).toBeLessThan(0.02);
    if (truth === 0.7 && !stalls) expect(differing).toBeGreaterThan(0.95);
  }
});
