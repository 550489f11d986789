/**
 * OpenWire's messages as JMS messages, and back.
 *
 *   text    i32 length | modified UTF-8, deflated as a whole if compressed
 *   bytes   the bytes; if compressed, i32 length | deflated bytes
 *
 * Both are stored inflated, for other protocols to read. The other kinds stay as they came.
 */
import { inflateSync } from 'node:zlib';
import { MAX_BODY_BYTES } from '../../../queue/main.js';
import type { Dispatch } from '../jms/consumer.js';
import { splitOptions } from '../jms/consumer-options.js';
import { type Destination, partsOf } from '../jms/destinations.js';
import { hasCode, JmsError, unsupported } from '../jms/errors.js';
import type { Ids } from '../jms/ids.js';
import { type JmsMessage, MAX_PRIORITY, type MessageKind } from '../jms/message.js';
import type { Draft, MessageName, Structure } from './commands.js';
import { DataReader, malformed, modifiedToUtf8, utf8ToModified } from './data.js';
import { decodeProperties, encodeProperties } from './properties.js';

const NAMES = {
  empty: 'Message',
  text: 'TextMessage',
  bytes: 'BytesMessage',
  map: 'MapMessage',
  stream: 'StreamMessage',
  object: 'ObjectMessage',
} as const satisfies Record<MessageKind, MessageName>;
const KINDS = new Map<string, MessageKind>(Object.entries(NAMES).map(([kind, name]) => [name, kind as MessageKind]));
/** A message id in Java's form: connection, session, producer and sequence. */
const JAVA_ID = /^(.+):(0|-?[1-9]\d{0,14}):(0|-?[1-9]\d{0,14}):(0|[1-9]\d{0,14})$/s;

/** Matches destination names that the Java client may read as options or a list, or refuse as blank. */
const ODD_NAME = /[?,]|^[\0- ]*$/;
const UNREADABLE_NAME = /\?|^[\0- ]*$|:\/\/[\0- ]*(?:,|$)/;

/** From this size on, consumers of the same text message share one encoded copy. */
const SHARED_TEXT_BYTES = 256 * 1024;
/** The last encoded text for each source buffer, kept while a connection is sending it. */
const encodedTexts = new WeakMap<ArrayBufferLike, { readonly range: string; readonly content: WeakRef<Buffer> }>();

type Outgoing = Pick<Dispatch, 'sequence' | 'redeliveries'> & { readonly message: JmsMessage };

export type MessageId = Draft<'MessageId'>;

/** @throws JmsError */
export function toJms(wire: Structure<MessageName>): JmsMessage {
  const kind = KINDS.get(wire.type);
  if (kind === undefined) throw new JmsError('MessageFormat', 'blob messages are not supported');
  if (wire.targetConsumerId !== undefined) throw unsupported('targetConsumerId', 'MessageFormat');
  if (wire.dataStructure !== undefined) throw unsupported('sending an advisory message', 'MessageFormat');
  try {
    const { properties, encodings } = decodeProperties(wire.properties);
    return {
      kind,
      body: wire.content && bodyOf(kind, wire.content, wire.compressed),
      destination: destinationIn(wire.destination),
      id: wire.messageId && textOf(wire.messageId),
      isPersistent: wire.persistent,
      priority: Math.min(Math.max(wire.priority, 0), MAX_PRIORITY),
      timestamp: wire.timestamp,
      expiration: Math.max(wire.expiration, 0),
      properties: wire.userId === undefined ? properties : { ...properties, JMSXUserID: wire.userId },
      correlationId: wire.correlationId,
      replyTo: wire.replyTo && checkedIn(wire.replyTo),
      originalDestination: wire.originalDestination && checkedIn(wire.originalDestination),
      type: wire.jmsType,
      group: wire.groupId || undefined,
      groupSequence: wire.groupSequence,
      encodings,
      isCompressed: wire.compressed && kind !== 'text' && kind !== 'bytes',
    };
  } catch (error) {
    throw hasCode(error, 'PROTOCOL_ERROR') ? new JmsError('MessageFormat', error.message) : error;
  }
}

/**
 * Chooses the redelivery counter to send. The Java client overwrites the message's counter with the dispatch's, so one number must serve
 * both for JMSRedelivered and as the count of failed attempts. After an interrupted delivery it must be at least 1, although no attempt has
 * failed. A transacted session that allows no retry would then dead-letter the message unseen. To prevent that, the message gets the
 * property `redeliveryDelay`, as from ActiveMQ's redelivery plugin, which makes the client skip its check of the retry limit.
 */
export function outgoingOf({ sequence, redeliveries, failures }: Dispatch, message: JmsMessage): Outgoing {
  if (failures > 0 || redeliveries === 0) return { sequence, redeliveries: failures, message };
  const properties = { redeliveryDelay: 0n, ...message.properties };
  return { sequence, redeliveries: 1, message: { ...message, properties } };
}

