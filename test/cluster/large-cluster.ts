/** Simulated clusters of three hosts with several nodes each. */
import { NO_QUEUES, SimulatedCluster } from './simulated-cluster.js';

export const INTERNAL = ['__controller', '__positions'];

export const hostOf = (id: number) => `host${id % 3}`;

/** The leading replica with the highest term. */
export const leaderOf = ({ nodes }: SimulatedCluster, topic: string, partition = 0) =>
  nodes
    .flatMap(({ node }) => node?.replicas ?? [])
    .filter(({ log, mayRead }) => mayRead && log.topic === topic && log.partition === partition)
    .sort((a, b) => b.term - a.term)[0];

/** The committed voters of an internal log; undefined during an election or a change. */
export function votersOf(cluster: SimulatedCluster, topic: string): number[] | undefined {
  const { configuration, committed } = leaderOf(cluster, topic)?.membership ?? {};
  return committed && configuration.outgoing.length === 0 ? configuration.voters.map(({ id }) => id) : undefined;
}

export const isTrimmed = (cluster: SimulatedCluster) => INTERNAL.every((log) => votersOf(cluster, log)?.length <= 5);

export function onHosts<T>(size: number, scenario: (cluster: SimulatedCluster) => Promise<T>, options = {}, seed = 1) {
  const optionsOf = (id: number) => ({ ...NO_QUEUES, topics: [], rack: hostOf(id), healAfterMs: 900_000, ...options });
  return SimulatedCluster.run(seed, scenario, optionsOf, { size });
}

/** Creates the topic `events` with a partition for each node, and waits until the cluster is idle. */
export async function settle(cluster: SimulatedCluster): Promise<void> {
  await cluster.until(() => isTrimmed(cluster));
  const admin = cluster.admin();
  await admin.createTopic('events', { partitions: cluster.nodes.length, replicas: 3 });
  await admin.close();
  await cluster.sleep(6000);
}
