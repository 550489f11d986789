/**
 * An AMQP message as a record of a topic, and the reverse. Records are stored, so this mapping must stay readable.
 *
 *     key        the routing key; null if it is empty, or is the stream's own name at the default exchange
 *     value      the body
 *     timestamp  when the broker received the message
 *     headers    the message's, as text; then `amqp.exchange`, and `amqp.NAME` for each property
 *
 * Text loses the type of a header, so those that are not plain strings are also in `amqp.fields`, a field table in
 * base64. Any producer of the topic can write these headers: one that is malformed is delivered as an ordinary header,
 * and so is an `amqp.user-id` that the listener has not signed (user-signatures.ts).
 */
import { isUtf8 } from 'node:buffer';
import type { Header, Record as TopicRecord } from '../../main.js';
import { EMPTY } from '../../listener/bytes.js';
import { keyOf, SHORT_STRING_BYTES_MAX, textOf, Writer } from '../format/bytes.js';
import { decodeTable, encodeTable, Field, NO_FIELDS, type Table } from '../format/field-table.js';
import { decodeProperties, encodeProperties, type Properties } from '../format/properties.js';
import { plainField } from '../routing/descriptions.js';
import type { Envelope } from '../routing/envelope.js';

export const FILTER_HEADER = 'x-stream-filter-value';
export const USER_ID = 'amqp.user-id';
export const USER_SIGNATURE = 'amqp.user-signature';

const PREFIX = 'amqp.';
const EXCHANGE = 'amqp.exchange';
const FIELDS = 'amqp.fields';
/** The size limit of a message's headers. They share one frame of at most 128 KiB with the other properties. */
const HEADERS_BYTES_MAX = 124 * 1024;
const VOID = new Field(Buffer.from('V'));

interface Codec {
  encode(value: never): Buffer;
  /** Decodes a value; undefined if the bytes are malformed. */
  decode(bytes: Buffer): unknown;
}

const SHORT: Codec = {
  encode: (value: string) => Buffer.from(value, 'latin1'),
  decode: (bytes) => (bytes.length <= SHORT_STRING_BYTES_MAX ? bytes.toString('latin1') : undefined),
};
const OCTET: Codec = {
  encode: (value: number) => Buffer.from(`${value}`),
  decode: (bytes) => unsigned(bytes, 1)?.[0],
};
const SECONDS: Codec = {
  encode: (value: Buffer) => Buffer.from(`${value.readBigUInt64BE()}`),
  decode: (bytes) => unsigned(bytes, 8),
};

const PROPERTIES: ReadonlyMap<string, readonly [keyof Properties, Codec]> = new Map([
  ['amqp.content-type', ['contentType', SHORT]],
  ['amqp.content-encoding', ['contentEncoding', SHORT]],
  ['amqp.delivery-mode', ['deliveryMode', OCTET]],
  ['amqp.priority', ['priority', OCTET]],
  ['amqp.correlation-id', ['correlationId', SHORT]],
  ['amqp.reply-to', ['replyTo', SHORT]],
  ['amqp.expiration', ['expiration', SHORT]],
  ['amqp.message-id', ['messageId', SHORT]],
  ['amqp.timestamp', ['timestamp', SECONDS]],
  ['amqp.type', ['type', SHORT]],
  [USER_ID, ['userId', SHORT]],
  ['amqp.app-id', ['appId', SHORT]],
  ['amqp.cluster-id', ['clusterId', SHORT]],
]);

export interface StreamRecord {
  readonly key: Buffer | null;
  readonly value: Buffer;
  readonly headers: readonly Header[];
}

/** A record as consumers get it. */
export interface StreamMessage {
  readonly offset: number;
  readonly timestamp: number;
  readonly filterValue: string | undefined;
  readonly envelope: Envelope;
}

/** @param stream the stream's name, as clients know it */
export function toRecord({ exchange, routingKey, properties: bytes, body }: Envelope, stream: string): StreamRecord {
  const properties = decodeProperties(bytes);
  const headers: Header[] = [];
  const exact = new Map<string, Field>();
  for (const [name, field] of properties.headers ?? NO_FIELDS) {
    const key = textOf(name);
    const value = readableValueOf(field);
    const isShown = !name.startsWith(PREFIX) && keyOf(key) === name;
    if (isShown) headers.push({ key, value });
    if (!isShown || field.letter !== 'S' || !isUtf8(value!)) exact.set(name, field);
  }
  headers.push({ key: EXCHANGE, value: Buffer.from(exchange) });
  for (const [key, [name, { encode }]] of PROPERTIES) {
    if (properties[name] !== undefined) headers.push({ key, value: encode(properties[name] as never) });
  }
  if (exact.size > 0) headers.push({ key: FIELDS, value: Buffer.from(encodeTable(exact).toString('base64')) });
  const key = routingKey === impliedKey(exchange, stream) ? null : Buffer.from(routingKey, 'latin1');
  return { key, value: body, headers };
}

