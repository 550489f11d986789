/** The gRPC methods that send messages and end transactions. As in RocketMQ, the broker chooses the queue. */
import { crc32, gunzipSync } from 'node:zlib';
import type { Environment, TopicView } from '../../../main.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import { quote } from '../protocol/codes.js';
import { type Message, noteDestination } from '../protocol/message.js';
import { MESSAGE_TYPE } from '../server/name-server.js';
import {
  bodyBytes,
  checkProperties,
  checkSize,
  MAX_DELAY_MS,
  RESERVED_BYTES,
  slowDown,
  takeDelay,
} from '../server/producing.js';
import { Encoding, fromWire, MESSAGE_GROUP, PRIORITY, typesOf } from './messages.js';
import { acceptedTypes } from './routes.js';
import { MessageType, toMs, type Wire } from './schema.js';
import type { Method } from './session.js';
import { CallError, Code, OK, withCode } from './status.js';

export const MAX_BODY_BYTES = 4 * 2 ** 20;
const DECISIONS: Readonly<Record<number, 'commit' | 'rollback'>> = { 1: 'commit', 2: 'rollback' };
/** The part of a call's deadline that is kept for storing its messages after a wait for the quota. */
const MARGIN_MS = 500;
/** Deflate's maximum expansion ratio. */
const INFLATED_RATIO = 1032;

/**
 * gRPC producers have no group, so all producers of a topic form one for transaction checks. The dot avoids clashes
 * with classic group names.
 */
export function producerGroupOf(topic: string): string {
  return `topic.${topic}`;
}

export function transactionIdOf(queueId: number, ticket: number): string {
  return `${queueId}-${ticket}`;
}

export const send: Method<'SendRequest', 'SendResponse'> = async (session, { messages: given = [] }, context) => {
  const { broker } = session.service;
  const { caller, budget } = context;
  const [first] = given;
  if (first === undefined) throw new CallError(Code.MessageCorrupted, 'the request has no message');
  const name = caller.topicIn('produce', first.topic);
  if (given.some(({ topic }) => topic?.name !== name))
    throw new CallError(Code.MessageCorrupted, 'the messages of a request must have the same topic');
  // Only this call waits: the connection's other streams, and HTTP/2's pings, go on.
  const { quota, environment } = session.transport;
  for (let waitMs = quota.waitMs('produce'); waitMs > 0; waitMs = quota.waitMs('produce')) {
    if (environment.monotonic() + waitMs > context.deadline - MARGIN_MS || context.signal.aborted)
      throw new CallError(Code.TooManyRequests, `the client's quota allows the next message in ${waitMs} ms`);
    await quota.whenDue('produce');
  }
  for (const { body } of given) quota.count('produce', body?.length ?? 0);
  const blocked = broker.held.diskAlarm;
  if (blocked !== undefined) throw new CallError(Code.InternalError, `the broker's disk is full: ${blocked}`);
  const topic = broker.topics.known(name) ?? (await broker.topics.require(name));
  const messages = given.map((each) => fromWire({ ...each, body: bodyOf(each, budget) }, caller.bornHost));
  const type = checkType(topic, messages);
  for (const { properties } of messages)
    withCode(Code.PropertiesTooLarge, () => checkProperties(properties, RESERVED_BYTES));
  const bytes = withCode(Code.BodyTooLarge, () => checkSize(topic, messages, RESERVED_BYTES));
  const message = messages[0]!;
  const queue = broker.topics.queue(topic, queueIdOf(message, topic.partitions.length, broker.node.environment));
  const delayMs = withCode(Code.IllegalDeliveryTime, () => takeDelay(message.properties, broker));
  const sent = ({ properties }: Message, offset = 0): Wire<'Sent'> => ({
    status: OK,
    messageId: properties.get('UNIQ_KEY'),
    offset,
  });

  if (type !== MessageType.Transaction && delayMs === 0) {
    slowDown(caller, queue.partition);
    const offset = await queue.append(topic, messages, bytes, (at) => at);
    broker.counts.sent += messages.length;
    broker.traffic.countSent(name, messages.length, bodyBytes(messages));
    return { entries: messages.map((each, i) => sent(each, offset + i)) };
  }
  const held = { message, topic: name, partition: queue.partition, principal: caller.access.principal };
  slowDown(caller, broker.held.engine);
  if (delayMs > 0) {
    noteDestination(message.properties, name, queue.partition.index);
    await broker.held.delay(held, delayMs);
    broker.counts.delayed++;
    broker.traffic.countSent(name, 1, message.body.length);
    return { entries: [sent(message)] };
  }
  session.peers.get(context.clientId)?.answerFor(name);
  const { checkAfter } = first.system!;
  const checkAfterMs = checkAfter && Math.min(Math.max(toMs(checkAfter), 0), MAX_DELAY_MS);
  const half = await broker.held.prepare(producerGroupOf(name), held, checkAfterMs);
  broker.counts.half++;
  broker.traffic.countSent(name, 1, message.body.length);
  return { entries: [{ ...sent(message), transactionId: transactionIdOf(half.queue.id, half.ticket) }] };
};

