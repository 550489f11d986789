/** KIP-392: a leader sends a consumer that names its rack to a follower in that rack. */
import { BROKER_SAFETY_LEVEL, type Node, type Partition } from '../../../main.js';
import { KAFKA_LISTENER } from '../server/contract.js';

/** @returns the follower's node id; undefined if this node is to answer, also for an offset that may be out of range */
export function preferredReplica(node: Node, partition: Partition, offset: number, rack: string): number | undefined {
  const { view } = node.cluster;
  if (rack === '' || rack === node.options.rack || view.featureLevel < BROKER_SAFETY_LEVEL) return undefined;
  if (offset < partition.start || offset > partition.highWatermark) return undefined;
  const { inSyncReplicas } = partition;
  const candidates = view.nodes.filter(
    (each) =>
      each.rack === rack &&
      each.isUp &&
      KAFKA_LISTENER in each.advertised &&
      inSyncReplicas.includes(each.id) &&
      each.id !== view.nodeId,
  );
  if (candidates.length === 0) return undefined;
  node.cluster.expectFollowerReads(partition.topic, partition.index);
  return candidates[partition.index % candidates.length]!.id;
}
