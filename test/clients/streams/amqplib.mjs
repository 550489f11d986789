/** Streams, and the exchanges that shard by a hash. */
import { runScenarios } from '../amqp/amqplib/scenarios.mjs';
import { declare, drain, fill, publish, subscribe, text, untilDepth } from '../amqp/amqplib/session.mjs';

const STREAM = { 'x-queue-type': 'stream' };
const KEYS = Array.from({ length: 24 }, (_, i) => `customer-${i}`);

const from = (offset, more) => ({ arguments: { 'x-stream-offset': offset, ...more } });
const shown = (message) => `${message.properties.headers['x-stream-offset']}:${text(message)}`;

/** Creates a stream with these messages. Each is confirmed before the next, so each is a batch of its own. */
async function withStream(session, ...bodies) {
  const channel = await session.channel();
  const stream = await declare(channel, session.name('s'), STREAM);
  for (const body of bodies) await fill(channel, stream, body);
  await channel.prefetch(100);
  return { channel, stream };
}

/** Returns what a new consumer gets, up to a message that is published after it has started. */
async function startingAt(session, options) {
  const { channel, stream } = await withStream(session, 'a', 'b', 'c');
  const { take } = await subscribe(channel, stream, options);
  await fill(channel, stream, 'd', 'e', 'end');
  const seen = [];
  while (!seen.at(-1)?.endsWith('end')) seen.push(shown((await take(1))[0]));
  return seen;
}

/** Returns the queue that each routing key reaches, as an index into `bindingKeys`. */
async function placement(session, type, args, bindingKeys, messageOf, change) {
  const channel = await session.channel();
  const { exchange } = await channel.assertExchange(session.name('x'), type, { arguments: args });
  const queues = [];
  for (const [i, key] of bindingKeys.entries()) {
    queues.push(await declare(channel, session.name(`q${(i + 2) % bindingKeys.length}`)));
    await channel.bindQueue(queues[i], exchange, key);
  }
  await change?.(channel, exchange, queues);
  const messages = KEYS.map((key, i) => messageOf(key, i));
  await Promise.all(messages.map(([key, options], i) => publish(channel, exchange, key, `${i}`, options)));
  const places = KEYS.map(() => '');
  for (const [i, queue] of queues.entries()) for (const each of await drain(channel, queue)) places[text(each)] += i;
  return places.join(' ');
}

const consistent = (args, messageOf, change) => (session) =>
  placement(session, 'x-consistent-hash', args, ['1', '3', '2'], messageOf, change);
const byKey = (key) => [key];

const refusedQueue = (args, options) => (session) =>
  session.refusal((channel) => declare(channel, session.name('s'), { ...STREAM, ...args }, options));
const refusedOnStream = (steps) => (session) =>
  session.refusal(async (channel) => steps(channel, await declare(channel, session.name('s'), STREAM)));
const refusedConsumer = (options) =>
  refusedOnStream(async (channel, stream) => {
    await channel.prefetch(1);
    await channel.consume(stream, () => {}, options);
  });
const refusedExchange = (args, key) => (session) =>
  session.refusal(async (channel) => {
    const { exchange } = await channel.assertExchange(session.name('x'), 'x-consistent-hash', { arguments: args });
    await channel.bindQueue(await declare(channel, session.name('q')), exchange, key);
  });

