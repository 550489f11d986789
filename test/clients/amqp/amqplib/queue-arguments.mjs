/** Expiry, dead letters, length limits, priorities and delays. */
import { declare, drain, fill, publish, subscribe, text, until, untilDepth } from './session.mjs';

/** The routing fields and sorted headers, with the type of each time instead of its value. */
function shown({ fields, properties, content }) {
  const tidy = (key, value) => {
    if (key === 'time') return value['!'];
    return value?.constructor === Object ? Object.fromEntries(Object.entries(value).sort()) : value;
  };
  const headers = JSON.parse(JSON.stringify(properties.headers, tidy));
  return [`${content}`, fields.exchange, fields.routingKey, fields.redelivered, properties.expiration, headers];
}

/** A queue whose dead letters go to a fanout exchange, and a consumer of those. */
async function withDeadLetters(session, args = {}) {
  const channel = await session.channel();
  const { exchange } = await channel.assertExchange(session.name('dlx'), 'fanout');
  await channel.bindQueue(await declare(channel, session.name('dead')), exchange, '');
  const queue = await declare(channel, session.name('q'), { 'x-dead-letter-exchange': exchange, ...args });
  const dead = await subscribe(await session.channel(), session.name('dead'), { noAck: true });
  return { channel, queue, dead };
}

const overflowing = (args, deadCount) => async (session) => {
  const { channel, queue, dead } = await withDeadLetters(session, args);
  const confirms = [];
  for (const body of ['aa', 'bb', 'cc']) confirms.push(...(await fill(channel, queue, body)));
  const letters = (await dead.take(deadCount)).map((m) => `${text(m)} ${m.properties.headers['x-death'][0].reason}`);
  return [confirms, (await drain(channel, queue)).map(text), letters];
};

const prioritized = (args, priorities) => async (session) => {
  const channel = await session.channel();
  const queue = await declare(channel, session.name('q'), args);
  for (const priority of priorities) await publish(channel, '', queue, `${priority}`, { priority });
  return (await drain(channel, queue)).map(text);
};

