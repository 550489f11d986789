/** AMQP on one embedded node. Scenarios that also run against RabbitMQ are in test/clients/amqp. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import amqp from 'amqplib';
import fc from 'fast-check';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { resolveAmqpSettings } from '../../../src/brokers/amqp/server/options.js';
import { Field, tableOf } from '../../../src/exchange/format/field-table.js';
import { encodeProperties } from '../../../src/exchange/format/properties.js';
import { settingsOf } from '../../../src/exchange/routing/queue-declaration.js';
import { listenAmqp } from '../../../src/exports/amqp.js';
import type { Node } from '../../../src/main.js';
import { openQueues, queueMachines } from '../../../src/queue/main.js';
import { declare, drain, fill, publish, subscribe, text } from '../../clients/amqp/amqplib/session.mjs';
import { body, header, method } from '../../clients/amqp/raw-client.mjs';
import { startCluster, type TestCluster, until } from '../../cluster/harness.js';
import { Authority } from '../../security/authority.js';
import { sized } from '../../size.js';
import { SMALL_STORE } from '../../store/small-store.js';
import { sharedDirectory } from '../../temporary-directory.js';
import { hurriedClock } from './hurried.js';
import { serveOn } from './serve.js';

const { start, hurry } = hurriedClock();
const authority = new Authority(sharedDirectory());
const events = [];
/** The rights of logged-in users, as `operation type name`. Anonymous clients have all rights. */
const rights = new Set();
let cluster: TestCluster;
let node: Node;

beforeAll(async () => {
  cluster = await start(1, {
    machines: queueMachines({ sessionTimeoutMs: 120_000 }),
    store: SMALL_STORE,
    authorize: ({ names, operation, resource }) =>
      names.length === 0 || rights.has(`${operation} ${resource?.type} ${resource?.name}`),
    onEvent: (event) => events.push(event),
  });
  node = cluster.node(1);
  await openQueues(node, { shards: 2 });
});
afterAll(() => cluster.close());

const serve = (options = {}) => serveOn(node, options);
const stats = async (name) => {
  const engine = await openQueues(node);
  return engine.stats(engine.topology.queue(name));
};

test('a listener that closes leaves an auto-delete queue to its returning client', async () => {
  await until('all features are on', () => node.cluster.view.featureLevel >= 10);
  const [stopping, other] = [await serve(), await serve()];
  const channel = await stopping.session.channel();
  await declare(channel, 'returning', {}, { autoDelete: true });
  await fill(channel, 'returning', 'a', 'b');
  await (await subscribe(channel, 'returning')).take(2);
  await stopping.listener.close();
  const { take } = await subscribe(await other.session.channel(), 'returning');
  expect((await take(2)).map(text)).toEqual(['a', 'b']);
});

test('queues, bindings, messages and delayed messages survive a restart; exclusive queues do not', async () => {
  const own = await startCluster(1, { topics: [], machines: queueMachines(), queueShards: 1 });
  const open = async () => {
    const { listener, session } = await serveOn(own.node(1));
    const connection = await session.connect();
    return { listener, connection, channel: await connection.createConfirmChannel() };
  };
  const first = await open();
  await first.channel.assertExchange('later', 'x-delayed-message', { arguments: { 'x-delayed-type': 'topic' } });
  await first.channel.bindQueue(await declare(first.channel, 'jobs'), 'later', 'a.#');
  await declare(first.channel, 'mine', {}, { exclusive: true });
  await publish(first.channel, 'later', 'a', 'held');
  await first.channel.get('jobs');
  const dueAt = Date.now() + 1000;
  await publish(first.channel, 'later', 'a.b', 'delayed', { headers: { 'x-delay': 1000 } });
  const closed = new Promise((resolve) => first.connection.once('close', resolve));
  await first.listener.close();
  await own.stopNode(1);
  expect(await closed).toMatchObject({ code: 320 });

  await own.startNode(1);
  const { channel } = await open();
  const messages = await (await subscribe(channel, 'jobs')).take(2);
  expect(Date.now()).toBeGreaterThanOrEqual(dueAt);
  const seen = messages.map((m) => [text(m), m.fields.exchange, m.fields.redelivered, m.properties.headers['x-delay']]);
  expect(seen.sort()).toEqual([
    ['delayed', 'later', false, -1000],
    ['held', 'later', true, undefined],
  ]);
  const { topology } = await openQueues(own.node(1));
  await until('the exclusive queue is gone', () => topology.queue('mine') === undefined);
});

