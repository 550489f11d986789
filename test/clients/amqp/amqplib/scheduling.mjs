/** Who gets a message, and when: consumer priorities, requeueing, a prefetch per channel, and dead letters at a full queue. */
import { declare, drain, fill, subscribe, text, until, untilDepth } from './session.mjs';

const QUORUM = { 'x-queue-type': 'quorum' };

/** A scenario in which a consumer with a higher priority joins while the active one holds a message. */
const takeover = (args) => async (session) => {
  const [first, second] = [await session.channel(), await session.channel()];
  const queue = await declare(first, session.name('q'), { ...args, 'x-single-active-consumer': true });
  const low = await subscribe(first, queue);
  await fill(first, queue, 'held');
  const [held] = await low.take(1);
  const high = await subscribe(second, queue, { priority: 5, noAck: true });
  await fill(first, queue, 'next');
  await first.checkQueue(queue);
  const early = high.waiting.length;
  first.ack(held);
  await until(() => low.waiting.length + high.waiting.length > 0);
  await second.cancel(high.consumerTag);
  await fill(first, queue, 'last');
  await until(() => low.waiting.length + high.waiting.length > 1);
  return { early, low: low.waiting.map(text), high: high.waiting.map(text) };
};

/** A scenario that reports a queue's order after its first message was requeued. */
const returned = (args, giveBack) => async (session) => {
  const [channel, worker] = [await session.channel(), await session.channel({ confirms: false })];
  const queue = await declare(channel, session.name('q'), args);
  await fill(channel, queue, 'bad', 'a', 'b');
  await giveBack(worker, await worker.get(queue));
  await untilDepth(channel, queue, 3);
  return (await drain(channel, queue)).map((m) => [text(m), m.properties.headers['x-delivery-count']].join(' ').trim());
};

/** Rejects five messages into a dead-letter queue that holds only two. */
async function overflowingLetters(session, args) {
  const channel = await session.channel();
  const target = await declare(channel, session.name('dead'), { 'x-max-length': 2, 'x-overflow': 'reject-publish' });
  const { exchange } = await channel.assertExchange(session.name('dlx'), 'fanout');
  const witness = await declare(channel, session.name('witness'));
  for (const each of [target, witness]) await channel.bindQueue(each, exchange, '');
  const queue = await declare(channel, session.name('q'), { ...args, 'x-dead-letter-exchange': exchange });
  await fill(channel, queue, 'a', 'b', 'c', 'd', 'e');
  for (let i = 0; i < 5; i++) channel.reject(await channel.get(queue), false);
  await untilDepth(channel, witness, 5);
  // The fifth may still be on its way to the target, where draining would make room for it. A later letter moves only after it.
  await channel.unbindQueue(target, exchange, '');
  await fill(channel, queue, 'later');
  channel.reject(await channel.get(queue), false);
  await untilDepth(channel, witness, 6);
  await untilDepth(channel, target, 2);
  return (await drain(channel, target)).map(text);
}

const UNLIMITED = { ...QUORUM, 'x-delivery-limit': -1 };
const nack = (channel, message) => channel.nack(message);

export const scheduling = {
  'priority of a single active consumer, quorum': takeover(QUORUM),
  'priority of a single active consumer, classic': takeover({}),

  'requeue with a delivery limit': returned(QUORUM, nack),
  'requeue without a delivery limit': returned(UNLIMITED, nack),
  'recover without a delivery limit': returned(UNLIMITED, (channel) => channel.recover()),
  'closing without a delivery limit': returned(UNLIMITED, (channel) => channel.close()),

  'dead letters at a full queue': (session) => overflowingLetters(session, {}),
  'dead letters of a quorum queue at a full queue': (session) => overflowingLetters(session, QUORUM),

  async 'a busy channel leaves messages to an idle one'(session) {
    const [busy, idle] = [await session.channel(), await session.channel()];
    await busy.prefetch(1, true);
    const [a, b] = [await declare(busy, session.name('a')), await declare(busy, session.name('b'))];
    const [long] = [await subscribe(busy, a), await subscribe(busy, b)];
    await fill(busy, a, 'long');
    await long.take(1);
    const { take } = await subscribe(idle, b, { noAck: true });
    await fill(idle, b, '1', '2', '3', '4');
    return (await take(4)).map((m) => `${text(m)} ${m.fields.redelivered}`).sort();
  },

  async 'update-secret'(session) {
    const connection = await session.connect();
    for (const secret of ['guest', 'other']) await connection.updateSecret(Buffer.from(secret), 'renewal');
    await (await session.channel({ connection })).checkExchange('amq.direct');
    return 'accepted';
  },
};
