/** Group requests, by code: heartbeats and members (34, 35, 38, 46), offsets (14, 15) and queue locks (41, 42). */
import { NO_CLIENT } from '../../../concurrency/change-origin.js';
import { isObject } from '../../../errors/arguments.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import type { Partition } from '../../../main.js';
import { quote, RemotingError, Status } from '../protocol/codes.js';
import { type Command, jsonBody, MAX_JSON_BYTES } from '../protocol/command.js';
import { checkName, RETRY_PREFIX } from '../storage/names.js';
import type { Broker, Handler } from './broker.js';
import { type Client, MAX_GROUPS, type Membership } from './client.js';
import { filterOf, type Subscription } from './filters.js';
import { firstSince, queueIn, shownOffset } from './pulling.js';
import { isOffset } from './reading.js';

const MAX_LIST_LENGTH = 4096;
const MEMBER_BYTES = 1024;
const SUBSCRIPTION_BYTES = 100;
/** The memory and work charged for a pending command to the group state machine, and for each queue in it. */
const COMMAND = { bytes: 2048, steps: 20 };
const QUEUE = { bytes: 512, steps: 4 };
const MAX_CLIENT_ID_LENGTH = 255;
/**
 * As in RocketMQ, a member leaves if no heartbeat names its group for this long. A heartbeat that the client has prepared before a consumer
 * shuts down can arrive after its goodbye. The connection stays open for the client's other groups, so that member would keep its queues.
 */
const MEMBER_TIMEOUT_MS = 120_000;
const MODE_FIELDS = ['consumeType', 'messageModel', 'consumeFromWhere'];
/** A queue counts as recent if its first message is younger than this, which is RocketMQ's default retention. */
export const RECENT_MS = 72 * 3_600_000;

export const heartbeat: Handler = async (broker, client, request, budget) => {
  const body = request.json(budget);
  const clientId = clientIdOf(body['clientID']);
  client.transport.name = clientId;
  client.release = request.release;
  // A heartbeat that has waited behind a held-up request must not rejoin the groups that its connection has left by closing.
  if (client.transport.closed) return {};
  broker.directory.local.add(client);
  const producers = new Set(listOf(body, 'producerDataSet').map(({ groupName }) => checkName('group', groupName)));
  const consumers = new Map(
    listOf(body, 'consumerDataSet').map((data) => [
      broker.groups.admit(client.group(data['groupName'])),
      membershipOf(clientId, data),
    ]),
  );
  const after = new Map([...client.memberships, ...consumers]);
  if (new Set([...producers, ...client.producerGroups, ...after.keys()]).size > MAX_GROUPS)
    throw invalid(`a connection can have up to ${MAX_GROUPS} groups`);
  if (bytesOf(after) > MAX_JSON_BYTES)
    throw invalid(`the subscriptions of a connection can take up to ${MAX_JSON_BYTES} bytes`);
  budget.charge(COMMAND.bytes * consumers.size, 'the groups');
  budget.work(COMMAND.steps * consumers.size + producers.size + after.size, 'the groups');
  const { retained, access } = client.transport;
  const growth = bytesOf(after) - bytesOf(client.memberships) + MEMBER_BYTES * (after.size - client.memberships.size);
  if (growth > 0) retained.charge(growth, 'the subscriptions');
  else retained.release(-growth);

  for (const name of producers) {
    if (access.allows('produce', { type: 'transactionalId', name })) broker.checkBacks.register(client, name);
  }
  const { groups } = broker;
  const joins = Array.from(consumers, async ([group, membership]) => {
    const former = client.memberships.get(group)?.clientId ?? clientId;
    if (former !== clientId)
      groups.changeMembers({ type: 'leave', group, client: former, connection: client.id }).catch(() => {});
    client.memberships.set(group, membership);
    renew(broker, client, group);
    broker.consumers.set(group, (broker.consumers.get(group) ?? new Set()).add(client));
    await groups.changeMembers({ type: 'join', group, client: clientId, connection: client.id });
    const retries = RETRY_PREFIX + group;
    if (!membership.subscriptions.has(retries) || broker.topics.known(retries) !== undefined) return;
    await broker.ensureTopic(client, retries, 1);
    // A rebalance makes the client look for the new topic.
    client.rebalance(group);
  });
  // Wait for all joins, so that the request's memory stays charged until they have ended.
  await Promise.allSettled(joins);
  await Promise.all(joins);
  return {};
};

function renew(broker: Broker, client: Client, group: string): void {
  const { environment } = client.transport;
  // If leaving fails, the node's state machine session has ended, and with it all its group members.
  const timer = environment.after(MEMBER_TIMEOUT_MS, () => void leave(broker, client, group).catch(() => {}));
  timer.unref();
  environment.cancel(client.expiries.get(group));
  client.expiries.set(group, timer);
}

