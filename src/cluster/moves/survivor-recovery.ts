/**
 * Decides whether a partition may continue from this node's replica, at the request of an operator or of self-healing, and begins that
 * recovery. recoverer.ts carries it out.
 *
 * A cluster below feature level 9 cannot store a recovery, and neither can one without a controller. A dead node holds the level back,
 * so an operator must still be able to go on there. The survivor then *takes over directly*, as the only voter, and an ordinary move
 * adds the others. It refuses acks=all until that is done.
 */
import { termOfAttempt } from '../../controller/fences.js';
import { VarveError } from '../../errors.js';
import { supports } from '../../features.js';
import { includes, membersOf, sameMember } from '../../raft/membership.js';
import type { Member, NodeId } from '../../raft/types.js';
import { CONTROLLER_TOPIC, isInternalTopic } from '../../topic-name.js';
import type { Replica } from '../replica/replica.js';
import { EPOCH_GAP, hasMajorityWithout, historyOf, holdsEverything, isSuperseded } from '../replica/takeover.js';
import { describeLoss, uncleanRecoveryOf } from '../replica/unclean-recovery.js';
import type { UncleanRecovery } from '../status.js';
import { catchUp, type MoveParts } from './parts.js';
import type { Recoverer } from './recoverer.js';
import { chooseSuccessors } from './successors.js';

export type SurvivorRequest =
  /** `lost` names the nodes whose replicas are given up, and `mayLose` accepts the loss of what only they had. */
  | { readonly by: 'operator'; readonly lost: readonly NodeId[]; readonly mayLose: boolean }
  | { readonly by: 'healing'; readonly lost: readonly NodeId[]; readonly receiver: NodeId };

/** Resolves once the recovery is stored. @throws VarveError CHANGE_FAILED, and the errors of `Controller.submit` */
export async function recoverFromSurvivor(
  recoverer: Recoverer,
  replica: Replica,
  request: SurvivorRequest,
): Promise<UncleanRecovery> {
  const { parts } = recoverer;
  const hasController = replica.log.topic !== CONTROLLER_TOPIC && (await catchUp(parts));
  if (!hasController || !supports(parts.controller.state.begunLevel, 'recovery-attempts')) {
    if (request.by === 'healing') throw refusal(replica, 'self-healing needs the controller, at feature level 9');
    return takeOverDirectly(recoverer, replica, request, hasController);
  }
  await recoverer.begin(replica, {
    mayLose: request.by === 'operator' && request.mayLose,
    proposed: request.by === 'healing' ? [request.receiver] : [],
    check: () => checkIsCalledFor(parts, replica, request.lost),
  });
  if (givesUpAllOthers(parts, request)) recoverer.continueAlone(replica);
  return outcomeOf(recoverer, replica);
}

/** Carries out an operator's choice not to wait for a second copy. @throws VarveError CHANGE_FAILED */
export async function continueOnOneCopy(recoverer: Recoverer, replica: Replica): Promise<UncleanRecovery> {
  const { controller } = recoverer.parts;
  const { log } = replica;
  await catchUp(recoverer.parts);
  if (replica.isLeader && replica.awaitsCopies) {
    // The move goes on as the operator's own, for which no write waits.
    const { topicId, partition, from, to, receivers } = controller.state.moves.requestOf(log)!;
    await controller.submit({
      type: 'reassign',
      topicId,
      partition,
      from,
      to,
      details: { reason: 'operator', receivers },
    });
    return { ...uncleanRecoveryOf(log, { end: log.end, isAlone: false }, replica.term), isLossless: true };
  }
  const outcome = outcomeOf(recoverer, replica);
  recoverer.continueAlone(replica);
  return outcome;
}

function outcomeOf(recoverer: Recoverer, replica: Replica): UncleanRecovery {
  const attempt = recoverer.attemptOf(replica);
  if (attempt === undefined)
    throw refusal(replica, `no recovery runs on this node: see "varve partition describe ${replica.name}"`);
  const { end } = historyOf(replica, recoverer.fenceOf(replica));
  const outcome = uncleanRecoveryOf(replica.log, { end, isAlone: false }, termOfAttempt(attempt.epoch));
  return attempt.kept === undefined ? { ...outcome, isLossless: true } : outcome;
}

