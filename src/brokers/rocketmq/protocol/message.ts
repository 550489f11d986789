/**
 * Messages in the bodies of frames. Integers are big-endian; a host is an IPv4 or IPv6 address and an i32 port.
 *
 *   in a batch   i32 size | 8 unused bytes | i32 flag | i32 length, body | i16 length, properties
 *   delivered    i32 size | i32 magic | i32 CRC of the body | i32 queue | i32 flag | i64 queue offset | i64 physical offset |
 *                i32 system flag | i64 born at | born host | i64 stored at | store host | i32 reconsume times | 8 unused bytes |
 *                i32 length, body | i8 length (i16 with the second magic), topic | i16 length, properties
 *   properties   name 0x01 value 0x02 …
 */
import { isIPv4 } from 'node:net';
import { crc32 } from 'node:zlib';
import type { Address } from '../../../main.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import { RemotingError, Status } from './codes.js';

export const SysFlag = {
  Compressed: 1,
  MultiTags: 2,
  Prepared: 4,
  Commit: 8,
  Rollback: 12,
  BornV6: 16,
  StoreV6: 32,
  Codec: 0x700,
  Zlib: 0x300,
} as const;

export const MAX_PROPERTIES_BYTES = 32_767;
export const IPV4_HOST_BYTES = 8;
export const IPV6_HOST_BYTES = 20;
const MAGIC = 0xdaa320a7;
const LONG_TOPIC_MAGIC = 0xdaa320ab;
const DELIVERED_FIXED_BYTES = 74;
const BATCHED_FIXED_BYTES = 22;
const MESSAGE_OBJECT_BYTES = 512;
const PROPERTY_OBJECT_BYTES = 96;

export const CLUSTER_NAME = 'DefaultCluster';
const USUAL_PROPERTIES = Object.entries({
  CLUSTER: CLUSTER_NAME,
  MSG_REGION: 'DefaultRegion',
  TRACE_ON: 'true',
  WAIT: 'true',
}).map(([name, value]) => [name, `${name}\x01${value}\x02`] as const);

export type Properties = Map<string, string>;

export interface Message {
  readonly body: Buffer;
  readonly properties: Properties;
  /** An application-defined flag. */
  readonly flag: number;
  readonly sysFlag: number;
  readonly bornAt: number;
  readonly bornHost: Buffer;
  readonly reconsumeTimes: number;
}

export interface StoredMessage {
  readonly message: Message;
  readonly offset: number;
  readonly storedAt: number;
}

/** The topic and queue from which messages are delivered. */
export interface Origin {
  readonly topic: string;
  readonly queueId: number;
  /** The queue's number in the cluster: see `Position`. */
  readonly number: number;
  readonly storeHost: Buffer;
}

/**
 * RocketMQ names a message by its physical offset in the broker's single log. Here that is 21 bits for the queue's number in the
 * cluster, then the low 42 bits of the offset in that queue.
 */
export interface Position {
  readonly number: number;
  readonly offset: number;
}

export const QUEUE_NUMBERS = 2 ** 21;
export const POSITION_OFFSETS = 2 ** 42;

export function positionOf(physical: bigint): Position {
  return { number: Number(physical >> 42n), offset: Number(BigInt.asUintN(42, physical)) };
}

const POSITION = Buffer.alloc(8);
const HEX_DIGITS = Buffer.from('0123456789ABCDEF');
const ID = Buffer.alloc(2 * (IPV6_HOST_BYTES + POSITION.length));

/** Builds the id that clients call the offset message id. */
export function messageId(storeHost: Buffer, number: number, offset: number): string {
  writePosition(POSITION, 0, number, offset);
  return ID.toString('latin1', 0, writeHex(POSITION, writeHex(storeHost, 0)));
}

function writeHex(bytes: Buffer, start: number): number {
  for (let i = 0; i < bytes.length; i++) {
    ID[start + 2 * i] = HEX_DIGITS[bytes[i]! >> 4]!;
    ID[start + 2 * i + 1] = HEX_DIGITS[bytes[i]! & 0xf]!;
  }
  return start + 2 * bytes.length;
}

