/** Limits on what one AMQP client can cost the node and other clients. */
import { once } from 'node:events';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { encodeTable, Field, tableOf } from '../../../src/exchange/format/field-table.js';
import { encodeProperties } from '../../../src/exchange/format/properties.js';
import { routerOf } from '../../../src/exchange/open.js';
import { MATCHERS } from '../../../src/exchange/routing/matchers.js';
import { runSearch, STRIDE_STEPS } from '../../../src/exchange/routing/pacing.js';
import { type Node, Pacer } from '../../../src/main.js';
import { openQueues, type QueueEngine, queueMachines } from '../../../src/queue/main.js';
import { publish } from '../../clients/amqp/amqplib/session.mjs';
import { body, header, method } from '../../clients/amqp/raw-client.mjs';
import { type TestCluster, until } from '../../cluster/harness.js';
import { sized } from '../../size.js';
import { budgetUse, expectWithinBudget, extremes, seeds } from '../shared/extremes.js';
import { hurriedClock } from './hurried.js';
import { serveOn } from './serve.js';

const QUORUM = { 'x-queue-type': 'quorum' };
const range = (length) => Array.from({ length }, (_, i) => i);

const { start, hurry } = hurriedClock();
let cluster: TestCluster;
let node: Node;
let engine: QueueEngine;

beforeAll(async () => {
  cluster = await start(1, { machines: queueMachines({ sessionTimeoutMs: 120_000 }), queueShards: sized(1, 4) });
  node = cluster.node(1);
  engine = await openQueues(node);
});
afterEach(() => void vi.restoreAllMocks());
afterAll(() => cluster.close());

/** Opens a listener, with a budget of its own, on a node without queues or an alarm. */
async function serve(options = {}) {
  await until('no alarm is raised', () => engine.blocked === undefined && !node.memory.isFull);
  await Promise.all([...engine.topology.queues()].map((queue) => engine.delete(queue)));
  const { session, raw } = await serveOn(node, options);
  return { connect: () => session.connect(), channel: (connection?) => session.channel({ connection }), raw };
}

const send = async (...args) => expect(await publish(...args)).toBe('ack');
const count = async (channel, queue) => (await channel.checkQueue(queue)).messageCount;

/** Stands in for the engine's disk alarm. */
function alarmOf(engine) {
  const watchers = new Set<(reason) => void>();
  const blocked = vi.spyOn(engine, 'blocked', 'get');
  vi.spyOn(engine, 'watchBlocked').mockImplementation((watcher) => {
    watchers.add(watcher);
    return () => watchers.delete(watcher);
  });
  const set = (reason) => {
    blocked.mockReturnValue(reason);
    for (const watcher of watchers) watcher(reason);
  };
  return { set, watchers };
}

test('at-least-once dead letters wait until their exchange and queue exist; other dead letters are dropped', async () => {
  const channel = await (await serve()).channel();
  for (const strategy of ['at-most-once', 'at-least-once']) {
    const args = { ...QUORUM, 'x-overflow': 'reject-publish', 'x-dead-letter-strategy': strategy };
    await channel.assertQueue(strategy, { deadLetterExchange: 'dead', messageTtl: 0, arguments: args });
    for (const text of 'ab') await send(channel, '', strategy, `${strategy} ${text}`);
  }
  // Once a later dead letter of a queue has arrived, the earlier ones have been routed.
  await channel.assertExchange('dead', 'direct');
  await channel.assertQueue('probe');
  await channel.bindQueue('probe', 'dead', 'probe');
  await send(channel, '', 'at-most-once', 'probe', { CC: 'probe' });
  await until('the probe has died', async () => (await count(channel, 'probe')) === 2);
  await channel.assertQueue('target');
  for (const key of ['at-most-once', 'at-least-once']) await channel.bindQueue('target', 'dead', key);
  const seen = [];
  await channel.consume('target', ({ content }) => seen.push(`${content}`));
  await until('they have arrived', () => seen.length >= 2);
  expect(seen).toEqual(['at-least-once a', 'at-least-once b']);
});

test.each([10, 5 << 18])('a message of %i bytes waits for disk space, while consumers go on', async (bytes) => {
  const { connect, channel } = await serve();
  const [connection, alarm, consumer] = [await connect(), alarmOf(engine), await channel()];
  const publisher = await channel(connection);
  await publisher.assertQueue('q');
  await send(publisher, '', 'q', 'old');
  alarm.set('the disk is nearly full');
  const sent = send(publisher, '', 'q', 'x'.repeat(bytes));
  expect(await hurry(1000, once(connection, 'blocked'))).toEqual(['the disk is nearly full']);
  const message = await consumer.get('q');
  consumer.ack(message);
  expect([`${message.content}`, await count(consumer, 'q')]).toEqual(['old', 0]);
  alarm.set(undefined);
  await Promise.all([once(connection, 'unblocked'), sent]);
  expect((await consumer.get('q')).content.length).toBe(bytes);
});

