/** Asks the leaders of partitions whether the object store has every object that they have recorded. */
import { responseOf } from '../../cluster/machine/call-replies.js';
import { OBJECT_CHECK_CHANNEL, type ObjectCheck } from '../../cluster/tier/object-audit.js';
import { VarveError } from '../../errors/errors.js';
import { inParallel } from '../../concurrency/in-parallel.js';
import { FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { listTopics } from './topics.js';

const PARALLEL_CHECKS = 8;
const LEADER_TIMEOUT_MS = 10_000;
/** A leader reads every index page of the partition, and lists its objects. */
const CHECK_TIMEOUT_MS = 600_000;

export interface PartitionObjects extends ObjectCheck {
  readonly topic: string;
  readonly partition: number;
  /** Why the partition could not be checked; absent if it was. */
  readonly failure?: string;
}

/**
 * Untiered topics are checked too, since one that was tiered keeps its objects.
 * @returns the partitions that have recorded objects, or could not be checked
 * @throws VarveError UNKNOWN_TOPIC, NOT_AUTHORIZED
 */
export async function checkObjects(cluster: ClusterClient, only: string | undefined): Promise<PartitionObjects[]> {
  const topics = await listTopics(cluster, only === undefined ? undefined : [only]);
  if (only !== undefined && topics.length === 0)
    throw new VarveError('UNKNOWN_TOPIC', `the cluster has no topic ${JSON.stringify(only)}`);
  const all = topics.flatMap(({ name: topic, partitions: length }) =>
    Array.from({ length }, (_, partition) => ({ topic, partition })),
  );
  const found: PartitionObjects[] = [];
  await inParallel(all.entries(), PARALLEL_CHECKS, async ([i, { topic, partition }]) => {
    try {
      const reply = await cluster.withLeader(topic, partition, LEADER_TIMEOUT_MS, (link, topicId) =>
        link.request(FrameType.ChannelCall, [OBJECT_CHECK_CHANNEL, 0, [topicId, partition]], CHECK_TIMEOUT_MS),
      );
      found[i] = { topic, partition, ...(responseOf(reply) as ObjectCheck) };
    } catch (error) {
      if (!(error instanceof VarveError) || error.code === 'NOT_AUTHORIZED') throw error;
      found[i] = { topic, partition, objects: 0, missing: 0, keys: [], problem: '', failure: error.message };
    }
  });
  return found.filter(({ objects, failure }) => objects > 0 || failure !== undefined);
}
