/**
 * mqadmin's requests on groups, by request code: progress (208, 300), connections (203, 204, 307), settings (200, 201,
 * 207, 352), offset reset (222) and resending a message (309).
 */
import type { GroupOffset } from '../../../main.js';
import { quote, RemotingError, Request, Status } from '../protocol/codes.js';
import { isObject } from '../../../errors/arguments.js';
import { type Command, type Content, jsonBody } from '../protocol/command.js';
import { encodeDelivered } from '../protocol/message.js';
import type { GroupSettings } from '../storage/group-machine.js';
import { DEFAULT_SETTINGS } from '../storage/groups.js';
import type { MessageQueue } from '../storage/message-queue.js';
import { RETRY_PREFIX, rocketmqName } from '../storage/names.js';
import type { Broker, Handler } from './broker.js';
import { BROKER_NAME } from './name-server.js';
import { MAX_DELAY_MS } from './producing.js';
import { lookUp, shownOffset } from './pulling.js';
import { isOffset } from './reading.js';
import { mapQueues, offsetTable, type QueueEntry, storedBefore } from './topic-admin.js';

/** Settings of a subscription group that can only have RocketMQ's default. */
const FIXED_SETTINGS = { consumeEnable: true, retryQueueNums: 1, brokerId: 0, notifyConsumerIdsChangedEnable: true };
const MAX_BACKOFFS = 64;

export const consumerProgress: Handler = async (broker, client, request) => {
  const group = client.group(request.text('consumerGroup'));
  const committed = new Map<string, Map<number, number>>();
  const stored = await Promise.all([broker.groups.offsets(group), broker.grpcGroups.offsets(group)]);
  for (const { topic, partition, offset } of stored.flat()) {
    const offsets = committed.get(rocketmqName(topic)) ?? new Map<number, number>();
    committed.set(rocketmqName(topic), offsets.set(partition, Math.max(offset, offsets.get(partition) ?? 0)));
  }
  const asked = (request.optional('topicList') || request.optional('topic'))?.split(';');
  const names = asked?.map((name) => client.topic(undefined, name)) ?? [...committed.keys()];
  const entries: QueueEntry<object>[] = [];
  let consumeTps = 0;
  for (const name of new Set(names)) {
    const topic = broker.topics.known(name);
    if (topic === undefined || !client.mayKnow(name)) continue;
    consumeTps += broker.traffic.find(name, group)?.over('minute', 'messages').tps ?? 0;
    const progressOf = async (queue: MessageQueue): Promise<QueueEntry<object>> => {
      const { index } = queue.partition;
      const [start, end] = await Promise.all([queue.bound('start'), queue.bound('end')]);
      const consumerOffset = shownOffset(broker, queue, committed.get(name)?.get(index) ?? start);
      const lastTimestamp = await storedBefore(queue, Math.min(consumerOffset, end), start);
      const brokerOffset = shownOffset(broker, queue, end);
      return [name, index, { brokerOffset, consumerOffset, pullOffset: consumerOffset, lastTimestamp }];
    };
    entries.push(...(await mapQueues(broker, client, topic, progressOf)));
  }
  return offsetTable(entries, consumeTps);
};

export const groupsOfTopic: Handler = async ({ groups, topics }, client, request) => {
  const readers = await groups.readers(await topics.require(client.topic(undefined, request.text('topic'))));
  return jsonBody({ groupList: readers.filter((group) => client.mayConsumeAs(group)) });
};

export const consumerConnections: Handler = async ({ directory }, client, request) => {
  const group = client.group(request.text('consumerGroup'));
  const consumers = await directory.consumers(group);
  const [first] = consumers;
  if (first === undefined) throw new RemotingError(Status.ConsumerNotOnline, `group ${quote(group)} has no members`);
  const subscriptions = (await directory.subscriptions(group, first)).filter(([topic]) => client.mayKnow(topic));
  const table = subscriptions.map(([topic, { type, expression, version }]) => {
    const tagsSet = type === 'TAG' && expression !== '*' ? expression.split('||').map((tag) => tag.trim()) : [];
    return [topic, { topic, expressionType: type, subString: expression, subVersion: version, tagsSet }];
  });
  const connectionSet = consumers.map(({ connection }) => connection);
  return jsonBody({ connectionSet, subscriptionTable: Object.fromEntries(table), ...first.mode });
};

