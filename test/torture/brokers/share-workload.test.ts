import { expect, test } from 'vitest';
import { BrokerSimulation } from '../../../torture/brokers/broker-simulation.js';
import { shareWorkload } from '../../../torture/brokers/share-workload.js';

const OPTIONS = { simulatedMs: 15_000, faultEveryMs: 2500, appendsPerSecond: 1 };

test('a share group finishes each record once under faults', async () => {
  const { happened } = await new BrokerSimulation(1, OPTIONS, shareWorkload).run();
  expect(happened['confirmed']).toBeGreaterThan(0);
  expect(happened['redelivered']).toBeGreaterThan(0);
});
