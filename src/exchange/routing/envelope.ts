/**
 * An AMQP message, and its form in the queue engine. The engine's `header` is stored, so this format must stay readable:
 *
 *     header = exchange:shortstr routingKey:shortstr annotations:table properties
 *
 * The properties are the publisher's bytes, unless the broker had to change one. Annotations are never shown to clients.
 */
import type { Message, PropertyValue } from '../../queue/main.js';
import { keyOf, Reader, SHORT_STRING_BYTES_MAX, textOf, Writer } from '../format/bytes.js';
import { AmqpError } from '../format/errors.js';
import { Field, NO_FIELDS, readTable, type Table, writeTable } from '../format/field-table.js';
import { encodeProperties, type Properties } from '../format/properties.js';
import { unqualify } from './names.js';

const PROTOCOL = 'amqp';
/** The longest TTL: ten years, as in RabbitMQ. */
export const TTL_MS_MAX = 315_360_000_000;

/** One shared writer suffices, since headers are small. */
const headerWriter = new Writer(8192);

export interface Envelope {
  readonly exchange: string;
  readonly routingKey: string;
  /**
   * The broker's own data about the message:
   * - `CC`, `BCC`: further routing keys.
   * - `died`: the `x-death` header was written by the broker, not the publisher.
   * - `copies`: how many copies dead-lettering has made of the message since a client last rejected it.
   * - `rejections`: how often consumers of quorum queues have rejected the message.
   * - `delayed-by`: the exchanges that route the message when its delay ends.
   * - `sender`: the principal whose permission on the exchange is checked again then.
   */
  readonly annotations: Table;
  readonly properties: Buffer;
  readonly body: Buffer;
}

/** @param properties the envelope's properties, decoded */
export function toMessage(envelope: Envelope, properties: Properties, delayMs?: number): Message {
  const { messageId, correlationId, replyTo, contentType, priority, headers } = properties;
  return {
    body: envelope.body,
    protocol: PROTOCOL,
    header: headerOf(envelope),
    id: messageId ? textOf(messageId) : undefined,
    contentType: contentType ? textOf(contentType) : undefined,
    correlationId: correlationId ? textOf(correlationId) : undefined,
    replyTo: replyTo ? textOf(replyTo) : undefined,
    priority,
    ttlMs: ttlOf(properties),
    delayMs,
    properties: headers === undefined || headers.size === 0 ? undefined : scalarsOf(headers),
  };
}

/** Like `toMessage`, but omits the fields that only the engine and other protocols read. */
export function toBareMessage(envelope: Envelope): Message {
  return { body: envelope.body, protocol: PROTOCOL, header: headerOf(envelope) };
}

function headerOf({ exchange, routingKey, annotations, properties }: Envelope): Buffer {
  const writer = headerWriter.shortString(exchange).shortString(routingKey, 'latin1');
  return writeTable(writer, annotations).bytes(properties).take();
}

/** Converts a stored message to its AMQP form. One from another protocol appears as published through the default exchange. */
export function toEnvelope(message: Message, queueName: string): Envelope {
  const { protocol, header, body } = message;
  if (protocol !== PROTOCOL || header === undefined) {
    const properties = encodeProperties(foreignProperties(message));
    return { exchange: '', routingKey: keyOf(unqualify(queueName).name), annotations: NO_FIELDS, properties, body };
  }
  const reader = new Reader(header);
  return {
    exchange: reader.shortString(),
    routingKey: reader.shortString('latin1'),
    annotations: readTable(reader),
    properties: header.subarray(reader.offset),
    body,
  };
}

/** @throws AmqpError PRECONDITION_FAILED */
export function ttlOf({ expiration }: Properties): number | undefined {
  if (expiration === undefined) return undefined;
  if (/^\+?\d+$/.test(expiration) && Number(expiration) <= TTL_MS_MAX) return Number(expiration);
  const detail = `invalid expiration '${textOf(expiration)}': expected milliseconds from 0 to ${TTL_MS_MAX}`;
  throw new AmqpError('PRECONDITION_FAILED', detail);
}

/** The delay in the `x-delay` header, or NaN if it is not a number. */
export function delayOf(headers: Table | undefined): number {
  const delay = headers?.get('x-delay');
  if (delay === undefined || delay.letter === 'V') return 0;
  return Math.trunc(delay.integer ?? delay.float ?? Number(delay.text));
}

/** The strings of an array field, in routing key form. */
export function keysIn(field: Field | undefined): string[] {
  return (field?.items ?? []).filter(({ letter }) => letter === 'S').map(({ bytes }) => bytes.toString('latin1', 5));
}

export function routingKeysOf({ routingKey, annotations }: Envelope): string[] {
  if (annotations.size === 0) return [routingKey];
  return [routingKey, ...keysIn(annotations.get('CC')), ...keysIn(annotations.get('BCC'))];
}

/** A copy of a table with some fields set, or removed if undefined. */
export function changed(table: Table | undefined, changes: Readonly<Record<string, Field | undefined>>): Table {
  const copy = new Map(table);
  for (const [name, field] of Object.entries(changes)) {
    if (field === undefined) copy.delete(name);
    else copy.set(name, field);
  }
  return copy;
}

/** The headers that other protocols and selectors can read. */
function scalarsOf(headers: Table): Record<string, PropertyValue> {
  const scalars: [string, PropertyValue][] = [];
  for (const [name, field] of headers) {
    const value = field.text ?? field.integer ?? field.float ?? field.boolean;
    const isRounded = field.integer !== undefined && !Number.isSafeInteger(value);
    if (value !== undefined) scalars.push([textOf(name), isRounded ? field.bytes.readBigInt64BE(1) : value]);
  }
  return Object.fromEntries(scalars);
}

function foreignProperties({ id, contentType, correlationId, replyTo, priority, properties }: Message): Properties {
  const fits = (text: string): boolean => Buffer.byteLength(text) <= SHORT_STRING_BYTES_MAX;
  const short = (text: string | undefined): string | undefined => (text && fits(text) ? keyOf(text) : undefined);
  const headers = Object.entries(properties ?? {}).filter(([name]) => fits(name));
  return {
    contentType: short(contentType),
    headers: new Map(headers.map(([name, value]) => [keyOf(name), fieldOf(value)])),
    deliveryMode: 2,
    priority: priority || undefined,
    correlationId: short(correlationId),
    replyTo: short(replyTo),
    messageId: short(id),
  };
}

export function fieldOf(value: PropertyValue): Field {
  if (typeof value === 'string') return Field.text(value);
  if (typeof value === 'boolean') return Field.boolean(value);
  return typeof value === 'bigint' || Number.isSafeInteger(value) ? Field.long(value) : Field.double(value);
}