export const endTransaction: Method<'EndRequest', 'Response'> = async ({ service }, request, { caller }) => {
  const { held } = service.broker;
  const { transactionId = '', resolution = 0 } = request;
  const queue = held.halfQueue(producerGroupOf(caller.topicIn('produce', request.topic)));
  const ticket = Number(/-([1-9]\d{0,14})$/.exec(transactionId)?.[1] ?? 0);
  if (queue === undefined || ticket === 0 || transactionId !== transactionIdOf(queue.id, ticket))
    throw new CallError(Code.InvalidTransactionId, `this topic has no transaction ${quote(transactionId)}`);
  const decision = DECISIONS[resolution];
  if (decision !== undefined) await held.engine.decide(queue, ticket, decision);
  else if (resolution !== 0) throw new CallError(Code.BadRequest, `unknown resolution ${resolution}`);
  return {};
};

/** A message's body, inflated if it was compressed, so that clients of other protocols can read the payload. */
function bodyOf({ body, system }: Wire<'Message'>, budget: RequestBudget): Buffer | undefined {
  if (body === undefined || system?.encoding !== Encoding.Gzip) return body;
  const maxOutputLength = Math.min(MAX_BODY_BYTES, INFLATED_RATIO * body.length + 1);
  budget.work(maxOutputLength / 1024, 'inflating the bodies');
  budget.charge(maxOutputLength, 'the inflated bodies');
  try {
    return gunzipSync(body, { maxOutputLength });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE')
      throw new CallError(Code.BodyTooLarge, 'the inflated body exceeds 4 MiB');
    throw new CallError(Code.MessageCorrupted, `the body is marked as gzip, but is not (${(error as Error).message})`);
  }
}

/** @returns the one type of all the messages @throws CallError */
function checkType(topic: TopicView, messages: readonly Message[]): number {
  const conflict = (why: string): CallError => new CallError(Code.TypeConflict, why);
  const [type = MessageType.Normal, second] = typesOf(messages[0]!.properties);
  if (second !== undefined)
    throw conflict('a message has at most one of a message group, a delivery time, a priority and a transaction');
  const kindOf = ({ properties }: Message): string =>
    `${typesOf(properties)} ${properties.get(PRIORITY)} ${properties.get(MESSAGE_GROUP)}`;
  const isHeld = type === MessageType.Delay || type === MessageType.Transaction;
  if (messages.length > 1 && (isHeld || new Set(messages.map(kindOf)).size > 1))
    throw conflict('a batch cannot be delayed or transactional, and has one message group or priority');
  if (acceptedTypes(topic).includes(type)) return type;
  const needed = Object.entries(MessageType).find(([, each]) => each === type)![0];
  throw conflict(`this message needs a topic with properties.${MESSAGE_TYPE}=${needed.toUpperCase()}`);
}

function queueIdOf({ properties }: Message, queues: number, { random }: Environment): number {
  const [group, priority] = [properties.get(MESSAGE_GROUP), properties.get(PRIORITY)];
  if (group !== undefined) return crc32(group) % queues;
  return priority === undefined ? Math.floor(random() * queues) : Math.min(Number(priority), queues - 1);
}
