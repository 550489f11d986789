/**
 * Direct takeovers (docs/internals/recovery.md). A cluster below feature level 9 cannot store a recovery, and neither can one without a
 * controller. A dead node holds the level back, so an operator must still be able to go on there. The survivor then takes over as the
 * only voter, and an ordinary move adds the others. It refuses acks=all until that is done: see `ReplicaRecovery.awaitsCopies`.
 */
import { NO_CLIENT } from '../../concurrency/change-origin.js';
import type { Fence } from '../../controller/fences.js';
import { supports } from '../../conventions/features.js';
import { membersOf } from '../../raft/membership.js';
import { CONTROLLER_TOPIC, isInternalTopic } from '../../conventions/topic-name.js';
import type { Replica } from '../replica/replica.js';
import { EPOCH_GAP, holdsEverything, isSuperseded } from '../replica/takeover.js';
import { describeLoss, uncleanRecoveryOf } from '../replica/unclean-recovery.js';
import type { PartitionStatus, UncleanRecovery } from '../status.js';
import type { MoveParts } from './parts.js';
import type { Recoverer } from './recoverer.js';
import { chooseSuccessors } from './successors.js';
import { checkIsCalledFor, givesUpAllOthers, refusal, type SurvivorRequest } from './survivor-request.js';

/**
 * 1. The controller stores a move to the full number of replicas, so that no crash leaves the partition with one.
 * 2. The controller fences the lost ones. Even the other of two needs that, or it could return and take over too.
 * 3. The replica makes itself the only voter. Other survivors become learners, and keep their logs.
 */
export async function takeOverDirectly(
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
      mayLoseRacks: true,
      isAble: host.isConnected,
    };
    const chosen = chooseSuccessors(controller.state, choice).members.map(({ id }) => id);
    const to = [...new Set([self.id, ...chosen, ...preferred])].slice(0, replicas);
    const reason = givesUpAllOthers(parts, request) ? 'operator' : 'recovery';
    const details = { reason, receivers: to.slice(1), bytes: log.sizeBytes } as const;
    await controller.submit(
      { type: 'reassign', ...place, from: [self.id], to, ...(hasFences && { details }) },
      NO_CLIENT,
    );
    // The survivor must know of that move before it leads.
    await controller.query(Boolean);
    check();
  }
  if (hasController && hasFences) {
    await controller.submit({ type: 'fence-partition', ...place, epoch, previous }, NO_CLIENT);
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
  await replica.recovery.takeOver({ configuration, epoch, term: epoch, lostFrom: isLossless ? undefined : log.end });
  event('warn', 'survivor-continued', { partition: name, lost: request.lost, epoch, message: describeLoss(outcome) });
  return outcome;
}

/** Lets writes go on with the copies that there are. The move continues as the operator's own, for which no write waits. */
export async function stopAwaitingCopies({ controller }: MoveParts, replica: Replica): Promise<UncleanRecovery> {
  const { log } = replica;
  const { topicId, partition, from, to, receivers } = controller.state.moves.requestOf(log)!;
  await controller.submit(
    {
      type: 'reassign',
      topicId,
      partition,
      from,
      to,
      details: { reason: 'operator', receivers },
    },
    NO_CLIENT,
  );
  return { ...uncleanRecoveryOf(log, { end: log.end, isAlone: false }, replica.term), isLossless: true };
}

/**
 * A partition's fence, as it applies to this node's log. A direct takeover is announced before it happens, by a fence and by a move that names
 * the survivor first. If that node's own log does not have it, it never happened, and its fence supersedes nothing there.
 */
export function withoutUnusedTakeover({ controller, self }: MoveParts, log: Replica['log']): Fence | undefined {
  const { fences, moves } = controller.state;
  const fence = fences.of(log);
  if (fence === undefined || fence.confirmed !== undefined) return fence;
  const move = moves.requestOf(log);
  const placedTerm = controller.state.placementOf(log.topicId, log.partition)?.term ?? 0;
  // A log that ends further back has missed an earlier takeover too.
  const isLastFence = placedTerm < fence.epoch && fence.epoch < log.lastEpoch + 2 * EPOCH_GAP;
  return move?.reason === 'recovery' && move.to[0] === self.id && isLastFence ? { ...fence, epoch: 0 } : fence;
}

/** What a partition waits for after a direct takeover, or after one that was interrupted. It has a fence, and no attempt. */
export function describeTakeover(parts: MoveParts, replica: Replica): PartitionStatus['recovering'] {
  const { controller, links, self } = parts;
  const { fences, moves } = controller.state;
  const { log } = replica;
  const fence = withoutUnusedTakeover(parts, log);
  if (replica.isLeader && replica.recovery.awaitsCopies)
    return { survivor: self.id, obstacle: moves.requestOf(log)!.obstacle ?? '', mayLose: false };
  const wasInterrupted = log.lastEpoch < fences.of(log)!.epoch && !isSuperseded(log, fence);
  if (!wasInterrupted) return undefined;
  const isLossless = holdsEverything(replica, fence);
  const absent = replica.membership.configuration.voters
    .map(({ id }) => id)
    .filter((id) => id !== self.id && !links.get(id)?.isUp('control'));
  const start = absent.length > 0 ? `Start node ${absent.join(', ')} if you can. ` : '';
  const without = absent.length > 0 ? ` --without ${absent.join()}` : '';
  const command = `varve partition recover ${replica.name}${without} --allow ${isLossless ? 'no-loss' : 'longest-log'}`;
  return { survivor: self.id, obstacle: `it was interrupted. ${start}"${command}" begins it again`, mayLose: false };
}
