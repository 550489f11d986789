import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import {
  comparePairs,
  median,
  quantile,
  randomFrom,
  SIGNIFICANT,
  spread,
  studentTail,
  typicalRatio,
} from '../../harness/statistics.js';

describe('the median', () => {
  test('is the middle value, or halfway between the middle two', () => {
    expect(median([3, 1, 2])).toBe(2);
    expect(median([4, 1, 3, 2])).toBe(2.5);
    expect(median([7])).toBe(7);
  });

  test('of an empty list is an error', () => {
    expect(() => median([])).toThrow(/at least one/);
  });

  test('lies between the least and the greatest, and half of the values are on either side', () => {
    fc.assert(
      fc.property(fc.array(fc.double({ min: -1e9, max: 1e9, noNaN: true }), { minLength: 1 }), (values) => {
        const { median: middle, min, max, count } = spread(values)!;
        expect(min <= middle && middle <= max).toBe(true);
        expect(count).toBe(values.length);
        expect(values.filter((v) => v <= middle).length).toBeGreaterThanOrEqual(values.length / 2);
        expect(values.filter((v) => v >= middle).length).toBeGreaterThanOrEqual(values.length / 2);
      }),
    );
  });

  test('leaves its input as it was', () => {
    const values = [3, 1, 2];
    median(values);
    spread(values);
    expect(values).toEqual([3, 1, 2]);
  });
});

test('quantiles are linear between neighbours', () => {
  expect(quantile([0, 10], 0.25)).toBe(2.5);
  expect(quantile([0, 10, 20], 1)).toBe(20);
  expect(quantile([0, 10, 20], 0)).toBe(0);
});

test.each([4, 15, 40])('the confidence interval of %i ratios has its stated coverage', (length) => {
  const random = randomFrom(42);
  const intervals = Array.from(
    { length: 500 },
    () => typicalRatio(Array.from({ length }, () => Math.exp(random() + random() - 1))).interval,
  );
  const covered = intervals.filter(({ low, high }) => low <= 1 && 1 <= high).length / intervals.length;
  expect(covered).toBeGreaterThan(0.92);
  expect(covered).toBeLessThan(0.98);
});

test('the tail of Student’s t matches published tables', () => {
  // Critical values of t for a two-sided level of 1 %.
  const critical: [degrees: number, t: number][] = [
    [1, 63.657],
    [2, 9.925],
    [3, 5.841],
    [6, 3.707],
    [9, 3.25],
    [30, 2.75],
  ];
  for (const [degrees, t] of critical) expect(studentTail(t, degrees)).toBeCloseTo(0.01, 4);
  expect(studentTail(0, 5)).toBe(1);
});

describe('comparing pairs', () => {
  test('is not skewed by one outlier', () => {
    const { ratio, verdict } = comparePairs([1.51, 1.49, 1.5, 1.52, 0.2]);
    expect(ratio).toBeCloseTo(1.5);
    expect(verdict).toBe('higher');
  });

  test('finds no significant difference in two rounds, or between equal samples', () => {
    expect(comparePairs([2, 2]).verdict).toBe('not distinguishable');
    expect(comparePairs([1, 1, 1]).verdict).toBe('not distinguishable');
  });
});

describe('a setting measured in paired rounds', () => {
  /** Simulates rounds on a busy machine: 10 % noise, and occasional stalls that cost half of the rate or more. */
  function timesTold(slowDown: number, rounds: number, trials: number): number {
    const random = randomFrom(rounds);
    const noise = () => Math.log((0.9 + 0.2 * random()) * (random() < 0.03 ? 0.5 * random() : 1));
    const isTold = () => {
      const differences = Array.from({ length: rounds }, () => Math.log(slowDown) + noise() - noise());
      return typicalRatio(differences.map(Math.exp)).chance < SIGNIFICANT;
    };
    return Array.from({ length: trials }, isTold).filter(Boolean).length;
  }

  test.each([3, 5, 9])('differs significantly from itself over %i rounds in at most 1 of 50 comparisons', (rounds) => {
    expect(timesTold(1, rounds, 2000)).toBeLessThan(40);
  });

  test('is detected as 30 % slower within nine rounds in 90 % of the trials', () => {
    expect(timesTold(0.7, 9, 1000)).toBeGreaterThan(900);
  });
});
