/** An operator's recovery commands, retried until they succeed. */
import { VarveError } from '../../src/errors/errors.js';
import type { Arena } from './arena.js';
import { TOPICS, type TopicName } from './cluster/topics.js';

/**
 * Runs unclean recovery after a power cut of a majority, and records its losses in the history. Relaxed-flush partitions need it
 * if a majority may have lost data; flush=sync partitions must recover by themselves. All nodes must be running.
 * @param begin history time before the nodes were started, since a single node recovers uncleanly by itself
 * @throws RunError liveness
 */
export async function letLongestLogsLead({ cluster, history, count }: Arena, begin: number): Promise<void> {
  await cluster.until('every partition to have a leader, by unclean recovery if necessary', async () => {
    const offline = await cluster.leaderless();
    await Promise.all(
      offline
        .filter(({ topic }) => TOPICS[topic].flush !== 'sync')
        .map(({ topic, partition }) => tried(() => cluster.admin.recoverUnclean(topic, partition, LONGEST))),
    );
    return offline.length === 0;
  });
  // Ask all nodes: an unclean recovery missing from the history would be reported as data loss.
  for (const { topic, partition: index, uncleanRecovery } of await cluster.allReplicas()) {
    const partition = `${topic}-${index}`;
    const name = `${partition} in epoch ${uncleanRecovery?.epoch}`;
    if (uncleanRecovery === null || cluster.recoveries.has(name)) continue;
    // A single node recovers uncleanly by itself, which must not excuse a loss under flush=sync.
    if (TOPICS[topic as TopicName]?.flush === 'sync') continue;
    cluster.recoveries.add(name);
    history.add({ op: 'fault', fault: 'unclean-recovery', partition, offset: uncleanRecovery.lostFrom, begin });
    count('unclean recoveries');
  }
}

const LONGEST = { allow: 'longest-log' } as const;

/** Re-adds a node with a new data directory to all its partitions. @throws RunError liveness */
export async function replaceDisk({ cluster }: Arena, node: number): Promise<void> {
  let problem = '';
  await cluster.until(
    () => `the new disk of node ${node} to be accepted: ${problem}`,
    async () => {
      const partitions = await tried(() => cluster.admin.replaceNode(node));
      problem = partitions?.find(({ error }) => error !== undefined)?.error?.message ?? '';
      return partitions !== undefined && partitions.length >= cluster.partitions.length && problem === '';
    },
  );
}

/** Runs `act`, and returns undefined if it throws a VarveError, so that the caller can retry. */
export async function tried<T>(act: () => Promise<T>): Promise<T | undefined> {
  try {
    return await act();
  } catch (error) {
    if (error instanceof VarveError) return undefined;
    throw error;
  }
}
