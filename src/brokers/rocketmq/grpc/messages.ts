/**
 * Converts between gRPC messages and the classic protocol's messages, which are the stored form. Properties are mapped
 * as in RocketMQ's proxy.
 */
import { createHash } from 'node:crypto';
import { quote } from '../protocol/codes.js';
import {
  IPV4_HOST_BYTES,
  LARGE_BODY_BYTES,
  type Message,
  type Properties,
  type StoredMessage,
  SysFlag,
} from '../protocol/message.js';
import { MessageType, toMs, toTime, type Wire } from './schema.js';
import { CallError, Code } from './status.js';

export const MESSAGE_GROUP = '__SHARDINGKEY';
export const PRIORITY = '_SYS_MSG_PRIORITY_';
export const Encoding = { Identity: 1, Gzip: 2 } as const;
const MD5 = 2;
const MAX_TIME = 253_402_300_799_000;
/** RocketMQ's limits on a message. */
const LIMITS = { properties: 128, propertyBytes: 16 * 1024, groupBytes: 63, idLength: 255 };

/** System properties, which clients can neither set nor see as user properties. */
const SYSTEM_PROPERTIES: ReadonlySet<string> = new Set(
  `KEYS TAGS WAIT DELAY RETRY_TOPIC REAL_TOPIC REAL_QID TRAN_MSG PGROUP MIN_OFFSET MAX_OFFSET BUYER_ID ORIGIN_MESSAGE_ID
  TRANSFER_FLAG CORRECTION_FLAG MQ2_FLAG RECONSUME_TIME MSG_REGION TRACE_ON UNIQ_KEY EXTEND_UNIQ_INFO MAX_RECONSUME_TIMES
  CONSUME_START_TIME DUP_INFO TRAN_PREPARED_QUEUE_OFFSET INSTANCE_ID CORRELATION_ID REPLY_TO_CLIENT TTL ARRIVE_TIME
  PUSH_REPLY_TIME CLUSTER MSG_TYPE POP_CK POP_CK_OFFSET 1ST_POP_TIME INNER_MULTI_DISPATCH INNER_MULTI_QUEUE_OFFSET
  TIMER_DELAY_MS TIMER_DELAY_SEC TIMER_DELIVER_MS TIMER_ENQUEUE_MS TIMER_DEQUEUE_MS TIMER_ROLL_TIMES TIMER_OUT_MS
  TIMER_DEL_UNIQKEY TIMER_DELAY_LEVEL __BORNHOST BORN_TIMESTAMP DLQ_ORIGIN_TOPIC DLQ_ORIGIN_MESSAGE_ID __CRC32#
  ${PRIORITY}`.split(/\s+/),
);

/** @param bornHost the client's address @throws CallError */
export function fromWire({ system = {}, properties: pairs = [], body }: Wire<'Message'>, bornHost: Buffer): Message {
  const { tag, keys = [], messageId = '', messageGroup, deliverAt, priority } = system;
  if (system.liteTopic) throw new CallError(Code.NotImplemented, 'lite topics are not supported');
  if (body === undefined || body.length === 0) throw new CallError(Code.BodyEmpty, 'the message has no body');
  if (messageId.trim() === '' || messageId.length > LIMITS.idLength)
    throw new CallError(Code.IllegalMessageId, `a message id needs 1 to ${LIMITS.idLength} characters`);
  if (tag?.includes('|')) throw new CallError(Code.IllegalTag, `the tag ${quote(tag)} contains "|"`);
  if (Buffer.byteLength(messageGroup ?? '') > LIMITS.groupBytes)
    throw new CallError(Code.IllegalMessageGroup, `a message group has up to ${LIMITS.groupBytes} bytes`);
  if (priority !== undefined && priority < 0) throw new CallError(Code.BadRequest, 'a priority cannot be negative');

  const properties = userProperties(pairs);
  const set = (name: string, text: string | undefined, what: string, code: number): void => {
    if (!text) return;
    if (text.trim() === '') throw new CallError(code, `${what} is blank`);
    properties.set(name, printable(text, what, code));
  };
  set('TAGS', tag, 'the tag', Code.IllegalTag);
  set('KEYS', keys.join(' '), 'a key', Code.IllegalKey);
  let bytes = 0;
  for (const [name, value] of properties) bytes += Buffer.byteLength(name) + Buffer.byteLength(value);
  if (bytes > LIMITS.propertyBytes)
    throw new CallError(Code.PropertiesTooLarge, `the properties have ${bytes} bytes; the limit is 16 KiB`);
  set('UNIQ_KEY', messageId, 'the message id', Code.IllegalMessageId);
  set(MESSAGE_GROUP, messageGroup, 'the message group', Code.IllegalMessageGroup);
  set('TRACE_CONTEXT', system.traceContext, 'the trace context', Code.BadRequest);
  set('__BORNHOST', system.bornHost, 'the born host', Code.BadRequest);
  if (system.type === MessageType.Transaction) properties.set('TRAN_MSG', 'true');
  if (deliverAt !== undefined) properties.set('TIMER_DELIVER_MS', `${toMs(deliverAt)}`);
  if (priority !== undefined) properties.set(PRIORITY, `${priority}`);
  const sysFlag = system.type === MessageType.Transaction ? SysFlag.Prepared : 0;
  return { body, properties, flag: 0, sysFlag, bornAt: toMs(system.bornAt), bornHost, reconsumeTimes: 0 };
}

