/** Rewrites the controller's state for a restore, or for recovery from a single surviving node. Pure. */
import type { Member } from '../raft/types.js';
import type { ControllerSnapshot } from './controller-state.js';
import type { TopicRecord } from './records.js';
import { Moves } from './moves.js';
import { Placements } from './placements.js';

type Snapshot = Required<ControllerSnapshot>;

/** Every partition starts anew on `self` alone, and regains its replication factor as nodes join. */
export function reduceToOneNode(snapshot: Snapshot, self: Member, identity: string): Snapshot {
  const placements = new Placements(snapshot.placements);
  const moves = new Moves(snapshot);
  const topics = snapshot.topics.map((topic): TopicRecord => {
    const counts = topic.partitions.map((initialVoters, partition) => {
      const replicas = placements.of(topic.topicId, partition)?.replicas ?? initialVoters;
      return (
        moves.recoveringReplicasOf({ topicId: topic.topicId, partition }) || new Set(replicas.map(([id]) => id)).size
      );
    });
    const targetReplicas = Math.max(...counts);
    // A topic that was moved down to one replica stays there, although all its partitions now begin with one voter.
    const wasReduced = targetReplicas === 1 && topic.partitions.some((voters) => voters.length > 1);
    return {
      ...topic,
      ...(wasReduced && { isUnreplicated: true }),
      // The restored cluster does not own the tiered objects, since the original cluster may still be running.
      ...(topic.tierOwner !== undefined && { tierOwner: '' }),
      partitions: topic.partitions.map(() => [[self.id, self.directory]]),
      settings: targetReplicas > 1 ? { targetReplicas, ...topic.settings } : topic.settings,
    };
  });
  const nodes = snapshot.nodes.filter(({ directory }) => directory === self.directory);
  const store = { identity, storeId: '', storeClaims: [], deletedTiers: [] };
  return {
    ...snapshot,
    ...store,
    topics,
    nodes,
    placements: [],
    fences: [],
    listeners: [],
    growthSuspended: [],
    ...new Moves().snapshot(),
  };
}