export const producerConnections: Handler = async ({ directory }, client, request) => {
  const group = client.producerGroup(request.text('producerGroup'));
  const connectionSet = await directory.producers(group);
  if (connectionSet.length === 0)
    throw new RemotingError(Status.SystemError, `producer group ${quote(group)} has no members`);
  return jsonBody({ connectionSet });
};

/** Requires admin on the cluster, since the consumer reports its settings, which may include secrets. */
export const consumerStatus: Handler = (broker, client, request) => {
  client.requireAdmin();
  const [consumerGroup, clientId] = [request.text('consumerGroup'), request.text('clientId')];
  const fields = { consumerGroup, clientId, jstackEnable: String(request.optional('jstackEnable') === 'true') };
  return askConsumer(broker, consumerGroup, clientId, { code: Request.ConsumerStatus, fields });
};

/** Has one consumer process a stored message, such as a dead letter. The group's offsets stay as they are. */
export const consumeDirectly: Handler = async (broker, client, request, budget) => {
  const consumerGroup = client.group(request.text('consumerGroup'));
  const [clientId, msgId] = [request.text('clientId'), request.text('msgId')];
  if (!/^(?:[\da-f]{32}|[\da-f]{56})$/i.test(msgId)) throw invalid(`${quote(msgId)} is not an offset message id`);
  const { origin, stored } = await lookUp(broker, client, BigInt(`0x${msgId.slice(-16)}`), budget);
  const fields = { consumerGroup, clientId, msgId, topic: origin.topic, brokerName: BROKER_NAME };
  const body = encodeDelivered(origin, [stored]);
  return askConsumer(broker, consumerGroup, clientId, { code: Request.ConsumeDirectly, fields, body });
};

async function askConsumer({ directory }: Broker, group: string, clientId: string, request: Content): Promise<Content> {
  const consumer = (await directory.consumers(group)).find(({ connection }) => connection.clientId === clientId);
  const response = consumer && (await directory.ask(group, consumer, request));
  if (response !== undefined) return response;
  throw new RemotingError(Status.SystemError, `consumer ${quote(clientId)} is not connected, or has not answered`);
}

/** Resets a group's offsets, and notifies its running consumers, which would otherwise overwrite them. */
export const resetOffsets: Handler = async (broker, client, request, _budget, origin) => {
  const { groups, topics, directory } = broker;
  const group = groups.admit(client.group(request.text('group')));
  const name = client.topic('consume', request.text('topic'));
  const [queueId, timestamp] = [request.int('queueId', -1), request.long('timestamp', -1)];
  const isForce = queueId >= 0 || request.optional('isForce') !== 'false';
  const topic = await topics.require(name, queueId);
  const consumers = await directory.consumers(group);
  if (consumers.some(({ mode }) => mode.consumeType === 'CONSUME_ACTIVELY'))
    throw new RemotingError(
      Status.SystemError,
      `pull consumers keep their own position: stop those of ${quote(group)} first`,
    );
  const grpcOffsets = (await broker.grpcGroups.offsets(group)).filter((each) => each.topic === topic.name);
  const grpcStarts = new Map(grpcOffsets.map(({ partition, offset }) => [partition, offset]));
  const grpcTargets: GroupOffset[] = [];
  const targetOf = async (queue: MessageQueue): Promise<QueueEntry<number>> => {
    const offset = await resetTarget(queue, request, timestamp);
    const partition = queue.partition.index;
    if (isForce ? grpcStarts.size > 0 : offset < (grpcStarts.get(partition) ?? 0))
      grpcTargets.push({ topic: topic.name, partition, offset });
    const limit = isForce
      ? undefined
      : ((await groups.offset(group, topic, queue.partition)) ?? grpcStarts.get(partition));
    return [name, partition, Math.min(offset, limit ?? offset)];
  };
  const entries =
    queueId < 0 ? await mapQueues(broker, client, topic, targetOf) : [await targetOf(topics.queue(topic, queueId))];
  await Promise.all(
    entries.map(([, id, offset]) => groups.commitNow(group, topics.queue(topic, id).partition, offset, origin)),
  );
  await broker.grpcGroups.commit(group, grpcTargets, origin);
  const { body } = offsetTable(entries);
  const fields = { group, topic: name, queueId: `${queueId}`, timestamp: `${timestamp}`, isForce: `${isForce}` };
  const given = queueId < 0 ? {} : { offset: `${entries[0]![2]}` };
  await Promise.all(consumers.map((consumer) => directory.reset(group, consumer, { ...fields, ...given }, body)));
  return { body };
};

