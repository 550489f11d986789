/** Describes a replica for the node's status, by which stops and recoveries are judged. */
import type { PartitionStatus } from '../status.js';
import type { Replica } from './replica.js';
import { historyOf } from './takeover.js';

/** @param inner the fields that only the replica itself can read */
export function statusOf(
  replica: Replica,
  inner: Pick<PartitionStatus, 'waitingProduces' | 'uncleanRecovery' | 'followers'>,
): PartitionStatus {
  const { log } = replica;
  const minInSyncReplicas = replica.isLeader && !replica.isMachine ? replica.policy.minInSyncReplicas() : 1;
  // A provisional leader serves nobody, and its one voter must not be taken for the partition's replicas.
  const isCopying = replica.isLeader && replica.membership.configuration.isProvisional;
  return {
    topic: log.topic,
    topicId: log.topicId,
    partition: log.partition,
    flush: log.options.flush,
    role: isCopying ? 'candidate' : replica.role,
    leader: isCopying ? 0 : replica.leader,
    term: replica.term,
    lastEpoch: log.lastEpoch,
    logStart: log.start,
    ...(replica.remote !== undefined && { remoteStart: replica.remote.start }),
    logEnd: log.end,
    ...(replica.membership.configuration.isProvisional && {
      keptEnd: log.hidden.toDense(historyOf(replica, undefined).end),
    }),
    sizeBytes: log.sizeBytes,
    written: log.written,
    durable: log.durable,
    highWatermark: replica.highWatermark,
    hiddenBatches: log.hidden.count,
    generation: log.generation,
    throttled: log.throttled,
    waitingProduces: inner.waitingProduces,
    waitingFetches: replica.watchers.size,
    stopped: replica.stopped?.message ?? '',
    recovery: log.recovery,
    health: log.health,
    damaged: log.damaged,
    membership: replica.membership,
    forgetful: replica.isAbstaining,
    uncleanRecovery: inner.uncleanRecovery,
    ...(minInSyncReplicas > 1 && { minInSyncReplicas }),
    followers: inner.followers,
  };
}