test.each([
  ['has ended', 1],
  ['was on a node that is gone', 9],
])('declaring an exclusive queue whose connection %s waits for its deletion', async (_, ownerNode) => {
  const { session } = await serve();
  const engine = await openQueues(node);
  const [owner, name] = [engine.owner(), `inbox-${ownerNode}`];
  const declaration = { durable: false, exclusive: true, autoDelete: false, arguments: tableOf({}) };
  const { queue } = await engine.declare(name, settingsOf(declaration, name, ownerNode), owner);
  const connection = await session.connect();
  const [channel, other] = [await session.channel({ connection }), await session.channel({ connection })];
  const declared = declare(channel, name, {}, { exclusive: true });
  await declare(other, 'meanwhile');
  await owner.close();
  await declared;
  expect(engine.topology.queue(name).id).not.toBe(queue.id);
});

test('virtual hosts are isolated from each other, whatever the names in them', async () => {
  const { session } = await serve({ vhosts: ['/', 'a'] });
  const root = await session.channel();
  const other = await session.channel({ connection: await session.connect({ vhost: 'a' }) });
  const queues = [
    [root, 'q'],
    [root, '@a/q'],
    [other, 'q'],
  ];
  for (const [channel, queue] of queues) await channel.bindQueue(await declare(channel, queue), 'amq.fanout', '');
  await publish(other, 'amq.fanout', '', 'in a');
  await publish(root, '', '@a/q', 'in the root');
  const received = await Promise.all(queues.map(async ([channel, queue]) => (await drain(channel, queue)).map(text)));
  expect(received).toEqual([[], ['in the root'], ['in a']]);
});

test('a routing key that was used before follows new bindings and queues, and each message is routed by its own headers', async () => {
  const channel = await (await serve()).session.channel();
  const send = (exchange, content, headers = {}) => publish(channel, exchange, 'routed', content, { headers });
  for (const exchange of ['', 'amq.direct']) await send(exchange, 'too early');
  await declare(channel, 'routed');
  await send('', 'declared');
  await channel.bindQueue('routed', 'amq.direct', 'routed');
  await send('amq.direct', 'bound');
  await channel.unbindQueue('routed', 'amq.direct', 'routed');
  await channel.bindExchange('amq.headers', 'amq.direct', 'routed');
  await channel.bindQueue('routed', 'amq.headers', '', { kind: 'b' });
  for (const kind of ['a', 'b', 'c']) await send('amq.direct', kind, { kind });
  expect((await drain(channel, 'routed')).map(text)).toEqual(['declared', 'bound', 'b']);
});

test('messages pass between AMQP clients and the queue engine API in both directions', async () => {
  const { session } = await serve();
  const engine = await openQueues(node);
  const { queue } = await engine.declare('mixed');
  const channel = await session.channel();
  const properties = { text: 'é', small: -1, fraction: 0.5, flag: true };
  await engine.publish([queue], { body: Buffer.from('in'), id: 'é1', contentType: 'text/plain', properties });
  expect(await channel.get(await declare(channel, 'mixed'), { noAck: true })).toMatchObject({
    fields: { exchange: '', routingKey: 'mixed' },
    properties: { messageId: 'é1', contentType: 'text/plain', headers: properties },
  });
  await publish(channel, '', 'mixed', 'out', { messageId: 'é2', priority: 3, headers: properties });
  const [{ message }] = await engine.peek(queue, 1);
  expect(message).toMatchObject({ body: Buffer.from('out'), id: 'é2', priority: 3, properties });
});

test('property bytes reach the consumer unchanged', async () => {
  const client = await (await serve()).raw();
  const odd = new Field(Buffer.from('5300000002c328', 'hex'));
  const properties = encodeProperties({
    headers: tableOf({ z: odd, ['__proto__']: Field.text('x'), a: Field.long(2n ** 62n + 1n) }),
  });
  await client.call('queue.declare', { queue: 'bytes' });
  client.send(method(1, 'basic.publish', { routingKey: 'bytes' }), header(1, 0, properties));
  expect(await client.call('basic.get', { queue: 'bytes' })).toMatchObject({ name: 'basic.get-ok' });
  expect((await client.nextFrame()).payload.subarray(12)).toEqual(properties);
});

