/**
 * Decides when a replica has left its partition, so that replica-release.ts may look for the evidence to empty it. All of these must hold:
 *
 *   - The controller's state has a committed membership without this replica.
 *   - The replica knows of no later membership that includes it, and of no later term, unless that term's leader agrees.
 *   - It has never been the only voter: if it were added back, it could continue alone with what it has.
 *
 * It keeps its term and vote, and records that it lost data (raft/abstention.ts). If it is added again, it abstains until it has
 * caught up with a leader, as after a power cut.
 */
import type { Placement } from '../../controller/placements.js';
import { includes, isMember, isSoleVoter } from '../../raft/membership.js';
import type { Configuration, Member, Membership } from '../../raft/types.js';

export interface LeftReplica {
  readonly term: number;
  readonly isLeader: boolean;
  readonly membership: Membership;
  /** Every Raft configuration in the history of the replica's log. */
  readonly configurations: readonly Configuration[];
}

export function mayGo(replica: LeftReplica, { term, offset, replicas }: Placement, self: Member): boolean {
  if (includes(membersOf(replicas), self) || replica.isLeader || replica.term > term) return false;
  const { membership } = replica;
  if (membership.offset > offset && isMember(membership.configuration, self)) return false;
  // This check comes last, because it decodes configurations from the log.
  return !replica.configurations.some((configuration) => isSoleVoter(configuration, self));
}

export function membersOf(replicas: Placement['replicas']): Member[] {
  return replicas.map(([id, directory]) => ({ id, directory }));
}

/**
 * Converts a partition's placement to the voters that a removed replica assumes until a leader contacts it. Duplicates are dropped: a node
 * whose disk is being replaced is listed twice, but has one vote.
 */
export function votersOf(replicas: Placement['replicas']): Member[] {
  const members = membersOf(replicas);
  return members.filter(({ id }, i) => members.findIndex((member) => member.id === id) === i);
}
