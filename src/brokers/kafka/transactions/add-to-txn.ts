/**
 * AddPartitionsToTxn and AddOffsetsToTxn, which producers send with transaction version 1. Version 2 of both knows
 * PRODUCER_FENCED. AddPartitionsToTxn from version 4 is spoken between Kafka's brokers only, and is not served.
 */
import { VarveError } from '../../../main.js';
import { CoordinatorTopic, GROUP_TOPIC } from '../coordinator/coordinator-topic.js';
import { isInternal } from '../data/topics.js';
import { AddOffsetsToTxn, AddPartitionsToTxn } from '../protocol/apis/transactions.js';
import { Errors, KafkaError } from '../protocol/errors.js';
import type { RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { checkTransactionalId, submit } from './coordinator.js';
import type { Participant } from './types.js';

type Request = RequestOf<typeof AddPartitionsToTxn>;
type Response = ResponseOf<typeof AddPartitionsToTxn>;

export function serveAddToTxn(broker: Broker): void {
  broker.handle(AddPartitionsToTxn, [0, 3], addPartitions, {
    failed: (request, errorCode) => respond(request, () => errorCode),
  });

  const groupTopic = new CoordinatorTopic(broker.node, GROUP_TOPIC);
  broker.handle(AddOffsetsToTxn, [0, 4], async ({ groupId, ...producer }, context) => {
    checkTransactionalId(context, 'write', producer.transactionalId);
    if (!context.allowed('read', 'group', groupId)) throw new KafkaError('GROUP_AUTHORIZATION_FAILED');
    await groupTopic.ensure();
    const { name: topic, topicId } = context.node.cluster.view.topic(GROUP_TOPIC.name)!;
    const participants = [{ topic, topicId, partition: await groupTopic.indexOf(groupId) }];
    await submit(context, { type: 'add', ...producer, participants }, 2);
    return {};
  });
}

/** Adds all partitions or none. */
async function addPartitions(request: Request, context: RequestContext): Promise<Response> {
  const { v3AndBelowTransactionalId: transactionalId, v3AndBelowTopics: topics } = request;
  checkTransactionalId(context, 'write', transactionalId);
  const { cluster } = context.node;
  const errorOf = (name: string, partition: number): number => {
    const topic = cluster.view.topic(name);
    if (!context.allowed('write', 'topic', name) || (topic !== undefined && isInternal(topic))) {
      return Errors.TOPIC_AUTHORIZATION_FAILED;
    }
    return topic?.partitions[partition] === undefined ? Errors.UNKNOWN_TOPIC_OR_PARTITION : Errors.NONE;
  };
  const isRefused = (): boolean =>
    topics.some(({ name, partitions }) => partitions.some((each) => errorOf(name, each)));
  if (isRefused()) {
    // This node may not know a new topic yet. A failed sync is harmless, since clients retry on an unknown topic.
    await cluster.sync({ timeoutMs: 1000 }).catch((error: unknown) => {
      if (!(error instanceof VarveError)) throw error;
    });
    if (isRefused()) return respond(request, (name, each) => errorOf(name, each) || Errors.OPERATION_NOT_ATTEMPTED);
  }

  const participants = new Map<string, Participant>();
  for (const { name: topic, partitions } of topics) {
    for (const partition of partitions) {
      participants.set(`${topic}/${partition}`, { topic, topicId: cluster.view.topic(topic)!.topicId, partition });
    }
  }
  const { v3AndBelowProducerId: producerId, v3AndBelowProducerEpoch: producerEpoch } = request;
  const producer = { transactionalId, producerId, producerEpoch };
  await submit(context, { type: 'add', ...producer, participants: [...participants.values()] }, 2);
  return respond(request, () => Errors.NONE);
}

function respond(request: Request, errorOf: (topic: string, partition: number) => number): Response {
  return {
    resultsByTopicV3AndBelow: request.v3AndBelowTopics.map(({ name, partitions }) => ({
      name,
      resultsByPartition: partitions.map((each) => ({ partitionIndex: each, partitionErrorCode: errorOf(name, each) })),
    })),
  };
}
