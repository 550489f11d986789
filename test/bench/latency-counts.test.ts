/** The histogram of the driver for Varve's client. */
import { expect, test } from 'vitest';
import { LatencyCounts } from '../../bench/load/latency-counts.js';

test('a latency is reported to three significant digits, and never lower than it was', () => {
  const counts = new LatencyCounts();
  for (let power = 2; power < 2 ** 31; power *= 2) {
    for (const us of [power - 1, power, power + 1, 1.5 * power]) {
      counts.reset();
      counts.record(us);
      expect(counts.percentile(100)).toBeGreaterThanOrEqual(us);
      expect(counts.percentile(100)).toBeLessThanOrEqual(us * 1.001);
    }
  }
});

test('a percentile is the lowest latency that so many records did not exceed', () => {
  const counts = new LatencyCounts();
  expect(counts.percentile(50)).toBe(0);
  for (let us = 1000; us > 0; us--) counts.record(us);
  expect([50, 99, 99.9, 100].map((percent) => counts.percentile(percent))).toEqual([500, 990, 999, 1000]);
  counts.record(2 ** 40);
  expect(counts.percentile(100)).toBe(2 ** 31 - 1);
});
