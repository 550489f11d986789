/** Consumer groups: heartbeats and members (34, 35, 38, 46), committed offsets (14, 15) and queue locks (41, 42). */
import type { Partition } from '../../../main.js';
import { quote, Refusal, Request, Status } from '../protocol/codes.js';
import { type Command, isObject, jsonBody, MAX_JSON_BYTES } from '../protocol/command.js';
import { checkName, RETRY_PREFIX } from '../storage/names.js';
import type { Broker, Handler } from './broker.js';
import type { Client } from './client.js';
import { filterOf, type Subscription } from './filters.js';
import { isOffset, queueIn } from './pulling.js';

const MAX_GROUPS = 1024;
const MAX_LIST_LENGTH = 4096;
const SUBSCRIPTION_BYTES = 100;
const MAX_CLIENT_ID_LENGTH = 255;
/** RocketMQ's default retention. */
const RECENT_MS = 72 * 3_600_000;

export const heartbeat: Handler = async (broker, client, request) => {
  const body = request.json();
  const clientId = clientIdOf(body['clientID']);
  const producers = listOf(body, 'producerDataSet').map(({ groupName }) => checkName('group', groupName));
  const consumers = listOf(body, 'consumerDataSet').map((data) => ({
    group: client.group(data['groupName']),
    subscriptions: new Map(
      listOf(data, 'subscriptionDataSet').map((each) => [checkName('topic', each['topic']), subscriptionOf(each)]),
    ),
  }));
  const all = [
    ...producers,
    ...client.producerGroups,
    ...consumers.map(({ group }) => group),
    ...client.memberships.keys(),
  ];
  if (new Set(all).size > MAX_GROUPS) throw invalid(`a connection can have up to ${MAX_GROUPS} groups`);
  const isKept = ([name]: [string, unknown]): boolean => !consumers.some(({ group }) => group === name);
  const kept = [...client.memberships].filter(isKept).map(([, membership]) => membership);
  let bytes = 0;
  for (const { subscriptions } of [...kept, ...consumers]) {
    for (const [topic, { type, expression }] of subscriptions)
      bytes += SUBSCRIPTION_BYTES + topic.length + type.length + expression.length;
  }
  if (bytes > MAX_JSON_BYTES) throw invalid(`the subscriptions of a connection can take up to ${MAX_JSON_BYTES} bytes`);

  for (const name of producers) {
    if (client.transport.access.allows('produce', { type: 'transactionalId', name }))
      broker.checkBacks.register(client, name);
  }
  const joins = consumers.map(async ({ group, subscriptions }) => {
    if ((client.memberships.get(group)?.clientId ?? clientId) !== clientId)
      leave(broker, client, group).catch(() => {});
    client.memberships.set(group, { clientId, subscriptions });
    broker.consumers.set(group, (broker.consumers.get(group) ?? new Set()).add(client));
    await broker.groups.changeMembers({ type: 'join', group, client: clientId, connection: client.id });
    const retries = RETRY_PREFIX + group;
    if (!subscriptions.has(retries) || broker.topics.known(retries) !== undefined) return;
    await broker.topics.ensure(retries, 1);
    // A rebalance makes the client look for the new topic.
    client.notify({ code: Request.MembersChanged, fields: { consumerGroup: group } });
  });
  await Promise.all(joins);
  return {};
};

export const unregister: Handler = async (broker, client, request) => {
  const [producerGroup, consumerGroup] = [request.optional('producerGroup'), request.optional('consumerGroup')];
  if (producerGroup) broker.checkBacks.unregister(client, producerGroup);
  if (consumerGroup) {
    const group = client.group(consumerGroup);
    const clientId = clientIdOf(request.text('clientID'));
    if (client.memberships.get(group)?.clientId === clientId) forget(broker, client, group);
    await broker.groups.changeMembers({ type: 'leave', group, client: clientId, connection: null });
  }
  return {};
};

/** Removes the member that joined through this connection. */
export function leave(broker: Broker, client: Client, group: string): Promise<void> {
  const { clientId } = client.memberships.get(group)!;
  forget(broker, client, group);
  return broker.groups.changeMembers({ type: 'leave', group, client: clientId, connection: client.id });
}

export const members: Handler = async ({ groups }, client, request) => {
  const group = client.group(request.text('consumerGroup'));
  const consumerIdList = await groups.members(group);
  if (consumerIdList.length === 0) throw new Refusal(Status.SystemError, `group ${quote(group)} has no members`);
  return jsonBody({ consumerIdList });
};

