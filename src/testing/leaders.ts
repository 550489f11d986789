/** Finds and moves the leader of a partition or queue. */
import { type Node, type Partition, VarveError } from '../main.js';
import { checkOptionNames, invalid } from '../errors/arguments.js';
import { shardOf } from '../queue/shard/shard-commands.js';
import { SHARD_TOPIC } from '../queue/sessions/shard-reader.js';
import { ask, findQueue, partitionsOf } from './contents.js';
import type { TestCluster } from './test-cluster.js';
import type { Replicated } from './types.js';

export function leaderOf(cluster: TestCluster, target: Replicated): Promise<number> {
  return ask(cluster, async (node) => (await ledPartition(cluster, node, target)).leader);
}

export async function moveLeader(cluster: TestCluster, target: Replicated, to: number | undefined): Promise<number> {
  const { topic, index, leader } = await ask(cluster, (node) => ledPartition(cluster, node, target));
  const { replicas } = cluster.node.cluster.view.topic(topic)!.partitions[index]!;
  const able = cluster.healthy.map(({ id }) => id).filter((id) => replicas.includes(id));
  const next = to ?? able.find((id) => id > leader) ?? able.find((id) => id !== leader);
  if (next === undefined)
    throw new VarveError('NOT_ENOUGH_NODES', 'no other healthy node has a replica: moving a leader needs nodes: 3');
  if (!able.includes(next)) throw invalid('node', to, `a healthy node with a replica: ${able.join(' or ')}`);
  await ask(cluster, async () => {
    await cluster.nodeOf(next).node.cluster.transferLeadership(topic, index, next).catch(retryIfUnfit);
    if (cluster.healthy.some(({ node }) => node.partition(topic, index).leader !== next))
      throw new VarveError('NOT_LEADER', `some nodes do not know yet that node ${next} leads`);
  });
  return next;
}

/** Makes a failed leadership transfer retriable, since a replica that has just restarted must catch up first. */
function retryIfUnfit(error: VarveError): never {
  throw error.code === 'CHANGE_FAILED' ? new VarveError('NOT_LEADER', error.message) : error;
}

/** The target's partition. @throws VarveError NOT_LEADER unless a healthy node leads that partition */
async function ledPartition(cluster: TestCluster, node: Node, target: Replicated): Promise<Partition> {
  const partition = await partitionOf(cluster, node, target);
  const { topic, index, leader } = partition;
  const leading = cluster.healthy.find(({ id }) => id === leader)?.node;
  if (leading?.partition(topic, index).leader === leader) return partition;
  throw new VarveError('NOT_LEADER', `partition ${index} of topic "${topic}" has no healthy leader`);
}

async function partitionOf(cluster: TestCluster, node: Node, target: Replicated): Promise<Partition> {
  if (typeof target !== 'object' || target === null || 'topic' in target === 'queue' in target)
    throw invalid('target', target, `{ topic: 'orders', partition: 0 } or { queue: 'jobs' }`);
  if ('queue' in target) {
    checkOptionNames(target, ['queue', 'vhost']);
    const { queue } = await findQueue(cluster, node, target.queue, target);
    return node.partition(SHARD_TOPIC, shardOf(queue.id));
  }
  checkOptionNames(target, ['topic', 'partition']);
  const [first] = await partitionsOf(node, target.topic);
  return node.partition(first!.topic, target.partition ?? 0);
}