/** @param partition undefined if the topic has only one */
export function fromRecord(
  record: TopicRecord,
  stream: string,
  partition: number | undefined,
  isUserGenuine: (record: TopicRecord) => boolean = () => false,
): StreamMessage {
  const { offset, timestamp, key, value } = record;
  const properties: Record<string, unknown> = {};
  const headers = new Map<string, Field>();
  let exchange: string | undefined;
  const hasUser = record.headers.some((header) => header.key === USER_ID) && isUserGenuine(record);
  for (const header of record.headers) {
    if (hasUser && header.key === USER_SIGNATURE) continue;
    const bytes = header.value as Buffer | null;
    const [property, codec] = (hasUser || header.key !== USER_ID ? PROPERTIES.get(header.key) : undefined) ?? [];
    const decoded = bytes && codec?.decode(bytes);
    const exact = bytes && header.key === FIELDS && tableIn(bytes);
    if (decoded !== undefined && decoded !== null) properties[property!] = decoded;
    else if (exact) for (const [name, field] of exact) headers.set(name, field);
    else if (bytes && header.key === EXCHANGE && bytes.length <= SHORT_STRING_BYTES_MAX) exchange = bytes.toString();
    else headers.set(keyOf(header.key), fieldOf(bytes));
  }
  if (exchange === undefined) {
    properties['deliveryMode'] ??= 2;
    if (timestamp >= 0) properties['timestamp'] ??= Field.timestamp(Math.floor(timestamp / 1000)).bytes.subarray(1);
  }
  // Some clients fail on a routing key that is not text.
  const isUnfit = key !== null && (key.length > SHORT_STRING_BYTES_MAX || (exchange === undefined && !isUtf8(key)));
  if (isUnfit) headers.set('x-stream-key', fieldOf(key));
  const filterValue = headers.get(FILTER_HEADER)?.text;
  const omitted = trim(headers);
  if (omitted > 0) headers.set('x-stream-omitted-headers', Field.long(omitted));
  if (partition !== undefined) headers.set('x-stream-partition', Field.long(partition));
  properties['headers'] = headers.set('x-stream-offset', Field.long(offset));
  const envelope: Envelope = {
    exchange: exchange ?? '',
    routingKey: key === null || isUnfit ? impliedKey(exchange ?? '', stream) : key.toString('latin1'),
    annotations: NO_FIELDS,
    properties: encodeProperties(properties),
    body: value ?? EMPTY,
  };
  return { offset, timestamp, filterValue, envelope };
}

function impliedKey(exchange: string, stream: string): string {
  return exchange === '' ? keyOf(stream) : '';
}

function readableValueOf(field: Field): Buffer | null {
  const { letter, bytes } = field;
  if (letter === 'V') return null;
  if (letter === 'S' || letter === 'x') return bytes.subarray(5);
  if (letter === 'l' || letter === 'L') return Buffer.from(`${bytes.readBigInt64BE(1)}`);
  return Buffer.from(JSON.stringify(plainField(field)));
}

function fieldOf(bytes: Buffer | null): Field {
  if (bytes === null) return VOID;
  const letter = isUtf8(bytes) ? 'S' : 'x';
  return new Field(new Writer(5 + bytes.length).int8(letter.charCodeAt(0)).longString(bytes).take());
}

/** Removes headers that AMQP cannot carry, on which a consumer would fail forever. @returns how many were removed */
function trim(headers: Map<string, Field>): number {
  const { size } = headers;
  let room = HEADERS_BYTES_MAX;
  for (const [name, field] of headers) {
    const bytes = 1 + name.length + field.bytes.length;
    if (name.length > SHORT_STRING_BYTES_MAX || bytes > room) headers.delete(name);
    else room -= bytes;
  }
  return size - headers.size;
}

/** Converts decimal text to a big-endian integer of `width` bytes; undefined if it does not fit. */
function unsigned(text: Buffer, width: number): Buffer | undefined {
  const digits = text.toString('latin1', 0, 21);
  if (!/^\d{1,20}$/.test(digits)) return undefined;
  const hex = BigInt(digits).toString(16);
  return hex.length > 2 * width ? undefined : Buffer.from(hex.padStart(2 * width, '0'), 'hex');
}

function tableIn(base64: Buffer): Table | undefined {
  if (base64.length > 2 * HEADERS_BYTES_MAX) return undefined;
  try {
    return decodeTable(Buffer.from(base64.toString('latin1'), 'base64'));
  } catch {
    return undefined;
  }
}
