import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { findKnee } from '../../bench/knee/search.js';
import { randomFrom } from '../../harness/statistics.js';

/** A service whose latency grows without end as it nears its capacity. */
function latencyOf(capacity: number) {
  return (rate: number) => (rate >= capacity ? Number.POSITIVE_INFINITY : 1 / (1 - rate / capacity));
}

describe('the knee of the latency curve', () => {
  test('is the highest rate that meets the latency limit, for any service', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.double({ min: 0.1, max: 0.95, noNaN: true }),
        fc.double({ min: 1.2, max: 20, noNaN: true }),
        async (part, limit) => {
          const latency = latencyOf(100_000 * part);
          const truth = 100_000 * part * (1 - 1 / limit);
          const { ratePerSecond, isOpen } = await findKnee(100_000, async (rate) => latency(rate) <= limit);
          expect(isOpen).toBe(false);
          expect(ratePerSecond! / truth).toBeGreaterThan(0.95);
          expect(ratePerSecond! / truth).toBeLessThanOrEqual(1.0001);
        },
      ),
    );
  });

  test('is found despite occasional latency spikes', async () => {
    const latency = latencyOf(80_000);
    for (let seed = 0; seed < 50; seed += 1) {
      const random = randomFrom(seed);
      const { ratePerSecond } = await findKnee(100_000, async (rate) => random() >= 0.05 && latency(rate) <= 5);
      expect(ratePerSecond).toBeGreaterThan(64_000 * 0.7);
      expect(ratePerSecond).toBeLessThanOrEqual(64_000);
    }
  });

  test('must be confirmed by two more measurements', async () => {
    let lucky = true;
    const { ratePerSecond } = await findKnee(100_000, async (rate) => {
      const holds = rate <= 50_000 || lucky;
      lucky = false;
      return holds;
    });
    expect(ratePerSecond).toBeLessThanOrEqual(50_000);
    expect(ratePerSecond).toBeGreaterThan(47_000);
  });

  test('is open-ended when no rate failed, and absent when every rate did', async () => {
    const of = (holds: boolean) => findKnee(1000, async () => holds);
    expect(await of(true)).toEqual({ ratePerSecond: 1000, isOpen: true });
    expect(await of(false)).toEqual({ ratePerSecond: undefined, isOpen: false });
  });
});
