/**
 * Adds shards to an internal topic when its cluster has outgrown them. The topic's owner keeps stored keys on their shards
 * (queue/shards.ts, kafka/coordinator/homes.ts), so nothing is copied.
 *
 * Shards cannot be removed, and stay where they are placed. Growth therefore waits until all nodes are up, no more are being added, and none
 * is drained.
 */
import type { Environment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { ClusterView, TopicView } from './cluster-view.js';

/** Two checks in a row must find the same nodes. */
const CHECK_MS = 30_000;

/** The number of shards that a topic should have in a cluster of this size; undefined if it has enough. */
export type ShardRule = (topic: TopicView, nodes: number) => number | undefined;

interface GrowthParts {
  readonly environment: Environment;
  readonly view: ClusterView;
  readonly closing: AbortSignal;
  /** @see ControllerState.staysEmpty */
  staysEmpty(node: number): boolean;
  addShards(topicId: string, shards: number): Promise<void>;
  onEvent(event: NodeEvent): void;
}

/** Applies the rule whenever this node leads the topic's first partition, until the node stops. */
export function growShards(parts: GrowthParts, name: string, rule: ShardRule): void {
  const { environment, view, closing } = parts;
  let nodesBefore = 0;
  const check = async (): Promise<void> => {
    const { nodes } = view;
    const isSettled = nodes.length === nodesBefore && nodes.every(({ isUp }) => isUp);
    nodesBefore = nodes.length;
    const topic = view.topic(name);
    if (!isSettled) return;
    if (topic?.isInternal !== true || topic.partitions[0]!.leader !== view.nodeId) return;
    const shards = rule(topic, nodes.length);
    if (shards === undefined || hasDrainedNode(parts)) return;
    try {
      await parts.addShards(topic.topicId, shards);
      parts.onEvent({ level: 'info', event: 'shards-added', details: { topic: name, shards } });
    } catch (error) {
      // The present shards keep working, and the next check tries again.
      if (!(error instanceof VarveError)) throw error;
    }
  };
  if (closing.aborted) return;
  const timer = environment.every(CHECK_MS, () => void check());
  timer.unref();
  closing.addEventListener('abort', () => environment.cancel(timer));
}

/** A drained node would get the new shards, being the least loaded, and may be about to be switched off. */
function hasDrainedNode({ view: { nodes, topics }, staysEmpty }: GrowthParts): boolean {
  const replicas = topics.flatMap(({ partitions }) => partitions.flatMap((partition) => partition.replicas));
  const holders = new Set(replicas);
  // With fewer replicas than nodes, some nodes must be empty.
  return replicas.length >= nodes.length && nodes.some(({ id }) => !holders.has(id) && staysEmpty(id));
}
