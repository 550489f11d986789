/**
 * CreateTopics, versions 0 to 7, and CreatePartitions, versions 0 to 3. Both wait for the leaders of the new partitions.
 *
 *   CreateTopics   4   -1 asks for the default partition count or replication factor      5   returns the configs      7   and the id
 */
import { type CreateTopicOptions, type RetryOptions, VarveError } from '../../../main.js';
import { checkTopicConfigs, defaultConfigsOf, topicOptionsFor } from '../configs/topic-configs.js';
import { whenLeadersKnown } from '../../../topic-access/view-waits.js';
import { checkTopicName, isReserved, mayCreate, topicNamed } from '../data/topics.js';
import { CreatePartitions, CreateTopics } from '../protocol/apis/admin.js';
import { Errors, KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { defaultReplicasOf, topicEntries } from './describe-configs.js';
import { warnOfIgnored } from './ignored-configs.js';
import {
  checkReplicas,
  deadlineOf,
  distinct,
  invalidAssignment,
  type Outcome,
  outcomeOf,
  refuseInternal,
  repeated,
} from './requests.js';

type NewTopic = Item<RequestOf<typeof CreateTopics>['topics']>;
type Created = Omit<Item<ResponseOf<typeof CreateTopics>['topics']>, 'name' | keyof Outcome>;
type Growth = Item<RequestOf<typeof CreatePartitions>['topics']>;
type Layout = Required<Pick<CreateTopicOptions, 'partitions'>> & Pick<CreateTopicOptions, 'replicas' | 'assignments'>;

/** The partition limit for one topic, and for all new topics of one request. */
const MAX_PARTITIONS = 10_000;
const TOPIC_STEPS = 50;
/**
 * The share of the remaining time spent waiting for leaders. Clients expect leaders as soon as they are answered, but the answer
 * must not miss their timeout.
 */
const LEADER_WAIT_SHARE = 0.8;

export function serveCreateTopics(broker: Broker): void {
  broker.handle(CreateTopics, CreateTopics.versions, createTopics, {
    failed: ({ topics }, errorCode, errorMessage) => ({
      topics: distinct(topics).map(({ name }) => ({ name, errorCode, errorMessage })),
    }),
  });
  broker.handle(CreatePartitions, CreatePartitions.versions, createPartitions, {
    failed: ({ topics }, errorCode, errorMessage) => ({
      results: distinct(topics).map(({ name }) => ({ name, errorCode, errorMessage })),
    }),
  });
}

async function createTopics(
  { topics, timeoutMs, validateOnly }: RequestOf<typeof CreateTopics>,
  context: RequestContext,
): Promise<ResponseOf<typeof CreateTopics>> {
  const { node, broker } = context;
  const countOf = ({ assignments, numPartitions }: NewTopic): number =>
    assignments.length || (numPartitions === -1 ? broker.options.defaultPartitions : Math.max(1, numPartitions));
  if (topics.reduce((sum, topic) => sum + countOf(topic), 0) > MAX_PARTITIONS) throw tooManyPartitions();
  const timeLeft = deadlineOf(context, timeoutMs);
  await node.cluster.sync(timeLeft());
  const duplicates = repeated(topics.map(({ name }) => name));
  const byMetricName = new Map(node.cluster.view.topics.map(({ name }) => [metricName(name), name]));

  const create = async (topic: NewTopic): Promise<Created> => {
    const { name } = topic;
    await context.budget.pace(
      topic.configs.reduce((steps, { value }) => steps + (value?.length ?? 0) / 8, TOPIC_STEPS),
    );
    if (duplicates.has(name)) throw new KafkaError('INVALID_REQUEST', 'Duplicate topic name.');
    checkNewName(name, byMetricName.get(metricName(name)), context);
    const unset = topic.configs.find(({ value }) => value === null);
    if (unset) throw new KafkaError('INVALID_CONFIG', `Null value not supported for topic configs: ${unset.name}`);
    const configs = checkTopicConfigs(new Map(topic.configs.map((config) => [config.name, config.value!])));
    const layout = layoutOf(topic, context);
    const defaults = defaultConfigsOf(node.cluster.view);
    const creation = { ...topicOptionsFor(configs, node.cluster.view.maxBatchBytes, defaults), ...layout };
    const topicId = validateOnly
      ? undefined
      : await node.cluster.createTopic(name, creation, timeLeft()).catch((error) => rethrow(error, layout));
    if (!validateOnly) context.connection.transport.access.changed('created', { type: 'topic', name });
    if (!validateOnly) warnOfIgnored(context, name, topic.configs);
    if (!context.holds('describeConfigs', 'topic', name))
      return { topicId, topicConfigErrorCode: Errors.TOPIC_AUTHORIZATION_FAILED };
    const replicationFactor = layout.replicas ?? defaultReplicasOf(node);
    return { topicId, numPartitions: layout.partitions, replicationFactor, configs: topicEntries(configs, defaults) };
  };
  const results = await context.map(distinct(topics), async (topic) => ({
    name: topic.name,
    ...(await outcomeOf(() => create(topic))),
  }));
  if (!validateOnly) await whenLed(results, context, timeLeft());
  return { topics: results };
}

/** A topic's name in Kafka's metrics, which treat "." and "_" alike. Kafka refuses topics whose names would collide there. */
function metricName(topic: string): string {
  return topic.replaceAll('.', '_');
}

function checkNewName(name: string, similar: string | undefined, context: RequestContext): void {
  if (!mayCreate(context, name)) throw new KafkaError('TOPIC_AUTHORIZATION_FAILED', 'Authorization failed.');
  if (context.node.cluster.view.topic(name) !== undefined) throw exists(name);
  if (isReserved(name)) throw new KafkaError('INVALID_REQUEST', `Creation of internal topic ${name} is prohibited.`);
  checkTopicName(name);
  if (similar === undefined) return;
  const other = context.holds('describe', 'topic', similar) ? `: ${similar}` : '.';
  throw new KafkaError('INVALID_TOPIC_EXCEPTION', `Topic '${name}' collides with existing topic${other}`);
}

/** The "topic exists" error. Frameworks match its text as well as its code. */
function exists(name: string): KafkaError {
  return new KafkaError('TOPIC_ALREADY_EXISTS', `Topic '${name}' already exists.`);
}

function layoutOf({ numPartitions, replicationFactor, assignments }: NewTopic, context: RequestContext): Layout {
  if (assignments.length > 0) {
    if (numPartitions !== -1 || replicationFactor !== -1) {
      throw new KafkaError(
        'INVALID_REQUEST',
        'With a manual assignment, the partition count and replication factor must be -1.',
      );
    }
    const ordered = assignments.toSorted((a, b) => a.partitionIndex - b.partitionIndex);
    if (ordered.some(({ partitionIndex }, i) => partitionIndex !== i))
      throw invalidAssignment('The assignment must name each partition once, numbered from 0 without gaps.');
    const replicas = ordered[0]!.brokerIds.length;
    for (const { brokerIds } of ordered) checkReplicas(brokerIds, context, replicas);
    return { partitions: ordered.length, replicas, assignments: ordered.map(({ brokerIds }) => brokerIds) };
  }
  if (replicationFactor === 0 || replicationFactor < -1)
    throw new KafkaError(
      'INVALID_REPLICATION_FACTOR',
      'The replication factor must be at least 1, or -1 for the default.',
    );
  if (numPartitions === 0 || numPartitions < -1)
    throw new KafkaError('INVALID_PARTITIONS', 'The partition count must be at least 1, or -1 for the default.');
  const brokers = context.node.cluster.view.nodes.length;
  if (replicationFactor > brokers) {
    throw new KafkaError(
      'INVALID_REPLICATION_FACTOR',
      `Replication factor ${replicationFactor} is larger than the number of brokers, ${brokers}.`,
    );
  }
  const partitions = numPartitions === -1 ? context.broker.options.defaultPartitions : numPartitions;
  return { partitions, ...(replicationFactor !== -1 && { replicas: replicationFactor }) };
}

async function createPartitions(
  { topics, timeoutMs, validateOnly }: RequestOf<typeof CreatePartitions>,
  context: RequestContext,
): Promise<ResponseOf<typeof CreatePartitions>> {
  const { node } = context;
  const timeLeft = deadlineOf(context, timeoutMs);
  await node.cluster.sync(timeLeft());
  const duplicates = repeated(topics.map(({ name }) => name));
  let partitionsLeft = MAX_PARTITIONS;
  const grow = async (growth: Growth): Promise<void> => {
    const { name, count } = growth;
    if (duplicates.has(name)) throw new KafkaError('INVALID_REQUEST', 'Duplicate topic name.');
    const chosen = checkGrowth(growth, context);
    const added = count - node.cluster.view.topic(name)!.partitions.length;
    if (added > partitionsLeft) throw tooManyPartitions();
    partitionsLeft -= added;
    if (validateOnly) return;
    await node.cluster
      .addPartitions(name, count, { ...timeLeft(), ...chosen })
      .catch((error) => rethrow(error, chosen));
    context.connection.transport.access.changed('altered', { type: 'topic', name }, { partitions: count });
  };
  const results = await context.map(distinct(topics), async (growth) => ({
    name: growth.name,
    ...(await outcomeOf(() => grow(growth))),
  }));
  if (!validateOnly) await whenLed(results, context, timeLeft());
  return { results };
}

function checkGrowth({ name, count, assignments }: Growth, context: RequestContext): Pick<Layout, 'assignments'> {
  const topic = topicNamed(context, 'alter', name);
  refuseInternal(topic);
  const { length } = topic.partitions;
  if (count <= length) {
    throw new KafkaError(
      'INVALID_PARTITIONS',
      `Topic already has ${length} partition(s); ${count} would not be an increase.`,
    );
  }
  if (count > MAX_PARTITIONS) throw tooManyPartitions();
  if (assignments === null) return {};
  if (assignments.length !== count - length)
    throw invalidAssignment(`${assignments.length} assignments were given for ${count - length} new partitions.`);
  for (const { brokerIds } of assignments) checkReplicas(brokerIds, context, topic.partitions[0]!.replicas.length);
  return { assignments: assignments.map(({ brokerIds }) => brokerIds) };
}

async function whenLed(
  results: readonly (Outcome & { readonly name: string })[],
  context: RequestContext,
  { timeoutMs = 0 }: RetryOptions,
): Promise<void> {
  const created = results.filter(({ errorCode }) => errorCode === Errors.NONE);
  const { node } = context;
  const timeLeft = deadlineOf(context, timeoutMs * LEADER_WAIT_SHARE);
  for (const { name } of created) await whenLeadersKnown(node, name, timeLeft().timeoutMs!);
}

function tooManyPartitions(): KafkaError {
  return new KafkaError(
    'POLICY_VIOLATION',
    `A topic can have, and a request create, at most ${MAX_PARTITIONS} partitions.`,
  );
}

/** Rethrows an error, mapping NOT_ENOUGH_NODES to the Kafka codes for topic creation, which differ from those of Produce. */
function rethrow(error: unknown, { assignments }: Pick<Layout, 'assignments'>): never {
  if (!(error instanceof VarveError) || error.code !== 'NOT_ENOUGH_NODES') throw error;
  throw assignments ? invalidAssignment(error.message) : new KafkaError('INVALID_REPLICATION_FACTOR', error.message);
}
