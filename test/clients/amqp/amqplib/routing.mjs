/** Exchanges, bindings, and what reaches a queue. */
import { createHash } from 'node:crypto';
import { declare, drain, fill, publish, subscribe, text, until } from './session.mjs';

/** Binds one queue for each `[key, arguments]`, publishes each `[key, headers]`, and lists the messages of each queue. */
async function route(session, type, bindings, messages) {
  const channel = await session.channel();
  const { exchange } = await channel.assertExchange(session.name('x'), type);
  const queues = [];
  for (const [i, [key, args]] of bindings.entries()) {
    queues.push(await declare(channel, session.name(i)));
    await channel.bindQueue(queues[i], exchange, key, args);
  }
  const publisher = await session.channel();
  await Promise.all(messages.map(([key, headers], i) => publish(publisher, exchange, key, `${i}`, { headers })));
  const received = [];
  for (const queue of queues) received.push((await drain(channel, queue)).map(text).join(' '));
  return received;
}

const keys = (...all) => all.map((key) => [key]);
const typed = (type, value) => ({ '!': type, value });

async function exists(session, check) {
  const channel = await session.channel();
  return check(channel).then(
    () => true,
    () => false,
  );
}

async function rpc(session, replyQueueOf) {
  const server = await session.channel();
  const queue = await declare(server, session.name('rpc'));
  await server.consume(queue, (request) => {
    const { replyTo, correlationId } = request.properties;
    server.sendToQueue(replyTo, Buffer.from(`${Number(text(request)) ** 2}`), { correlationId });
    server.ack(request);
  });
  const client = await session.channel();
  const replyTo = await replyQueueOf(client);
  const replies = await subscribe(client, replyTo, { noAck: true });
  for (const n of ['2', '3']) client.sendToQueue(queue, Buffer.from(n), { replyTo, correlationId: `call-${n}` });
  return (await replies.take(2)).map((reply) => `${reply.properties.correlationId}=${text(reply)}`);
}

