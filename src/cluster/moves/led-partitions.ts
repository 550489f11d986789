/** What a node tells self-healing about the partitions that it leads, and the replicas that it could give away. */
import { isFilling } from '../../controller/balance/healing-plan.js';
import { partitionKey } from '../../controller/moves.js';
import { isJoint, isSoleVoter } from '../../raft/membership.js';
import { CONTROLLER_TOPIC, isInternalTopic } from '../../conventions/topic-name.js';
import type { Replica } from '../replica/replica.js';
import { restoresReplication } from './move-rules.js';
import type { Mover } from './mover.js';

/** A partition as its leader sees it. It is a tuple, since a node may send thousands. */
type LedPartition = readonly [
  key: string,
  term: number,
  bytes: number,
  voters: readonly number[],
  lost: readonly number[],
  inSync: readonly number[],
  isBusy: boolean,
];

export interface PartitionReport {
  readonly led: readonly LedPartition[];
  /** The sizes of the replicas that know of no leader. */
  readonly leaderless?: readonly (readonly [key: string, bytes: number])[];
  /** @see NodeFacts.releasable */
  readonly releasable: readonly (readonly [key: string, bytes: number])[];
}

/** @param directories the registered data directory of each node */
export async function reportPartitions(
  mover: Mover,
  directories: ReadonlyMap<number, string>,
): Promise<PartitionReport> {
  const { partitions, controller, self, store } = mover.parts;
  const describe = (replica: Replica): LedPartition => {
    const { log, term, membership, inSyncReplicas } = replica;
    const { voters, learners } = membership.configuration;
    const lost = voters.filter(({ id, directory }) => directories.get(id) !== directory).map(({ id }) => id);
    const facts = mover.factsOf(replica);
    const isChanging = !membership.committed || isJoint(membership.configuration) || restoresReplication(facts);
    // Only a repair may override any other request, or the learner of an interrupted move.
    const isWanted = facts.request !== undefined || (learners.length > 0 && log.topic !== CONTROLLER_TOPIC);
    const isWhole = lost.length === 0 && inSyncReplicas.length === voters.length;
    const ids = voters.map(({ id }) => id);
    return [partitionKey(log), term, log.sizeBytes, ids, lost, inSyncReplicas, isChanging || (isWanted && isWhole)];
  };
  // Some replicas keep their records after a move: see left-replica.ts and node-topics.ts.
  const isReleasable = (replica: Replica): boolean => {
    const { log, isMachine } = replica;
    if (isInternalTopic(log.topic) || replica.stopped !== undefined) return false;
    if (isMachine && controller.state.topicOf(log.topicId)?.settings['machine'] === undefined) return false;
    return !replica.configurations.some((configuration) => isSoleVoter(configuration, self));
  };
  const releasable = isFilling(await store.freeSpace().catch(() => null))
    ? partitions.replicas.filter(isReleasable)
    : [];
  return {
    led: partitions.replicas.filter(({ mayRead }) => mayRead).map(describe),
    leaderless: partitions.replicas.filter(({ leader }) => leader === 0).map(sizeOf),
    releasable: releasable.map(sizeOf),
  };
}

function sizeOf({ log }: Replica): [key: string, bytes: number] {
  return [partitionKey(log), log.sizeBytes];
}