/** @param timestamp the time to reset to; -1 for the end of the queue */
async function resetTarget(queue: MessageQueue, request: Command, timestamp: number): Promise<number> {
  const end = await queue.bound('end');
  const offset = request.int('queueId', -1) < 0 ? -1 : request.long('offset', -1);
  if (offset === -1) return timestamp === -1 ? end : ((await queue.firstSince(timestamp))?.offset ?? end);
  const start = await queue.bound('start');
  if (isOffset(offset) && offset >= start && offset <= end) return offset;
  throw invalid(`offset ${offset} is outside the queue, which has ${start} to ${end}`);
}

export const updateGroup: Handler = async (broker, client, request, budget, origin) => {
  const config = request.json(budget);
  const group = broker.groups.admit(client.group(config['groupName']));
  const { consumeMessageOrderly, retryMaxTimes: maxRetries = DEFAULT_SETTINGS.maxRetries, attributes } = config;
  const unsupported =
    Object.entries(FIXED_SETTINGS).find(([name, value]) => (config[name] ?? value) !== value)?.[0] ??
    Object.keys(isObject(attributes) ? attributes : {})[0];
  if (unsupported !== undefined)
    throw new RemotingError(Status.NotSupported, `the setting ${quote(unsupported)} of a group cannot be changed`);
  if (!isInteger(maxRetries, 2 ** 31 - 1)) throw invalid('retryMaxTimes must be an integer of at least 0');
  const backoffMs = backoffOf(config['groupRetryPolicy']);
  await broker.groups.configure(group, { isOrdered: consumeMessageOrderly === true, maxRetries, backoffMs }, origin);
  // Create the retry topic, since mqadmin finds a group's brokers through its route.
  await broker.ensureTopic(client, RETRY_PREFIX + group, 1);
  return {};
};

/** @returns undefined for the default policy */
function backoffOf(policy: unknown): number[] | undefined {
  if (!isObject(policy)) return undefined;
  const { type, exponentialRetryPolicy: exponential, customizedRetryPolicy: customized } = policy;
  let waits: unknown[];
  if (type === 'EXPONENTIAL' && isObject(exponential)) {
    const { initial = 5000, max = 7_200_000, multiplier = 2 } = exponential;
    const waitOf = (retry: number): number => Math.min(Number(max), Number(initial) * Number(multiplier) ** retry);
    waits = Array.from({ length: MAX_BACKOFFS / 2 }, (_, retry) => waitOf(retry));
  } else if (type !== 'EXPONENTIAL' && isObject(customized) && Array.isArray(customized['next'])) {
    waits = customized['next'];
  } else return undefined;
  if (waits.length > 0 && waits.length <= MAX_BACKOFFS && waits.every((ms) => isInteger(ms, MAX_DELAY_MS)))
    return waits;
  throw invalid(`a retry policy has 1 to ${MAX_BACKOFFS} waits, in whole milliseconds and of up to 3,650 days`);
}

export const deleteGroup: Handler = async ({ groups, grpcGroups }, client, request, _budget, origin) => {
  const group = client.group(request.text('groupName'));
  if (request.optional('cleanOffset') !== 'true') await groups.configure(group, null, origin);
  else for (const store of [grpcGroups, groups]) await store.delete(group, origin);
  return {};
};

export const groupConfig: Handler = async ({ groups }, client, request) => {
  const group = client.group(request.text('group'));
  return jsonBody(configOf(group, await groups.settings(group)));
};

export const groupConfigs: Handler = async ({ groups }, client) => {
  const [names, configured] = await Promise.all([groups.names(), groups.configured()]);
  const table = names
    .filter((group) => client.mayConsumeAs(group))
    .map((group) => [group, configOf(group, configured.get(group) ?? DEFAULT_SETTINGS)]);
  return jsonBody({ subscriptionGroupTable: Object.fromEntries(table) });
};

function configOf(groupName: string, { isOrdered, maxRetries, backoffMs }: GroupSettings): object {
  const groupRetryPolicy = { type: 'CUSTOMIZED', customizedRetryPolicy: backoffMs && { next: backoffMs } };
  return {
    groupName,
    ...FIXED_SETTINGS,
    consumeMessageOrderly: isOrdered,
    retryMaxTimes: maxRetries,
    groupRetryPolicy,
  };
}

function isInteger(value: unknown, max: number): value is number {
  return Number.isInteger(value) && (value as number) >= 0 && (value as number) <= max;
}

function invalid(remark: string): RemotingError {
  return new RemotingError(Status.InvalidParameter, remark);
}
