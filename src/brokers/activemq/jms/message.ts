/**
 * A JMS message, and its form in the queue engine, which OpenWire and STOMP share. The body of a text message is plain UTF-8, so
 * other protocols read it as it is. The engine's `header` is stored, so it must stay readable:
 *
 *   u8 kind | u8 destination type | u8 flags | f64 timestamp | f64 expiration | u16 length | destination in UTF-16LE | extras
 *
 * The extras are `Extras` in JSON, or nothing. The length is in code units.
 */
import { isUtf8 } from 'node:buffer';
import type { Message, PropertyValue } from '../../../queue/main.js';
import type { Destination, DestinationType } from './destinations.js';

const PROTOCOL = 'jms';
const DEFAULT_PRIORITY = 4;
export const MAX_PRIORITY = 9;
/** A thousand years, the engine's limit. */
export const MAX_MS = 1000 * 365 * 24 * 60 * 60 * 1000;
const MAX_LONG = 2n ** 63n - 1n;
/** Message kinds and destination types are stored by index, so the order of both lists is fixed. */
const KINDS: readonly MessageKind[] = ['empty', 'text', 'bytes', 'map', 'stream', 'object'];
const TYPES: readonly DestinationType[] = ['queue', 'topic', 'temp-queue', 'temp-topic'];
const Flag = { Persistent: 1, NullBody: 2, Compressed: 4, Unfiltered: 8 };
const At = { Kind: 0, Type: 1, Flags: 2, Timestamp: 3, Expiration: 11, Length: 19, Name: 21 };
const NO_EXTRAS: Extras = {};
const NO_BYTES: Buffer = Buffer.alloc(0);
const NO_PROPERTIES: JmsMessage['properties'] = Object.freeze({});

/** The bodies of map, stream and object messages are in OpenWire's encoding. */
export type MessageKind = 'empty' | 'text' | 'bytes' | 'map' | 'stream' | 'object';

export interface JmsMessage {
  readonly kind: MessageKind;
  /** The message body. Undefined is a null text or object, which differs from an empty one. */
  readonly body: Buffer | undefined;
  readonly destination: Destination;
  /** JMSMessageID. A message from another protocol may have none. */
  readonly id: string | undefined;
  readonly isPersistent: boolean;
  /** The message's priority, from 0 to 9. */
  readonly priority: number;
  /** When the message was sent, in milliseconds since 1970, or 0. */
  readonly timestamp: number;
  /** When the message expires, in milliseconds since 1970; 0 means never. */
  readonly expiration: number;
  /** The message properties. A Java long is a bigint. */
  readonly properties: Readonly<Record<string, PropertyValue>>;
  readonly correlationId?: string | undefined;
  readonly replyTo?: Destination | undefined;
  /** The message's JMSType header. */
  readonly type?: string | undefined;
  readonly group?: string | undefined;
  readonly groupSequence?: number | undefined;
  /** The body's content type. Default: `text/plain` for a text message. */
  readonly contentType?: string | undefined;
  /** The original destination of a dead letter or a virtual topic's message. */
  readonly originalDestination?: Destination | undefined;
  /** OpenWire's encoding, in base64, of the properties that `properties` does not hold exactly, such as a short or a list. */
  readonly encodings?: Readonly<Record<string, string>> | undefined;
  /** The body is deflated. Never set for text and bytes messages. */
  readonly isCompressed?: boolean | undefined;
  /** The message was stored in subscriptions without evaluating their selectors. */
  readonly isUnfiltered?: boolean | undefined;
  /** The sender of a scheduled topic message, whose right is checked again when it is due. */
  readonly sender?: string | undefined;
}

type Extras = Pick<
  JmsMessage,
  'correlationId' | 'replyTo' | 'type' | 'groupSequence' | 'originalDestination' | 'encodings' | 'sender'
>;

/** The producer id and sequence number that identify a resent message. As in ActiveMQ, a pair is never reused. */
export interface Origin {
  readonly producer: string;
  readonly sequence: number;
}

/** @param now the current time by the cluster's clock */
export function toStored(message: JmsMessage, now = message.timestamp, delayMs?: number, origin?: Origin): Message {
  const { kind, body, expiration, properties } = message;
  return {
    body: body ?? NO_BYTES,
    protocol: PROTOCOL,
    header: headerOf(message),
    id: message.id,
    group: message.group,
    contentType: message.contentType ?? (kind === 'text' ? 'text/plain' : undefined),
    correlationId: message.correlationId,
    replyTo: message.replyTo?.type === 'queue' ? message.replyTo.name : undefined,
    priority: message.priority,
    ttlMs: expiration > 0 ? Math.min(Math.max(Math.ceil(expiration - now) - (delayMs ?? 0), 0), MAX_MS) : undefined,
    delayMs,
    properties,
    producer: origin?.producer,
    sequence: origin?.sequence,
    isProducerUnique: origin && true,
  };
}

/**
 * Decodes a stored message. One from another protocol becomes a text message if its content type is `text/*` and it is
 * UTF-8, and otherwise a bytes message.
 * @param queue the message's queue; undefined for a subscription, whose messages keep their topic as destination
 */
