import { expect, test } from 'vitest';
import { AttemptLimit, backoffMs } from '../../src/concurrency/backoff.js';
import { VarveError } from '../../src/main.js';

test('pauses double up to their limit, however many there were', () => {
  const pauses = [0, 1, 2, 3, 5000].map((earlier) => backoffMs({ minMs: 10, maxMs: 50 }, earlier));
  expect(pauses).toEqual([10, 20, 40, 50, 50]);
});

/** Makes attempts that each take `tookMs`, or time out at their limit. @returns the limits that they got */
async function limitsOf(attempts: { tookMs: number; code?: string; leftMs?: number }[]) {
  let now = 0;
  const limit = new AttemptLimit({ monotonic: () => now }, 5000);
  const limits = [];
  for (const { tookMs, code, leftMs } of attempts) {
    const attempt = async (limitMs) => {
      limits.push(limitMs);
      now += Math.min(tookMs, limitMs);
      if (tookMs > limitMs || code) throw new VarveError(code ?? 'OUTCOME_UNKNOWN', 'no answer');
    };
    await limit.run(attempt, leftMs).catch(() => {});
  }
  return limits;
}

test("an attempt that times out doubles the next one's limit, until an answer is quick again", async () => {
  const took = [12_000, 12_000, 12_000, 12_000, 1, 1].map((tookMs) => ({ tookMs }));
  expect(await limitsOf(took)).toEqual([5000, 10_000, 20_000, 20_000, 20_000, 5000]);
});

test('a lost connection does not raise the limit', async () => {
  expect(await limitsOf([{ tookMs: 100, code: 'OUTCOME_UNKNOWN' }, { tookMs: 1 }])).toEqual([5000, 5000]);
});

test('an attempt ends with its call, but gets a second', async () => {
  expect(await limitsOf([3000, 2].map((leftMs) => ({ tookMs: 1, leftMs })))).toEqual([3000, 1000]);
});

test('the limit has a bound', async () => {
  expect((await limitsOf(Array(20).fill({ tookMs: Infinity }))).at(-1)).toBe(320_000);
});