export function encodeHost({ host, port }: Address): Buffer {
  const address = host.replace(/^::ffff:(?=\d+\.)|%.*/g, '');
  const bytes = Buffer.alloc(address.includes(':') ? IPV6_HOST_BYTES : IPV4_HOST_BYTES);
  if (isIPv4(address)) bytes.set(address.split('.').map(Number));
  else if (address.includes(':')) {
    const [head = [], tail = []] = address.split('::').map((half) => half.split(':').filter((group) => group !== ''));
    const groups = [...head, ...Array<string>(8 - head.length - tail.length).fill('0'), ...tail];
    for (const [index, group] of groups.entries()) bytes.writeUInt16BE(Number.parseInt(group, 16), 2 * index);
  }
  bytes.writeInt32BE(port, bytes.length - 4);
  return bytes;
}

/** As in RocketMQ, an entry without a name or a value is skipped. */
export function parseProperties(text: string): Properties {
  const properties: Properties = new Map();
  for (let start = 0, end = 0, at = -1; start < text.length; start = end + 1) {
    end = text.indexOf('\x02', start);
    if (end < 0) end = text.length;
    if (at < start) at = text.indexOf('\x01', start);
    if (at < 0) break;
    if (at > start && at < end - 1) properties.set(text.slice(start, at), text.slice(at + 1, end));
  }
  return properties;
}

export function formatProperties(properties: Properties): string {
  let text = '';
  for (const [name, value] of properties) text += `${name}\x01${value}\x02`;
  return text;
}

/** Adds the properties that RocketMQ gives every message, if they fit. Storing them would only take space. */
function deliveredProperties(properties: Properties): string {
  const text = formatProperties(properties);
  let usual = '';
  for (const [name, entry] of USUAL_PROPERTIES) if (!properties.has(name)) usual += entry;
  const room = MAX_PROPERTIES_BYTES - usual.length;
  return 3 * text.length <= room || Buffer.byteLength(text) <= room ? text + usual : text;
}

/** Adds the properties in which RocketMQ keeps the destination of a message that waits. */
export function noteDestination(properties: Properties, topic: string, queueId: number): void {
  properties.set('REAL_TOPIC', topic).set('REAL_QID', `${queueId}`);
}

/** @throws RemotingError */
export function decodeBatchBody(
  bytes: Buffer,
  maxCount: number,
  budget: RequestBudget,
): Pick<Message, 'body' | 'flag' | 'properties'>[] {
  const messages: Pick<Message, 'body' | 'flag' | 'properties'>[] = [];
  const cutShort = (): RemotingError =>
    new RemotingError(Status.MessageIllegal, `message ${messages.length + 1} of the batch is cut short`);
  for (let at = 0; at < bytes.length; ) {
    if (messages.length >= maxCount)
      throw new RemotingError(Status.MessageIllegal, `this topic takes batches of up to ${maxCount} messages`);
    if (at + BATCHED_FIXED_BYTES > bytes.length) throw cutShort();
    const bodyEnd = at + 20 + bytes.readUInt32BE(at + 16);
    const end = bodyEnd + 2 + (bodyEnd + 2 > bytes.length ? 0 : bytes.readUInt16BE(bodyEnd));
    if (end > bytes.length) throw cutShort();
    const properties = parseProperties(bytes.toString('utf8', bodyEnd + 2, end));
    budget.work(1 + properties.size + (end - bodyEnd) / 128, 'the messages and properties of the batch');
    budget.charge(MESSAGE_OBJECT_BYTES + PROPERTY_OBJECT_BYTES * properties.size, 'the batch');
    messages.push({ flag: bytes.readInt32BE(at + 12), body: bytes.subarray(at + 20, bodyEnd), properties });
    at = end;
  }
  return messages;
}