export const checkSubscription: Handler = (_broker, _client, request) => {
  const { subscriptionData } = request.json();
  const { type, expression } = subscriptionOf(isObject(subscriptionData) ? subscriptionData : {});
  filterOf(type, expression);
  return {};
};

export const queryOffset: Handler = async (broker, client, request) => {
  const group = client.group(request.text('consumerGroup'));
  const { topic, queue } = await queueIn(broker, client, request, 'consume');
  const offset = await broker.groups.offset(group, topic, queue.partition);
  if (offset !== undefined) return { fields: { offset: String(offset) } };
  // As in RocketMQ, a new group reads a young queue from its start, whatever the client would choose.
  const first = request.optional('setZeroIfNotFound') === 'false' ? undefined : await queue.firstSince(0);
  if (first !== undefined && first.timestamp > Date.now() - RECENT_MS && (await queue.bound('start')) === 0) {
    return { fields: { offset: '0' } };
  }
  throw new Refusal(Status.QueryNotFound, `group ${quote(group)} has no offset in this queue`);
};

/** It reaches the machine in this call, and so before an unlock that follows it. */
export const updateOffset: Handler = async ({ topics, groups }, client, request) => {
  const group = client.group(request.text('consumerGroup'));
  const name = client.topic('consume', request.text('topic'));
  const [queueId, offset] = [request.int('queueId'), request.long('commitOffset')];
  if (!isOffset(offset)) throw invalid(`${offset} is not an offset`);
  const known = topics.known(name);
  const topic = known !== undefined && queueId < known.partitions.length ? known : await topics.require(name, queueId);
  await groups.commitNow(group, topics.queue(topic, queueId).partition, offset);
  return {};
};

export const lock: Handler = async (broker, client, request) => {
  const { group, clientId, queues } = await lockRequest(broker, client, request);
  const held = await broker.groups.lock(
    group,
    clientId,
    queues.map(({ partition }) => partition),
  );
  return jsonBody({ lockOKMQSet: held.map((index) => queues[index]!.named) });
};

export const unlock: Handler = async (broker, client, request) => {
  const { group, clientId, queues } = await lockRequest(broker, client, request);
  await broker.groups.unlock(
    group,
    clientId,
    queues.map(({ partition }) => partition),
  );
  return {};
};

/** Queues that do not exist are left out. */
async function lockRequest(
  { topics }: Broker,
  client: Client,
  request: Command,
): Promise<{ group: string; clientId: string; queues: { named: object; partition: Partition }[] }> {
  const body = request.json();
  const [group, clientId] = [client.group(body['consumerGroup']), clientIdOf(body['clientId'])];
  const found = listOf(body, 'mqSet').map(async ({ topic: name, brokerName, queueId }) => {
    if (typeof queueId !== 'number' || typeof brokerName !== 'string') throw invalid('a queue lacks its id or broker');
    const topic = await topics.find(client.topic('consume', name), queueId);
    if (topic?.partitions[queueId] === undefined) return [];
    return [{ named: { brokerName, queueId, topic: name }, partition: topics.queue(topic, queueId).partition }];
  });
  return { group, clientId, queues: (await Promise.all(found)).flat() };
}

function forget({ consumers }: Broker, client: Client, group: string): void {
  client.memberships.delete(group);
  consumers.get(group)?.delete(client);
  if (consumers.get(group)?.size === 0) consumers.delete(group);
}

function subscriptionOf({ expressionType, subString, subVersion }: Record<string, unknown>): Subscription {
  return {
    type: typeof expressionType === 'string' ? expressionType : 'TAG',
    expression: typeof subString === 'string' ? subString : '',
    version: typeof subVersion === 'number' || typeof subVersion === 'string' ? Number(subVersion) : 0,
  };
}

function listOf(body: Record<string, unknown>, name: string): Record<string, unknown>[] {
  const list = body[name] ?? [];
  if (Array.isArray(list) && list.length <= MAX_LIST_LENGTH && list.every(isObject)) return list;
  throw invalid(`"${name}" must be a list of up to ${MAX_LIST_LENGTH} objects`);
}

function clientIdOf(id: unknown): string {
  if (typeof id === 'string' && id !== '' && id.length <= MAX_CLIENT_ID_LENGTH && !/\p{Cs}/u.test(id)) return id;
  throw invalid(`a client id has 1 to ${MAX_CLIENT_ID_LENGTH} characters`);
}

function invalid(remark: string): Refusal {
  return new Refusal(Status.InvalidParameter, remark);
}