function userProperties(pairs: readonly Wire<'Pair'>[]): Properties {
  if (pairs.length > LIMITS.properties)
    throw new CallError(Code.PropertiesTooLarge, `a message has up to ${LIMITS.properties} properties`);
  const properties: Properties = new Map();
  for (const { key = '', value = '' } of pairs) {
    if (key === '' || SYSTEM_PROPERTIES.has(key))
      throw new CallError(Code.IllegalProperty, `the property name ${quote(key)} is reserved`);
    printable(key + value, `the property ${quote(key)}`, Code.IllegalProperty);
    properties.set(key, value);
  }
  return properties;
}

function printable(text: string, what: string, code: number): string {
  if (/\p{Cc}/u.test(text)) throw new CallError(code, `${what} contains a control character`);
  return text;
}

/** The message types that a message's properties imply; empty for a normal message. */
export function typesOf(properties: Properties): number[] {
  const types: number[] = [];
  if (properties.get('TRAN_MSG') === 'true') types.push(MessageType.Transaction);
  if (properties.has('TIMER_DELIVER_MS')) types.push(MessageType.Delay);
  if (properties.has(MESSAGE_GROUP)) types.push(MessageType.Fifo);
  if (properties.has(PRIORITY)) types.push(MessageType.Priority);
  return types;
}

export function toWire(
  topic: string,
  { message, offset, storedAt }: StoredMessage,
  delivery: Pick<Wire<'System'>, 'queueId' | 'receipt' | 'attempt'>,
): Wire<'Message'> {
  const { body, properties, sysFlag, bornAt, bornHost } = message;
  const integer = (name: string): number | undefined => {
    const text = properties.get(name);
    return text !== undefined && /^\d{1,14}$/.test(text) ? Number(text) : undefined;
  };
  const deliverAt = integer('TIMER_DELIVER_MS');
  const origin = properties.get('DLQ_ORIGIN_TOPIC');
  const pairs: Wire<'Pair'>[] = [];
  for (const [key, value] of properties) if (!SYSTEM_PROPERTIES.has(key)) pairs.push({ key, value });
  const system: Wire<'System'> = {
    ...delivery,
    tag: properties.get('TAGS'),
    keys: properties.get('KEYS')?.split(' '),
    messageId: properties.get('UNIQ_KEY'),
    // Clients agree on the format of MD5, but not of CRC32.
    digest: { type: MD5, checksum: md5Of(body) },
    // Report Gzip for any classic codec: the Java client detects the actual codec from the first bytes.
    encoding: sysFlag & SysFlag.Compressed ? Encoding.Gzip : Encoding.Identity,
    type: typesOf(properties)[0] ?? MessageType.Normal,
    bornAt: timestamp(bornAt),
    bornHost: properties.get('__BORNHOST') ?? hostOf(bornHost),
    storedAt: timestamp(storedAt),
    deliverAt: deliverAt === undefined ? undefined : timestamp(deliverAt),
    offset,
    messageGroup: properties.get(MESSAGE_GROUP),
    traceContext: properties.get('TRACE_CONTEXT'),
    deadLetterOf: origin === undefined ? undefined : { topic: origin, messageId: properties.get('UNIQ_KEY') },
    priority: integer(PRIORITY),
  };
  return { topic: { name: topic }, properties: pairs, system, body };
}

const largeDigests = new WeakMap<Buffer, string>();

function md5Of(body: Buffer): string {
  const digest = largeDigests.get(body) ?? createHash('md5').update(body).digest('hex').toUpperCase();
  if (body.length >= LARGE_BODY_BYTES) largeDigests.set(body, digest);
  return digest;
}

/** Clamps a timestamp: producers choose these times, and a client fails a whole receive for one after the year 9999. */
function timestamp(ms: number): Wire<'Time'> {
  return toTime(Math.min(Math.max(ms, 0), MAX_TIME));
}

function hostOf(host: Buffer): string {
  const address = host.subarray(0, -4);
  return host.length === IPV4_HOST_BYTES ? address.join('.') : address.toString('hex').replace(/.{4}(?!$)/g, '$&:');
}
