/**
 * OffsetCommit and TxnOffsetCommit.
 *
 * OffsetCommit 2 to 4 can set a retention, 9 is the first for KIP-848 members, and 10 names topics by id. TxnOffsetCommit 3 names
 * the member (KIP-447), 4 knows TRANSACTION_ABORTABLE, 5 adds the group to the transaction (KIP-890), and 6 is like OffsetCommit 10.
 */
import type { Node, TopicView } from '../../../main.js';
import { CoordinatorTopic, GROUP_TOPIC } from '../coordinator/coordinator-topic.js';
import { topicNamed, topicWithId } from '../data/topics.js';
import type { OffsetCommit } from '../protocol/apis/groups.js';
import type { TxnOffsetCommit } from '../protocol/apis/transactions.js';
import { Errors, errorCodeOf, KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Handler, RequestContext } from '../server/contract.js';
import type { WriteCheck } from '../transactions/transaction-machine.js';
import { verifyWrite } from '../transactions/verification.js';
import { authorizeGroup, groupCoordinator, leaderFor, store } from './group-coordinator.js';
import type { GroupLeader } from './group-leader.js';
import type { Commit, TopicOffsets } from './machine/commands.js';

type Request = Omit<RequestOf<typeof OffsetCommit>, 'retentionTimeMs'>;
type Response = ResponseOf<typeof OffsetCommit>;

/** Kafka's default of `offset.metadata.max.bytes`, which it counts in characters. */
const METADATA_MAX = 4096;

export const offsetCommit: Handler<typeof OffsetCommit> = (request, context) => {
  const { retentionTimeMs: retentionMs } = request;
  return commit(request, context, {
    hasIds: context.version >= 10,
    prepare({ machine }) {
      const isConsumer = machine.consumer(request.groupId)?.members.has(request.memberId) === true;
      if (isConsumer && context.version < 9) throw new KafkaError('UNSUPPORTED_VERSION');
      return retentionMs === -1 ? {} : { retentionMs };
    },
    translate: (code) => (code === Errors.GROUP_ID_NOT_FOUND && context.version < 9 ? Errors.ILLEGAL_GENERATION : code),
  });
};

export const txnOffsetCommit: Handler<typeof TxnOffsetCommit> = (request, context) => {
  const { transactionalId, producerId, producerEpoch } = request;
  const { node, version } = context;
  if (!context.allowed('write', 'transactionalId', transactionalId)) {
    throw new KafkaError('TRANSACTIONAL_ID_AUTHORIZATION_FAILED');
  }
  return commit(request, context, {
    hasIds: version >= 6,
    async prepare({ partition }) {
      const { name: topic, topicId } = node.cluster.view.topic(GROUP_TOPIC.name)!;
      const participant = { topic, topicId, partition };
      const check = { transactionalId, producerId, producerEpoch, participant };
      const coordinatorEpoch = await verifyWrite(node, check, version >= 5).catch((error: unknown) =>
        verifyByEarlierHome(node, check, request.groupId, error),
      );
      return { transaction: { producerId, coordinatorEpoch } };
    },
    translate(code) {
      const isAboutMember = code === Errors.GROUP_ID_NOT_FOUND || code === Errors.STALE_MEMBER_EPOCH;
      if (isAboutMember && version < 6) return Errors.ILLEGAL_GENERATION;
      if (code === Errors.TRANSACTION_ABORTABLE && version < 4) return Errors.INVALID_TXN_STATE;
      return code === Errors.COORDINATOR_LOAD_IN_PROGRESS && version < 2 ? Errors.COORDINATOR_NOT_AVAILABLE : code;
    },
  });
};

/**
 * AddOffsetsToTxn adds an earlier home of the group if its node knew fewer coordinators. That is as good a proof that the producer has
 * added the group, so the right partition is added now.
 * @returns as `verifyWrite`
 * @throws `refusal`, if it has another cause
 */
async function verifyByEarlierHome(node: Node, check: WriteCheck, groupId: string, refusal: unknown): Promise<number> {
  const isNotAdded = (error: unknown): boolean =>
    error instanceof KafkaError && error.errorCode === Errors.TRANSACTION_ABORTABLE;
  if (!isNotAdded(refusal)) throw refusal;
  for (const partition of new CoordinatorTopic(node, GROUP_TOPIC).homesOf(groupId)) {
    if (partition === check.participant.partition) break;
    const epoch = await verifyWrite(node, { ...check, participant: { ...check.participant, partition } }, false).catch(
      (error: unknown) => {
        if (!isNotAdded(error)) throw error;
        return undefined;
      },
    );
    if (epoch === undefined) continue;
    // Another epoch means that the transaction has ended in between, and the offsets must not join the next one.
    if ((await verifyWrite(node, check, true)) === epoch) return epoch;
    break;
  }
  throw refusal;
}