/** @param messages messages whose properties take at most `MAX_PROPERTIES_BYTES` */
export function encodeDelivered(
  { topic, queueId, number, storeHost }: Origin,
  messages: readonly StoredMessage[],
): Buffer {
  const name = Buffer.from(topic);
  const nameLengthBytes = name.length > 127 ? 2 : 1;
  const sharedBytes = DELIVERED_FIXED_BYTES + storeHost.length + nameLengthBytes + name.length;
  const texts = messages.map(({ message }) => deliveredProperties(message.properties));
  const sizes = messages.map(
    ({ message }, i) => sharedBytes + message.bornHost.length + message.body.length + Buffer.byteLength(texts[i]!),
  );
  const bytes = Buffer.allocUnsafe(sizes.reduce((sum, size) => sum + size, 0));
  const put = (source: Buffer, at: number): number => {
    bytes.set(source, at);
    return at + source.length;
  };
  let at = 0;
  for (const [i, { message, offset, storedAt }] of messages.entries()) {
    const { body, bornHost } = message;
    const hosts =
      (bornHost.length > IPV4_HOST_BYTES ? SysFlag.BornV6 : 0) |
      (storeHost.length > IPV4_HOST_BYTES ? SysFlag.StoreV6 : 0);
    at = bytes.writeInt32BE(sizes[i]!, at);
    at = bytes.writeUInt32BE(nameLengthBytes === 1 ? MAGIC : LONG_TOPIC_MAGIC, at);
    at = bytes.writeInt32BE(crc32(body) & 0x7fff_ffff, at);
    at = bytes.writeInt32BE(message.flag, bytes.writeInt32BE(queueId, at));
    at = writePosition(bytes, writeLong(bytes, at, offset), number, offset);
    at = bytes.writeInt32BE(message.sysFlag | hosts, at);
    at = put(bornHost, writeLong(bytes, at, message.bornAt));
    at = put(storeHost, writeLong(bytes, at, storedAt));
    at = writeLong(bytes, bytes.writeInt32BE(message.reconsumeTimes, at), 0);
    at = put(body, bytes.writeInt32BE(body.length, at));
    at = put(name, bytes.writeUIntBE(name.length, at, nameLengthBytes));
    const length = bytes.write(texts[i]!, at + 2);
    at = bytes.writeInt16BE(length, at) + length;
  }
  return bytes;
}

export const LARGE_BODY_BYTES = 256 * 1024;
/** Bytes before the body of a delivered message, not counting its two hosts. */
const BEFORE_BODY_BYTES = 72;
const BODY_CRC_AT = 8;
const bodyCrcs = new WeakMap<Buffer, number>();

/** Like `encodeDelivered`, but a single large body is not copied, so that it exists once however many consumers get it. */
export function encodePulled(origin: Origin, messages: readonly StoredMessage[]): { body: Buffer; more?: Buffer[] } {
  const { message } = messages[0]!;
  const { body } = message;
  if (messages.length > 1 || body.length < LARGE_BODY_BYTES) return { body: encodeDelivered(origin, messages) };
  const rest = encodeDelivered(origin, [{ ...messages[0]!, message: { ...message, body: body.subarray(0, 0) } }]);
  const bodyAt = BEFORE_BODY_BYTES + message.bornHost.length + origin.storeHost.length;
  if (!bodyCrcs.has(body)) bodyCrcs.set(body, crc32(body) & 0x7fff_ffff);
  rest.writeInt32BE(rest.length + body.length, 0);
  rest.writeInt32BE(bodyCrcs.get(body)!, BODY_CRC_AT);
  rest.writeInt32BE(body.length, bodyAt - 4);
  return { body: rest.subarray(0, bodyAt), more: [body, rest.subarray(bodyAt)] };
}

export function writeLong(bytes: Buffer, at: number, value: number): number {
  return bytes.writeInt32BE(value | 0, bytes.writeInt32BE(Math.floor(value / 2 ** 32) | 0, at));
}

export function readLong(bytes: Buffer, at: number): number {
  return bytes.readInt32BE(at) * 2 ** 32 + bytes.readUInt32BE(at + 4);
}

function writePosition(bytes: Buffer, at: number, number: number, offset: number): number {
  const high = (number << 10) | (Math.floor(offset / 2 ** 32) & 0x3ff);
  return bytes.writeInt32BE(offset | 0, bytes.writeInt32BE(high, at));
}
