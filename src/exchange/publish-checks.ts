/** Checks a message and its exchange before routing, whether it was published over AMQP or HTTP. */
import { keyOf, textOf } from './format/bytes.js';
import { AmqpError } from './format/errors.js';
import { NO_FIELDS } from './format/field-table.js';
import { decodeProperties, encodeProperties, type Properties } from './format/properties.js';
import { changed, delayOf, type Envelope, TTL_MS_MAX, ttlOf } from './routing/envelope.js';
import { DELAYED_TYPE, type Exchange } from './routing/exchanges.js';
import { REPLY_TO } from './routing/names.js';
import type { VirtualHost } from './virtual-host.js';

const KEY_HEADERS = ['CC', 'BCC'];

/** @throws AmqpError unless the client may publish to the exchange of this name */
export function publishedTo(host: VirtualHost, name: string): Exchange {
  host.authorize('write', 'exchange', name);
  const exchange = host.exchange(name);
  if (exchange.internal)
    throw new AmqpError('ACCESS_REFUSED', `cannot publish to internal ${host.describe('exchange', name)}`);
  return exchange;
}

/** @throws AmqpError PRECONDITION_FAILED */
export function checkDelay(exchange: Exchange, { headers }: Properties): void {
  if (exchange.type === DELAYED_TYPE && !(delayOf(headers) <= TTL_MS_MAX)) {
    const detail = `invalid x-delay '${headers!.get('x-delay')}': expected milliseconds up to ${TTL_MS_MAX}`;
    throw new AmqpError('PRECONDITION_FAILED', detail);
  }
}

/** Validates a published message and builds its envelope. Properties are re-encoded only to hide `BCC` or fill in a direct reply-to. */
export function accept(
  channel: { readonly host: VirtualHost; readonly consumers: { readonly replyAddress: string | undefined } },
  content: {
    readonly properties: Buffer | undefined;
    readonly body: Buffer;
    readonly method: Pick<Envelope, 'exchange' | 'routingKey'>;
  },
): [Envelope, Properties] {
  const refuse = (detail: string): AmqpError => new AmqpError('PRECONDITION_FAILED', detail);
  const received = decodeProperties(content.properties!);
  const { headers, userId } = received;
  let properties = received;
  if (received.replyTo === REPLY_TO) {
    const replyTo = channel.consumers.replyAddress;
    if (replyTo === undefined) throw refuse('fast reply consumer does not exist');
    properties = { ...properties, replyTo };
  }
  ttlOf(received);
  if (userId !== undefined && userId !== keyOf(channel.host.user) && !channel.host.access.hasTag('impersonator')) {
    throw refuse(`user_id property set to '${textOf(userId)}' but authenticated user was '${channel.host.user}'`);
  }
  let annotations = NO_FIELDS;
  for (const name of KEY_HEADERS) {
    const keys = headers?.get(name);
    if (keys === undefined) continue;
    if (keys.letter !== 'A') throw refuse(`invalid message: header ${name} must be an array, not ${keys.typeName}`);
    annotations = changed(annotations, { [name]: keys });
  }
  if (annotations.has('BCC')) properties = { ...properties, headers: changed(headers, { BCC: undefined }) };
  const { exchange, routingKey } = content.method;
  const bytes = properties === received ? content.properties! : encodeProperties(properties);
  return [{ exchange, routingKey, annotations, properties: bytes, body: content.body }, properties];
}