test('a node at its memory limit blocks publishers, and stops a channel that gets messages without acknowledging them', async () => {
  const { connect, channel } = await serve();
  const connection = await connect();
  const [publisher, taker] = [await channel(connection), await channel()];
  await publisher.assertQueue('q');
  await Promise.all(range(101).map(() => send(publisher, '', 'q', 'old')));
  const release = node.memory.track('test', () => node.memory.limitBytes);
  await until('the alarm is raised', () => engine.blocked !== undefined);
  const sent = send(publisher, '', 'q', 'new');
  expect(await hurry(1000, once(connection, 'blocked'))).toEqual([expect.stringContaining('is low on memory')]);
  await taker.prefetch(99);
  let delivered = 0;
  await taker.consume('q', () => delivered++);
  await until('the prefetch is used up', () => delivered === 99);
  expect(await taker.get('q')).not.toBe(false);
  await expect(taker.get('q')).rejects.toThrow(/406.*100 unacknowledged deliveries/);
  release();
  await sent;
});

test('at the memory limit, a channel may add consumers, unless cancelled ones have left many deliveries unacknowledged', async () => {
  const { channel } = await serve();
  const client = await channel();
  await client.assertQueue('q');
  await Promise.all(range(100).map(() => send(client, '', 'q', 'old')));
  onTestFinished(node.memory.track('test', () => node.memory.limitBytes));
  let delivered = 0;
  const { consumerTag } = await client.consume('q', () => delivered++);
  await until('the node is full, and all are delivered', () => node.memory.isFull && delivered === 100);
  await client.consume('q', () => {});
  await client.cancel(consumerTag);
  await expect(client.consume('q', () => {})).rejects.toThrow(/406.*100 unacknowledged deliveries/);
});

test('the predeclared exchanges of virtual hosts no longer in use are dropped, unless they have bindings', async () => {
  const { channel } = await serve();
  const client = await channel();
  await client.bindQueue((await client.assertQueue('q')).queue, 'amq.topic', '#');
  const { exchanges } = await routerOf(node);
  const bytesAfter = (prefix) =>
    range(2000)
      .map((i) => exchanges.get(prefix + i, 'amq.topic') && exchanges.memoryBytes)
      .pop();
  expect(bytesAfter('a')).toBe(bytesAfter('b'));
  await send(client, 'amq.topic', 'key', 'text');
  expect(await count(client, 'q')).toBe(1);
});

test('a blocked connection still consumes on its other channels, and gives its deliveries back when it is lost', async () => {
  const { connect, channel } = await serve();
  const [connection, alarm, other] = [await connect(), alarmOf(engine), await channel()];
  const [publisher, consumer] = [await channel(connection), await channel(connection)];
  await other.assertQueue('q');
  for (const text of 'ab') await send(other, '', 'q', text);
  await publisher.get('q');
  alarm.set('full');
  publisher.publish('', 'q', Buffer.from('never confirmed'));
  await hurry(1000, once(connection, 'blocked'));
  expect(`${(await consumer.get('q')).content}`).toBe('b');
  connection.connection.stream.destroy();
  await until('both are back', async () => (await count(other, 'q')) === 2);
  expect(alarm.watchers.size).toBe(0);
});

