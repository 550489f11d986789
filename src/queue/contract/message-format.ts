/**
 * A message as it is stored, for every protocol. Integers are big-endian and text is UTF-8.
 *
 *   0           1                  5
 *   +-----------+------------------+---------+------+
 *   | u8 1      | u32 start of body| fields  | body |
 *   +-----------+------------------+---------+------+
 *
 *   field     u8 tag | u24 length | value
 *
 *   1 protocol   2 id   3 group   4 content type   5 dead-letter queue   6 dead-letter reason     text
 *   7 priority   8 time to live, ms   9 delay, ms                                                 f64
 *   10 the protocol's header                                                                      bytes
 *   11 the name of a property (text), followed by its value: 12 text, 13 f64, 14 i64 or 15 u8 boolean
 *   16 correlation id   17 reply-to   18 dead-letter detail                                       text
 *
 * Readers skip unknown tags, so fields can be added without a new version.
 */
import { VarveError } from '../../main.js';
import type { DeadLetterReason, Message, PropertyValue } from './types.js';

/** The default limit of the body of a message: 16 MiB. */
export const MAX_BODY_BYTES = 16 * 1024 * 1024;
/** The most that `allowBodyBytes` can raise the body limit to: 128 MiB, since a message is copied in one turn of the event loop. */
export const BODY_BYTES_CEILING = 128 * 1024 * 1024;
/** The dead-letter reasons. A shard's outbox stores a reason by its index in this list. */
export const DEAD_LETTER_REASONS: readonly DeadLetterReason[] = ['rejected', 'expired', 'overflow', 'delivery-limit'];
const MAX_HEAD_BYTES = 1024 * 1024;
export const LIMITS: MessageLimits = { headBytes: MAX_HEAD_BYTES, bodyBytes: MAX_BODY_BYTES };
/** A higher metadata limit for dead letters, since dead-lettering adds metadata and there is no publisher to report an error to. */
export const MAX_DEAD_LETTER_HEAD_BYTES = 8 * MAX_HEAD_BYTES;
const VERSION = 1;
const PREFIX_BYTES = 5;
const FIELD_BYTES = 4;
const Tag = {
  Protocol: 1,
  Id: 2,
  Group: 3,
  ContentType: 4,
  DeadLetterQueue: 5,
  DeadLetterReason: 6,
  Priority: 7,
  TtlMs: 8,
  DelayMs: 9,
  Header: 10,
  Name: 11,
  string: 12,
  number: 13,
  bigint: 14,
  boolean: 15,
  CorrelationId: 16,
  ReplyTo: 17,
  DeadLetterDetail: 18,
} as const;

/** Shorter ASCII text is handled faster in JavaScript than by a native call. */
const SHORT_TEXT_LENGTH = 12;
const NO_ROOM: Buffer = Buffer.alloc(0);

export interface MessageLimits {
  readonly headBytes: number;
  readonly bodyBytes: number;
}

type Value = PropertyValue | Uint8Array;

/**
 * @param message a message that `checkMessage` has accepted
 * @param room a buffer that is used instead of new memory if the message fits
 * @throws VarveError BATCH_TOO_LARGE
 */
export function encodeMessage(message: Message, limits = LIMITS, room = NO_ROOM): Buffer {
  const { body } = message;
  if (body.length > limits.bodyBytes) throw tooLarge('body', body.length, limits.bodyBytes);
  const bodyAt = writeFields(room, message);
  if (bodyAt > limits.headBytes) throw tooLarge('metadata', bodyAt, limits.headBytes);
  const length = bodyAt + body.length;
  const bytes = length <= room.length ? room.subarray(0, length) : Buffer.allocUnsafe(length);
  if (length > room.length) writeFields(bytes, message);
  bytes[0] = VERSION;
  bytes.writeUInt32BE(bodyAt, 1);
  bytes.set(body, bodyAt);
  return bytes;
}

