import { SimulatedCluster } from '../cluster/simulated-cluster.js';
import { sized } from '../size.js';

/** The cluster size of a scenario that uses only one node. */
export const ALONE = sized(1, 3);
const QUIET = { queueShards: 1, topics: [], heartbeatMs: 500, electionMs: 2500 };

/** Runs a scenario on an upgraded simulated cluster with one queue shard and few heartbeats. */
export function simulate(
  size: number,
  scenario: (cluster: SimulatedCluster) => Promise<unknown>,
  options = {},
  limitMs?: number,
) {
  const upgraded = async (cluster: SimulatedCluster) => {
    await cluster.until(() => cluster.nodes.every(({ node }) => node.cluster.view.featureLevel >= 6));
    await scenario(cluster);
  };
  const optionsOf = (id: number) => ({ ...QUIET, ...(typeof options === 'function' ? options(id) : options) });
  return SimulatedCluster.run(1, upgraded, optionsOf, { size, limitMs });
}

/** How often node 1 has synced its journal. */
export function syncsOf(cluster: SimulatedCluster): number {
  return cluster.sim(1).node.status().journal.syncs;
}

/** Cuts the power of node 1, which loses all that is not synced, and resolves when its queues are open again. */
export async function cutPower(cluster: SimulatedCluster): Promise<void> {
  const sim = cluster.sim(1);
  sim.cutPower(() => 0, false);
  sim.powerOn();
  sim.start();
  await cluster.until(() => cluster.engine(1));
}
