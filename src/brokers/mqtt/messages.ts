/**
 * An application message, and its two stored forms.
 *
 * Wills and retained messages are PUBLISH packets of MQTT 5. In queues it is an AMQP message, mapped as RabbitMQ does it, with
 * two annotations: `mqtt-client` is the publisher's client id, and `mqtt-head` is the packet without its payload, if it has the
 * retain flag or properties.
 */
import type { IPublishPacket } from 'mqtt-packet';
import type { AmqpFields, AmqpMessage } from '../../exchange/exchange-access.js';
import { type Decoded, decode, encode, lengthened, Reason, MqttError, type UserProperty } from './packets.js';
import { isPlainText, isTopic, MAX_TOPIC_BYTES, routingKeyOf, topicOf } from './topics.js';

const REPLY_HEADER = 'x-reply-to-topic';
const CORRELATION_HEADER = 'x-correlation-id';
const MAX_STRING_BYTES = 65_535;
/** Properties become an AMQP content header, which is one frame of at most 128 KiB. */
const MAX_PROPERTY_BYTES = 100 * 1024;
const COPY_BYTES = 32 * 1024;
const EMPTY = Buffer.alloc(0);

/** The properties that are forwarded to subscribers. */
export interface MessageProperties {
  readonly payloadFormatIndicator?: boolean | undefined;
  readonly messageExpiryInterval?: number | undefined;
  readonly contentType?: string | undefined;
  readonly responseTopic?: string | undefined;
  readonly correlationData?: Buffer | undefined;
}

export interface MqttMessage {
  readonly topic: string;
  readonly payload: Buffer;
  readonly qos: 0 | 1;
  readonly retain: boolean;
  readonly properties: MessageProperties;
  readonly userProperties: readonly UserProperty[];
}

/** How a message is sent to one subscriber. */
export interface Sending {
  readonly qos: 0 | 1;
  readonly retain: boolean;
  readonly dup?: boolean;
  readonly subscriptionIds?: number[];
  /** How long the message has been stored. */
  readonly ageMs?: number;
}

type Published = Pick<IPublishPacket, 'topic' | 'payload'> & {
  readonly qos?: number;
  readonly retain?: boolean;
  readonly properties?: MessageProperties;
};

/** The message of a PUBLISH or a will. @throws MqttError */
export function messageOf(published: Published, userProperties: readonly UserProperty[]): MqttMessage {
  const { topic, payload, qos, retain = false } = published;
  const { payloadFormatIndicator, messageExpiryInterval, contentType, responseTopic, correlationData } =
    published.properties ?? {};
  for (const name of [topic, responseTopic ?? topic]) {
    if (isTopic(name)) continue;
    const expected = `1 to ${MAX_TOPIC_BYTES} bytes without +, # and control characters`;
    throw new MqttError(
      Reason.invalidTopic,
      `invalid topic ${JSON.stringify(name.slice(0, 100))}: expected ${expected}`,
    );
  }
  let bytes = correlationData?.length ?? 0;
  for (const text of [contentType ?? '', ...userProperties.flat()]) {
    if (!isPlainText(text)) throw new MqttError(Reason.malformedPacket, 'a property contains a control character');
    bytes += Buffer.byteLength(text);
  }
  if (bytes > MAX_PROPERTY_BYTES)
    throw new MqttError(Reason.packetTooLarge, `the properties exceed ${MAX_PROPERTY_BYTES} bytes`, 'FRAME_TOO_LARGE');
  const properties = { payloadFormatIndicator, messageExpiryInterval, contentType, responseTopic, correlationData };
  return { topic, payload: payload as Buffer, qos: qos ? 1 : 0, retain, properties, userProperties };
}

function encodePublish(message: MqttMessage, sending: Sending, version: number, messageId = 1): Buffer {
  const { topic, payload, userProperties } = message;
  const { qos, retain, dup = false, subscriptionIds, ageMs = 0 } = sending;
  const expiry = message.properties.messageExpiryInterval;
  const properties = version === 5 && {
    ...message.properties,
    messageExpiryInterval: expiry && Math.max(0, expiry - Math.floor(Math.max(0, ageMs) / 1000)),
    subscriptionIdentifier: subscriptionIds?.length ? subscriptionIds : undefined,
    userProperties: userProperties.length > 0 ? userProperties.map(([name, value]) => ({ [name]: value })) : undefined,
  };
  // The codec takes a list of user properties, though its types do not say so.
  return encode(
    { cmd: 'publish', topic, payload, qos, retain, dup, messageId, properties: properties as object },
    version,
  );
}