export function fromStored(stored: Message, queue: Destination | undefined, storedAt = 0): JmsMessage {
  if (!isJms(stored)) return fromForeign(stored, queue, storedAt);
  const header = stored.header as Buffer;
  const flags = header[At.Flags]!;
  const nameEnd = At.Name + 2 * header.readUInt16BE(At.Length);
  const extras: Extras = nameEnd === header.length ? NO_EXTRAS : JSON.parse(header.toString('utf8', nameEnd));
  const sentTo = (): Destination => ({
    type: TYPES[header[At.Type]!]!,
    name: header.toString('utf16le', At.Name, nameEnd),
  });
  const isVirtual = queue?.type === 'queue' && TYPES[header[At.Type]!] === 'topic';
  return {
    kind: KINDS[header[At.Kind]!]!,
    body: flags & Flag.NullBody ? undefined : stored.body,
    destination: queue ?? sentTo(),
    id: stored.id,
    isPersistent: (flags & Flag.Persistent) !== 0,
    priority: Math.min(stored.priority ?? DEFAULT_PRIORITY, MAX_PRIORITY),
    timestamp: header.readDoubleBE(At.Timestamp),
    expiration: header.readDoubleBE(At.Expiration),
    properties: stored.properties ?? NO_PROPERTIES,
    correlationId: extras.correlationId,
    replyTo: extras.replyTo,
    type: extras.type,
    group: stored.group,
    groupSequence: extras.groupSequence,
    contentType: stored.contentType,
    originalDestination: stored.deadLetterQueue !== undefined || isVirtual ? sentTo() : extras.originalDestination,
    encodings: extras.encodings,
    sender: extras.sender,
    isCompressed: flags & Flag.Compressed ? true : undefined,
    isUnfiltered: flags & Flag.Unfiltered ? true : undefined,
  };
}

function fromForeign(stored: Message, queue: Destination | undefined, storedAt: number): JmsMessage {
  const { body, id, group, contentType, correlationId, replyTo, deadLetterQueue, properties = NO_PROPERTIES } = stored;
  const sentTo: Destination = { type: 'queue', name: deadLetterQueue ?? '' };
  return {
    kind: contentType?.startsWith('text/') && isUtf8(body) ? 'text' : 'bytes',
    body,
    destination: queue ?? sentTo,
    id,
    isPersistent: true,
    priority: Math.min(stored.priority ?? DEFAULT_PRIORITY, MAX_PRIORITY),
    timestamp: storedAt,
    expiration: 0,
    properties,
    correlationId,
    replyTo: replyTo ? { type: 'queue', name: replyTo } : undefined,
    group,
    contentType,
    originalDestination: deadLetterQueue === undefined ? undefined : sentTo,
  };
}

function headerOf(message: JmsMessage): Buffer {
  const { destination, correlationId, replyTo, type, originalDestination, encodings, sender } = message;
  const groupSequence = message.groupSequence || undefined;
  const extras: Extras = { correlationId, replyTo, type, groupSequence, originalDestination, encodings, sender };
  const hasExtras =
    (correlationId ?? replyTo ?? type ?? groupSequence ?? originalDestination ?? encodings ?? sender) !== undefined;
  const json = hasExtras ? JSON.stringify(extras) : '';
  const { name } = destination;
  const nameEnd = At.Name + 2 * name.length;
  const header = Buffer.allocUnsafe(nameEnd + (hasExtras ? Buffer.byteLength(json) : 0));
  header[At.Kind] = KINDS.indexOf(message.kind);
  header[At.Type] = TYPES.indexOf(destination.type);
  header[At.Flags] =
    (message.isPersistent ? Flag.Persistent : 0) |
    (message.body === undefined ? Flag.NullBody : 0) |
    (message.isCompressed ? Flag.Compressed : 0) |
    (message.isUnfiltered ? Flag.Unfiltered : 0);
  header.writeDoubleBE(message.timestamp, At.Timestamp);
  header.writeDoubleBE(message.expiration, At.Expiration);
  header.writeUInt16BE(name.length, At.Length);
  for (let i = 0, at = At.Name; i < name.length; i++) {
    header[at++] = name.charCodeAt(i);
    header[at++] = name.charCodeAt(i) >> 8;
  }
  if (hasExtras) header.write(json, nameEnd);
  return header;
}

export function isJms({ protocol, header }: Message): boolean {
  return protocol === PROTOCOL && header !== undefined;
}

/** Converts a time to a Java long. Long.MAX_VALUE, which clients use for "never", is 2^63 as a number. */
export function longOf(ms: number): bigint {
  return ms < 2 ** 63 ? BigInt(Math.trunc(Math.max(ms, -(2 ** 63)))) : MAX_LONG;
}

/** The approximate memory size of a message. */
export function sizeOf(message: JmsMessage): number {
  const { body, destination, id, replyTo, correlationId, type, group, originalDestination } = message;
  const names = destination.name.length + (replyTo?.name.length ?? 0) + (originalDestination?.name.length ?? 0);
  const texts = (id?.length ?? 0) + (correlationId?.length ?? 0) + (type?.length ?? 0) + (group?.length ?? 0);
  return 384 + (body?.length ?? 0) + names + texts + sizeOfMap(message.properties) + sizeOfMap(message.encodings);
}

/** The CPU cost of encoding a message of this size, in the work steps of `RequestBudget`. */
export function stepsOf({ body }: JmsMessage, bytes: number): number {
  const bodyBytes = body?.length ?? 0;
  return ((bytes - bodyBytes) >> 7) + (bodyBytes >> 10);
}

function sizeOfMap(map: JmsMessage['properties'] | undefined): number {
  let bytes = 0;
  for (const name in map) {
    const value = map[name];
    bytes += 96 + name.length + (typeof value === 'string' ? value.length : 0);
  }
  return bytes;
}
