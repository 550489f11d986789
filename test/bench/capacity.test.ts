import { expect, test } from 'vitest';
import { Capacity } from '../../bench/remote/capacity.js';

const MIB = 2 ** 20;

function behind(bytesPerSecond: number, roundTripMs: number) {
  const burstsMs: number[] = [];
  const capacity = new Capacity(async (_, bytes) => {
    burstsMs.push(roundTripMs + (1000 * bytes) / bytesPerSecond);
    return burstsMs.at(-1)!;
  });
  return { capacity, burstsMs };
}

test.each([50_000, 375_000, 5e6])('a link of %d bytes a second gets what it carries in a few seconds', async (rate) => {
  const { capacity, burstsMs } = behind(rate, 1);
  const seconds = (await capacity.inFlightBytes('t', 32 * MIB, false)) / rate;
  expect(seconds).toBeGreaterThan(0.9);
  expect(seconds).toBeLessThan(2.1);
  expect(Math.max(...burstsMs)).toBeLessThan(2100);
  expect(await capacity.slowBytesPerSecond('t')).toBeCloseTo(rate, -4);
});

test('a quick cluster gets all that is wanted, and a long link enough to stay full', async () => {
  const quick = behind(200 * MIB, 1).capacity;
  expect(await quick.inFlightBytes('t', 32 * MIB, false)).toBe(32 * MIB);
  expect(await quick.slowBytesPerSecond('t')).toBeUndefined();
  const bytes = await behind(4 * MIB, 1200).capacity.inFlightBytes('t', 32 * MIB, false);
  expect(bytes).toBeGreaterThan(2 * 1.2 * 4 * MIB);
});

test('a small load needs no test, and a test is not repeated', async () => {
  const { capacity, burstsMs } = behind(375_000, 1);
  expect([await capacity.inFlightBytes('t', 1024, false), burstsMs]).toEqual([1024, []]);
  const plain = await capacity.inFlightBytes('t', 32 * MIB, false);
  const bursts = burstsMs.length;
  expect(await capacity.inFlightBytes('t', 32 * MIB, true)).toBe(4 * plain);
  expect(burstsMs).toHaveLength(bursts);
});
