/** Describes a replica to the administrator's client, which compares logs to choose the survivor of a recovery. */
import { includes } from '../../raft/membership.js';
import type { Replica } from '../replica/replica.js';
import { historyOf, isSuperseded } from '../replica/takeover.js';
import type { PartitionStatus } from '../status.js';
import { describeTakeover } from './direct-takeover.js';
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
  const { attempt } = recoverer.parts.controller.state.fences.of(replica.log)!;
  if (attempt !== undefined) {
    const obstacle = recoverer.progressOf(replica)?.obstacle;
    const mayLose = attempt.kept !== undefined;
    return { survivor: attempt.survivor.id, obstacle: obstacle ? describeObstacle(obstacle) : '', mayLose };
  }
  return describeTakeover(recoverer.parts, replica);
}
