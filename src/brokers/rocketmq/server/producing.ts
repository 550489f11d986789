/** Requests, by code: sends (10, 310, 320), replies (324, 325), send-backs (36) and ending a transaction (37). */
import { inflateSync } from 'node:zlib';
import { refuseIfAbandoned } from '../../../concurrency/change-origin.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import type { TopicView } from '../../../main.js';
import { quote, RemotingError, Request, Status } from '../protocol/codes.js';
import type { Command, Content } from '../protocol/command.js';
import {
  decodeBatchBody,
  formatProperties,
  MAX_PROPERTIES_BYTES,
  type Message,
  messageId,
  noteDestination,
  type Properties,
  parseProperties,
  SysFlag,
} from '../protocol/message.js';
import { type MessageQueue, storedBytes } from '../storage/message-queue.js';
import { DLQ_PREFIX, groupOf, isTopicName, RETRY_PREFIX } from '../storage/names.js';
import { MIN_OVERHEAD_BYTES, overheadBytes } from '../storage/records.js';
import { unknownTopic } from '../storage/topics.js';
import type { Broker, Handler } from './broker.js';
import { type Client, MAX_GROUPS } from './client.js';
import { REPLY_TOPIC, TEMPLATE_QUEUES, TEMPLATE_TOPIC } from './name-server.js';
import { lookUp } from './pulling.js';
import { REPLY_TO } from './replies.js';

const LONG_NAMES = {
  group: 'producerGroup',
  topic: 'topic',
  queues: 'defaultTopicQueueNums',
  queueId: 'queueId',
  sysFlag: 'sysFlag',
  bornAt: 'bornTimestamp',
  flag: 'flag',
  properties: 'properties',
  reconsumeTimes: 'reconsumeTimes',
  maxReconsumeTimes: 'maxReconsumeTimes',
  isBatch: 'batch',
};
const SHORT_NAMES: typeof LONG_NAMES = {
  group: 'a',
  topic: 'b',
  queues: 'd',
  queueId: 'e',
  sysFlag: 'f',
  bornAt: 'g',
  flag: 'h',
  properties: 'i',
  reconsumeTimes: 'j',
  maxReconsumeTimes: 'l',
  isBatch: 'm',
};

const DEFAULT_MAX_RETRIES = 16;
const FIRST_RETRY_LEVEL = 3;
export const MAX_DELAY_MS = 3650 * 86_400_000;
/** Bytes left free in a message's properties and its batch, for the properties that retries and transaction checks add. */
export const RESERVED_BYTES = 512;
/** The properties that ask for a timer. */
const TIMERS = ['TIMER_DELAY_SEC', 'TIMER_DELAY_MS', 'TIMER_DELIVER_MS'];
/** The properties that ask the broker for a feature that it lacks. */
const UNSUPPORTED = [
  ['INNER_MULTI_DISPATCH', 'dispatch to light message queues'],
  ['TIMER_DEL_UNIQKEY', 'cancelling a timer'],
] as const;
/** A longer message id is not repeated as the transaction's id, since that must fit into `RESERVED_BYTES`. */
const MAX_TRANSACTION_ID_LENGTH = 64;
const TRACE_ON = 'true';
/** zlib's maximum expansion ratio, and RocketMQ's limit for a body. */
const INFLATED = { ratio: 1032, bytes: 4 * 2 ** 20 };

/** A send whose fields have been read. */
interface Sending {
  readonly name: string;
  readonly queueId: number;
  readonly message: Message;
  readonly isBatch: boolean;
  readonly isHalf: boolean;
  readonly delayMs: number;
  readonly budget: RequestBudget;
}

