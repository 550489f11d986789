/**
 * Hides the short election of a planned leader change. Kafka names the new leader at once, so its clients treat a
 * missing leader as an outage: they back off, and some discard the whole Metadata response.
 */
import type { Node, Partition, TopicView } from '../../../main.js';
import { whenInView } from '../../../topic-access/view-waits.js';

const ELECTION_WAIT_MS = 500;

/** Each partition's deadline for waiting on its election, so that an offline partition does not delay every request. */
const elections = new WeakMap<Partition, { readonly epoch: number; readonly deadline: number }>();

/** Whether a partition has just lost its leader with all its replicas up, which suggests a planned election. */
export function isElecting(node: Node, topic: TopicView | undefined, index: number): boolean {
  const state = topic?.partitions[index];
  if (state?.leader !== 0) return false;
  const partition = node.partition(topic!.name, index);
  const now = node.environment.monotonic();
  if (elections.get(partition)?.epoch !== state.epoch) {
    const isPlanned = node.cluster.view.nodes.every(({ id, isUp }) => isUp || !state.replicas.includes(id));
    elections.set(partition, { epoch: state.epoch, deadline: isPlanned ? now + ELECTION_WAIT_MS : now });
  }
  return now < elections.get(partition)!.deadline;
}

/** Resolves when these topics have no election in progress, or the time is up. @param index if given, only this partition is considered */
export async function whenElected(node: Node, topics: Iterable<TopicView | undefined>, index?: number): Promise<void> {
  const { view } = node.cluster;
  const waits = (topic: TopicView | undefined): boolean => {
    if (topic === undefined) return false;
    if (index !== undefined) return isElecting(node, topic, index);
    // Visit every partition, so that their deadlines run at the same time.
    return topic.partitions.filter((_, each) => isElecting(node, topic, each)).length > 0;
  };
  const ids = [...topics].filter(waits).map((topic) => topic!.topicId);
  if (ids.length > 0) await whenInView(node, ELECTION_WAIT_MS, () => !ids.some((id) => waits(view.topicById(id))));
}
