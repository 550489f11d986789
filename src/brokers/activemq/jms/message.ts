/**
 * A JMS message, and its form in the queue engine, which OpenWire and STOMP share. The body of a text message is plain UTF-8, so
 * other protocols read it as it is. The engine's `header` is a `Header` in JSON; it is stored, so it must stay readable.
 */
import { isUtf8 } from 'node:buffer';
import { type Message, type PropertyValue, parseSelector } from '../../../queue/main.js';
import type { Destination } from './destinations.js';
import { hasCode, JmsError } from './errors.js';

const PROTOCOL = 'jms';
const DEFAULT_PRIORITY = 4;
export const MAX_PRIORITY = 9;
/** A thousand years, the engine's limit. */
export const MAX_MS = 1000 * 365 * 24 * 60 * 60 * 1000;
const CONVERT_STRINGS = 'convert_string_expressions:';
const NO_BYTES: Buffer = Buffer.alloc(0);
const NO_PROPERTIES: JmsMessage['properties'] = Object.freeze({});

/** The bodies of map, stream and object messages are in OpenWire's encoding. */
export type MessageKind = 'empty' | 'text' | 'bytes' | 'map' | 'stream' | 'object';

export interface JmsMessage {
  readonly kind: MessageKind;
  /** Undefined differs from empty: it is a null text or object. */
  readonly body: Buffer | undefined;
  readonly destination: Destination;
  /** JMSMessageID. A message from another protocol may have none. */
  readonly id: string | undefined;
  readonly isPersistent: boolean;
  /** 0 to 9. */
  readonly priority: number;
  /** Milliseconds since 1970, or 0. */
  readonly timestamp: number;
  /** Milliseconds since 1970; 0: never. */
  readonly expiration: number;
  /** A Java long is a bigint. */
  readonly properties: Readonly<Record<string, PropertyValue>>;
  readonly correlationId?: string | undefined;
  readonly replyTo?: Destination | undefined;
  /** JMSType. */
  readonly type?: string | undefined;
  readonly group?: string | undefined;
  readonly groupSequence?: number | undefined;
  /** Default: `text/plain` for a text message. */
  readonly contentType?: string | undefined;
  /** Of a dead letter: where it was sent. */
  readonly originalDestination?: Destination | undefined;
  /** OpenWire's encoding, in base64, of the properties that `properties` does not hold exactly, such as a short or a list. */
  readonly encodings?: Readonly<Record<string, string>> | undefined;
  /** The body is deflated. Never set for text and bytes messages. */
  readonly isCompressed?: boolean | undefined;
}

type Header = Omit<JmsMessage, 'body' | 'id' | 'priority' | 'properties' | 'group' | 'contentType'> & {
  readonly isNull?: true | undefined;
};

export type MessageFilter = (message: JmsMessage) => boolean;

/** The producer of a message that may be sent twice, and its number there. */
export interface Origin {
  readonly producer: string;
  readonly sequence: number;
}

export function toStored(message: JmsMessage, delayMs?: number, origin?: Origin): Message {
  const { kind, body, expiration, properties } = message;
  const header: Header = {
    kind,
    destination: message.destination,
    isPersistent: message.isPersistent,
    timestamp: message.timestamp,
    expiration,
    isNull: body === undefined || undefined,
    correlationId: message.correlationId,
    replyTo: message.replyTo,
    type: message.type,
    groupSequence: message.groupSequence || undefined,
    originalDestination: message.originalDestination,
    encodings: message.encodings,
    isCompressed: message.isCompressed || undefined,
  };
  return {
    body: body ?? NO_BYTES,
    protocol: PROTOCOL,
    header: Buffer.from(JSON.stringify(header)),
    id: message.id,
    group: message.group,
    contentType: message.contentType ?? (kind === 'text' ? 'text/plain' : undefined),
    correlationId: message.correlationId,
    replyTo: message.replyTo?.type === 'queue' ? message.replyTo.name : undefined,
    priority: message.priority,
    ttlMs: expiration > 0 ? Math.min(Math.max(expiration - Date.now() - (delayMs ?? 0), 0), MAX_MS) : undefined,
    delayMs,
    properties,
    ...origin,
  };
}

/**
 * A message of another protocol becomes a text message if its content type is `text/*` and it is UTF-8, and else a bytes message.
 * @param queue the queue that it is in; undefined in a subscription, where it keeps its topic
 */
export function fromStored(stored: Message, queue: Destination | undefined, storedAt = 0): JmsMessage {
  const { body, id, group, contentType, properties = NO_PROPERTIES } = stored;
  const header: Header = isJms(stored)
    ? JSON.parse(stored.header!.toString())
    : {
        kind: contentType?.startsWith('text/') && isUtf8(body) ? 'text' : 'bytes',
        destination: { type: 'queue', name: stored.deadLetterQueue ?? '' },
        isPersistent: true,
        timestamp: storedAt,
        expiration: 0,
        correlationId: stored.correlationId,
        replyTo: stored.replyTo ? { type: 'queue', name: stored.replyTo } : undefined,
      };
  return {
    kind: header.kind,
    body: header.isNull ? undefined : body,
    destination: queue ?? header.destination,
    id,
    isPersistent: header.isPersistent,
    priority: Math.min(stored.priority ?? DEFAULT_PRIORITY, MAX_PRIORITY),
    timestamp: header.timestamp,
    expiration: header.expiration,
    properties,
    correlationId: header.correlationId,
    replyTo: header.replyTo,
    type: header.type,
    group,
    groupSequence: header.groupSequence,
    contentType,
    originalDestination: stored.deadLetterQueue === undefined ? header.originalDestination : header.destination,
    encodings: header.encodings,
    isCompressed: header.isCompressed,
  };
}

export function isJms({ protocol, header }: Message): boolean {
  return protocol === PROTOCOL && header !== undefined;
}

/**
 * With the prefix `convert_string_expressions:`, strings are compared as numbers and booleans.
 * @returns undefined for a blank selector; @throws JmsError InvalidSelector
 */
export function filterOf(selector: string | undefined): MessageFilter | undefined {
  if (selector === undefined || selector.trim() === '') return undefined;
  const converts = selector.startsWith(CONVERT_STRINGS);
  try {
    const test = parseSelector(selector.slice(converts ? CONVERT_STRINGS.length : 0), converts ? 'jms-strings' : 'jms');
    return (message) => test((name) => fieldOf(message, name));
  } catch (error) {
    throw hasCode(error, 'INVALID_ARGUMENT') ? new JmsError('InvalidSelector', error.message) : error;
  }
}

function fieldOf(message: JmsMessage, name: string): PropertyValue | undefined {
  switch (name) {
    case 'JMSMessageID':
      return message.id;
    case 'JMSCorrelationID':
      return message.correlationId;
    case 'JMSType':
      return message.type;
    case 'JMSPriority':
      return message.priority;
    case 'JMSDeliveryMode':
      return message.isPersistent ? 'PERSISTENT' : 'NON_PERSISTENT';
    case 'JMSTimestamp':
      return BigInt(message.timestamp);
    case 'JMSExpiration':
      return BigInt(message.expiration);
    case 'JMSXGroupID':
      return message.group;
    case 'JMSXGroupSeq':
      return message.groupSequence ?? 0;
    default:
      return Object.hasOwn(message.properties, name) ? message.properties[name] : undefined;
  }
}
