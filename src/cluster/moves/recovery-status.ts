/** Describes a replica to the administrator's client, which compares logs to choose the survivor of a recovery. */
import { includes } from '../../raft/membership.js';
import type { Replica } from '../replica/replica.js';
import { historyOf, holdsEverything, isSuperseded } from '../replica/takeover.js';
import type { PartitionStatus } from '../status.js';
import { describeObstacle } from './obstacle.js';
import type { Recoverer } from './recoverer.js';

/** An unconfirmed attempt has decided nothing, so the log is described without its batches, and with the voters from before it. */
export function statusInRecovery(recoverer: Recoverer, replica: Replica): PartitionStatus {
  const status = replica.status();
  const fence = recoverer.fenceOf(replica);
  if (fence === undefined) return status;
  const history = historyOf(replica, fence);
  const before = history.configuration;
  const { voters } = before;
  const learners = (fence.attempt?.receivers ?? before.learners).filter((member) => !includes(voters, member));
  const recovering = recoveringOf(recoverer, replica);
  return {
    ...status,
    lastEpoch: history.lastEpoch,
    logEnd: history.end,
    membership: { ...status.membership, configuration: { voters, outgoing: before.outgoing, learners } },
    ...(isSuperseded(history, fence) && { isSuperseded: true }),
    ...(recovering && { recovering }),
  };
}

function recoveringOf(recoverer: Recoverer, replica: Replica): PartitionStatus['recovering'] {
  const { controller, links, self } = recoverer.parts;
  const { fences, moves } = controller.state;
  const { log } = replica;
  const { attempt, epoch } = fences.of(log)!;
  if (attempt !== undefined) {
    const obstacle = recoverer.progressOf(replica)?.obstacle;
    const mayLose = attempt.kept !== undefined;
    return { survivor: attempt.survivor.id, obstacle: obstacle ? describeObstacle(obstacle) : '', mayLose };
  }
  // The others are direct takeovers.
  if (replica.isLeader && replica.awaitsCopies)
    return { survivor: self.id, obstacle: moves.requestOf(log)!.obstacle ?? '', mayLose: false };
  const wasInterrupted = log.lastEpoch < epoch && !isSuperseded(log, recoverer.fenceOf(replica));
  if (!wasInterrupted) return undefined;
  const isLossless = holdsEverything(replica, recoverer.fenceOf(replica));
  const absent = replica.membership.configuration.voters
    .map(({ id }) => id)
    .filter((id) => id !== self.id && !links.get(id)?.isUp('control'));
  const start = absent.length > 0 ? `Start node ${absent.join(', ')} if you can. ` : '';
  const without = absent.length > 0 ? ` --without ${absent.join()}` : '';
  const command = `varve partition recover ${replica.name}${without} --allow ${isLossless ? 'no-loss' : 'longest-log'}`;
  return { survivor: self.id, obstacle: `it was interrupted. ${start}"${command}" begins it again`, mayLose: false };
}