export const routing = {
  async 'hello world'(session) {
    const channel = await session.channel();
    const declared = await channel.assertQueue(session.name('q'), { durable: false });
    const confirms = await fill(channel, declared.queue, 'hello');
    const [message] = await (await subscribe(await session.channel(), declared.queue, { consumerTag: 't' })).take(1);
    return [declared, confirms, message.fields, text(message)];
  },

  async 'publish and subscribe'(session) {
    const publisher = await session.channel();
    const { exchange } = await publisher.assertExchange(session.name('logs'), 'fanout', { durable: false });
    const subscribers = [];
    for (const channel of [await session.channel(), await session.channel()]) {
      const queue = await declare(channel, '', {}, { exclusive: true });
      await channel.bindQueue(queue, exchange, '');
      subscribers.push([/^amq\.gen-[\w-]{22}$/.test(queue), await subscribe(channel, queue, { noAck: true })]);
    }
    for (const body of 'abc') await publish(publisher, exchange, 'ignored', body);
    return Promise.all(subscribers.map(async ([isNamed, { take }]) => [isNamed, (await take(3)).map(text)]));
  },

  direct: (session) => route(session, 'direct', keys('a', 'a', '', 'é', '*'), keys('a', 'A', '', 'é', '*', 'a.b')),

  topic: (session) =>
    route(
      session,
      'topic',
      keys('#', '*', '', 'a.*', 'a.#', '#.c', '*.*', 'a.#.c', '#.#', 'a..c', '#.*', '*.#.*', 'a*', '#.b.#', 'a.'),
      keys('', 'a', 'a.b', 'a.c', 'a.b.c', 'a..c', '.', 'a.', 'a*', '*', '#', 'b.b.b.c', 'a.#'),
    ),

  headers: (session) =>
    route(
      session,
      'headers',
      [
        { a: 1, b: 'x' },
        { 'x-match': 'any', a: 1, b: 'x' },
        {},
        { 'x-match': 'any' },
        { a: null },
        { 'x-k': 1 },
        { 'x-match': 'all-with-x', 'x-k': 1 },
        { 'x-match': 'any-with-x', 'x-k': 1, b: 'x' },
        { a: true },
      ].map((args) => ['', args]),
      [
        { a: 1, b: 'x' },
        { a: typed('long', 1) },
        { a: '1' },
        {},
        { 'x-k': 1 },
        { a: typed('double', 1) },
        { a: true },
      ].map((headers) => ['', headers]),
    ),

  'rpc with a reply queue': (session) => rpc(session, (channel) => declare(channel, '', {}, { exclusive: true })),
  'rpc with direct reply-to': (session) =>
    rpc(session, async (channel) => (await channel.checkQueue('amq.rabbitmq.reply-to')).queue),

  async 'predeclared exchanges'(session) {
    const names = ['amq.direct', 'amq.fanout', 'amq.topic', 'amq.headers', 'amq.match', 'amq.other'];
    const found = [];
    for (const name of names) found.push(await exists(session, (channel) => channel.checkExchange(name)));
    return found;
  },

  async 'exchange bindings with a cycle deliver one copy'(session) {
    const channel = await session.channel();
    const [a, b, queue] = ['a', 'b', 'q'].map((name) => session.name(name));
    await channel.assertExchange(a, 'fanout');
    await channel.assertExchange(b, 'topic', { internal: true });
    await declare(channel, queue);
    await channel.bindExchange(b, a, '');
    await channel.bindExchange(a, b, '#');
    for (const key of ['k', '*']) await channel.bindQueue(queue, b, key);
    await publish(channel, a, 'k', 'bound');
    await channel.unbindExchange(b, a, '');
    await publish(channel, a, 'k', 'unbound');
    return (await drain(channel, queue)).map((message) => [message.fields.exchange, text(message)]);
  },

  async 'alternate exchange'(session) {
    const channel = await session.channel();
    const [main, other, queue] = ['main', 'other', 'q'].map((name) => session.name(name));
    const returned = [];
    channel.on('return', (message) => returned.push(text(message)));
    await channel.assertExchange(main, 'direct', { alternateExchange: other });
    await publish(channel, main, 'k', 'before', { mandatory: true });
    await channel.assertExchange(other, 'fanout', { alternateExchange: main });
    await publish(channel, main, 'k', 'cycle', { mandatory: true });
    await channel.bindQueue(await declare(channel, queue), other, '');
    await publish(channel, main, 'k', 'after', { mandatory: true });
    return [returned, (await drain(channel, queue)).map(({ fields }) => fields)];
  },

  async 'a return comes before its confirm'(session) {
    const channel = await session.channel();
    const events = [];
    channel.on('return', (message) => events.push(message.fields, text(message), message.properties.messageId));
    events.push(await publish(channel, '', session.name('none'), 'lost', { mandatory: true, messageId: 'm' }));
    events.push(await publish(channel, '', session.name('none'), 'dropped'));
    return events;
  },

  async 'CC and BCC'(session) {
    const channel = await session.channel();
    const [a, b, c] = await Promise.all(['a', 'b', 'c'].map((name) => declare(channel, session.name(name))));
    await publish(channel, '', a, 'm', { CC: [b, a], BCC: [c] });
    const copies = [...(await drain(channel, a)), ...(await drain(channel, b)), ...(await drain(channel, c))];
    return copies.map(({ fields, properties }) => [fields.routingKey, properties.headers]);
  },

  async 'bindings are a set, and go with their queue or exchange'(session) {
    const channel = await session.channel();
    const [exchange, queue] = [session.name('x'), session.name('q')];
    const counts = [];
    const probe = async () => {
      await channel.assertExchange(exchange, 'direct');
      await declare(channel, queue);
      await publish(channel, exchange, 'k', '');
      counts.push((await channel.purgeQueue(queue)).messageCount);
    };
    await probe();
    for (const args of [{ a: 1, b: 2 }, { b: 2, a: 1 }, {}]) await channel.bindQueue(queue, exchange, 'k', args);
    await probe();
    await channel.unbindQueue(queue, exchange, 'k');
    await probe();
    await channel.unbindQueue(queue, exchange, 'k', { a: 1, b: 2 });
    await probe();
    for (const remove of [() => channel.deleteQueue(queue), () => channel.deleteExchange(exchange)]) {
      await channel.bindQueue(queue, exchange, 'k');
      await remove();
      await probe();
    }
    return counts;
  },

  async 'an auto-delete exchange goes with its last binding'(session) {
    const channel = await session.channel();
    const [a, b, queue] = ['a', 'b', 'q'].map((name) => session.name(name));
    for (const exchange of [a, b]) await channel.assertExchange(exchange, 'direct', { autoDelete: true });
    await declare(channel, queue);
    for (const key of ['1', '2']) await channel.bindQueue(queue, a, key);
    await channel.bindQueue(queue, b, '');
    const seen = [];
    for (const key of ['1', '2']) {
      await channel.unbindQueue(queue, a, key);
      seen.push(await exists(session, (other) => other.checkExchange(a)));
    }
    await channel.deleteQueue(queue);
    await until(async () => !(await exists(session, (other) => other.checkExchange(b))));
    return seen;
  },

  async 'an auto-delete queue goes with its last consumer'(session) {
    const channel = await session.channel();
    const queue = await declare(channel, session.name('q'), {}, { autoDelete: true });
    const [first, second] = [await subscribe(channel, queue), await subscribe(channel, queue)];
    await channel.cancel(first.consumerTag);
    const counts = await channel.checkQueue(queue);
    await channel.cancel(second.consumerTag);
    await until(async () => !(await exists(session, (other) => other.checkQueue(queue))));
    return counts;
  },

  async 'an exclusive queue goes with its connection'(session) {
    const connection = await session.connect();
    const channel = await session.channel({ connection });
    const queue = await declare(channel, session.name('q'), {}, { exclusive: true });
    await fill(await session.channel(), queue, 'from another connection');
    await channel.close();
    const counts = await (await session.channel({ connection })).checkQueue(queue);
    await connection.close();
    return [counts, await session.refusal((other) => other.checkQueue(queue))];
  },

  async 'an empty name means the last declared queue'(session) {
    const channel = await session.channel();
    const queue = await declare(channel, session.name('q'));
    await channel.bindQueue('', 'amq.direct', '');
    await publish(channel, 'amq.direct', queue, 'm');
    return [text(await channel.get('', { noAck: true })), await channel.purgeQueue(''), await channel.deleteQueue('')];
  },

  async 'unusual names'(session) {
    const channel = await session.channel();
    const names = ['a/b c%\\"', 'größe 队列', 'new\nline', '__proto__'].map((name) => session.name(name));
    const results = [];
    for (const name of [...names, session.name('').padEnd(255, 'x')]) {
      const queue = await declare(channel, name);
      await fill(channel, queue, 'm');
      results.push([queue === name, (await channel.get(queue)).fields.routingKey === queue]);
    }
    return results;
  },

  async 'properties and headers arrive as sent'(session) {
    const channel = await session.channel();
    const queue = await declare(channel, session.name('q'));
    const numbers = ['byte', 'short', 'int', 'long', 'float', 'double', 'timestamp'].map((type) => typed(type, 7));
    const headers = {
      a: [numbers, null, true],
      d: typed('decimal', { places: 1, digits: 5 }),
      t: { b: Buffer.of(0, 255) },
      z: 'é',
    };
    const texts = {
      contentType: 'a',
      contentEncoding: 'b',
      correlationId: 'ç',
      replyTo: 'd',
      messageId: 'e',
      type: '',
      appId: 'g',
    };
    await publish(channel, '', queue, '', {
      ...texts,
      headers,
      priority: 255,
      timestamp: 5,
      userId: 'guest',
      expiration: '600000',
      deliveryMode: 1,
    });
    await publish(channel, '', queue, '');
    return (await drain(channel, queue)).map(({ properties }) => properties);
  },

  async 'bodies around the frame size and up to 16 MiB'(session) {
    const channel = await session.channel();
    const queue = await declare(channel, session.name('q'));
    const sizes = [0, 1, 8183, 8184, 8185, 131_064, 131_065, 5_000_000, 16 << 20];
    const confirms = await fill(channel, queue, ...sizes.map((size) => Buffer.alloc(size, `${size}`)));
    const reader = await session.channel({ connection: await session.connect({ frameMax: 8192 }) });
    const messages = await (await subscribe(reader, queue, { noAck: true })).take(sizes.length);
    const digest = createHash('sha1');
    for (const { content } of messages) digest.update(content);
    return [[...new Set(confirms)], messages.map(({ content }) => content.length), digest.digest('hex')];
  },

  async 'deleting and unbinding what does not exist'(session) {
    const channel = await session.channel();
    const [none, queue] = [session.name('none'), await declare(channel, session.name('q'))];
    await channel.deleteExchange(none);
    await channel.unbindQueue(queue, 'amq.direct', 'k');
    await channel.unbindQueue(none, none, 'k');
    await channel.unbindExchange(none, none, 'k');
    await channel.cancel('none');
    return channel.deleteQueue(none);
  },

  async 'concurrent declarations of one queue'(session) {
    const channels = [await session.channel(), await session.channel(), await session.channel()];
    const [exchange, queue] = [session.name('x'), session.name('q')];
    const setUp = async (channel) => {
      await channel.assertExchange(exchange, 'fanout');
      await channel.bindQueue(await declare(channel, queue), exchange, '');
      await publish(channel, exchange, '', 'm');
    };
    await Promise.all(channels.map(setUp));
    return channels[0].deleteQueue(queue);
  },
};