/** Handles a send. The path of an ordinary message avoids async functions, which would add promises to every send. */
export const send: Handler = (broker, client, request, budget, origin) => {
  const { topics } = broker;
  const names = namesOf(request);
  const name = client.topic('produce', request.text(names.topic));
  const blocked = broker.held.diskAlarm;
  if (blocked !== undefined)
    throw new RemotingError(Status.ServiceNotAvailable, `the broker's disk is full: ${blocked}`);
  const isBatch = request.optional(names.isBatch) === 'true';
  const message: Message = {
    body: request.body,
    properties: parseProperties(request.optional(names.properties) ?? ''),
    flag: request.int(names.flag),
    sysFlag: request.int(names.sysFlag),
    bornAt: request.long(names.bornAt),
    bornHost: client.bornHost,
    reconsumeTimes: request.int(names.reconsumeTimes, 0),
  };
  const isHalf = message.properties.get('TRAN_MSG') === 'true' && message.reconsumeTimes === 0;
  const isRetry = name.startsWith(RETRY_PREFIX);
  const delayMs = takeDelay(message.properties, broker);
  if (isHalf && delayMs > 0) throw illegal('a transactional message cannot be delayed');
  if (isBatch && (isHalf || isRetry || delayMs > 0))
    throw illegal('a batch cannot be delayed, retried or transactional');

  if (isRetry) {
    // A send to a retry topic. An orderly consumer, which holds queue locks, has already done its retries itself.
    const group = groupOf(name)!;
    const isSpent = message.reconsumeTimes > request.int(names.maxReconsumeTimes, DEFAULT_MAX_RETRIES);
    checkProperties(message.properties, 0);
    chargeUntilInflated(message, budget);
    const giveUp = (): Promise<Content> => {
      message.properties.set('DELAY', '-1');
      return retry(broker, client, group, message, undefined, budget);
    };
    if (isSpent) return giveUp();
    return broker.groups
      .hasLocks(group)
      .then((hasLocks) => (hasLocks ? giveUp() : retry(broker, client, group, message, delayMs, budget)));
  }

  checkSupported(message.properties);
  if (message.properties.has(REPLY_TO)) broker.replies.expect(client, message.properties);
  const queueId = request.int(names.queueId);
  const sending: Sending = { name, queueId, message, isBatch, isHalf, delayMs, budget };
  const topic = topics.known(name);
  if (topic !== undefined && queueId < topic.partitions.length) return store(broker, client, request, sending, topic);
  chargeUntilInflated(message, budget);
  return topics
    .find(name, queueId)
    .then((found) => found ?? autoCreate(broker, client, name, request.int(names.queues)))
    .then((found) => {
      refuseIfAbandoned(origin);
      return store(broker, client, request, sending, found);
    });
};

function store(broker: Broker, client: Client, request: Command, sending: Sending, topic: TopicView): Promise<Content> {
  const { queueId, message, budget } = sending;
  const queue = broker.topics.queue(
    topic,
    queueId < 0 ? Math.floor(broker.node.environment.random() * topic.partitions.length) : queueId,
  );
  const messages = sending.isBatch ? unbatch(broker, message, topic, budget) : [inflated(message, topic, budget)];
  for (const { properties } of messages) {
    if (properties.get('WAIT') === 'true') properties.delete('WAIT');
    checkProperties(properties, RESERVED_BYTES);
  }
  if (sending.delayMs > 0) noteDestination(message.properties, sending.name, queue.partition.index);
  const id = sending.isHalf ? message.properties.get('UNIQ_KEY') : undefined;
  if (id !== undefined && id.length <= MAX_TRANSACTION_ID_LENGTH) message.properties.set('__transactionId__', id);
  const bytes = checkSize(topic, messages, RESERVED_BYTES);
  if (sending.isHalf || sending.delayMs > 0)
    return hold(broker, client, request, { ...sending, message: messages[0]! }, queue);
  slowDown(client, queue.partition);
  const appended = (offset: number, number: number): Content => {
    broker.counts.sent += messages.length;
    broker.traffic.countSent(sending.name, messages.length, bodyBytes(messages));
    const storeHost = broker.storeHosts.of(client);
    let ids = messageId(storeHost, number, offset);
    for (let i = 1; i < messages.length; i++) ids += `,${messageId(storeHost, number, offset + i)}`;
    return receipt(message, queue, ids, offset);
  };
  return queue.append(topic, messages, bytes, (offset) =>
    queue.number === undefined
      ? broker.groups.numberOf(queue).then((number) => appended(offset, number))
      : appended(offset, queue.number),
  );
}

/** Stores a half or a delayed message. */
async function hold(
  broker: Broker,
  client: Client,
  request: Command,
  { name, message, isHalf, delayMs }: Sending,
  queue: MessageQueue,
): Promise<Content> {
  const held = { message, topic: name, partition: queue.partition, principal: client.access.principal };
  slowDown(client, broker.held.engine);
  if (!isHalf) {
    await broker.held.delay(held, delayMs);
    broker.counts.delayed++;
    broker.traffic.countSent(name, 1, message.body.length);
    return receipt(message, queue, messageId(broker.storeHosts.of(client), 0, 0), 0);
  }
  const group = client.producerGroup(message.properties.get('PGROUP') ?? request.text(namesOf(request).group));
  if (client.producerGroups.size >= MAX_GROUPS && !client.producerGroups.has(group))
    throw new RemotingError(Status.InvalidParameter, `a connection can have up to ${MAX_GROUPS} groups`);
  broker.checkBacks.register(client, group);
  const seconds = Number(message.properties.get('CHECK_IMMUNITY_TIME_IN_SECONDS'));
  const checkAfterMs = Number.isInteger(seconds) && seconds >= 0 ? Math.min(1000 * seconds, MAX_DELAY_MS) : undefined;
  const half = await broker.held.prepare(group, held, checkAfterMs);
  broker.counts.half++;
  broker.traffic.countSent(name, 1, message.body.length);
  // The response's physical and queue offsets encode the half message's location: clients send them back to end the transaction.
  return receipt(message, queue, messageId(broker.storeHosts.of(client), 0, half.ticket), half.queue.id);
}

