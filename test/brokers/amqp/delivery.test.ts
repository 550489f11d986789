/** Which consumer gets which message. Several nodes run in this process, and new connections rotate among them. */
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { Link } from '../../../src/brokers/amqp/server/link.js';
import { listenAmqp, startAmqp } from '../../../src/exports/amqp.js';
import { Engine } from '../../../src/queue/engine/engine.js';
import { TakenMessages } from '../../../src/queue/engine/taken-messages.js';
import { openQueues, queueMachines } from '../../../src/queue/main.js';
import { hashOf, shardOf } from '../../../src/queue/shard/shard-commands.js';
import {
  declare,
  drain,
  fill,
  publish,
  Session,
  subscribe,
  text,
  untilDepth,
} from '../../clients/amqp/amqplib/session.mjs';
import { method } from '../../clients/amqp/raw-client.mjs';
import { type TestCluster, until } from '../../cluster/harness.js';
import { sized } from '../../size.js';
import { hurriedClock } from './hurried.js';
import { openRaw } from './serve.js';

const MIB = 2 ** 20;
const REPLY_TO = 'amq.rabbitmq.reply-to';
const QUORUM = { 'x-queue-type': 'quorum' };
const machines = queueMachines({ sessionTimeoutMs: 120_000 });
const { start, hurry, environment } = hurriedClock();

let cluster: TestCluster;
let engine: Engine;
let addresses: string[];

beforeAll(async () => {
  cluster = await start(sized(2, 3), { machines, queueShards: 2 });
  [engine] = await hurry(10_000, Promise.all(cluster.nodes.map((node) => openQueues(node))));
  addresses = await Promise.all(
    cluster.nodes.map(async (node) => `127.0.0.1:${(await listenAmqp(node, { guest: true })).port}`),
  );
});
afterAll(() => cluster.close());

function newSession(at = addresses): Session {
  const session = new Session(at, '');
  onTestFinished(() => session.close());
  return session;
}

const stats = (name: string) => engine.stats(engine.topology.queue(name)!);

/** Returns a queue name that the engine places on this shard. */
function nameOn(shard: number, prefix: string): string {
  for (let i = 0; ; i++) if (hashOf(prefix + i) % 2 === shard) return prefix + i;
}

async function requester(session: Session) {
  const [caller, server] = [await session.channel(), await session.channel()];
  const queue = await declare(server, '', {}, { exclusive: true });
  const replies = await subscribe(caller, REPLY_TO, { noAck: true });
  await publish(caller, '', queue, 'request', { replyTo: REPLY_TO });
  const { replyTo } = (await server.get(queue, { noAck: true })).properties;
  const stored = vi.spyOn(Engine.prototype, 'publish');
  onTestFinished(() => stored.mockRestore());
  return { caller, server, replies, replyTo, stored };
}

test.each([
  ['the same node', 1],
  ['another node', 2],
])('direct replies from %s are not stored, unless the socket is full or they are large', async (_, nodes) => {
  const { caller, server, replies, replyTo, stored } = await requester(newSession(addresses.slice(0, nodes)));
  expect(await fill(server, replyTo, 'a', 'b')).toEqual(['ack', 'ack']);
  const tagged = (await replies.take(2)).map((reply) => `${text(reply)} ${reply.fields.deliveryTag}`);
  expect(tagged).toEqual(['a 1', 'b 2']);
  expect(stored).not.toHaveBeenCalled();

  const isFull = vi.spyOn(Link.prototype, 'isFull', 'get').mockReturnValueOnce(true);
  onTestFinished(() => isFull.mockRestore());
  await fill(server, replyTo, 'c', 'd');
  expect((await replies.take(2)).map(text)).toEqual(['c', 'd']);
  stored.mockClear();
  await fill(server, replyTo, 'e');
  expect([(await replies.take(1)).map(text), stored.mock.calls.length]).toEqual([['e'], 0]);

  await fill(server, replyTo, 'f', 'g'.repeat(MIB), 'h');
  expect((await replies.take(3)).map((reply) => text(reply)[0])).toEqual(['f', 'g', 'h']);

  await caller.close();
  const returned = [];
  server.on('return', (message) => returned.push(text(message)));
  await publish(server, '', replyTo, 'late', { mandatory: true });
  expect(returned).toEqual(['late']);
});

test('a message from another protocol reaches a direct reply-to consumer', async () => {
  const { replies, replyTo } = await requester(newSession());
  await engine.publish([engine.topology.queue(replyTo)!], { body: Buffer.from('foreign') });
  expect((await replies.take(1)).map(text)).toEqual(['foreign']);
});