export function toWire(dispatch: Outgoing, ids: Ids): Draft<MessageName> {
  const { message, redeliveries } = dispatch;
  const { kind, body } = message;
  const messageId = idOf(dispatch, ids);
  return {
    type: NAMES[kind],
    producerId: messageId.producerId,
    destination: readable(message.destination),
    originalDestination: message.originalDestination && readable(message.originalDestination),
    messageId,
    groupId: message.group,
    groupSequence: message.groupSequence,
    correlationId: message.correlationId,
    persistent: message.isPersistent,
    expiration: message.expiration,
    priority: message.priority,
    replyTo: message.replyTo && readable(message.replyTo),
    timestamp: message.timestamp,
    jmsType: message.type,
    content: kind === 'text' && body !== undefined ? textContentOf(body) : body,
    properties: encodeProperties(message),
    compressed: message.isCompressed,
    redeliveryCounter: redeliveries,
  };
}

/**
 * Whether a message id from the client refers to this dispatch. After a failover, the id may be from an earlier dispatch of the same
 * message.
 */
export function isNamedBy(dispatch: Dispatch, id: Structure<'MessageId'>, ids: Ids): boolean {
  if (id.producerId?.connectionId === ids.producer) return id.brokerSequenceId === dispatch.sequence;
  return id.textView === undefined && textOf(id) === dispatch.id;
}

/** @throws JmsError InvalidDestination */
export function destinationIn(wire: Structure<Destination['type']> | undefined): Destination {
  if (wire?.name === undefined) throw new JmsError('InvalidDestination', 'the destination is missing');
  return wire.name.includes('?') ? { type: wire.type, name: splitOptions(wire.name)[0] } : (wire as Destination);
}

/** Validates a destination that is stored with a message but not used for routing. */
function checkedIn(wire: Structure<Destination['type']>): Destination {
  const destination = destinationIn(wire);
  partsOf(destination);
  return destination;
}

/** Escapes a destination name that would make the Java client disconnect. Other protocols and earlier releases can store such names. */
function readable(destination: Destination): Destination {
  const { type, name } = destination;
  if (!ODD_NAME.test(name) || !UNREADABLE_NAME.test(name)) return destination;
  const escaped = name.replace(/[^!-\uffff]|[?,:]/g, (each) => `%${Buffer.from(each).toString('hex').toUpperCase()}`);
  return { type, name: escaped || '%20' };
}

export function keyOf(id: Structure<'ProducerId' | 'ConsumerId'> | undefined): string {
  return `${id?.connectionId}:${id?.sessionId}:${id?.value}`;
}

/** An id for a message of the broker's own, or one whose id is not in Java's form. */
export function brokerMessageId(ids: Ids, sequence: number, textView?: string): MessageId {
  const producerId = { type: 'ProducerId', connectionId: ids.producer, sessionId: 0, value: 0 } as const;
  const producerSequenceId = sequence - ids.firstSequence;
  return { type: 'MessageId', textView, producerId, producerSequenceId, brokerSequenceId: sequence };
}

function textOf({ textView, producerId, producerSequenceId }: Structure<'MessageId'>): string {
  return textView ?? `${keyOf(producerId)}:${producerSequenceId}`;
}

function idOf({ message: { id }, sequence }: Outgoing, ids: Ids): MessageId {
  const parts = JAVA_ID.exec(id ?? '');
  if (parts === null) return brokerMessageId(ids, sequence, id);
  return {
    type: 'MessageId',
    producerId: { type: 'ProducerId', connectionId: parts[1], sessionId: Number(parts[2]), value: Number(parts[3]) },
    producerSequenceId: Number(parts[4]),
    brokerSequenceId: sequence,
  };
}

function bodyOf(kind: MessageKind, content: Buffer, isCompressed: boolean): Buffer | undefined {
  if (kind === 'bytes' && isCompressed) {
    const length = new DataReader(content).int32();
    return new DataReader(inflate(content.subarray(4))).view(checkedLength(length, MAX_BODY_BYTES));
  }
  if (kind !== 'text') return content;
  const reader = new DataReader(isCompressed ? inflate(content) : content);
  const length = reader.int32();
  return length === -1 ? undefined : modifiedToUtf8(reader.view(checkedLength(length, 1.5 * MAX_BODY_BYTES)));
}

/** Checks a body's length before the slow conversion. Java's encoding is up to half as long again as UTF-8. */
function checkedLength(length: number, limit: number): number {
  if (length <= limit) return length;
  throw new JmsError('MessageFormat', `the body of a message has ${length} bytes; the limit is ${MAX_BODY_BYTES}`);
}

/** Inflates a body. The limit is doubled because the Java client deflates its whole buffer, up to twice the body. */
function inflate(bytes: Buffer): Buffer {
  try {
    return inflateSync(bytes, { maxOutputLength: 2 * MAX_BODY_BYTES });
  } catch {
    throw malformed(`a compressed body is damaged, or inflates to more than ${MAX_BODY_BYTES} bytes`);
  }
}

function textContentOf(body: Buffer): Buffer {
  if (body.length < SHARED_TEXT_BYTES) return sized(utf8ToModified(body));
  const [known, range] = [encodedTexts.get(body.buffer), `${body.byteOffset} ${body.length}`];
  const content = (known?.range === range && known.content.deref()) || sized(utf8ToModified(body));
  encodedTexts.set(body.buffer, { range, content: new WeakRef(content) });
  return content;
}

function sized(bytes: Buffer): Buffer {
  const content = Buffer.allocUnsafe(4 + bytes.length);
  content.set(bytes, content.writeInt32BE(bytes.length));
  return content;
}
