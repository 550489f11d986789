/** KIP-392: a leader sends a consumer that names its rack to a follower in that rack. */
import type { Node, Partition } from '../../../main.js';

/** The ids of the nodes to which a consumer in this rack may be sent. */
export function nodesInRack(node: Node, rack: string, listener: string): number[] {
  const { view } = node.cluster;
  if (rack === '' || rack === node.options.rack) return [];
  return view.nodes
    .filter((each) => each.rack === rack && each.isUp && listener in each.advertised && each.id !== view.nodeId)
    .map(({ id }) => id);
}

/**
 * Chooses a follower to read from.
 * @returns its node id; undefined if this node should answer, as for an offset that may be out of range
 */
export function preferredReplica(
  node: Node,
  partition: Partition,
  offset: number,
  nearby: readonly number[],
): number | undefined {
  if (nearby.length === 0 || offset < partition.start || offset > partition.highWatermark) return undefined;
  const { inSyncReplicas } = partition;
  const candidates = nearby.filter((id) => inSyncReplicas.includes(id));
  if (candidates.length === 0) return undefined;
  node.cluster.expectFollowerReads(partition.topic, partition.index);
  return candidates[partition.index % candidates.length];
}