test('a channel at its prefetch limit releases messages that it cannot take, and later serves their queue first', async () => {
  const channel = await newSession().channel();
  await channel.prefetch(1, true);
  const [a, b] = [await declare(channel, 'busy-a'), await declare(channel, 'busy-b')];
  const received = [];
  for (const queue of [a, b]) await channel.consume(queue, (message) => received.push(message));
  await fill(channel, a, 'a1', 'a2', 'a3');
  await until('it is busy', () => received.length === 1);
  await fill(channel, b, 'b1', 'b2');
  for (let count = 1; count <= 4; count++) {
    const other = count % 2 === 1 ? b : a;
    await until(`${other} has all back`, async () => {
      const { ready, unacknowledged } = await stats(other);
      return ready === (count < 3 ? 2 : 1) && unacknowledged === 0;
    });
    channel.ack(received[count - 1]);
    await until('the next one', () => received.length > count);
  }
  expect(received.map(text)).toEqual(['a1', 'b1', 'a2', 'b2', 'a3']);
  expect(received.filter(({ fields }) => fields.redelivered)).toEqual([]);
});

test('the single active consumer of a quorum queue hands over to a higher priority once it has settled all deliveries', async () => {
  const session = newSession();
  const [first, second] = [await session.channel(), await session.channel()];
  const queue = await declare(first, 'single', { ...QUORUM, 'x-single-active-consumer': true });
  const low = await subscribe(first, queue);
  await fill(first, queue, 'held');
  const high = await subscribe(second, queue, { priority: 5 });
  await fill(first, queue, 'next');
  expect(await stats(queue)).toMatchObject({ ready: 1, unacknowledged: 1 });
  first.ack((await low.take(1))[0]);
  expect((await high.take(1)).map(text)).toEqual(['next']);
});

test('without a delivery limit, a message that is requeued in a transaction goes behind all priorities', async () => {
  const channel = await newSession().channel();
  const queue = await declare(channel, 'unlimited', { ...QUORUM, 'x-delivery-limit': -1 });
  await publish(channel, '', queue, 'bad', { priority: 9 });
  await fill(channel, queue, 'good');
  const client = await openRaw(addresses[1]);
  await client.call('tx.select');
  await client.call('basic.get', { queue });
  client.send(method(1, 'basic.nack', { deliveryTag: 1, requeue: true }));
  await client.call('tx.commit');
  expect((await drain(channel, queue)).map(text)).toEqual(['good', 'bad']);
});

test.each([
  ['the same shard', 0],
  ['another shard', 1],
])('at-least-once dead letters wait for room, and reach a second queue on %s once', async (_, shard) => {
  const channel = await newSession().channel();
  const { exchange } = await channel.assertExchange(`dlx-${shard}`, 'fanout');
  const limit = { 'x-max-length': 2, 'x-overflow': 'reject-publish' };
  const small = await declare(channel, nameOn(0, `small-${shard}-`), limit);
  const large = await declare(channel, nameOn(shard, `large-${shard}-`));
  for (const target of [small, large]) await channel.bindQueue(target, exchange, '');
  const args = { ...QUORUM, 'x-dead-letter-exchange': exchange, 'x-dead-letter-strategy': 'at-least-once' };
  const source = await declare(channel, `source-${shard}`, args);
  await fill(channel, source, 'a', 'b', 'c');
  for (let i = 0; i < 3; i++) await channel.get(source);
  channel.nackAll(false);
  const { id } = engine.topology.queue(source)!;
  const { handle } = engine.shards.all[shardOf(id)];
  await until('one waits', () => handle.local!.machine.state.queues.get(id)?.waiting.length === 1);
  expect(await stats(small)).toMatchObject({ ready: 2 });
  await channel.get(small, { noAck: true });
  await hurry(1000, untilDepth(channel, small, 2));
  await untilDepth(channel, large, 3);
  expect((await drain(channel, small)).map(text)).toEqual(['b', 'c']);
  expect((await drain(channel, large)).map(text)).toEqual(['a', 'b', 'c']);
});

test.each([
  ['quorum queue drops its oldest messages', QUORUM, ['c', 'd']],
  ['classic queue drops from its highest priority, as on RabbitMQ', { 'x-max-priority': 5 }, ['a', 'b']],
])('a full %s', async (name, args, kept) => {
  const channel = await newSession().channel();
  const queue = await declare(channel, name, { ...args, 'x-max-length': 2 });
  await fill(channel, queue, 'a', 'b');
  for (const body of ['c', 'd']) channel.sendToQueue(queue, Buffer.from(body), { priority: 4 });
  await channel.waitForConfirms();
  expect((await drain(channel, queue)).map(text)).toEqual(kept);
});

test('a body above 16 MiB is stored, dead-lettered and delivered once the limit is raised', async () => {
  const broker = await startAmqp({ nodes: sized(1, 3), maxMessageBytes: 17 * MIB });
  onTestFinished(() => broker.close());
  const session = newSession(broker.brokers);
  const [channel, other] = [await session.channel(), await session.channel()];
  const dead = await subscribe(other, await declare(other, 'huge-dead'), { noAck: true });
  const args = { 'x-message-ttl': 0, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'huge-dead' };
  const body = Buffer.alloc(16 * MIB + 1, 'varve');
  expect(await publish(channel, '', await declare(channel, 'huge', args), body)).toBe('ack');
  expect((await dead.take(1))[0].content.equals(body)).toBe(true);
});

