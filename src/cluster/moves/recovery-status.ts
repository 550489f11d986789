/** Describes a replica to the administrator's client, which compares logs to choose the survivor of a recovery. */
import { includes } from '../../raft/membership.js';
import type { Replica } from '../replica/replica.js';
import { historyOf, isSuperseded } from '../replica/takeover.js';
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
  const voters = before.isProvisional ? fence.confirmed!.voters : before.voters;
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
  const { controller, self } = recoverer.parts;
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
  const obstacle = `it was interrupted. One of two replicas goes on by itself at feature level 9, which needs all nodes to run. Otherwise "varve partition recover ${log.topic} --dry-run" shows how to begin it again`;
  return wasInterrupted ? { survivor: self.id, obstacle, mayLose: false } : undefined;
}
