/** `basic.publish`: checks and routes a message, and stores it or adds it to the channel's transaction. */
import type { Queue } from '../../../queue/main.js';
import { AmqpError, REPLY_CODES } from '../../../exchange/format/errors.js';
import type { Envelope } from '../../../exchange/routing/envelope.js';
import { isStream } from '../../../exchange/routing/queue-declaration.js';
import type { Publication } from '../../../exchange/routing/router.js';
import type { Channel } from './channel.js';
import type { IncomingContent } from './content.js';
import { replyNodeOf } from './direct-replies.js';
import { accept, checkDelay, publishedTo } from '../../../exchange/publish-checks.js';

/** @returns a promise if routing takes long */
export function publish(channel: Channel, content: IncomingContent): void | Promise<void> {
  const { host, transaction, connection } = channel;
  const { exchange: name, mandatory, immediate } = content.method;
  if (immediate) throw new AmqpError('NOT_IMPLEMENTED', 'immediate=true');
  const exchange = publishedTo(host, name);
  if (transaction !== undefined) content.detach();
  const [envelope, properties] = accept(channel, content);
  const { headers } = properties;
  if (headers !== undefined) void connection.allowance.pace(2 * headers.size + (content.properties!.length >> 5));
  checkDelay(exchange, properties);
  const routed = host.router.route([exchange], envelope, properties, connection.allowance.pace, host);
  if (!(routed instanceof Promise)) return dispose(channel, envelope, routed, mandatory);
  return connection.link.pauseUntil(routed).then((found) => dispose(channel, envelope, found, mandatory));
}

function dispose(
  channel: Channel,
  envelope: Envelope,
  publications: readonly Publication[],
  mandatory: boolean,
): void | Promise<void> {
  const isReturned = mandatory && publications.length === 0;
  if (channel.transaction !== undefined) {
    channel.transaction.publish(publications, envelope, isReturned);
    return;
  }
  if (isReturned) sendReturn(channel, envelope);
  const only =
    publications.length === 1 && publications[0]!.queues.length === 1 ? publications[0]!.queues[0] : undefined;
  if (only !== undefined && replyNodeOf(only) !== undefined) return reply(channel, only, envelope, publications);
  store(channel, publications);
}

/**
 * Sends a direct reply. If the requester's node does not accept it, the publisher gets a nack; without confirms the
 * reply is lost, as the requester's connection is.
 */
function reply(
  channel: Channel,
  queue: Queue,
  envelope: Envelope,
  publications: readonly Publication[],
): void | Promise<void> {
  const { confirms, connection } = channel;
  const { replies, link } = connection;
  const taken = replies.send(queue, envelope);
  if (taken === undefined) {
    const earlier = replies.whenSent(queue);
    return earlier === undefined
      ? store(channel, publications)
      : link.pauseUntil(earlier).then(() => store(channel, publications));
  }
  if (confirms !== undefined) {
    const tag = confirms.next();
    channel.track(taken.then((isTaken) => confirms.record(tag, isTaken)));
  }
  if (replies.isThrottled(queue)) void link.pauseUntil(taken);
  else if (channel.host.engine.throttled) connection.waitUntilWritable();
}

export function sendReturn(channel: Channel, envelope: Envelope): void {
  const { exchange, routingKey } = envelope;
  channel.send(
    'basic.return',
    { replyCode: REPLY_CODES.NO_ROUTE, replyText: 'NO_ROUTE', exchange, routingKey },
    envelope,
  );
}

function store(channel: Channel, publications: readonly Publication[]): void {
  const {
    confirms,
    host: { engine, streams },
  } = channel;
  const tag = confirms?.next() ?? 0;
  const write = ({ queues, message }: Publication): Promise<boolean> =>
    queues.some(isStream) ? streams.publish(queues, message) : engine.publish(queues, message, { skipDeleted: true });
  const stored =
    publications.length === 1
      ? write(publications[0]!)
      : Promise.all(publications.map(write)).then((results) => !results.includes(false));
  channel.begin();
  stored.then(
    (isStored) => {
      confirms?.record(tag, isStored);
      channel.end();
    },
    (error: unknown) => {
      // Without confirms, closing the channel is the only way to report the failure to the publisher.
      if (confirms === undefined) channel.fail(error, 'basic.publish');
      else confirms.record(tag, false);
      channel.end();
    },
  );
  channel.connection.allowance.countCopies(publications[0]?.queues.length ?? 0, stored);
  if (engine.throttled) channel.connection.waitUntilWritable();
  else if (streams.throttled && publications[0]?.queues.some(isStream)) channel.connection.waitUntilWritable(streams);
}