function namesOf({ code }: Command): typeof LONG_NAMES {
  return code === Request.Send || code === Request.Reply ? LONG_NAMES : SHORT_NAMES;
}

export const reply: Handler = async ({ node, replies }, client, request) => {
  const names = namesOf(request);
  const topic = client.topic('produce', REPLY_TOPIC);
  const properties = parseProperties(request.optional(names.properties) ?? '');
  checkProperties(properties, RESERVED_BYTES);
  if (request.body.length > INFLATED.bytes) throw illegal(`a reply has up to ${INFLATED.bytes} bytes`);
  const { remote, local } = client.transport;
  const fields = {
    topic,
    producerGroup: request.text(names.group),
    defaultTopic: TEMPLATE_TOPIC,
    defaultTopicQueueNums: '1',
    queueId: '0',
    sysFlag: String(request.int(names.sysFlag)),
    flag: String(request.int(names.flag)),
    reconsumeTimes: '0',
    bornTimestamp: String(request.bigint(names.bornAt)),
    storeTimestamp: String(node.environment.now()),
    bornHost: `${remote.host}:${remote.port}`,
    storeHost: `${local.host}:${local.port}`,
  };
  await replies.deliver(properties, fields, request.body);
  return { fields: { msgId: '0', queueId: '0', queueOffset: '0' } };
};

export const sendBack: Handler = async (broker, client, request, budget) => {
  const group = client.group(request.text('group'));
  const { origin, stored } = await lookUp(broker, client, request.bigint('offset'), budget);
  const { properties, reconsumeTimes } = stored.message;
  if (!properties.has('RETRY_TOPIC')) properties.set('RETRY_TOPIC', origin.topic);
  if (!properties.has('ORIGIN_MESSAGE_ID')) {
    properties.set('ORIGIN_MESSAGE_ID', messageId(origin.storeHost, origin.number, stored.offset));
  }
  checkProperties(properties, 0);
  const level = request.int('delayLevel') || FIRST_RETRY_LEVEL + Math.max(reconsumeTimes, 0);
  const isDead = level < 0 || reconsumeTimes >= request.int('maxReconsumeTimes', DEFAULT_MAX_RETRIES);
  properties.set('WAIT', 'false');
  if (isDead) properties.set('DELAY', '0');
  const delayMs = isDead ? undefined : useLevel(properties, level, broker.settings.delayLevelsMs);
  await retry(broker, client, group, { ...stored.message, reconsumeTimes: (reconsumeTimes + 1) | 0 }, delayMs, budget);
  return {};
};

export const endTransaction: Handler = async ({ held }, client, request) => {
  const queue = held.halfQueue(client.producerGroup(request.text('producerGroup')));
  const [decision, ticket] = [request.int('commitOrRollback'), request.long('commitLogOffset')];
  if (queue?.id !== request.long('tranStateTableOffset') || !Number.isSafeInteger(ticket) || ticket < 1) {
    throw new RemotingError(Status.InvalidParameter, 'this producer group has no such half message');
  }
  if (decision === SysFlag.Commit || decision === SysFlag.Rollback)
    await held.engine.decide(queue, ticket, decision === SysFlag.Commit ? 'commit' : 'rollback');
  else if (decision !== 0)
    throw new RemotingError(
      Status.InvalidParameter,
      `${decision} is neither commit (8), rollback (12) nor unknown (0)`,
    );
  return {};
};

