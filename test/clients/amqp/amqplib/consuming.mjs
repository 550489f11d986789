/** Prefetch, acknowledgements and the life of a consumer. */
import { declare, drain, fill, subscribe, text, until, untilDepth } from './session.mjs';

const flagged = (message) => `${text(message)}${message.fields.redelivered ? '*' : ''}`;

/** A channel, and a queue with one message for each letter. */
async function filled(session, letters, args = {}) {
  const channel = await session.channel();
  const queue = await declare(channel, session.name('q'), args);
  await fill(channel, queue, ...letters);
  return { channel, queue };
}

/** A scenario that gets messages a to e, settles some, closes the channel, and lists the remaining ones. */
const settling = (settle, left) => async (session) => {
  const { channel, queue } = await filled(session, 'abcde');
  const consumer = await session.channel();
  const messages = await (await subscribe(consumer, queue)).take(5);
  settle(consumer, messages);
  await consumer.close();
  await untilDepth(channel, queue, left);
  return (await drain(channel, queue)).map(flagged);
};

export const consuming = {
  async 'work queue'(session) {
    const { channel, queue } = await filled(session, '');
    const workers = [];
    for (const worker of [await session.channel(), await session.channel()]) {
      await worker.prefetch(1);
      workers.push({ worker, ...(await subscribe(worker, queue)) });
    }
    await fill(channel, queue, ...'abcd');
    const [[held], [first]] = [await workers[0].take(1), await workers[1].take(1)];
    const counts = await channel.checkQueue(queue);
    const done = [];
    for (let message = first; done.length < 2; done.push(text(message))) {
      workers[1].worker.ack(message);
      [message] = await workers[1].take(1);
    }
    return [[text(held), text(first)].sort(), counts, done];
  },

  async 'consumers take turns'(session) {
    const { channel, queue } = await filled(session, '');
    const consumers = [await subscribe(channel, queue), await subscribe(channel, queue)];
    for (const letter of 'abcdef') await fill(channel, queue, letter);
    return (await Promise.all(consumers.map(async ({ take }) => (await take(3)).map(text).join('')))).sort();
  },

  async 'order of 2000 confirmed messages'(session) {
    const bodies = Array.from({ length: 2000 }, (_, i) => `${i}`);
    const { queue } = await filled(session, bodies);
    const messages = await (await subscribe(await session.channel(), queue, { noAck: true })).take(bodies.length);
    return messages.every((message, i) => text(message) === bodies[i] && message.fields.deliveryTag === i + 1);
  },

  'ack out of order': settling((channel, [, b, , d]) => [channel.ack(d), channel.ack(b)], 3),
  'ack multiple': settling((channel, [a, , c]) => [channel.ack(a), channel.ack(c, true)], 2),
  'ack all': settling((channel) => channel.ackAll(), 0),
  'nack multiple without requeue': settling((channel, [, b]) => channel.nack(b, true, false), 3),
  'reject without requeue': settling((channel, [, b]) => channel.reject(b, false), 4),

  async 'a requeued message keeps its place'(session) {
    const { channel, queue } = await filled(session, 'abc');
    const [a, b] = [await channel.get(queue), await channel.get(queue)];
    channel.reject(b, true);
    channel.nack(a);
    await untilDepth(channel, queue, 3);
    return (await drain(channel, queue)).map((message) => [flagged(message), message.properties.headers]);
  },

  async get(session) {
    const { channel, queue } = await filled(session, 'ab');
    const got = [await channel.get(queue), await channel.get(queue, { noAck: true }), await channel.get(queue)];
    return got.map((message) => message.fields ?? message);
  },

  async 'a channel sees its own unconfirmed publishes'(session) {
    const channel = await session.channel({ confirms: false });
    const queue = await declare(channel, session.name('q'));
    for (const body of 'abc') channel.sendToQueue(queue, Buffer.from(body));
    return [text(await channel.get(queue)), await channel.purgeQueue(queue)];
  },

  async 'publishes before a close are kept'(session) {
    const { channel, queue } = await filled(session, '');
    const connection = await session.connect();
    const publisher = await session.channel({ connection, confirms: false });
    for (const body of 'abc') publisher.sendToQueue(queue, Buffer.from(body));
    await publisher.close();
    await connection.close();
    return (await (await subscribe(channel, queue)).take(3)).map(text);
  },

  async recover(session) {
    const { channel, queue } = await filled(session, 'ab');
    const { take } = await subscribe(channel, queue);
    await take(2);
    await channel.recover();
    return (await take(2)).map((message) => [flagged(message), message.fields.deliveryTag]);
  },

  async 'a lost connection requeues'(session) {
    const { channel, queue } = await filled(session, 'ab');
    const connection = await session.connect();
    await (await subscribe(await session.channel({ connection }), queue)).take(2);
    connection.connection.stream.destroy(new Error('cut'));
    return (await (await subscribe(channel, queue)).take(2)).map(flagged);
  },

  async 'a cancelled consumer keeps its deliveries'(session) {
    const { channel, queue } = await filled(session, 'ab');
    const { consumerTag, take } = await subscribe(channel, queue);
    const [a, b] = await take(2);
    await channel.cancel(consumerTag);
    const counts = await channel.checkQueue(queue);
    channel.ack(a);
    channel.nack(b);
    await untilDepth(channel, queue, 1);
    return [/^amq\.ctag-[\w-]{22}$/.test(consumerTag), counts, (await drain(channel, queue)).map(flagged)];
  },

  async 'deleting a queue cancels its consumers'(session) {
    const { channel, queue } = await filled(session, 'ab');
    const consumer = await session.channel();
    await consumer.prefetch(1);
    const { take } = await subscribe(consumer, queue);
    const [held] = await take(1);
    const deleted = await channel.deleteQueue(queue);
    const cancelled = await take(1);
    consumer.ack(held);
    return [deleted, cancelled, await consumer.assertQueue(queue)];
  },

  async 'prefetch applies to each consumer'(session) {
    const { channel, queue } = await filled(session, 'abcdef');
    await channel.prefetch(2);
    for (const _ of [1, 2]) await (await subscribe(channel, queue)).take(2);
    return channel.checkQueue(queue);
  },

  async 'global prefetch is shared, and can be raised'(session) {
    const { channel, queue } = await filled(session, 'abcdef');
    await channel.prefetch(2, true);
    const consumers = [await subscribe(channel, queue), await subscribe(channel, queue)];
    const received = () => consumers[0].waiting.length + consumers[1].waiting.length;
    const counts = [];
    for (const limit of [2, 3]) {
      await channel.prefetch(limit, true);
      await until(() => received() >= limit);
      await channel.checkQueue(queue);
      counts.push(received());
    }
    channel.ackAll();
    await until(() => received() === 6);
    return counts;
  },

  async 'prefetch does not limit a consumer without acknowledgements'(session) {
    const { channel, queue } = await filled(session, 'abc');
    await channel.prefetch(1);
    return (await (await subscribe(channel, queue, { noAck: true })).take(3)).map(text);
  },

  async 'purge spares unacknowledged messages'(session) {
    const { channel, queue } = await filled(session, 'abc');
    const held = await channel.get(queue);
    const purged = await channel.purgeQueue(queue);
    channel.nack(held);
    await untilDepth(channel, queue, 1);
    return purged;
  },

  async 'consumer priority'(session) {
    const { channel, queue } = await filled(session, '');
    await channel.prefetch(2);
    const [low, high] = [
      await subscribe(channel, queue, { priority: -1 }),
      await subscribe(channel, queue, { priority: 5 }),
    ];
    await fill(channel, queue, ...'abc');
    return [(await high.take(2)).map(text), (await low.take(1)).map(text)];
  },

  async 'single active consumer'(session) {
    const { channel, queue } = await filled(session, '', { 'x-single-active-consumer': true });
    const first = await subscribe(channel, queue, { noAck: true });
    const second = await subscribe(await session.channel(), queue, { noAck: true });
    await fill(channel, queue, ...'abc');
    const before = await first.take(3);
    await channel.cancel(first.consumerTag);
    await fill(channel, queue, 'd');
    return [before.map(text), (await second.take(1)).map(text)];
  },

  async 'an idle connection with heartbeats stays open'(session) {
    const channel = await session.channel({ connection: await session.connect({ heartbeat: 2 }) });
    await new Promise((resolve) => setTimeout(resolve, 5000));
    return channel.assertQueue(session.name('q'));
  },
};
