/** A request to continue a partition from this node's replica, and the cases in which it is refused. */
import { VarveError } from '../../errors/errors.js';
import { includes, sameMember } from '../../raft/membership.js';
import type { Member, NodeId } from '../../raft/types.js';
import type { Replica } from '../replica/replica.js';
import { hasMajorityWithout, historyOf, isSuperseded } from '../replica/takeover.js';
import type { MoveParts } from './parts.js';

export type SurvivorRequest =
  /** `lost` names the nodes whose replicas are given up, and `mayLose` accepts the loss of what only they had. */
  | { readonly by: 'operator'; readonly lost: readonly NodeId[]; readonly mayLose: boolean }
  | { readonly by: 'healing'; readonly lost: readonly NodeId[]; readonly receiver: NodeId };

/** An operator who gives up every other node of the cluster has thereby chosen one copy. */
export function givesUpAllOthers({ links }: MoveParts, { by, lost }: SurvivorRequest): boolean {
  return by === 'operator' && [...links.values()].every((link) => lost.includes(link.id) && !link.isUp('control'));
}

/** @throws VarveError CHANGE_FAILED if an election could still succeed, or a better log may be only a start away */
export function checkIsCalledFor(
  { controller: { state }, self }: MoveParts,
  replica: Replica,
  lost: readonly NodeId[],
): void {
  const { log, host, leader } = replica;
  if (leader !== 0) throw refusal(replica, `node ${leader} is the leader: there is nothing to recover`);
  const fence = state.fences.of(log);
  const history = historyOf(replica, fence);
  if (history.end === 0 && !includes(history.configuration.voters, self))
    throw refusal(replica, `node ${self.id} has no copy of it`);
  const isHere = (member: Member): boolean => sameMember(member, self) || host.isConnected(member);
  const isLost = (member: Member): boolean =>
    !isHere(member) && (lost.includes(member.id) || !includes(state.nodes, member));

  const placement = state.placementOf(log.topicId, log.partition);
  const placed = placement?.replicas.map(([id, directory]) => ({ id, directory })) ?? [];
  const hasLeft = placement !== undefined && !includes(placed, self) && placement.term >= history.lastEpoch;
  const awaited = hasLeft ? placed.filter((member) => !isHere(member) && !isLost(member)) : [];
  if (awaited.length > 0) {
    const ids = awaited.map(({ id }) => id).join(',');
    throw refusal(replica, `the replica of node ${self.id} is outdated: start node ${ids}, or add it to --without`);
  }
  if (fence?.attempt !== undefined) return;
  const mayElect = hasLeft
    ? !placed.some(isLost) && placement.term >= (fence?.epoch ?? 0)
    : hasMajorityWithout(history.configuration, isLost) && !isSuperseded(history, fence);
  if (mayElect) throw refusal(replica, 'a majority of the replicas is left');
}

export function refusal({ name }: Replica, why: string): VarveError {
  return new VarveError('CHANGE_FAILED', `${name}: ${why}`);
}
