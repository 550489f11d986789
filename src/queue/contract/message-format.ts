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
 *   16 correlation id   17 reply-to                                                               text
 *
 * Readers skip unknown tags, so fields can be added without a new version.
 */
import { VarveError } from '../../main.js';
import type { DeadLetterReason, Message, PropertyValue } from './types.js';

/** The limit of the body of a message: 16 MiB. */
export const MAX_BODY_BYTES = 16 * 1024 * 1024;
/** A shard's outbox stores them by index. */
export const DEAD_LETTER_REASONS: readonly DeadLetterReason[] = ['rejected', 'expired', 'overflow', 'delivery-limit'];
const MAX_HEAD_BYTES = 1024 * 1024;
/** A dead letter has grown by its annotations, and there is nobody to refuse it to. */
export const MAX_DEAD_LETTER_HEAD_BYTES = 8 * MAX_HEAD_BYTES;
const VERSION = 1;
const PREFIX_BYTES = 5;
const FIELD_BYTES = 4;
/** By tag − 1. */
const FIELDS = [
  'protocol',
  'id',
  'group',
  'contentType',
  'deadLetterQueue',
  'deadLetterReason',
  'priority',
  'ttlMs',
  'delayMs',
  'header',
] as const;
const Tag = {
  FirstNumber: 7,
  Header: 10,
  Name: 11,
  string: 12,
  number: 13,
  bigint: 14,
  boolean: 15,
  CorrelationId: 16,
  ReplyTo: 17,
} as const;

const NO_PROPERTIES: readonly [string, PropertyValue][] = [];
/** Shorter ASCII text is handled faster in JavaScript than by a native call. */
const SHORT_TEXT_LENGTH = 12;

type Value = PropertyValue | Uint8Array;

/** @param message checked by `checkMessage`; @throws VarveError BATCH_TOO_LARGE */
export function encodeMessage(message: Message, maxHeadBytes = MAX_HEAD_BYTES): Buffer {
  const { body, properties, correlationId, replyTo } = message;
  const tags: number[] = [];
  const values: Value[] = [];
  for (let i = 0; i < FIELDS.length; i++) {
    const value = message[FIELDS[i]!];
    if (value === undefined) continue;
    tags.push(i + 1);
    values.push(value);
  }
  for (const [name, value] of properties === undefined ? NO_PROPERTIES : Object.entries(properties)) {
    tags.push(Tag.Name, Tag[typeof value as 'string' | 'number' | 'bigint' | 'boolean']);
    values.push(name, value);
  }
  if (correlationId !== undefined) {
    tags.push(Tag.CorrelationId);
    values.push(correlationId);
  }
  if (replyTo !== undefined) {
    tags.push(Tag.ReplyTo);
    values.push(replyTo);
  }
  const bodyAt = values.reduce<number>((sum, value) => sum + FIELD_BYTES + lengthOf(value), PREFIX_BYTES);
  if (body.length > MAX_BODY_BYTES) throw tooLarge('body', body.length, MAX_BODY_BYTES);
  if (bodyAt > maxHeadBytes) throw tooLarge('metadata', bodyAt, maxHeadBytes);
  const bytes = Buffer.allocUnsafe(bodyAt + body.length);
  bytes[0] = VERSION;
  let at = bytes.writeUInt32BE(bodyAt, 1);
  for (let i = 0; i < tags.length; i++) {
    const length = write(bytes, at + FIELD_BYTES, values[i]!);
    at = bytes.writeUInt32BE(tags[i]! * 2 ** 24 + length, at) + length;
  }
  bytes.set(body, bodyAt);
  return bytes;
}

/** `body` and `header` are views of the bytes. @throws VarveError UNSUPPORTED_VERSION */
export function decodeMessage(bytes: Buffer): Message {
  if (bytes[0] !== VERSION) {
    throw new VarveError('UNSUPPORTED_VERSION', `a stored message has format ${bytes[0]}: upgrade this node`);
  }
  const bodyAt = bytes.readUInt32BE(1);
  const message: { -readonly [Name in keyof Message]: unknown } = { body: bytes.subarray(bodyAt) };
  const properties: [string, unknown][] = [];
  let name = '';
  for (let at = PREFIX_BYTES; at < bodyAt; ) {
    const tag = bytes[at]!;
    const start = at + FIELD_BYTES;
    at = start + bytes.readUIntBE(at + 1, 3);
    if (tag < Tag.FirstNumber) message[FIELDS[tag - 1]!] = readText(bytes, start, at);
    else if (tag < Tag.Header) message[FIELDS[tag - 1]!] = bytes.readDoubleBE(start);
    else if (tag === Tag.Header) message.header = bytes.subarray(start, at);
    else if (tag === Tag.Name) name = readText(bytes, start, at);
    else if (tag === Tag.string) properties.push([name, readText(bytes, start, at)]);
    else if (tag === Tag.number) properties.push([name, bytes.readDoubleBE(start)]);
    else if (tag === Tag.bigint) properties.push([name, bytes.readBigInt64BE(start)]);
    else if (tag === Tag.boolean) properties.push([name, bytes[start] === 1]);
    else if (tag === Tag.CorrelationId) message.correlationId = bytes.toString('utf8', start, at);
    else if (tag === Tag.ReplyTo) message.replyTo = bytes.toString('utf8', start, at);
  }
  if (properties.length > 0) message.properties = Object.fromEntries(properties);
  return message as Message;
}

function lengthOf(value: Value): number {
  if (typeof value === 'string') return isShortAscii(value) ? value.length : Buffer.byteLength(value);
  if (typeof value === 'object') return value.length;
  return typeof value === 'boolean' ? 1 : 8;
}

/** @returns its length */
function write(bytes: Buffer, at: number, value: Value): number {
  if (typeof value === 'string') return writeText(bytes, at, value);
  if (typeof value === 'object') bytes.set(value, at);
  else if (typeof value === 'number') bytes.writeDoubleBE(value, at);
  else if (typeof value === 'bigint') bytes.writeBigInt64BE(value, at);
  else bytes[at] = Number(value);
  return lengthOf(value);
}

function isShortAscii(text: string): boolean {
  if (text.length > SHORT_TEXT_LENGTH) return false;
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) >= 0x80) return false;
  return true;
}

function writeText(bytes: Buffer, at: number, text: string): number {
  if (!isShortAscii(text)) return bytes.write(text, at);
  for (let i = 0; i < text.length; i++) bytes[at + i] = text.charCodeAt(i);
  return text.length;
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
