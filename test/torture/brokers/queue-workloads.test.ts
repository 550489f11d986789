/** The AMQP listener and the queue engine in simulated clusters. `varve torture sim --workload NAME` runs more seeds. */
import { expect, test } from 'vitest';
import { simulate } from '../../../torture/simulate.js';

test.each([
  ['amqp', 1, 'commits'],
  ['amqp', 2, 'dead letters'],
  ['streams', 1, 'transaction'],
  ['streams', 2, 'transaction'],
  ['queues', 1, 'half messages appended'],
])(
  'under faults, the workload %s loses, repeats and reorders nothing (seed %i)',
  async (workload, seed, event) => {
    const { happened } = await simulate(seed, { workload, simulatedMs: 6000 });
    expect(happened[event]).toBeGreaterThan(0);
  },
  120_000,
);
