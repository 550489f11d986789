/**
 * ElectLeaders, versions 0 to 2 (KIP-460); AlterPartitionReassignments, versions 0 and 1, and ListPartitionReassignments,
 * version 0 (KIP-455).
 *
 *   ElectLeaders                  1   unclean elections
 *   AlterPartitionReassignments   1   the client can forbid a change of the replication factor
 */
import {
  type ClusterView,
  type PartitionState,
  type Reassignment,
  type RetryOptions,
  VarveError,
} from '../../../main.js';
import { whenInView } from '../../../topic-access/view-waits.js';
import { catchUp } from '../data/topics.js';
import { AlterPartitionReassignments, ElectLeaders, ListPartitionReassignments } from '../protocol/apis/admin.js';
import { Errors, KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { checkReplicas, deadlineOf, outcomeOf, requireOnCluster } from './requests.js';

type ListResponse = ResponseOf<typeof ListPartitionReassignments>;

const PREFERRED = 0;
const UNCLEAN = 1;
/** How long a response waits for a reassignment that copies no data, which Kafka completes before it responds. */
const SHORT_MOVE_MS = 3000;

export function serveReplicas(broker: Broker): void {
  broker.handle(ElectLeaders, ElectLeaders.versions, electLeaders, {
    failed: ({ topicPartitions }, errorCode, errorMessage) => ({
      errorCode,
      replicaElectionResults: topicPartitions?.map(({ topic, partitions }) => ({
        topic,
        partitionResult: partitions.map((partitionId) => ({ partitionId, errorCode, errorMessage })),
      })),
    }),
  });
  broker.handle(AlterPartitionReassignments, AlterPartitionReassignments.versions, alterReassignments);
  broker.handle(ListPartitionReassignments, ListPartitionReassignments.versions, listReassignments);
}

function stateOf(view: ClusterView, topic: string, index: number): PartitionState {
  const state = view.topic(topic)?.partitions[index];
  if (state === undefined) throw new KafkaError('UNKNOWN_TOPIC_OR_PARTITION', `No such partition: ${topic}-${index}`);
  return state;
}

async function electLeaders(
  { electionType, topicPartitions, timeoutMs }: RequestOf<typeof ElectLeaders>,
  context: RequestContext,
): Promise<ResponseOf<typeof ElectLeaders>> {
  requireOnCluster(context, 'alter');
  if (electionType !== PREFERRED && electionType !== UNCLEAN)
    throw new KafkaError('INVALID_REQUEST', `Unknown election type ${electionType}`);
  const timeLeft = deadlineOf(context, timeoutMs);
  await catchUp(context);
  const { view } = context.node.cluster;
  const wanted =
    topicPartitions ?? view.topics.map(({ name, partitions }) => ({ topic: name, partitions: [...partitions.keys()] }));
  const elect = electionType === PREFERRED ? electPreferred : electUnclean;
  return {
    replicaElectionResults: await context.map(wanted, async ({ topic, partitions }) => {
      const results = await context.map(partitions, async (partitionId) => ({
        partitionId,
        ...(await outcomeOf(() => elect(context, topic, partitionId, timeLeft()))),
      }));
      const isReported = ({ errorCode }: Item<typeof results>): boolean =>
        topicPartitions !== null || errorCode !== Errors.ELECTION_NOT_NEEDED;
      return { topic, partitionResult: results.filter(isReported) };
    }),
  };
}

async function electPreferred(
  { node }: RequestContext,
  topic: string,
  index: number,
  whileAwaited: RetryOptions,
): Promise<void> {
  const { leader, replicas, inSyncReplicas } = stateOf(node.cluster.view, topic, index);
  const preferred = replicas[0]!;
  if (leader === preferred) throw new KafkaError('ELECTION_NOT_NEEDED', 'The preferred replica leads already.');
  if (!inSyncReplicas.includes(preferred))
    throw new KafkaError('PREFERRED_LEADER_NOT_AVAILABLE', `The preferred replica, ${preferred}, is not in sync.`);
  await node.cluster.transferLeadership(topic, index, preferred, whileAwaited).catch((error: unknown) => {
    const hasFailed = error instanceof VarveError && error.code === 'CHANGE_FAILED';
    throw hasFailed ? new KafkaError('PREFERRED_LEADER_NOT_AVAILABLE', error.message) : error;
  });
}

async function electUnclean(
  { node }: RequestContext,
  topic: string,
  index: number,
  whileAwaited: RetryOptions,
): Promise<void> {
  if (stateOf(node.cluster.view, topic, index).leader !== 0)
    throw new KafkaError('ELECTION_NOT_NEEDED', 'The partition has a leader.');
  await node.cluster.electUnclean(topic, index, whileAwaited).catch((error: unknown) => {
    const lacksQuorum = error instanceof VarveError && error.code === 'NOT_ENOUGH_NODES';
    throw lacksQuorum ? new KafkaError('ELIGIBLE_LEADERS_NOT_AVAILABLE', error.message) : error;
  });
}

/**
 * Reassignments by "topic-index". Those that only reorder replicas or were cancelled are omitted, since Kafka ends them at once.
 */
function movesOf({ reassignments }: ClusterView): Map<string, Reassignment> {
  const moves = reassignments.filter(
    ({ from, to }) => from.length !== to.length || to.some((id) => !from.includes(id)),
  );
  return new Map(moves.map((move) => [`${move.topic}-${move.index}`, move]));
}

async function alterReassignments(
  { topics, timeoutMs, allowReplicationFactorChange }: RequestOf<typeof AlterPartitionReassignments>,
  context: RequestContext,
): Promise<ResponseOf<typeof AlterPartitionReassignments>> {
  requireOnCluster(context, 'alter');
  const { cluster } = context.node;
  const timeLeft = deadlineOf(context, timeoutMs);
  await cluster.sync(timeLeft());
  const moves = movesOf(cluster.view);
  const reassign = async (topic: string, index: number, replicas: readonly number[] | null): Promise<void> => {
    const state = stateOf(cluster.view, topic, index);
    const move = moves.get(`${topic}-${index}`);
    if (replicas === null && move === undefined)
      throw new KafkaError('NO_REASSIGNMENT_IN_PROGRESS', 'No reassignment is in progress.');
    if (replicas !== null) checkReplicas(replicas, context);
    const { length } = move?.to ?? state.replicas;
    if (replicas !== null && !allowReplicationFactorChange && replicas.length !== length) {
      throw new KafkaError(
        'INVALID_REPLICATION_FACTOR',
        `The replication factor would change from ${length} to ${replicas.length}.`,
      );
    }
    await cluster.reassign(topic, index, replicas, timeLeft()).catch((error: unknown) => {
      const lacksRoom = error instanceof VarveError && error.code === 'CHANGE_FAILED';
      throw lacksRoom ? new KafkaError('INVALID_REPLICA_ASSIGNMENT', error.message) : error;
    });
  };
  const responses = await context.map(topics, async ({ name, partitions }) => ({
    name,
    partitions: await context.map(partitions, async ({ partitionIndex, replicas }) => ({
      partitionIndex,
      ...(await outcomeOf(() => reassign(name, partitionIndex, replicas))),
    })),
  }));
  const named = new Set(topics.map(({ name }) => name));
  const isShort = ({ topic, from, to }: Reassignment): boolean =>
    named.has(topic) && to.every((id) => from.includes(id));
  const waitMs = Math.min(SHORT_MOVE_MS, timeLeft().timeoutMs!);
  await whenInView(context.node, waitMs, () => !cluster.view.reassignments.some(isShort));
  return { allowReplicationFactorChange, errorMessage: null, responses };
}

async function listReassignments(
  { topics, timeoutMs }: RequestOf<typeof ListPartitionReassignments>,
  context: RequestContext,
): Promise<ListResponse> {
  requireOnCluster(context, 'describe');
  const { cluster } = context.node;
  await cluster.sync(deadlineOf(context, timeoutMs)());
  const wanted = topics && new Map(topics.map(({ name, partitionIndexes }) => [name, new Set(partitionIndexes)]));
  const byTopic = new Map<string, Item<Item<ListResponse['topics']>['partitions']>[]>();
  for (const { topic, index, from, to } of movesOf(cluster.view).values()) {
    if (wanted !== null && !wanted.get(topic)?.has(index)) continue;
    const addingReplicas = to.filter((id) => !from.includes(id));
    const removingReplicas = from.filter((id) => !to.includes(id));
    if (!byTopic.has(topic)) byTopic.set(topic, []);
    byTopic
      .get(topic)!
      .push({ partitionIndex: index, replicas: [...to, ...removingReplicas], addingReplicas, removingReplicas });
  }
  return { errorMessage: null, topics: Array.from(byTopic, ([name, partitions]) => ({ name, partitions })) };
}