function membershipOf(clientId: string, data: Record<string, unknown>): Membership {
  const subscriptions = new Map(
    listOf(data, 'subscriptionDataSet').map((each) => [checkName('topic', each['topic']), subscriptionOf(each)]),
  );
  let bytes = 0;
  for (const [topic, { type, expression }] of subscriptions)
    bytes += SUBSCRIPTION_BYTES + topic.length + type.length + expression.length;
  const mode = MODE_FIELDS.flatMap((name) => {
    const value = data[name];
    return typeof value === 'string' && /^[A-Z_]{1,64}$/i.test(value) ? [[name, value.toUpperCase()]] : [];
  });
  return { clientId, subscriptions, bytes, mode: Object.fromEntries(mode) };
}

function bytesOf(memberships: ReadonlyMap<string, Membership>): number {
  let sum = 0;
  for (const { bytes } of memberships.values()) sum += bytes;
  return sum;
}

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
  if (consumerIdList.length === 0) throw new RemotingError(Status.SystemError, `group ${quote(group)} has no members`);
  return jsonBody({ consumerIdList });
};

export const checkSubscription: Handler = (_broker, _client, request, budget) => {
  const { subscriptionData } = request.json(budget);
  const { type, expression } = subscriptionOf(isObject(subscriptionData) ? subscriptionData : {});
  filterOf(type, expression);
  return {};
};

export const queryOffset: Handler = async (broker, client, request) => {
  const group = client.group(request.text('consumerGroup'));
  const { topic, queue } = await queueIn(broker, client, request, 'consume');
  const offset = await broker.groups.offset(group, topic, queue.partition);
  if (offset !== undefined) return { fields: { offset: String(shownOffset(broker, queue, offset)) } };
  // As in RocketMQ, a new group reads a recent queue from its start, whatever the client's own setting.
  // So it does an empty queue: the client would ask for the end next, and skip a message that is stored in between.
  if (request.optional('setZeroIfNotFound') !== 'false') {
    const first = await firstSince(client, queue, 0);
    const isRecent = first === undefined || first.timestamp > broker.node.environment.now() - RECENT_MS;
    if (isRecent && (await queue.bound('start')) === 0) return { fields: { offset: '0' } };
  }
  throw new RemotingError(Status.QueryNotFound, `group ${quote(group)} has no offset in this queue`);
};

/** Commits an offset. The command is submitted within this call, so it precedes a later unlock. */
export const updateOffset: Handler = async ({ topics, groups }, client, request) => {
  const group = client.group(request.text('consumerGroup'));
  const name = client.topic('consume', request.text('topic'));
  const [queueId, offset] = [request.int('queueId'), request.long('commitOffset')];
  if (!isOffset(offset)) throw invalid(`${offset} is not an offset`);
  const known = topics.known(name);
  const topic = known !== undefined && queueId < known.partitions.length ? known : await topics.require(name, queueId);
  await groups.commitNow(groups.admit(group), topics.queue(topic, queueId).partition, offset, NO_CLIENT);
  return {};
};

export const lock: Handler = async (broker, client, request, budget) => {
  const { group, clientId, queues } = await lockRequest(broker, client, request, budget);
  const held = await broker.groups.lock(
    broker.groups.admit(group),
    clientId,
    queues.map(({ partition }) => partition),
  );
  return jsonBody({ lockOKMQSet: held.map((index) => queues[index]!.named) });
};

export const unlock: Handler = async (broker, client, request, budget) => {
  const { group, clientId, queues } = await lockRequest(broker, client, request, budget);
  await broker.groups.unlock(
    group,
    clientId,
    queues.map(({ partition }) => partition),
  );
  return {};
};

/** Parses a lock request, leaving out queues that do not exist. */
async function lockRequest(
  { topics }: Broker,
  client: Client,
  request: Command,
  budget: RequestBudget,
): Promise<{ group: string; clientId: string; queues: { named: object; partition: Partition }[] }> {
  const body = request.json(budget);
  const [group, clientId] = [client.group(body['consumerGroup']), clientIdOf(body['clientId'])];
  const asked = listOf(body, 'mqSet').map(({ topic, brokerName, queueId }) => {
    if (typeof queueId !== 'number' || typeof brokerName !== 'string') throw invalid('a queue lacks its id or broker');
    return { brokerName, queueId, topic: client.topic('consume', topic) };
  });
  budget.charge(QUEUE.bytes * asked.length, 'the queues');
  budget.work(QUEUE.steps * asked.length, 'the queues');
  const unknown = asked.find(({ topic, queueId }) => queueId >= (topics.known(topic)?.partitions.length ?? 0));
  if (unknown !== undefined) {
    await topics.find(unknown.topic, unknown.queueId);
    await budget.pace(QUEUE.steps * asked.length);
  }
  const queues = asked.flatMap((named) => {
    const topic = topics.known(named.topic);
    if (topic?.partitions[named.queueId] === undefined) return [];
    return [{ named, partition: topics.queue(topic, named.queueId).partition }];
  });
  return { group, clientId, queues };
}

function forget({ consumers }: Broker, client: Client, group: string): void {
  client.transport.retained.release(MEMBER_BYTES + client.memberships.get(group)!.bytes);
  client.memberships.delete(group);
  client.transport.environment.cancel(client.expiries.get(group));
  client.expiries.delete(group);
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

function invalid(remark: string): RemotingError {
  return new RemotingError(Status.InvalidParameter, remark);
}