test('a listener with users refuses guest and wrong passwords', async () => {
  const { session } = await serve({ users: { alice: 'secret' } });
  await expect(session.connect()).rejects.toThrow('403');
  await expect(session.connect({ username: 'alice', password: 'wrong' })).rejects.toThrow('403');
  await session.connect({}, { credentials: amqp.credentials.amqplain('alice', 'secret') });
});

test('nobody is admitted by default, and guest only with its own password and on loopback', async () => {
  await expect(listenAmqp(node)).rejects.toThrow('without authentication');
  const exposed = { guest: true, listen: { host: 'broker.example', port: 0 }, allowPlaintext: true };
  expect(() => resolveAmqpSettings(exposed)).toThrow('listen on 127.0.0.1');
  const { session } = await serve({ guest: true, allowAnonymous: undefined });
  await expect(session.connect({ username: 'guest', password: 'wrong' })).rejects.toThrow('403');
  await expect(session.connect({ username: 'alice', password: 'guest' })).rejects.toThrow('403');
  await session.connect();
});

test('a client certificate logs in with EXTERNAL, and is the only valid user-id', async () => {
  const { session } = await serve({ tls: authority.issue({ names: ['DNS:localhost'] }) });
  const { certFile, keyFile } = authority.issue({ commonName: 'orders', names: ['DNS:orders'] });
  const [cert, key, ca] = [certFile, keyFile, authority.caFile].map((file) => readFileSync(file));
  rights.add('produce exchange amq.direct');
  for (const credentials of [amqp.credentials.external(), amqp.credentials.plain('admin', 'any')]) {
    const tls = { cert, key, ca, servername: 'localhost', credentials };
    const connection = await session.connect({ protocol: 'amqps' }, tls);
    const channel = await session.channel({ connection });
    expect(await publish(channel, 'amq.direct', '', '', { userId: 'orders' })).toBe('ack');
    expect(await publish(channel, 'amq.direct', '', '', { userId: 'admin' })).toBe('nack');
  }
});

test.each([
  [['admin exchange x'], (channel) => channel.assertExchange('x', 'direct')],
  [
    ['admin queue p', 'consume queue p', 'produce exchange x'],
    (channel) => declare(channel, 'p', { 'x-dead-letter-exchange': 'x' }),
  ],
  [
    ['admin exchange y', 'consume exchange y', 'produce exchange x'],
    (channel) => channel.assertExchange('y', 'direct', { alternateExchange: 'x' }),
  ],
  [['produce queue p', 'consume exchange x'], (channel) => channel.bindQueue('p', 'x', '')],
  [['produce queue p', 'consume exchange x'], (channel) => channel.unbindQueue('p', 'x', '')],
  [['produce exchange y', 'consume exchange x'], (channel) => channel.bindExchange('y', 'x', '')],
  [['produce exchange amq.default'], (channel) => channel.sendToQueue('p', Buffer.of()) && channel.prefetch(1)],
  [['consume queue p'], (channel) => channel.checkQueue('p')],
  [['consume queue p'], (channel) => channel.get('p')],
  [['consume queue p'], (channel) => channel.purgeQueue('p')],
  [['consume queue p'], (channel) => subscribe(channel, 'p')],
  [['admin queue p'], (channel) => channel.deleteQueue('p')],
  [['admin exchange x'], (channel) => channel.deleteExchange('x')],
])('the rights %j are needed, and enough (%#)', async (needed, act) => {
  const { session } = await serve({ users: { guest: 'guest' } });
  for (const missing of [...needed, undefined]) {
    rights.clear();
    for (const right of needed) if (right !== missing) rights.add(right);
    const channel = await session.channel({ confirms: false });
    const refused = once(channel, 'error').then(([error]) => error.code);
    const outcome = await act(channel).then(
      () => 'done',
      () => refused,
    );
    expect(outcome, `without ${missing}`).toBe(missing === undefined ? 'done' : 403);
  }
});

test('a delivery that is held for too long closes its channel and is requeued', async () => {
  const { session } = await serve({ consumerTimeoutMs: 1 });
  const channel = await session.channel();
  await fill(channel, await declare(channel, 'slow'), 'm');
  const closed = once(channel, 'error');
  await channel.get('slow');
  expect((await hurry(4000, closed))[0].message).toContain('delivery acknowledgement on channel 1 timed out');
  await until('it is requeued', async () => (await stats('slow')).ready === 1);
});

