/**
 * Direct takeovers (docs/internals/recovery.md). A cluster without a controller cannot store a recovery, so the survivor of an internal
 * log takes over as its only voter, and growth adds the others. This waits for no feature level.
 *
 * Below feature level 9, every recovery was a direct takeover, announced by a fence and a move. Stored data may hold one that is
 * unfinished. Its survivor refuses acks=all until the move is done: see `ReplicaRecovery.awaitsCopies`.
 */
import { NO_CLIENT } from '../../concurrency/change-origin.js';
import type { Fence } from '../../controller/fences.js';
import { membersOf } from '../../raft/membership.js';
import { CONTROLLER_TOPIC, isInternalTopic } from '../../conventions/topic-name.js';
import type { Replica } from '../replica/replica.js';
import { EPOCH_GAP, holdsEverything, isSuperseded } from '../replica/takeover.js';
import { describeLoss, uncleanRecoveryOf } from '../replica/unclean-recovery.js';
import type { PartitionStatus, UncleanRecovery } from '../status.js';
import type { MoveParts } from './parts.js';
import type { Recoverer } from './recoverer.js';
import { checkIsCalledFor, refusal, type SurvivorRequest } from './survivor-request.js';

/** Makes the replica the only voter, if it lacks nothing. Other survivors become learners, and keep their logs. */
export async function takeOverDirectly(
  recoverer: Recoverer,
  replica: Replica,
  request: SurvivorRequest & { by: 'operator' },
): Promise<UncleanRecovery> {
  const { parts } = recoverer;
  const { controller, self, event } = parts;
  const { log, name, host, membership } = replica;
  const fence = recoverer.fenceOf(replica);
  if (!holdsEverything(replica, fence) || !isInternalTopic(log.topic) || fence?.attempt !== undefined)
    throw refusal(replica, `the controller has no leader: see "varve partition describe ${CONTROLLER_TOPIC}-0"`);
  checkIsCalledFor(parts, replica, request.lost);

  const epoch = Math.max(replica.term, log.lastEpoch, controller.state.fences.epochOf(log)) + EPOCH_GAP;
  const outcome = {
    ...uncleanRecoveryOf(log, { end: log.end, isAlone: false }, epoch + 1),
    isLossless: true,
  } as const;
  const learners = membersOf(membership.configuration).filter(host.isConnected);
  const configuration = { voters: [self], outgoing: [], learners };
  await replica.recovery.takeOver({ configuration, epoch, term: epoch, lostFrom: undefined });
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