/** Like `encodePublish`, but a large payload is not copied. */
export function publishParts(message: MqttMessage, sending: Sending, version: number, messageId: number): Buffer[] {
  const { payload } = message;
  if (payload.length < COPY_BYTES) return [encodePublish(message, sending, version, messageId)];
  const head = encodePublish({ ...message, payload: EMPTY }, sending, version, messageId);
  return [lengthened(head, payload.length), payload];
}

export function pack(message: MqttMessage): Buffer {
  return encodePublish(message, message, 5);
}

export function unpack(bytes: Uint8Array): MqttMessage {
  const packet = decode(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length), 5) as Decoded & IPublishPacket;
  return messageOf(packet, packet.userProperties);
}

/** A message as AMQP's clients see it. Only a queue needs its annotations, so they are built when they are read. */
export class AmqpForm implements AmqpMessage {
  readonly routingKey: string;
  readonly body: Buffer;
  readonly isPersistent: boolean;
  readonly contentType: string | undefined;
  readonly correlationId: Buffer | undefined;
  readonly ttlMs: number | undefined;
  readonly headers: AmqpFields;
  readonly #message: MqttMessage;
  readonly #clientId: string;

  constructor(message: MqttMessage, clientId: string) {
    const { contentType, correlationData, messageExpiryInterval } = message.properties;
    this.routingKey = routingKeyOf(message.topic);
    this.body = message.payload;
    this.isPersistent = message.qos === 1;
    this.contentType = contentType;
    this.correlationId = correlationData;
    this.ttlMs = messageExpiryInterval && 1000 * messageExpiryInterval;
    this.headers = headersOf(message);
    this.#message = message;
    this.#clientId = clientId;
  }

  get annotations(): AmqpMessage['annotations'] {
    const { retain, properties, userProperties } = this.#message;
    const hasHead = retain || userProperties.length > 0 || Object.values(properties).some((each) => each !== undefined);
    return {
      'mqtt-client': Buffer.from(this.#clientId),
      ...(hasHead && { 'mqtt-head': pack({ ...this.#message, payload: EMPTY }) }),
    };
  }
}

function headersOf({ properties: { responseTopic, correlationData }, userProperties }: MqttMessage): AmqpFields {
  // If a user property's name is repeated, its first value becomes the header.
  const headers: Record<string, string | Buffer> = Object.fromEntries(userProperties.toReversed());
  if (responseTopic !== undefined) headers[REPLY_HEADER] = routingKeyOf(responseTopic);
  if (correlationData !== undefined && correlationData.length > 255) headers[CORRELATION_HEADER] = correlationData;
  return headers;
}

export function publisherOf({ annotations }: AmqpMessage): string | undefined {
  return annotations['mqtt-client']?.toString();
}

/** @returns undefined if no MQTT topic corresponds to the message's routing key */
export function fromAmqp(message: AmqpMessage): MqttMessage | undefined {
  const { body: payload, ttlMs, contentType, correlationId, annotations } = message;
  // Dead-lettering may have changed the routing key and the expiry, so they come from the AMQP message.
  const topic = topicOf(message.routingKey);
  const messageExpiryInterval = ttlMs && Math.floor(ttlMs / 1000);
  if (!isTopic(topic)) return undefined;
  if (annotations['mqtt-head'] !== undefined) {
    const head = unpack(annotations['mqtt-head']);
    return { ...head, topic, payload, properties: { ...head.properties, messageExpiryInterval } };
  }
  const texts = Object.entries(message.headers).map(([name, value]): UserProperty => [name, String(value)]);
  const headers = new Map(texts.filter((pair) => pair.every(isString)));
  const [replyKey = '', correlation] = [headers.get(REPLY_HEADER), headers.get(CORRELATION_HEADER)];
  headers.delete(REPLY_HEADER);
  if (correlationId === undefined) headers.delete(CORRELATION_HEADER);
  const properties = {
    messageExpiryInterval,
    contentType: contentType !== undefined && isString(contentType) ? contentType : undefined,
    responseTopic: isTopic(topicOf(replyKey)) ? topicOf(replyKey) : undefined,
    correlationData: correlationId ?? (correlation === undefined ? undefined : Buffer.from(correlation)),
  };
  return { topic, payload, qos: message.isPersistent ? 1 : 0, retain: false, properties, userProperties: [...headers] };
}

function isString(text: string): boolean {
  return isPlainText(text) && Buffer.byteLength(text) <= MAX_STRING_BYTES;
}