/** The response to an OffsetCommit or TxnOffsetCommit that has failed as a whole. */
export function failedCommit({ topics }: Request, errorCode: number): Response {
  return {
    topics: topics.map(({ name, topicId, partitions }) => {
      return { name, topicId, partitions: partitions.map(({ partitionIndex }) => ({ partitionIndex, errorCode })) };
    }),
  };
}

interface Variant {
  readonly hasIds: boolean;
  /** Supplies further fields of the commit command. Called on the coordinator, if there is anything to commit. */
  prepare(leader: GroupLeader): Partial<Commit> | Promise<Partial<Commit>>;
  /** Maps an error to a code that the request's version knows. */
  translate(errorCode: number): number;
}

async function commit(request: Request, context: RequestContext, variant: Variant): Promise<Response> {
  const { groupId, memberId, groupInstanceId: instanceId, generationIdOrMemberEpoch: epoch } = request;
  authorizeGroup(context, 'read', groupId);
  const checkAll = (): CheckedTopic[] => request.topics.map((topic) => checkTopic(context, topic, variant.hasIds));
  let checked = checkAll();
  if (checked.some(({ errors }) => errors.some(isUnknownTopic))) {
    await context.broker.service(groupCoordinator).syncTopics();
    checked = checkAll();
  }
  const topics = checked.flatMap(({ offsets }) => offsets ?? []);
  let errorCode: number = Errors.NONE;
  try {
    if (topics.length > 0) {
      const leader = await leaderFor(context, 'read', groupId);
      const rest = await variant.prepare(leader);
      errorCode = await store(context, leader, {
        ...rest,
        type: 'commit',
        group: groupId,
        memberId,
        instanceId,
        epoch,
        topics,
      });
      if (errorCode === Errors.NONE && leader.machine.classic(groupId) !== undefined) leader.touch(groupId, memberId);
    }
  } catch (error) {
    errorCode = errorCodeOf(error);
  }
  errorCode = errorCode === Errors.MESSAGE_TOO_LARGE ? Errors.INVALID_COMMIT_OFFSET_SIZE : variant.translate(errorCode);
  return {
    topics: request.topics.map(({ name, topicId, partitions }, t) => ({
      name,
      topicId,
      partitions: partitions.map(({ partitionIndex }, p) => ({
        partitionIndex,
        errorCode: checked[t]!.errors[p] || errorCode,
      })),
    })),
  };
}

interface CheckedTopic {
  /** One error code per requested partition. */
  readonly errors: readonly number[];
  /** The offsets that passed validation, if any. */
  readonly offsets?: TopicOffsets;
}

function checkTopic(context: RequestContext, given: Item<Request['topics']>, hasIds: boolean): CheckedTopic {
  let topic: TopicView;
  try {
    topic = hasIds ? topicWithId(context, 'read', given.topicId) : topicNamed(context, 'read', given.name);
  } catch (error) {
    return { errors: given.partitions.map(() => errorCodeOf(error)) };
  }
  const errors = given.partitions.map(({ partitionIndex, committedMetadata }) => {
    if (topic.partitions[partitionIndex] === undefined) return Errors.UNKNOWN_TOPIC_OR_PARTITION;
    return (committedMetadata ?? '').length > METADATA_MAX ? Errors.OFFSET_METADATA_TOO_LARGE : Errors.NONE;
  });
  const partitions = given.partitions
    .filter((_, i) => errors[i] === Errors.NONE)
    .map(
      (each) =>
        [each.partitionIndex, each.committedOffset, each.committedLeaderEpoch, each.committedMetadata ?? ''] as const,
    );
  return partitions.length === 0
    ? { errors }
    : { errors, offsets: { topicId: topic.topicId, topic: topic.name, partitions } };
}

function isUnknownTopic(errorCode: number): boolean {
  return errorCode === Errors.UNKNOWN_TOPIC_OR_PARTITION || errorCode === Errors.UNKNOWN_TOPIC_ID;
}