/** Stores a message in a group's retry topic. @param delayMs undefined stores it in the group's dead-letter topic instead */
export async function retry(
  broker: Broker,
  client: Client,
  group: string,
  message: Message,
  delayMs: number | undefined,
  budget: RequestBudget,
): Promise<Content> {
  const name = (delayMs === undefined ? DLQ_PREFIX : RETRY_PREFIX) + group;
  // The client may have lost its right during a long poll, and a right on the retry topic alone does not cover dead letters.
  client.requireOnTopic('produce', name);
  const topic = await broker.ensureTopic(client, name, 1);
  const queue = broker.topics.queue(topic, 0);
  const stored = inflated(message, topic, budget);
  if (delayMs) noteDestination(stored.properties, name, 0);
  checkProperties(stored.properties, 0);
  const bytes = checkSize(topic, [stored], 0);
  slowDown(client, delayMs ? broker.held.engine : queue.partition);
  let [number, offset] = [0, 0];
  if (delayMs)
    await broker.held.delay(
      { message: stored, topic: name, partition: queue.partition, principal: client.access.principal },
      delayMs,
    );
  else
    [offset, number] = await Promise.all([
      queue.append(topic, [stored], bytes, (at) => at),
      broker.groups.numberOf(queue),
    ]);
  broker.counts[delayMs === undefined ? 'dead_lettered' : 'retried']++;
  const first = message.properties.get('RETRY_TOPIC');
  if (first !== undefined && isTopicName(first)) broker.traffic.countSentBack(first, group);
  return receipt(message, queue, messageId(broker.storeHosts.of(client), number, offset), offset);
}

/** The response to a send. The Go client traces a send only if it has `TRACE_ON`. */
function receipt({ properties }: Message, queue: MessageQueue, msgId: string, offset: number): Content {
  const queueId = `${queue.partition.index}`;
  const queueOffset = `${offset}`;
  const transactionId = properties.get('UNIQ_KEY');
  return {
    fields:
      transactionId === undefined
        ? { msgId, queueId, queueOffset, TRACE_ON }
        : { msgId, queueId, queueOffset, TRACE_ON, transactionId },
  };
}

function autoCreate(broker: Broker, client: Client, name: string, queues: number): Promise<TopicView> {
  if (!broker.settings.autoCreateTopics || name === TEMPLATE_TOPIC) throw unknownTopic(name);
  return broker.ensureTopic(client, client.topic('admin', name), Math.max(1, Math.min(queues, TEMPLATE_QUEUES)));
}

/** Stops reading from a producer until the disk, or the connection to the leader, has caught up. */
export function slowDown(
  { transport }: Client,
  target: { readonly throttled: boolean; whenWritable(): Promise<void> },
): void {
  if (!target.throttled) return;
  const resume = (): void => transport.resume();
  transport.pause();
  target.whenWritable().then(resume, resume);
}

function unbatch(broker: Broker, batch: Message, topic: TopicView, budget: RequestBudget): Message[] {
  const { body, sysFlag } = inflated(batch, topic, budget);
  if ((sysFlag & SysFlag.Compressed) !== 0) throw illegal('a compressed batch must use zlib and fit the topic');
  const messages = decodeBatchBody(body, Math.floor(topic.settings.maxBatchBytes / MIN_OVERHEAD_BYTES), budget).map(
    (each) => ({
      ...batch,
      sysFlag,
      ...each,
    }),
  );
  if (messages.length === 0) throw illegal('the batch is empty');
  for (const { properties } of messages) {
    checkSupported(properties);
    if (takeDelay(properties, broker) > 0) throw illegal('a message in a batch cannot be delayed');
  }
  return messages;
}

function isZlib({ sysFlag }: Message): boolean {
  const codec = sysFlag & SysFlag.Codec;
  return (sysFlag & SysFlag.Compressed) !== 0 && (codec === 0 || codec === SysFlag.Zlib);
}

/**
 * Charges the inflated size in advance, for a send that waits before it is inflated. Otherwise the connection would keep reading, and all
 * sends would inflate at once.
 */
function chargeUntilInflated(message: Message, budget: RequestBudget): void {
  if (isZlib(message)) budget.charge(mostInflated(message.body), 'the inflated body');
}

function mostInflated(body: Buffer): number {
  return Math.min(INFLATED.bytes, INFLATED.ratio * body.length);
}

/** The most that a send's body can inflate to, before its fields are checked. 0 if it is not compressed. */
export function inflatedBytesOf(request: Command): number {
  const sysFlag = Number(request.optional(namesOf(request).sysFlag));
  return sysFlag & SysFlag.Compressed ? mostInflated(request.body) : 0;
}

/**
 * Inflates a body, so that clients of other protocols see the payload. A body that would not fit, or uses another codec than zlib, stays
 * as it is.
 */