test('a request that would have no effect, or cannot be stored unchanged, is refused with a reason', async () => {
  const { raw } = await serve();
  const text = Field.text;
  const notUtf8 = text(Buffer.from([0xff]));
  const many = Object.fromEntries(range(257).map((i) => [`k${i}`, Field.boolean(true)]));
  const call = (name, values, args) => method(1, name, { ...values, arguments: tableOf(args) });
  const queue = (args) => call('queue.declare', { queue: 'new' }, args);
  const delayed = (delay) => [
    method(1, 'basic.publish', { exchange: 'later' }),
    header(1, 0, encodeProperties({ headers: tableOf({ 'x-delay': delay }) })),
  ];
  const client = await raw();
  client.send(call('queue.declare', { queue: 'q', durable: true, noWait: true }, {}));
  client.send(
    call('exchange.declare', { exchange: 'later', type: 'x-delayed-message' }, { 'x-delayed-type': text('direct') }),
  );
  expect(await client.nextMethod()).toMatchObject({ name: 'exchange.declare-ok' });
  for (const [reason, frames] of [
    ['x-max-age', queue({ 'x-max-age': text('1D') })],
    ['x-consumer-timeout', queue({ 'x-consumer-timeout': text('60000') })],
    ['UTF-8', queue({ 'x-dead-letter-exchange': notUtf8 })],
    ['UTF-8', call('exchange.declare', { exchange: 'e', type: 'direct' }, { 'alternate-exchange': notUtf8 })],
    ['too large', queue({ note: text('x'.repeat(20_000)) })],
    ['too large', call('queue.bind', { queue: 'q', exchange: 'amq.match' }, many)],
    ['not a stream', call('basic.consume', { queue: 'q' }, { 'x-stream-offset': text('first') })],
    ['x-delay', delayed(text('soon'))],
    ['x-delay', delayed(Field.double(Number.POSITIVE_INFINITY))],
  ]) {
    client.send(...[frames].flat());
    expect(await client.nextMethod()).toMatchObject({ replyCode: 406, replyText: expect.stringContaining(reason) });
    client.send(method(1, 'channel.close-ok'));
    await client.call('channel.open');
  }
  // Spring's anonymous queues have this argument.
  client.send(queue({ 'x-queue-master-locator': text('client-local') }));
  expect(await client.nextMethod()).toMatchObject({ name: 'queue.declare-ok' });
});

test('a stored binding with an invalid x-match matches nothing, and its exchange keeps routing', async () => {
  const { channel } = await serve();
  const on = await channel();
  for (const name of ['odd', 'good']) await on.assertQueue(name);
  const args = encodeTable(tableOf({ 'x-match': Field.long(1) }));
  const value = { vhost: '/', source: 'amq.match', destination: null, routingKey: '', arguments: args };
  await engine.topology.add({ key: 'amqp/binding/odd', value, queue: engine.topology.queue('odd').id });
  await on.bindQueue('good', 'amq.match', '');
  await send(on, 'amq.match', '', 'm');
  expect([await count(on, 'odd'), await count(on, 'good')]).toEqual([0, 1]);
});

test('queues that dead-letter to each other stop multiplying a message', async () => {
  const { channel } = await serve();
  const on = await channel();
  await on.assertQueue('first', { deadLetterExchange: 'amq.fanout', messageTtl: 0 });
  await on.assertQueue('second', { deadLetterExchange: 'amq.fanout', messageTtl: 0 });
  await on.bindQueue('second', 'amq.fanout', '');
  const others = await Promise.all(range(101).map((i) => engine.declare(`q${i}`)));
  for (const { queue } of others) on.bindQueue(queue.name, 'amq.fanout', '');
  await on.checkQueue('first');
  await send(on, '', 'first', 'm');
  const isSetAside = async () => engine.topology.queue('second/refused') && (await count(on, 'second/refused')) === 1;
  await hurry(3000, until('it is set aside', isSetAside));
  expect(await count(on, 'q0')).toBe(1);
});

test('large messages wait for memory in turn, and none is refused', async () => {
  const { channel } = await serve({ maxTotalBytes: 2 << 20 });
  const channels = await Promise.all(range(3).map(() => channel()));
  await channels[0].assertQueue('q');
  await Promise.all(channels.map((each) => send(each, '', 'q', Buffer.alloc(5 << 18))));
  expect(await count(channels[0], 'q')).toBe(3);
  expect((await budgetUse(node, 'amqp')).refusals).toBe(0);
});

test('a client that stalls in the middle of a large message loses its memory to waiting clients', async () => {
  const { channel, raw } = await serve({ maxTotalBytes: 8 << 20 });
  const [stalled, other] = [await raw(), await channel()];
  stalled.send(method(1, 'basic.publish'), header(1, 8 << 20), body(1, Buffer.alloc(100_000)));
  await until('it holds the memory', async () => (await budgetUse(node, 'amqp')).heldBytes >= 8 << 20);
  await hurry(6000, send(other, '', 'nowhere', Buffer.alloc(2 << 20)));
  expect(await stalled.nextMethod()).toMatchObject({ replyCode: 506, replyText: expect.stringContaining('4000 ms') });
});

