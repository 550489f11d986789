/** The MQTT listener in simulated clusters. `varve torture sim --workload mqtt` runs more seeds. */
import { expect, test } from 'vitest';
import { simulate } from '../../../torture/simulate.js';

test.each([1, 2])(
  'under faults and takeovers, no acknowledged message or will is lost (seed %i)',
  async (seed) => {
    const { happened } = await simulate(seed, { workload: 'mqtt', simulatedMs: 8000 });
    expect(happened['acknowledged']).toBeGreaterThan(0);
  },
  120_000,
);
