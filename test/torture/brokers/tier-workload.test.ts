import { expect, test } from 'vitest';
import { BrokerSimulation } from '../../../torture/brokers/broker-simulation.js';
import { tierWorkload } from '../../../torture/brokers/tier-workload.js';

const OPTIONS = { simulatedMs: 30_000, faultEveryMs: 4000, appendsPerSecond: 1 };

test('a tiered topic loses nothing and leaves no orphan under faults', async () => {
  const { happened } = await new BrokerSimulation(1, OPTIONS, tierWorkload).run();
  expect(happened['uploads']).toBeGreaterThan(0);
  expect(happened['remote reads']).toBeGreaterThan(0);
});
