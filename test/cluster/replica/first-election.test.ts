import { expect, test } from 'vitest';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

test('a new topic with dense or sparse offsets elects its leader without a timeout', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const admin = cluster.admin();
    for (const offsets of ['dense', 'sparse'] as const) {
      const ms = await cluster.time(() =>
        admin.createTopic(offsets, { offsets }).then(() => admin.waitForLeader(offsets, 0)),
      );
      expect(ms, offsets).toBeLessThan(cluster.sim(1).node.options.electionMs / 2);
    }
  };
  await SimulatedCluster.run(1, scenario, NO_QUEUES);
});
