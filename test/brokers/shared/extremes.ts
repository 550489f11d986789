/** Seeded extreme values for each listener's property test, and the listener's own measure of their cost. */
import { expect, vi } from 'vitest';
import { randomFrom } from '../../../harness/statistics.js';
import { MAX_REQUEST_BYTES, MAX_REQUEST_STEPS } from '../../../src/listener/request-budget.js';
import { type Node, Pacer } from '../../../src/main.js';
import { seedsOf } from '../../size.js';

/** Returns `count` seeds, or as many as `VARVE_EXTREME_SEEDS` says. */
export function seeds(count: number): number[] {
  return seedsOf(process.env['VARVE_EXTREME_SEEDS'] ?? count);
}

export function extremes(seed: number) {
  const random = randomFrom(seed);
  const pick = <T>(values: readonly T[]): T => values[Math.floor(random() * values.length)]!;
  /** A number from 1 to `max`: often one of the bounds, otherwise of any magnitude. */
  const count = (max: number): number => pick([1, max, max, Math.ceil(max ** random()), Math.ceil(max ** random())]);
  /** Returns up to `max` items, with one, a few or only distinct values. */
  const repeats = <T>(max: number, item: (i: number) => T): T[] => {
    const distinct = pick([1, 3, max]);
    return Array.from({ length: count(max) }, (_, i) => item(i % distinct));
  };
  /** Returns up to `maxBytes` bytes that compress a thousandfold. */
  const compressible = (maxBytes: number): Buffer => Buffer.alloc(count(maxBytes), pick([0, 97]));
  return { random, pick, count, repeats, compressible };
}

/** Reads the listener's budget metrics, which count from when it opened. */
export async function budgetUse(node: Node, listener: string) {
  const metrics = await node.addedMetrics();
  const value = (name: string): number =>
    metrics
      .flatMap((metric) => (metric.name === `varve_listener_${name}` ? metric.samples : []))
      .find(([, labels]) => labels?.['listener'] === listener)![0];
  return {
    heldBytes: value('request_bytes') + value('retained_bytes') + value('unsent_bytes'),
    peakBytes: value('peak_bytes'),
    steps: value('work_steps_total'),
    peakTurnSteps: value('peak_turn_steps'),
    refusals: value('over_budget_requests_total'),
  };
}

/** Checks that all memory was released, and that memory and work stayed in bounds. Call it after the clients close. */
export async function expectWithinBudget(node: Node, listener: string, maxBytes = 3 * MAX_REQUEST_BYTES) {
  await vi.waitFor(async () => expect((await budgetUse(node, listener)).heldBytes).toBe(0), { timeout: 30_000 });
  const use = await budgetUse(node, listener);
  expect(use.peakBytes).toBeLessThanOrEqual(maxBytes);
  expect(use.peakTurnSteps).toBeLessThanOrEqual(Pacer.SLICE_STEPS + MAX_REQUEST_STEPS + MAX_REQUEST_BYTES / 1024);
  return use;
}