/** An operator who gives up every other node of the cluster has thereby chosen one copy. */
function givesUpAllOthers({ links }: MoveParts, { by, lost }: SurvivorRequest): boolean {
  return by === 'operator' && [...links.values()].every((link) => lost.includes(link.id) && !link.isUp('control'));
}

/** @throws VarveError CHANGE_FAILED if an election could still succeed, or a better log may be only a start away */
function checkIsCalledFor({ controller: { state }, self }: MoveParts, replica: Replica, lost: readonly NodeId[]): void {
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

/**
 * 1. The controller stores a move to the full number of replicas, so that no crash leaves the partition with one.
 * 2. The controller fences the lost ones. Even the other of two needs that, or it could return and take over too.
 * 3. The replica makes itself the only voter. Other survivors become learners, and keep their logs.
 */
async function takeOverDirectly(
  recoverer: Recoverer,
  replica: Replica,
  request: SurvivorRequest & { by: 'operator' },
  hasController: boolean,
): Promise<UncleanRecovery> {
  const { parts } = recoverer;
  const { controller, self, event } = parts;
  const { log, name, host, membership } = replica;
  const place = { topicId: log.topicId, partition: log.partition };
  const previous = controller.state.fences.epochOf(log);
  const fence = recoverer.fenceOf(replica);
  const isLossless = holdsEverything(replica, fence);
  const epoch = Math.max(replica.term, log.lastEpoch, previous) + EPOCH_GAP;
  /** The facts are checked again after each wait. */
  const check = (): void => {
    if (replica.membership.offset !== membership.offset || holdsEverything(replica, fence) !== isLossless)
      throw refusal(replica, 'the replica has changed: try again');
    checkIsCalledFor(parts, replica, request.lost);
  };
  if (!hasController && !(isLossless && isInternalTopic(log.topic) && fence?.attempt === undefined))
    throw refusal(replica, `the controller has no leader: see "varve partition describe ${CONTROLLER_TOPIC}-0"`);
  check();
  if (!isLossless && !request.mayLose) throw refusal(replica, `node ${self.id} may lack acknowledged records`);
  const hasFences = supports(controller.state.begunLevel, 'fences');
  if (!isLossless && !hasFences) throw refusal(replica, 'this needs feature level 8: upgrade all nodes first');

  // The internal logs regain their voters by growth.
  if (!isInternalTopic(log.topic)) {
    const { former, replicas } = recoverer.goalOf(replica);
    const preferred = former.map(({ id }) => id);
    const choice = {
      ...place,
      former: preferred,
      present: [self.id],
      replicas,
      preferred,
      links: parts.areLinked,
      isAble: host.isConnected,
    };
    const chosen = chooseSuccessors(controller.state, choice).members.map(({ id }) => id);
    const to = [...new Set([self.id, ...chosen, ...preferred])].slice(0, replicas);
    const reason = givesUpAllOthers(parts, request) ? 'operator' : 'recovery';
    const details = { reason, receivers: to.slice(1), bytes: log.sizeBytes } as const;
    await controller.submit({ type: 'reassign', ...place, from: [self.id], to, ...(hasFences && { details }) });
    // The survivor must know of that move before it leads.
    await controller.query(Boolean);
    check();
  }
  if (hasController && hasFences) {
    await controller.submit({ type: 'fence-partition', ...place, epoch, previous });
    // The fence has ended all elections, so a replica that lacks nothing goes on even if its partner is back.
    if (!isLossless || !holdsEverything(replica, fence)) check();
  }
  if (replica.term >= epoch) throw refusal(replica, 'the replica has changed: try again');
  const outcome = {
    ...uncleanRecoveryOf(log, { end: log.end, isAlone: false }, epoch + 1),
    ...(isLossless && { isLossless }),
  };
  const learners = membersOf(membership.configuration).filter(host.isConnected);
  const configuration = { voters: [self], outgoing: [], learners };
  await replica.takeOver({ configuration, epoch, term: epoch, lostFrom: isLossless ? undefined : log.end });
  event('warn', 'survivor-continued', { partition: name, lost: request.lost, epoch, message: describeLoss(outcome) });
  return outcome;
}

function refusal({ name }: Replica, why: string): VarveError {
  return new VarveError('CHANGE_FAILED', `${name}: ${why}`);
}
