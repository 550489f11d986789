/**
 * The queue engine in simulated clusters. QUEUE_SEED replays one; QUEUE_SEEDS: how many are tried, from QUEUE_FIRST on; QUEUE_MS:
 * simulated milliseconds of faults in each; QUEUE_FIGURES=1 prints what happened.
 */
import { expect, test } from 'vitest';
import { QueueSimulation } from '../../../torture/queue/queue-simulation.js';

const { QUEUE_SEED, QUEUE_SEEDS = 1, QUEUE_MS = 5000, QUEUE_FIRST = 1, QUEUE_FIGURES } = process.env;
const seeds = QUEUE_SEED ? [+QUEUE_SEED] : Array.from({ length: +QUEUE_SEEDS }, (_, i) => +QUEUE_FIRST + i);

test('under faults, queues agree with the model and lose, repeat and reorder nothing', {
  timeout: 120_000 * seeds.length,
}, async () => {
  const sum: Record<string, number> = {};
  for (const seed of seeds) {
    const happened = await new QueueSimulation(seed, +QUEUE_MS).run().catch((error) => {
      throw new Error(`seed ${seed} failed; replay: QUEUE_SEED=${seed} QUEUE_MS=${QUEUE_MS}\n${error.message}`);
    });
    for (const [name, count] of Object.entries(happened)) sum[name] = (sum[name] ?? 0) + count;
  }
  if (QUEUE_FIGURES) console.log(sum);
  for (const name of ['confirmed', 'deliveries']) expect(sum[name], name).toBeGreaterThan(0);
});