/** Decodes a message, whose `body` and `header` are views of the bytes. @throws VarveError UNSUPPORTED_VERSION */
export function decodeMessage(bytes: Buffer): Message {
  if (bytes[0] !== VERSION) {
    throw new VarveError('UNSUPPORTED_VERSION', `a stored message has format ${bytes[0]}: upgrade this node`);
  }
  const bodyAt = bytes.readUInt32BE(1);
  const message: { -readonly [Name in keyof Message]: unknown } = { body: bytes.subarray(bodyAt) };
  let properties: [string, unknown][] | undefined;
  let name = '';
  for (let at = PREFIX_BYTES; at < bodyAt; ) {
    const tag = bytes[at]!;
    const start = at + FIELD_BYTES;
    at = start + ((bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!);
    if (tag === Tag.Protocol) message.protocol = readText(bytes, start, at);
    else if (tag === Tag.Id) message.id = readText(bytes, start, at);
    else if (tag === Tag.Group) message.group = readText(bytes, start, at);
    else if (tag === Tag.ContentType) message.contentType = readText(bytes, start, at);
    else if (tag === Tag.DeadLetterQueue) message.deadLetterQueue = readText(bytes, start, at);
    else if (tag === Tag.DeadLetterReason) message.deadLetterReason = readText(bytes, start, at);
    else if (tag === Tag.Priority) message.priority = bytes.readDoubleBE(start);
    else if (tag === Tag.TtlMs) message.ttlMs = bytes.readDoubleBE(start);
    else if (tag === Tag.DelayMs) message.delayMs = bytes.readDoubleBE(start);
    else if (tag === Tag.Header) message.header = bytes.subarray(start, at);
    else if (tag === Tag.Name) name = readText(bytes, start, at);
    else if (tag === Tag.CorrelationId) message.correlationId = readText(bytes, start, at);
    else if (tag === Tag.ReplyTo) message.replyTo = readText(bytes, start, at);
    else if (tag === Tag.DeadLetterDetail) message.deadLetterDetail = readText(bytes, start, at);
    else if (tag >= Tag.string && tag <= Tag.boolean) {
      properties ??= [];
      properties.push([name, readProperty(tag, bytes, start, at)]);
    }
  }
  if (properties !== undefined) message.properties = Object.fromEntries(properties);
  return message as Message;
}

function readProperty(tag: number, bytes: Buffer, start: number, end: number): PropertyValue {
  if (tag === Tag.string) return readText(bytes, start, end);
  if (tag === Tag.number) return bytes.readDoubleBE(start);
  return tag === Tag.bigint ? bytes.readBigInt64BE(start) : bytes[start] === 1;
}

/** Writes the fields that fit. @returns the end position that all fields need */
function writeFields(bytes: Buffer, message: Message): number {
  let at = PREFIX_BYTES;
  at = writeField(bytes, at, Tag.Protocol, message.protocol);
  at = writeField(bytes, at, Tag.Id, message.id);
  at = writeField(bytes, at, Tag.Group, message.group);
  at = writeField(bytes, at, Tag.ContentType, message.contentType);
  at = writeField(bytes, at, Tag.DeadLetterQueue, message.deadLetterQueue);
  at = writeField(bytes, at, Tag.DeadLetterReason, message.deadLetterReason);
  at = writeField(bytes, at, Tag.Priority, message.priority);
  at = writeField(bytes, at, Tag.TtlMs, message.ttlMs);
  at = writeField(bytes, at, Tag.DelayMs, message.delayMs);
  at = writeField(bytes, at, Tag.Header, message.header);
  const { properties } = message;
  for (const name in properties) {
    if (!Object.hasOwn(properties, name)) continue;
    at = writeField(bytes, at, Tag.Name, name);
    at = writeField(
      bytes,
      at,
      Tag[typeof properties[name] as 'string' | 'number' | 'bigint' | 'boolean'],
      properties[name],
    );
  }
  at = writeField(bytes, at, Tag.CorrelationId, message.correlationId);
  at = writeField(bytes, at, Tag.ReplyTo, message.replyTo);
  at = writeField(bytes, at, Tag.DeadLetterDetail, message.deadLetterDetail);
  return at;
}

function writeField(bytes: Buffer, at: number, tag: number, value: Value | undefined): number {
  if (value === undefined) return at;
  const length = lengthOf(value);
  const start = at + FIELD_BYTES;
  if (start + length > bytes.length) return start + length;
  bytes[at] = tag;
  bytes[at + 1] = length >> 16;
  bytes[at + 2] = length >> 8;
  bytes[at + 3] = length;
  if (typeof value === 'string') writeText(bytes, start, value);
  else if (typeof value === 'object') bytes.set(value, start);
  else if (typeof value === 'number') bytes.writeDoubleBE(value, start);
  else if (typeof value === 'bigint') bytes.writeBigInt64BE(value, start);
  else bytes[start] = Number(value);
  return start + length;
}

function lengthOf(value: Value): number {
  if (typeof value === 'string') return isShortAscii(value) ? value.length : Buffer.byteLength(value);
  if (typeof value === 'object') return value.length;
  return typeof value === 'boolean' ? 1 : 8;
}

function isShortAscii(text: string): boolean {
  if (text.length > SHORT_TEXT_LENGTH) return false;
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) >= 0x80) return false;
  return true;
}

function writeText(bytes: Buffer, at: number, text: string): void {
  if (isShortAscii(text)) for (let i = 0; i < text.length; i++) bytes[at + i] = text.charCodeAt(i);
  else bytes.write(text, at);
}

function readText(bytes: Buffer, start: number, end: number): string {
  let text = '';
  if (end - start <= SHORT_TEXT_LENGTH) {
    for (let at = start; at < end && bytes[at]! < 0x80; at++) text += String.fromCharCode(bytes[at]!);
  }
  return text.length === end - start ? text : bytes.toString('utf8', start, end);
}

function tooLarge(part: string, bytes: number, limit: number): VarveError {
  return new VarveError('BATCH_TOO_LARGE', `the ${part} of a message has ${bytes} bytes; the limit is ${limit}`);
}
