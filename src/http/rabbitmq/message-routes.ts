/** Publishes to an exchange and takes messages from a queue, as `basic.publish` with a confirm and `basic.get` do. */
import { isUtf8 } from 'node:buffer';
import { AmqpError } from '../../exchange/format/errors.js';
import { Field } from '../../exchange/format/field-table.js';
import { keyOf, textOf } from '../../exchange/format/bytes.js';
import { decodeProperties, encodeProperties, type Properties } from '../../exchange/format/properties.js';
import { plainTable } from '../../exchange/routing/descriptions.js';
import { toEnvelope } from '../../exchange/routing/envelope.js';
import { authorizeReader } from '../../exchange/routing/queue-rights.js';
import { isStream } from '../../exchange/routing/queue-declaration.js';
import { accept, checkDelay, publishedTo } from '../../exchange/publish-checks.js';
import { argumentsOf, shortText, tableOf } from '../../declarations/amqp-rules.js';
import { type Given, isBlank } from '../../declarations/given.js';
import type { Delivery } from '../../queue/main.js';
import { Pacer } from '../../concurrency/scheduler.js';
import { HttpError } from '../api/failures.js';
import { integer, oneOf, payload } from '../api/parsers.js';
import { bytesOf } from '../api/payloads.js';
import { fieldsOf, inVhost, type Routes } from './request.js';
import { exchangeName } from './resources.js';

/** A request to get messages returns early when it reaches either of these limits. */
const GET_MAX = { count: 1000, bytes: 32 * 2 ** 20 };
const SETTLEMENTS = {
  ack_requeue_true: 'release',
  reject_requeue_true: 'release',
  ack_requeue_false: 'ack',
  reject_requeue_false: 'reject',
} as const;
const ACK_MODE = oneOf(...(Object.keys(SETTLEMENTS) as (keyof typeof SETTLEMENTS)[]));

const PROPERTIES = {
  content_type: 'contentType',
  content_encoding: 'contentEncoding',
  headers: 'headers',
  delivery_mode: 'deliveryMode',
  priority: 'priority',
  correlation_id: 'correlationId',
  reply_to: 'replyTo',
  expiration: 'expiration',
  message_id: 'messageId',
  timestamp: 'timestamp',
  type: 'type',
  user_id: 'userId',
  app_id: 'appId',
  cluster_id: 'clusterId',
} as const satisfies Record<string, keyof Properties>;
type PropertyName = keyof typeof PROPERTIES;

const publish = inVhost(async (host, { path, body, data }) => {
  const exchange = publishedTo(host, exchangeName(path.name));
  const fields = fieldsOf(body, 'routing_key', 'properties', 'payload', 'payload_encoding');
  const routingKey = keyOf(shortText(body.required('routing_key', fields.routing_key)));
  const encoding = oneOf('string', 'base64')(fields.payload_encoding?.value, 'payload_encoding');
  const given = { encoding: encoding === 'string' ? 'utf8' : encoding, data: fields.payload?.value };
  const [envelope, properties] = accept(
    { host, consumers: { replyAddress: undefined } },
    {
      method: { exchange: exchange.name, routingKey },
      properties: encodeProperties(propertiesOf(fields.properties)),
      body: bytesOf(payload(given, 'payload')),
    },
  );
  checkDelay(exchange, properties);
  const { engine, router } = host;
  const { blocked } = engine;
  if (blocked !== undefined)
    throw new HttpError(503, blocked === host.router.node.memory.alarm ? 'OVERLOADED' : 'DISK_FULL', blocked);
  const pacer = new Pacer(data.node.environment);
  const publications = await router.route([exchange], envelope, properties, (steps) => pacer.pace(steps), host);
  const results = await Promise.all(publications.map(({ queues, message }) => host.streams.publish(queues, message)));
  if (results.includes(false)) throw new AmqpError('PRECONDITION_FAILED', 'a full queue has rejected the message');
  return { routed: publications.length > 0 };
});

export const messageRoutes: Routes = {
  'POST /exchanges/:vhost/:name/publish': publish,
  'POST /exchanges/:vhost//publish': publish,

  'POST /queues/:vhost/:name/get': inVhost(async (host, { path, body, signal }) => {
    host.authorize('read', 'queue', path.name);
    const queue = host.queue(path.name);
    authorizeReader(host, host.engine.topology, queue);
    if (isStream(queue))
      throw new AmqpError('PRECONDITION_FAILED', 'messages cannot be taken from a stream: read its topic');
    const fields = fieldsOf(body, 'count', 'ackmode', 'encoding', 'truncate');
    const count = Math.min(integer(0)(fields.count?.value, 'count'), GET_MAX.count);
    const settlement = SETTLEMENTS[ACK_MODE(fields.ackmode?.value, 'ackmode')];
    const encoding = oneOf('auto', 'base64')(fields.encoding?.value, 'encoding');
    const truncate = fields.truncate && integer(0)(fields.truncate.value, 'truncate');
    const [held, messages]: [Delivery[], object[]] = [[], []];
    try {
      for (let bytes = 0; held.length < count && bytes < GET_MAX.bytes; ) {
        const result = await host.on(queue, host.engine.get(queue, { zeroCopy: true }));
        if (result === undefined) break;
        const { delivery, ready } = result;
        held.push(delivery);
        if (signal.aborted) throw new HttpError(400, 'CONNECTION_LOST', 'the client has gone');
        bytes += delivery.message.body.length + (delivery.message.header?.length ?? 0);
        messages.push({ ...describe(delivery, encoding, truncate), message_count: ready });
      }
    } catch (error) {
      await Promise.all(held.map((delivery) => delivery.requeue()));
      throw error;
    }
    await Promise.all(held.map((delivery) => delivery[settlement]()));
    return messages;
  }),
};

function propertiesOf(given: Given | undefined): Properties {
  if (isBlank(given)) return {};
  const fields = Object.entries(given!.fields(Object.keys(PROPERTIES))) as [PropertyName, Given][];
  return Object.fromEntries(fields.map(([name, field]) => [PROPERTIES[name], propertyOf(name, field)]));
}

function propertyOf(name: PropertyName, given: Given): Properties[keyof Properties] {
  if (name === 'headers') return tableOf(isBlank(given) ? {} : argumentsOf(given));
  if (name === 'delivery_mode' || name === 'priority') return integer(0, 255)(given.value, name);
  if (name === 'timestamp') return Field.timestamp(integer(0)(given.value, name)).bytes.subarray(1);
  return keyOf(shortText(given));
}

function describe({ message, queue, redeliveries }: Delivery, encoding: 'auto' | 'base64', truncate?: number): object {
  const { exchange, routingKey, properties, body } = toEnvelope(message, queue.name);
  const decoded = decodeProperties(properties);
  const plain = (value: Properties[keyof Properties]): unknown => {
    if (typeof value !== 'object') return typeof value === 'string' ? textOf(value) : value;
    return Buffer.isBuffer(value) ? Number(value.readBigUInt64BE()) : plainTable(value);
  };
  const shown = body.subarray(0, truncate);
  const isText = encoding === 'auto' && isUtf8(shown);
  return {
    payload_bytes: body.length,
    redelivered: redeliveries > 0,
    exchange,
    routing_key: textOf(routingKey),
    properties: Object.fromEntries(Object.entries(PROPERTIES).map(([name, key]) => [name, plain(decoded[key])])),
    payload: shown.toString(isText ? 'utf8' : 'base64'),
    payload_encoding: isText ? 'string' : 'base64',
  };
}
