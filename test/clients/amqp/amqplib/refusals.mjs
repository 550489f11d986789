/** Invalid and borderline requests, with the reply code and text of each. */
import amqp from 'amqplib';
import { declare, fill, subscribe } from './session.mjs';

const body = Buffer.from('m');
const long = (value) => ({ '!': 'long', value });
const quorum = { 'x-queue-type': 'quorum' };
const REPLY_TO = 'amq.rabbitmq.reply-to';

const declaring = (args, options) => (channel, name) => declare(channel, name, args, options);
const redeclaring = (first, second) => async (channel, name) => {
  await channel.assertQueue(name, first);
  await channel.assertQueue(name, second);
};
const redeclaringExchange = (type, options) => async (channel, name) => {
  await channel.assertExchange(name, 'direct');
  await channel.assertExchange(name, type, options);
};
const publishing = (options) => (channel, name) => channel.publish('', name, body, options);
/** A scenario that uses another connection's exclusive queue. */
const locked = (use) => async (channel, name, session) => {
  await declare(await session.channel(), name, {}, { exclusive: true });
  await use(channel, name);
};
const consumingTwice = (first, second) => async (channel, name) => {
  await subscribe(channel, await declare(channel, name), first);
  await subscribe(channel, name, second);
};

const cases = {
  'passive declare of a missing queue': (channel, name) => channel.checkQueue(name),
  'passive declare of a missing exchange': (channel, name) => channel.checkExchange(name),
  'publish to a missing exchange': (channel, name) => channel.publish(name, '', body),
  'consume a missing queue': (channel, name) => subscribe(channel, name),
  'get from a missing queue': (channel, name) => channel.get(name),
  'purge a missing queue': (channel, name) => channel.purgeQueue(name),
  'bind a missing queue': (channel, name) => channel.bindQueue(name, 'amq.direct', ''),
  'bind to a missing exchange': async (channel, name) => channel.bindQueue(await declare(channel, name), name, ''),
  'bind a missing exchange': (channel, name) => channel.bindExchange(name, 'amq.direct', ''),
  'no previous queue': (channel) => channel.get(''),

  'reserved queue name': (channel) => channel.assertQueue('amq.mine'),
  'reserved exchange name': (channel) => channel.assertExchange('amq.mine', 'direct'),
  'redeclare a predeclared exchange': (channel) => channel.assertExchange('amq.topic', 'topic'),
  'delete a predeclared exchange': (channel) => channel.deleteExchange('amq.topic'),
  'declare the default exchange': (channel) => channel.assertExchange('', 'direct'),
  'passive declare of the default exchange': (channel) => channel.checkExchange(''),
  'delete the default exchange': (channel) => channel.deleteExchange(''),
  'bind to the default exchange': async (channel, name) => channel.bindQueue(await declare(channel, name), '', 'k'),
  'unknown exchange type': (channel, name) => channel.assertExchange(name, 'nonsense'),
  'alternate exchange of a wrong type': (channel, name) =>
    channel.assertExchange(name, 'direct', { arguments: { 'alternate-exchange': true } }),
  'exchange with another type': redeclaringExchange('topic'),
  'exchange with another durability': redeclaringExchange('direct', { durable: false }),
  'exchange with another auto-delete': redeclaringExchange('direct', { autoDelete: true }),
  'exchange with another alternate': redeclaringExchange('direct', { alternateExchange: 'other' }),
  'exchange with an unknown argument': redeclaringExchange('direct', { arguments: { other: 1 } }),
  async 'publish to an internal exchange'(channel, name) {
    await channel.assertExchange(name, 'direct', { internal: true });
    channel.publish(name, '', body);
  },
  async 'delete an exchange in use'(channel, name) {
    await channel.assertExchange(name, 'direct');
    await channel.bindQueue(await declare(channel, name), name, '');
    await channel.deleteExchange(name, { ifUnused: true });
  },
  'invalid x-match': async (channel, name) =>
    channel.bindQueue(await declare(channel, name), 'amq.match', '', { 'x-match': 'some' }),

  'queue with another durability': redeclaring({}, { durable: false }),
  'queue with another auto-delete': redeclaring({}, { autoDelete: true }),
  'queue that becomes exclusive': redeclaring({}, { exclusive: true }),
  'queue that is no longer exclusive': redeclaring({ exclusive: true }, {}),
  'exclusive queue with another durability': redeclaring({ exclusive: true }, { exclusive: true, durable: false }),
  'queue with another TTL': redeclaring({ messageTtl: 1 }, { messageTtl: 2 }),
  'queue with a new TTL': redeclaring({}, { messageTtl: 2 }),
  'queue without its dead-letter exchange': redeclaring({ deadLetterExchange: 'x' }, {}),
  'queue with another integer width': redeclaring({ messageTtl: 1 }, { arguments: { 'x-message-ttl': long(1) } }),
  'queue with its default type': redeclaring({}, { arguments: { 'x-queue-type': 'classic' } }),
  'queue with another type': redeclaring({}, { arguments: quorum }),
  'queue with an unknown argument': redeclaring({}, { arguments: { other: 1 } }),

  'negative TTL': declaring({ 'x-message-ttl': -1 }),
  'TTL as text': declaring({ 'x-message-ttl': '1' }),
  'TTL of ten years': declaring({ 'x-message-ttl': 315_360_000_000 }),
  'TTL above ten years': declaring({ 'x-message-ttl': 315_360_000_001 }),
  'x-expires 0': declaring({ 'x-expires': 0 }),
  'negative max-length': declaring({ 'x-max-length': -1 }),
  'max-priority 0': declaring({ 'x-max-priority': 0 }),
  'max-priority 255': declaring({ 'x-max-priority': 255 }),
  'max-priority 256': declaring({ 'x-max-priority': 256 }),
  'unknown overflow': declaring({ 'x-overflow': 'explode' }),
  'lazy mode': declaring({ 'x-queue-mode': 'lazy' }),
  'dead-letter key without exchange': declaring({ 'x-dead-letter-routing-key': 'k' }),
  'dead-letter exchange as a number': declaring({ 'x-dead-letter-exchange': 1 }),
  'single active consumer as text': declaring({ 'x-single-active-consumer': 'true' }),
  'unknown queue type': declaring({ 'x-queue-type': 'nonsense' }),
  stream: declaring({ 'x-queue-type': 'stream' }),
  'classic queue with a delivery limit': declaring({ 'x-delivery-limit': 1 }),
  'quorum queue with max-priority': declaring({ ...quorum, 'x-max-priority': 1 }),
  'transient quorum queue': declaring(quorum, { durable: false }),
  'exclusive quorum queue': declaring(quorum, { exclusive: true }),
  'auto-delete quorum queue': declaring(quorum, { autoDelete: true }),
  'server-named quorum queue': (channel) => declare(channel, '', quorum),

  'declare a locked queue': locked(declaring({}, { exclusive: true })),
  'passive declare of a locked queue': locked((channel, name) => channel.checkQueue(name)),
  'consume a locked queue': locked(subscribe),
  'bind a locked queue': locked((channel, name) => channel.bindQueue(name, 'amq.direct', '')),
  'delete a locked queue': locked((channel, name) => channel.deleteQueue(name)),
  async 'delete a queue in use'(channel, name) {
    await subscribe(channel, await declare(channel, name));
    await channel.deleteQueue(name, { ifUnused: true });
  },
  async 'delete a queue that is not empty'(channel, name, session) {
    await fill(await session.channel(), await declare(channel, name), 'm');
    await channel.deleteQueue(name, { ifEmpty: true });
  },

  'consumer after an exclusive one': consumingTwice({ exclusive: true }, {}),
  'exclusive consumer after another': consumingTwice({}, { exclusive: true }),
  'consumer tag used twice': consumingTwice({ consumerTag: 't' }, { consumerTag: 't' }),
  'consumer priority as text': consumingTwice({}, { arguments: { 'x-priority': '1' } }),
  'unknown delivery tag': (channel) => channel.ack({ fields: { deliveryTag: 7 } }),
  'unknown delivery tag with multiple': (channel) => channel.nack({ fields: { deliveryTag: 7 } }, true),
  async 'second ack'(channel, name, session) {
    await fill(await session.channel(), await declare(channel, name), 'm');
    const message = await channel.get(name);
    channel.ack(message);
    channel.ack(message);
  },

  'expiration as a word': publishing({ expiration: 'soon' }),
  'negative expiration': publishing({ expiration: '-1' }),
  'fractional expiration': publishing({ expiration: '1.5' }),
  'expiration above ten years': publishing({ expiration: '315360000001' }),
  'user id of another user': publishing({ userId: 'other' }),
  'CC as text': publishing({ headers: { CC: 'q' } }),
  'message above 16 MiB': (channel, name) => channel.publish('', name, Buffer.alloc((16 << 20) + 1)),

  'direct reply-to without a consumer': publishing({ replyTo: REPLY_TO }),
  'direct reply-to with acknowledgements': (channel) => subscribe(channel, REPLY_TO),
  async 'two direct reply-to consumers'(channel) {
    for (const _ of [1, 2]) await subscribe(channel, REPLY_TO, { noAck: true });
  },
};

const connecting = (options, socketOptions) => (session) =>
  session.connect(options, socketOptions).then(
    () => 'accepted',
    (error) => error.message,
  );

export const refusals = {
  ...Object.fromEntries(
    Object.entries(cases).map(([name, steps]) => [
      name,
      (session) => session.refusal((channel) => steps(channel, session.name('n'), session)),
    ]),
  ),
  'wrong password': connecting({ username: 'guest', password: 'wrong' }),
  'unknown virtual host': connecting({ vhost: 'nowhere' }),
  AMQPLAIN: connecting({}, { credentials: amqp.credentials.amqplain('guest', 'guest') }),
};