function inflated(message: Message, topic: TopicView, budget: RequestBudget): Message {
  if (!isZlib(message)) return message;
  const maxOutputLength = Math.max(1, topic.settings.maxBatchBytes - overheadBytes(message) - RESERVED_BYTES);
  let body: Buffer;
  try {
    body = inflateSync(message.body, { maxOutputLength });
  } catch (error) {
    budget.work(Math.min(maxOutputLength, INFLATED.ratio * message.body.length) / 1024, 'inflating the body');
    if ((error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE') return message;
    throw illegal(`the body is marked as compressed, but is not zlib data (${(error as Error).message})`);
  }
  // Charge once for the body and once for its batch, unless `chargeUntilInflated` has covered that.
  budget.charge(Math.max(0, 2 * body.length - budget.chargedBytes), 'the inflated body');
  return { ...message, body, sysFlag: message.sysFlag & ~(SysFlag.Compressed | SysFlag.Codec) };
}

function checkSupported(properties: Properties): void {
  for (const [name, feature] of UNSUPPORTED) {
    if (properties.has(name))
      throw new RemotingError(Status.NotSupported, `${feature} is not supported; the message has the property ${name}`);
  }
}

export function checkProperties(properties: Properties, reservedBytes: number): void {
  let length = 0;
  for (const [name, value] of properties) length += name.length + value.length + 2;
  const limit = MAX_PROPERTIES_BYTES - RESERVED_BYTES / 4 - reservedBytes;
  if (3 * length <= limit) return;
  const bytes = Buffer.byteLength(formatProperties(properties));
  if (bytes > limit) throw illegal(`the properties have ${bytes} bytes; the limit is ${limit}`);
}

const mostBytes = (text: string): number => 3 * text.length;

/** @returns an upper bound on the messages' size as records */
export function checkSize({ name, settings }: TopicView, messages: readonly Message[], reservedBytes: number): number {
  const bound = storedBytes(messages, mostBytes);
  const bytes = bound + reservedBytes <= settings.maxBatchBytes ? bound : storedBytes(messages);
  if (bytes + reservedBytes <= settings.maxBatchBytes) return bytes;
  throw illegal(
    `storing this takes ${bytes + reservedBytes} bytes; topic "${name}" has maxBatchBytes ${settings.maxBatchBytes}`,
  );
}

/** The delay that the properties ask for. As in RocketMQ they stay in the message, and a timer adds its times. */
export function takeDelay(properties: Properties, { node, settings }: Broker): number {
  if (!properties.has('DELAY') && !TIMERS.some((name) => properties.has(name))) return 0;
  const number = (name: string): number | undefined => {
    const text = properties.get(name);
    if (text !== undefined && !/^[-+]?\d{1,19}$/.test(text))
      throw illegal(`${name} is ${quote(text)}; expected an integer`);
    return text === undefined ? undefined : Number(text);
  };
  const [level = 0, seconds, ms, at] = ['DELAY', ...TIMERS].map(number);
  if (level > 0) return useLevel(properties, level, settings.delayLevelsMs);
  const askedMs = seconds === undefined ? ms : 1000 * seconds;
  // A consumer can forward a message whose timer has run out as it is.
  const hasRunOut = askedMs === Number(properties.get('TIMER_OUT_MS')) - Number(properties.get('TIMER_ENQUEUE_MS'));
  const relativeMs = hasRunOut ? undefined : askedMs;
  const { now, testClock, isTimeAgreed } = node.environment;
  // A delivery date is converted to a delay, which would be wrong if this node's clock is.
  if (at !== undefined && relativeMs === undefined && isTimeAgreed?.() === false)
    throw new RemotingError(Status.ServiceNotAvailable, 'this node has not yet compared its clock with a majority');
  const nowMs = now();
  // A client's clock does not follow a test's `advanceTime`.
  const delayMs = relativeMs ?? (at === undefined ? 0 : at - nowMs + (testClock?.advancedMs ?? 0));
  if (delayMs > MAX_DELAY_MS) throw illegal('a message can be delayed for up to 3,650 days');
  if (delayMs <= 0) return 0;
  if (hasRunOut) for (const name of ['TIMER_DELAY_SEC', 'TIMER_DELAY_MS']) properties.delete(name);
  properties.set('TIMER_ENQUEUE_MS', `${nowMs}`).set('TIMER_OUT_MS', `${nowMs + delayMs}`);
  properties.delete('TIMER_DEQUEUE_MS');
  return delayMs;
}

/** Gives a message a delay level, which replaces any timer. @returns the level's delay */
function useLevel(properties: Properties, asked: number, levelsMs: readonly number[]): number {
  const level = Math.min(asked, levelsMs.length);
  for (const name of TIMERS) properties.delete(name);
  properties.set('DELAY', `${level}`);
  return levelsMs[level - 1]!;
}

export function bodyBytes(messages: readonly Message[]): number {
  return messages.reduce((sum, { body }) => sum + body.length, 0);
}

function illegal(remark: string): RemotingError {
  return new RemotingError(Status.MessageIllegal, remark);
}