test('update-secret is accepted, and after close-ok the client is left to close the socket', async () => {
  const client = await openRaw(addresses[0]);
  client.send(method(0, 'connection.update-secret', { secret: Buffer.from('guest') }));
  expect(await client.nextMethod()).toMatchObject({ name: 'connection.update-secret-ok' });
  client.send(method(0, 'connection.close'));
  expect(await client.nextMethod()).toMatchObject({ name: 'connection.close-ok' });
  const end = client.nextFrame().then(() => 'ended');
  const other = newSession().channel();
  expect(await Promise.race([end, other.then(() => 'open')])).toBe('open');
});

test('a redrive stores the copy before it takes the original, so a message on its last delivery survives a failure', async () => {
  const { queue: source } = await engine.declare('last-chance', { maxDeliveries: 1 });
  await engine.declare('rescued');
  await engine.publish([source], { body: Buffer.from('kept') });
  const take = vi.spyOn(TakenMessages, 'take').mockRejectedValueOnce(new Error('the node has failed'));
  onTestFinished(() => take.mockRestore());
  await expect(
    cluster.node(1).channel('queue-admin').request(1, ['redrive', source.name, 'rescued', 1]),
  ).rejects.toThrow('has failed');
  expect([await stats(source.name), await stats('rescued')]).toMatchObject([{ ready: 1 }, { ready: 1 }]);
});

test.each([{}, QUORUM])(
  'a standby consumer starts when the active one is cancelled, whatever that still holds (%o)',
  async (type) => {
    const session = newSession();
    const [active, standby] = [await session.channel(), await session.channel()];
    const queue = await declare(active, `standby${Object.keys(type).length}`, {
      ...type,
      'x-single-active-consumer': true,
    });
    await active.prefetch(1);
    const [first, second] = [await subscribe(active, queue), await subscribe(standby, queue, { noAck: true })];
    await fill(active, queue, 'a', 'b', 'c');
    await first.take(1);
    await active.cancel(first.consumerTag);
    expect((await second.take(2)).map(text)).toEqual(['b', 'c']);
    await active.close();
    expect((await second.take(1)).map(text)).toEqual(['a']);
  },
);

/** A channel of a client that calls itself `product`, with a consumer on each of two full queues. */
async function withTwoConsumers(product: string, name: string, prefetch: number) {
  const session = newSession();
  const channel = await session.channel({ connection: await session.connect({}, { clientProperties: { product } }) });
  const queues = await Promise.all(['a', 'b'].map((each) => declare(channel, `${name}-${product}-${each}`)));
  await channel.prefetch(prefetch);
  for (const queue of queues) {
    await fill(channel, queue, ...'abcdefghijklmnop');
    await (await subscribe(channel, queue)).take(prefetch);
  }
  const expectEachToHold = async (count: number) => {
    await hurry(2500, new Promise((resolve) => environment.after(2000, resolve)));
    const held = () => Promise.all(queues.map(async (queue) => (await stats(queue)).unacknowledged));
    await expect.poll(held).toEqual([count, count]);
  };
  return { channel, expectEachToHold };
}

test.each([
  ['amqplib', [2, 2, 2]],
  ['py-amqp', [3, 12, 1]],
])('a later prefetch changes each running consumer only for py-amqp: %s', async (product, expected) => {
  const { channel, expectEachToHold } = await withTwoConsumers(product, 'changed', 2);
  await channel.prefetch(3);
  await expectEachToHold(expected[0]);
  // This step is larger than the number of held messages.
  await channel.prefetch(12);
  await expectEachToHold(expected[1]);
  await channel.prefetch(1);
  await channel.recover();
  await expectEachToHold(expected[2]);
});

test("py-amqp's lower prefetch for a new consumer does not stay with the older ones", async () => {
  const { channel, expectEachToHold } = await withTwoConsumers('py-amqp', 'batches', 4);
  await channel.prefetch(1);
  await subscribe(channel, await declare(channel, 'one-at-a-time'));
  await channel.recover();
  await expectEachToHold(4);
});

test('a listener that closes does not use up the delivery limit of the messages that its clients hold', async () => {
  const listener = await listenAmqp(cluster.nodes[0], { guest: true });
  const [leaving, staying] = [await newSession([`127.0.0.1:${listener.port}`]).channel(), await newSession().channel()];
  const queue = await declare(staying, 'one-attempt', { ...QUORUM, 'x-delivery-limit': 0 });
  await fill(staying, queue, 'a');
  await (await subscribe(leaving, queue)).take(1);
  await listener.close();
  expect((await drain(staying, queue)).map(({ fields }) => fields.redelivered)).toEqual([true]);
});

test('the delivery count rises in a retry loop through a dead-letter exchange', async () => {
  const channel = await newSession().channel();
  const to = (queue: string) => ({ 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': queue });
  await declare(channel, 'retry-wait', { ...to('retried'), 'x-message-ttl': 0 });
  const { take } = await subscribe(channel, await declare(channel, 'retried', { ...QUORUM, ...to('retry-wait') }));
  await fill(channel, 'retried', 'a');
  for (const count of [undefined, 1, 2]) {
    const [message] = await take(1);
    expect([message.properties.headers['x-delivery-count'], message.fields.redelivered]).toEqual([count, count > 0]);
    channel.reject(message, false);
  }
});