test('consumers that do not read their sockets leave the backlog of a queue to other consumers', async () => {
  const { session, raw } = await serve();
  const channel = await session.channel();
  const count = sized(24, 32);
  await fill(channel, await declare(channel, 'backlog'), ...Array(count).fill(Buffer.alloc(2 ** 20)));
  const request = { queue: 'backlog', noAck: true };
  (await raw()).send(...Array(count).fill(method(1, 'basic.get', request)));
  await (await raw()).call('basic.consume', request);
  // Each call is a round trip through the shard, during which clients without backpressure would take more.
  for (let round = 0; round < 2 * count + 8; round++) await channel.checkQueue('backlog');
  expect((await channel.deleteQueue('backlog')).messageCount).toBeGreaterThan(0);
});

test('the total memory of incomplete messages is limited, and an announced body size reserves none', async () => {
  const client = await (await serve()).raw();
  const ids = Array.from({ length: 20 }, (_, i) => i + 2);
  for (const id of ids)
    client.send(method(id, 'channel.open'), method(id, 'basic.publish'), header(id, 16 << 20), body(id, 'x'));
  client.send(method(1, 'basic.qos'));
  for (const _ of ids) await client.nextMethod();
  expect(await client.nextMethod()).toMatchObject({ name: 'basic.qos-ok' });
  for (const id of ids) client.send(body(id, Buffer.alloc(128_000)));
  const replyText = expect.stringContaining('more than 64 MiB');
  expect(await client.nextMethod()).toMatchObject({ name: 'connection.close', replyCode: 506, replyText });
});

test('corrupted client traffic never causes an internal error, and loses no message', async () => {
  const { session, raw } = await serve();
  const channel = await session.channel();
  await fill(channel, await declare(channel, 'kept'), 'a', 'b');
  const args = tableOf({ 'x-max-length': Field.long(5), 'x-dead-letter-exchange': Field.text('amq.topic') });
  const properties = encodeProperties({ headers: tableOf({ CC: Field.array([Field.text('k')]) }), expiration: '5' });
  const matchAll = tableOf({ 'x-match': Field.text('all') });
  const conversation = Buffer.concat([
    method(1, 'basic.get', { queue: 'kept' }),
    method(1, 'queue.declare', { queue: 'damaged', arguments: args }),
    method(1, 'queue.bind', { queue: 'damaged', exchange: 'amq.match', arguments: matchAll }),
    method(1, 'tx.select'),
    method(1, 'basic.publish', { exchange: 'amq.match', mandatory: true }),
    header(1, 2, properties),
    body(1, 'xy'),
    method(1, 'tx.commit'),
    method(1, 'basic.consume', { queue: 'damaged', arguments: tableOf({ 'x-priority': Field.long(1) }) }),
    method(0, 'connection.close'),
  ]);
  const intact = method(1, 'basic.get', { queue: 'kept' }).length;
  const edit = fc.tuple(fc.integer({ min: intact, max: conversation.length - 1 }), fc.nat(255));
  events.length = 0;
  const attempts = fc.sample(fc.noBias(edit), { seed: 1, numRuns: sized(30, 150) }).map(async ([at, value]) => {
    const client = await raw();
    client.socket.end(Buffer.from(conversation).fill(value, at, at + 1));
    for (let answer = await client.nextMethod(); answer; answer = await client.nextMethod())
      expect(answer.replyCode, answer.replyText).not.toBe(541);
  });
  await Promise.all(attempts);
  await until('both messages are back', async () => (await stats('kept')).ready === 2);
  expect(events.filter(({ level, details }) => level === 'error' && details.listener === 'amqp')).toEqual([]);
});

test.each([{ vhosts: [] }, { vhosts: 'a' }, { maxMessageBytes: 2 ** 27 + 1 }, { consumerTimeoutMs: -1 }])(
  'the listener options %j are refused',
  async (options) => {
    const message = expect.stringContaining(Object.keys(options)[0]);
    await expect(listenAmqp(node, options)).rejects.toMatchObject({ code: 'INVALID_CONFIG', message });
  },
);