await runScenarios({
  'stream from first': (session) => startingAt(session, from('first')),
  'stream from last': (session) => startingAt(session, from('last')),
  'stream from next': (session) => startingAt(session, from('next')),
  'stream without an offset': (session) => startingAt(session, {}),
  'stream from an offset': (session) => startingAt(session, from(1)),
  'stream from a negative offset': (session) => startingAt(session, from(-5)),
  'stream from beyond its end': (session) => startingAt(session, from(4)),
  'stream from an age': (session) => startingAt(session, from('1h')),
  'stream from a past time': (session) => startingAt(session, from({ '!': 'timestamp', value: 1_000_000 })),
  'stream from a future time': (session) => startingAt(session, from({ '!': 'timestamp', value: 9_000_000_000 })),

  async 'stream keeps properties and headers'(session) {
    const { channel, stream } = await withStream(session);
    await channel.bindQueue(stream, 'amq.topic', `${stream}.#`);
    const headers = { text: 'é', count: 7, ratio: 0.5, flag: true, 'x-own': 'v' };
    const names = { contentType: 'a/b', contentEncoding: 'c', correlationId: 'd', replyTo: 'e', messageId: 'f' };
    const more = { type: 'g', appId: 'h', userId: 'guest', timestamp: 1_700_000_000, expiration: '1', priority: 3 };
    await publish(channel, 'amq.topic', `${stream}.key`, 'body', { headers, persistent: true, ...names, ...more });
    const [{ fields, properties }] = await (await subscribe(channel, stream, from('first'))).take(1);
    const sorted = Object.entries(properties.headers).sort();
    return [fields.exchange, fields.routingKey, fields.redelivered, { ...properties, headers: sorted }];
  },

  async 'stream gives room for any settlement, and never redelivers'(session) {
    const { channel, stream } = await withStream(session, 'a', 'b', 'c', 'd', 'e');
    await channel.prefetch(1);
    const { take, waiting } = await subscribe(channel, stream, from('first'));
    const seen = [];
    for (const settle of [(m) => channel.ack(m), (m) => channel.nack(m), (m) => channel.reject(m, false), () => {}]) {
      const [message] = await take(1);
      await channel.checkQueue(stream);
      seen.push(`${shown(message)}+${waiting.length}`);
      settle(message);
    }
    return seen;
  },

  async 'stream filter'(session) {
    const { channel, stream } = await withStream(session);
    for (const value of ['eu', 'us', undefined, 'asia'])
      await publish(channel, '', stream, `${value}`, { headers: value && { 'x-stream-filter-value': value } });
    const filtered = async (count, more) =>
      (await (await subscribe(channel, stream, from('first', more))).take(count)).map(shown);
    return [
      await filtered(2, { 'x-stream-filter': ['eu', 'asia'] }),
      await filtered(2, { 'x-stream-filter': 'us', 'x-stream-match-unfiltered': true }),
    ];
  },

  async 'stream takes dead letters and transactions'(session) {
    const { channel, stream } = await withStream(session);
    const dying = { 'x-message-ttl': 0, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': stream };
    const { take } = await subscribe(channel, stream, from('first'));
    await fill(channel, await declare(channel, session.name('q'), dying), 'dead');
    const [dead] = await take(1);
    const plain = await session.channel({ confirms: false });
    // amqplib has no calls for transactions.
    const tx = (method) => plain.rpc(90 * 65_536 + method, {}, 90 * 65_536 + method + 1);
    await tx(10);
    plain.sendToQueue(stream, Buffer.from('rolled back'));
    await tx(30);
    plain.sendToQueue(stream, Buffer.from('committed'));
    await tx(20);
    return [shown(dead), dead.properties.headers['x-first-death-reason'], shown((await take(1))[0])];
  },

  async 'stream counts, and cancels its consumers when it is deleted'(session) {
    const { channel, stream } = await withStream(session, 'a', 'b');
    await untilDepth(channel, stream, 2);
    const { take } = await subscribe(channel, stream);
    const other = await session.channel();
    await other.deleteQueue(stream);
    const cancelled = await take(1);
    return [cancelled, (await other.assertQueue(stream, { arguments: STREAM })).messageCount];
  },

  'stream with all its arguments': refusedQueue({
    'x-max-age': '7D',
    'x-max-length-bytes': 20_000_000_000,
    'x-stream-max-segment-size-bytes': 100_000,
    'x-stream-filter-size-bytes': 32,
    'x-initial-cluster-size': 1,
    'x-queue-leader-locator': 'balanced',
  }),
  'stream with an invalid age': refusedQueue({ 'x-max-age': '7d' }),
  'stream with a message TTL': refusedQueue({ 'x-message-ttl': 1000 }),
  'stream with a length limit': refusedQueue({ 'x-max-length': 10 }),
  'stream with a single active consumer': refusedQueue({ 'x-single-active-consumer': true }),
  'stream that is transient': refusedQueue({}, { durable: false }),
  'stream that is exclusive': refusedQueue({}, { exclusive: true }),
  'stream that is auto-delete': refusedQueue({}, { autoDelete: true }),
  'stream without a name': (session) => session.refusal((channel) => declare(channel, '', STREAM)),
  'stream declared with another age': refusedOnStream((c, s) => declare(c, s, { ...STREAM, 'x-max-age': '1h' })),
  'stream declared as a classic queue': refusedOnStream((channel, stream) => declare(channel, stream)),
  'stream get': refusedOnStream((channel, stream) => channel.get(stream)),
  'stream purge': refusedOnStream((channel, stream) => channel.purgeQueue(stream)),
  'stream consumer without a prefetch': refusedOnStream((channel, stream) => channel.consume(stream, () => {})),
  'stream consumer without acknowledgements': refusedConsumer({ noAck: true }),
  'stream consumer with an invalid offset': refusedConsumer(from('soon')),
  'stream consumer with a priority': refusedConsumer({ priority: 1 }),

  'consistent hash of the routing key': consistent({}, byKey),
  'consistent hash of a header': consistent({ 'hash-header': 'h' }, (h) => ['', { headers: { h } }]),
  'consistent hash of a number': consistent({ 'hash-header': 'h' }, (_, i) => ['', { headers: { h: i * 999 - 5000 } }]),
  'consistent hash of a missing header': consistent({ 'hash-header': 'h' }, byKey),
  'consistent hash of the message id': consistent({ 'hash-property': 'message_id' }, (id) => ['', { messageId: id }]),
  'consistent hash of the timestamp': consistent({ 'hash-property': 'timestamp' }, (_, i) => ['', { timestamp: i }]),
  'consistent hash ignores CC': consistent({}, (key) => [key, { CC: KEYS }]),
  'consistent hash after unbinding': consistent({}, byKey, (c, x, queues) => c.unbindQueue(queues[1], x, '3')),
  'consistent hash with a second binding': consistent({}, byKey, (c, x, queues) => c.bindQueue(queues[0], x, '50')),
  'consistent hash with a word as weight': refusedExchange({}, 'heavy'),
  'consistent hash with weight 0': refusedExchange({}, '0'),
  'consistent hash of an unknown property': refusedExchange({ 'hash-property': 'type' }, '1'),
  'consistent hash of two things': refusedExchange({ 'hash-property': 'message_id', 'hash-header': 'h' }, '1'),
  'modulus hash': (session) => placement(session, 'x-modulus-hash', {}, ['', '', ''], byKey),
  'modulus hash with binding keys': (session) => placement(session, 'x-modulus-hash', {}, ['b', 'c', 'a'], byKey),
});
