/**
 * Chooses the voters that an internal log keeps. All founding nodes begin as its voters, so in a large cluster each commit would be
 * stored on every node. Pure.
 */
import { type ControllerState, MAX_INTERNAL_VOTERS } from '../../controller/controller-state.js';
import { addReplicas, type Candidate } from '../../controller/placement.js';
import { includes } from '../../raft/membership.js';
import { majority } from '../../raft/quorum.js';
import type { Member } from '../../raft/types.js';
import { isInternalTopic } from '../../topic-name.js';
import type { Replica } from '../replica/replica.js';

/** Whether this is an internal log with more voters than it needs, which no operator has asked for. */
export function hasSpareVoters(state: ControllerState, { log, membership }: Replica): boolean {
  if (!isInternalTopic(log.topic) || !state.hasBegunLevel9 || state.isGrowthSuspended(log.topicId)) return false;
  return membership.configuration.voters.length > MAX_INTERNAL_VOTERS;
}

/**
 * Five voters, which outlast any two nodes, and on three racks any rack.
 * @returns undefined while a voter's rack is unknown, or if the five would not outlast a rack that all the voters do
 */
export function votersToKeep(state: ControllerState, voters: readonly Member[]): Member[] | undefined {
  // Without loads, the choice begins with the nodes of a new cluster's first partition, which are partners anyway.
  const all = state.nodes
    .filter((node) => includes(voters, node))
    .map(({ id, rack, host }) => ({ id, rack: rack || host, load: 0, isUp: true, partners: state.partnersOf(id) }));
  if (all.length < voters.length) return undefined;
  const kept = addReplicas([], all, MAX_INTERNAL_VOTERS, 0);
  if (all.some(({ rack }) => outlast(all, rack) && !outlast(kept, rack))) return undefined;
  return kept.map(({ id }) => voters.find((voter) => voter.id === id)!);
}

function outlast(voters: readonly Candidate[], rack: string): boolean {
  return voters.filter((voter) => voter.rack !== rack).length >= majority(voters.length);
}
