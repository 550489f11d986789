/**
 * Replicas of partitions that were moved to other nodes. What they hold may go when all of this is so:
 *
 *   the controller's state has a membership of the partition that is committed, and this replica is not in it
 *   the replica has heard of no later one that it is in, nor of a later term, unless the leader of that says the same
 *   it has never been the only voter: alone it would go on with what it has, should it be asked to come back
 *
 * Its terms and votes stay, and that it forgot (raft/abstention.ts): should it be needed again after all, it is as a replica
 * that a power cut took everything from, which counts for nothing until it has all of a leader's log.
 */
import type { Placement } from '../../controller/placements.js';
import { includes, isMember, isSoleVoter } from '../../raft/membership.js';
import type { Configuration, Member, Membership } from '../../raft/types.js';

export interface LeftReplica {
  readonly term: number;
  readonly isLeader: boolean;
  readonly membership: Membership;
  /** All that its log has known. */
  readonly configurations: readonly Configuration[];
}

export function mayGo(replica: LeftReplica, { term, offset, replicas }: Placement, self: Member): boolean {
  if (includes(membersOf(replicas), self) || replica.isLeader || replica.term > term) return false;
  const { membership } = replica;
  if (membership.offset > offset && isMember(membership.configuration, self)) return false;
  // Last: they are decoded from the log.
  return !replica.configurations.some((configuration) => isSoleVoter(configuration, self));
}

export function membersOf(replicas: Placement['replicas']): Member[] {
  return replicas.map(([id, directory]) => ({ id, directory }));
}

/**
 * Whom a node that is none of them takes for the voters, until it hears from them. A node whose disk is being replaced has two
 * replicas, which cannot both be.
 */
export function votersOf(replicas: Placement['replicas']): Member[] {
  const members = membersOf(replicas);
  return members.filter(({ id }, i) => members.findIndex((member) => member.id === id) === i);
}