test('the headers of incomplete messages count as held memory', async () => {
  const client = await (await serve(sized({ maxTotalBytes: 2 << 20 }, {}))).raw();
  const properties = encodeProperties({ headers: tableOf({ large: Field.text('x'.repeat(130_000)) }) });
  for (const id of range(sized(20, 530)).map((i) => i + 2))
    client.send(method(id, 'channel.open'), method(id, 'basic.publish'), header(id, 1, properties));
  let answer = await client.nextMethod();
  while (answer.name === 'channel.open-ok') answer = await client.nextMethod();
  expect(answer).toMatchObject({ name: 'connection.close', replyCode: 506 });
});

test.each(seeds(4))('binding matching yields to the event loop often, whatever the bindings (seed %i)', (seed) => {
  const { pick, count, repeats } = extremes(seed);
  const pattern = () =>
    range(count(120))
      .map(() => pick(['#', '*', 'a']))
      .join('.');
  const fields = (max) => Object.fromEntries(repeats(max, (i) => [`h${i}`, Field.text('v')]));
  const headers = tableOf({ ...fields(256), h0: Field.text('v'.repeat(count(100_000))) });
  for (const type of ['topic', 'headers', 'fanout']) {
    const matcher = MATCHERS[type]();
    const args = encodeTable(tableOf({ 'x-match': Field.text(pick(['all', 'any'])), ...fields(64) }));
    for (const _ of range(2000)) matcher.add({ key: type === 'topic' ? pattern() : '', arguments: args });
    const strides = Array.from(matcher.match(range(count(128)).fill('a').join('.'), headers, new Set()));
    expect(Math.max(...strides)).toBeLessThanOrEqual(1.5 * STRIDE_STEPS);
  }
});

test('a binding search that would never end is refused', () => {
  function* endless() {
    for (;;) yield STRIDE_STEPS;
  }
  expect(() => runSearch(endless(), () => undefined)).toThrow(/PRECONDITION_FAILED - routing/);
});

test.each(seeds(sized(1, 2)))(
  'extreme numbers of queues, bindings and headers stay within the request budget (seed %i)',
  async (seed) => {
    const { pick, count: some, repeats } = extremes(seed);
    const { raw } = await serve();
    const client = await raw();
    const frames = [];
    const call = (name, values) => frames.push(method(1, name, { ...values, noWait: true }));
    const types = ['topic', 'headers', 'fanout', 'direct'];
    const queues = range(some(30)).map((i) => `q${i}`);
    for (const type of types) call('exchange.declare', { exchange: type, type });
    for (const source of types)
      for (const destination of types) call('exchange.bind', { source, destination, routingKey: '#' });
    for (const queue of queues) {
      call('queue.declare', { queue });
      call('queue.bind', { queue, exchange: 'fanout' });
      call('queue.bind', { queue, exchange: 'topic', routingKey: `${'#.*.'.repeat(some(60))}${queue}` });
    }
    const isTransactional = pick([true, false]);
    frames.push(method(1, isTransactional ? 'tx.select' : 'confirm.select'));
    const messages = range(some(8));
    for (const i of messages) {
      let nested = Field.array(Array(some(10_000)).fill(Field.boolean(true)));
      for (const _ of range(some(60))) nested = Field.array([nested]);
      const keys = Field.array([...range(1500), ...repeats(1500, (key) => key)].map((key) => Field.text(`a.b.${key}`)));
      const flags = Object.fromEntries(repeats(5000, (name) => [`${name}`, Field.boolean(true)]));
      const properties = encodeProperties({ headers: tableOf({ ...flags, nested, [pick(['CC', 'BCC'])]: keys }) });
      frames.push(method(1, 'basic.publish', { exchange: 'topic' }), header(1, 1, properties), body(1, `${i}`));
    }
    if (isTransactional) frames.push(method(1, 'tx.commit'));
    for (const id of range(some(500)).map((i) => i + 2))
      frames.push(method(id, 'channel.open'), method(id, 'basic.publish'), header(id, 16 << 20), body(id, 'x'));
    client.send(...frames, method(1, 'channel.close'));
    for (let name = ''; name !== 'channel.close-ok'; ) {
      ({ name } = await client.nextMethod());
      expect(name).toMatch(/-ok$|^basic.ack$|blocked$/);
    }

    // Each message is stored once in each queue and in order, though the exchanges form cycles and routing has yielded.
    const stored = await engine.peek(engine.topology.queue(pick(queues)), 100);
    expect(stored.map(({ message }) => Number(message.body))).toEqual(messages);
    client.socket.destroy();
    const { steps, peakTurnSteps } = await expectWithinBudget(node, 'amqp');
    expect(steps).toBeGreaterThan(messages.length * Pacer.SLICE_STEPS);
    expect(peakTurnSteps).toBeLessThan(4 * Pacer.SLICE_STEPS);
  },
);