export const queueArguments = {
  async 'a rejected message is dead-lettered'(session) {
    const { channel, queue, dead } = await withDeadLetters(session, { 'x-dead-letter-routing-key': 'new' });
    await publish(channel, '', queue, 'm', { headers: { own: 1 }, CC: ['cc'], BCC: ['bcc'], expiration: '600000' });
    channel.reject(await channel.get(queue), false);
    return (await dead.take(1)).map(shown);
  },

  async 'queue TTL'(session) {
    const { channel, queue, dead } = await withDeadLetters(session, { 'x-message-ttl': 50 });
    await fill(channel, queue, 'a', 'b');
    return (await dead.take(2)).map(shown);
  },

  async 'message TTL'(session) {
    const { channel, queue, dead } = await withDeadLetters(session);
    await publish(channel, '', queue, 'm', { expiration: '50' });
    return (await dead.take(1)).map(shown);
  },

  async 'TTL 0 reaches only a waiting consumer'(session) {
    const { channel, queue, dead } = await withDeadLetters(session, { 'x-message-ttl': 0 });
    await fill(channel, queue, 'early');
    const expired = await dead.take(1);
    const { take } = await subscribe(channel, queue);
    await fill(channel, queue, 'awaited');
    return [expired.map(text), (await take(1)).map(text)];
  },

  async 'an expired message behind the head'(session) {
    const { channel, queue, dead } = await withDeadLetters(session);
    channel.sendToQueue(queue, Buffer.from('slow'), { expiration: '3000' });
    channel.sendToQueue(queue, Buffer.from('fast'), { expiration: '1' });
    return (await dead.take(2)).map(text);
  },

  async 'a retry loop counts deaths'(session) {
    const channel = await session.channel();
    const [work, wait] = [session.name('work'), session.name('wait')];
    const to = (queue) => ({ 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': queue });
    await declare(channel, work, to(wait));
    await declare(channel, wait, { ...to(work), 'x-message-ttl': 10 });
    const { take } = await subscribe(channel, work);
    await fill(channel, work, 'm');
    for (const _ of [1, 2]) channel.nack((await take(1))[0], false, false);
    return (await take(1)).map(shown);
  },

  async 'a cycle without a rejection ends'(session) {
    const { channel, queue, dead } = await withDeadLetters(session, { 'x-message-ttl': 10 });
    await channel.bindQueue(queue, session.name('dlx'), '');
    await fill(channel, queue, 'a');
    const first = await dead.take(1);
    await new Promise((resolve) => setTimeout(resolve, 300));
    return [first.map(text), dead.waiting.length, (await channel.checkQueue(queue)).messageCount];
  },

  async 'a republished x-death is not continued'(session) {
    const { channel, queue, dead } = await withDeadLetters(session, { 'x-message-ttl': 0 });
    await fill(channel, queue, 'm');
    const [{ properties }] = await dead.take(1);
    await publish(channel, '', queue, 'm', properties);
    return (await dead.take(1)).map(shown);
  },

  'max-length': overflowing({ 'x-max-length': 2 }, 1),
  'max-length 0': overflowing({ 'x-max-length': 0 }, 3),
  'max-length-bytes': overflowing({ 'x-max-length-bytes': 4 }, 1),
  'reject-publish': overflowing({ 'x-max-length': 2, 'x-overflow': 'reject-publish' }, 0),
  'reject-publish-dlx': overflowing({ 'x-max-length': 2, 'x-overflow': 'reject-publish-dlx' }, 1),

  priorities: prioritized({ 'x-max-priority': 5 }, [0, 3, undefined, 5, 9, 1]),
  'priorities without x-max-priority': prioritized({}, [0, 3, 9]),
  'priorities in a quorum queue': prioritized({ 'x-queue-type': 'quorum' }, [0, 4, 5, 9]),

  async 'delivery limit of a quorum queue'(session) {
    const { channel, queue, dead } = await withDeadLetters(session, {
      'x-queue-type': 'quorum',
      'x-delivery-limit': 2,
    });
    const counts = [];
    await channel.consume(queue, (message) => {
      counts.push(message.properties.headers['x-delivery-count'] ?? null);
      channel.reject(message, true);
    });
    await fill(channel, queue, 'm');
    const [{ properties }] = await dead.take(1);
    return [counts, properties.headers['x-death'][0].reason];
  },

  async 'default delivery limits'(session) {
    const counts = [];
    for (const type of ['quorum', 'classic']) {
      const channel = await session.channel();
      const dead = await declare(channel, session.name(`${type}-dead`));
      const args = { 'x-queue-type': type, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': dead };
      const queue = await declare(channel, session.name(type), args);
      let count = 0;
      await channel.consume(queue, (message) => channel.reject(message, ++count < 25));
      await fill(channel, queue, 'm');
      await untilDepth(channel, dead, 1);
      counts.push(count);
    }
    return counts;
  },

  async 'an unused queue expires'(session) {
    const channel = await session.channel();
    const queue = await declare(channel, session.name('q'), { 'x-expires': 100 });
    let isReturned = false;
    channel.on('return', () => (isReturned = true));
    await until(async () => (await publish(channel, '', queue, '', { mandatory: true })) && isReturned);
    return session.refusal((other) => other.checkQueue(queue));
  },

  async 'delayed messages'(session) {
    const channel = await session.channel();
    const [exchange, queue] = [session.name('x'), session.name('q')];
    const refusal = await session.refusal((other) =>
      other.assertExchange(exchange, 'x-delayed-message', { arguments: { 'x-delayed-type': 'topic' } }),
    );
    if (refusal !== 'accepted') return refusal;
    await channel.bindQueue(await declare(channel, queue), exchange, 'a.*');
    const { take } = await subscribe(channel, queue);
    const start = Date.now();
    await Promise.all(
      [1500, undefined].map((delay) =>
        publish(channel, exchange, 'a.b', `${delay}`, { headers: { 'x-delay': delay } }),
      ),
    );
    return [(await take(2)).map(text).sort(), Date.now() - start >= 1500];
  },
};
