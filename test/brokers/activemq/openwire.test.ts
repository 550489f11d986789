/** OpenWire on one node. Scenarios that also run against ActiveMQ are in test/clients/activemq. */
import fc from 'fast-check';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Client } from '../../../src/brokers/activemq/jms/client.js';
import { routerOf } from '../../../src/brokers/activemq/jms/router.js';
import { AckType } from '../../../src/brokers/activemq/openwire/commands.js';
import { decodeProperties, encodeProperties } from '../../../src/brokers/activemq/openwire/properties.js';
import { listenOpenWire, startOpenWire } from '../../../src/exports/activemq.js';
import { BrokerConnection } from '../../../src/listener/connection.js';
import { openQueues } from '../../../src/queue/main.js';
import { Owner } from '../../../src/queue/sessions/owner.js';
import { until } from '../../cluster/harness.js';
import { sized } from '../../size.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { frameOf, OpenWireClient, queue, textOf, topic } from './openwire-client.js';
import { sharedBroker } from './shared-broker.js';

const events = [];
/** The rights of logged-in users, as `operation type name`. Anonymous clients have all rights. */
const rights = new Set();
const broker = sharedBroker({
  authorize: ({ names, operation, resource }) =>
    names.length === 0 || rights.has(`${operation} ${resource?.type} ${resource?.name}`),
  onEvent: (event) => events.push(event),
});
const { stats, contents, openWire: connect } = broker;

async function serve(options = {}) {
  const { port, close } = await listenOpenWire(broker.node, options);
  onTestFinished(close);
  return { port, connect: (info?) => OpenWireClient.connect(port, info) };
}

async function fill(client: OpenWireClient, name: string, texts: string): Promise<void> {
  await Promise.all([...texts].map((text) => client.send(queue(name), text)));
}

/**
 * JMSRedelivered, and the attempts that the client compares with its limit before it delivers. The Java client reads only the dispatch's
 * counter. test/clients/activemq/programs.mjs checks the same on the real client.
 */
function asJavaSees({ redeliveryCounter, message }) {
  const isExempt = 'redeliveryDelay' in decodeProperties(message.properties).properties;
  return { isMarked: redeliveryCounter > 0, attempts: isExempt ? 0 : redeliveryCounter };
}

test('a browser sees how often a message has failed', async () => {
  const client = await connect();
  await fill(client, 'browsed-again', 'a');
  for (let i = 0; i < 2; i++) {
    const consumer = await client.consume(queue('browsed-again'));
    const [{ message }] = await consumer.take(1);
    const lastDeliveredSequenceId = message.messageId.brokerSequenceId;
    await client.request({ type: 'RemoveInfo', objectId: consumer.consumerId, lastDeliveredSequenceId });
  }
  const [browsed] = await (await client.consume(queue('browsed-again'), { browser: true })).take(1);
  expect(asJavaSees(browsed)).toEqual({ isMarked: true, attempts: 2 });
});

test('queues, durable subscriptions and scheduled messages survive a restart; temporary queues do not', async () => {
  const directory = temporaryDirectory();
  const start = async () => {
    const embedded = await startOpenWire({ dataDirectory: directory });
    onTestFinished(() => embedded.close());
    return embedded;
  };
  const first = await start();
  let client = await OpenWireClient.connect(first.port, { id: 'ID:same', clientId: 'app', faultTolerant: true });
  await client.request({ type: 'DestinationInfo', destination: { type: 'temp-queue', name: 't' } });
  await client.consume(topic('news.>'), { subscriptionName: 's', selector: 'n > 1', prefetchSize: 0 });
  await client.send(queue('jobs'), 'held');
  await (await client.consume(queue('jobs'))).take(1);
  const dueAt = Date.now() + 1000;
  await client.send(topic('news.a'), 'filtered', { properties: { n: 1 } });
  await client.send(topic('news.a'), 'later', { properties: { n: 2, AMQ_SCHEDULED_DELAY: 1000n } });
  await first.close();

  const second = await start();
  client = await OpenWireClient.connect(second.port, { id: 'ID:same', clientId: 'app', faultTolerant: true });
  const [later] = await (await client.consume(topic('news.>'), { subscriptionName: 's', selector: 'n > 1' })).take(1);
  expect(Date.now()).toBeGreaterThanOrEqual(dueAt);
  expect([textOf(later), later.destination]).toEqual(['later', topic('news.a')]);
  const [held] = await (await client.consume(queue('jobs'))).take(1);
  expect([textOf(held), asJavaSees(held)]).toEqual(['held', { isMarked: true, attempts: 0 }]);
  const { topology } = await openQueues(second.node);
  await until('the temporary queue is gone', () => topology.queue('@jms:temp-queue/t') === undefined);
});

test('sends keep their order while their queue is being created', async () => {
  const client = await connect();
  await fill(client, 'fresh', 'abcdef');
  expect(await contents('fresh')).toEqual([...'abcdef']);
});

test('a consumer gets its prefetch, plus one message for each that it reports as delivered', async () => {
  const client = await connect();
  await fill(client, 'window', 'abcdefgh');
  const consumer = await client.consume(queue('window'), { prefetchSize: 2 });
  const seen = await consumer.take(2);
  expect(await stats('window')).toMatchObject({ unacknowledged: 2 });
  await consumer.ack(seen, { ackType: AckType.Delivered });
  await consumer.take(2);
  await consumer.ack(seen);
  expect(await stats('window')).toMatchObject({ unacknowledged: 2, ready: 4 });
});

test('the next exclusive consumer first gets the messages that the previous one left unacknowledged', async () => {
  const [first, second] = [await connect(), await connect()];
  await fill(first, 'exclusive', 'abc');
  await (await first.consume(queue('exclusive'), { exclusive: true, prefetchSize: 2 })).take(2);
  const standby = await second.consume(queue('exclusive'), { exclusive: true });
  await first.close();
  const dispatches = await standby.take(3);
  expect(dispatches.map((each) => textOf(each) + each.redeliveryCounter)).toEqual(['a1', 'b1', 'c0']);
});

test('messages released by a closing consumer reach the others in order', async () => {
  const [first, second] = [await connect(), await connect()];
  await fill(first, 'given back', 'abcd');
  await (await first.consume(queue('given back'), { prefetchSize: 2 })).take(2);
  const other = await second.consume(queue('given back'));
  await other.take(2);
  await first.close();
  expect((await other.take(2)).map(textOf)).toEqual(['a', 'b']);
});

test('a range acknowledgement with a wrong count settles no message between its ends, and fails its transaction', async () => {
  const client = await connect();
  await fill(client, 'range', 'abcde');
  const consumer = await client.consume(queue('range'));
  const [a, , c, , e] = await consumer.take(5);
  const { transactionId, commit } = await client.begin();
  await client.send(queue('range-out'), 'result', { transactionId });
  await consumer.ack([c, e], { transactionId });
  await expect(commit()).rejects.toThrow('TransactionRolledBackException');
  await consumer.ack([a, c]);
  await client.close();
  expect([await contents('range'), await contents('range-out')]).toEqual([[...'bde'], []]);
});

test('a failover client replaces its old socket, has resent messages deduplicated, and can acknowledge by old message ids', async () => {
  const info = { id: 'ID:roaming', faultTolerant: true };
  const old = await connect(info);
  await old.send(queue('roaming'), 'a', { sequence: 1 });
  await old.send(queue('roaming'), 'b', { sequence: 2 });
  const held = await (await old.consume(queue('roaming'))).take(2);

  const client = await connect({ ...info, failoverReconnect: true });
  await old.closed;
  await client.send(queue('roaming'), 'b', { sequence: 2 });
  await client.send(queue('roaming'), 'c', { sequence: 3 });
  await until('the old socket has given all back', async () => (await stats('roaming')).ready === 3);
  const consumer = await client.consume(queue('roaming'), { prefetchSize: 0 });
  await client.request({ type: 'ConsumerControl', consumerId: consumer.consumerId, prefetch: 10 });
  expect((await consumer.take(3)).map(textOf)).toEqual([...'abc']);
  await consumer.ack(held);
  await client.close();
  expect(await contents('roaming')).toEqual(['c']);
});

test("a failover client keeps the replies in its temporary queue, and its old socket's messages have not failed", async () => {
  const info = { id: 'ID:requester', faultTolerant: true };
  const destination = { type: 'temp-queue', name: 'ID:requester:1' };
  const [old, server] = [await connect(info), await connect()];
  await old.request({ type: 'DestinationInfo', destination });
  const consumer = await old.consume(destination, { prefetchSize: 1 });
  for (const text of 'ab') await server.send(destination, text);
  await consumer.take(1);

  const client = await connect({ ...info, failoverReconnect: true });
  await client.request({ type: 'DestinationInfo', destination });
  const replies = await (await client.consume(destination)).take(2);
  expect(replies.map((each) => [textOf(each), asJavaSees(each)])).toEqual([
    ['a', { isMarked: true, attempts: 0 }],
    ['b', { isMarked: false, attempts: 0 }],
  ]);
  await client.close();
  await expect(server.send(destination, 'late')).rejects.toThrow('DestinationDoesNotExist');
});

test("a failover client's abandoned socket takes nothing from its later one, however late its node is", async () => {
  const info = { id: 'ID:impatient', faultTolerant: true };
  const destination = { type: 'temp-queue', name: 'ID:impatient:1' };
  const [first, server] = [await connect(info), await connect()];
  await first.request({ type: 'DestinationInfo', destination });
  await server.send(destination, 'reply');
  const { adopt } = Owner.prototype;
  let proceed: (() => void) | undefined;
  const late = vi.spyOn(Owner.prototype, 'adopt').mockImplementationOnce(async function (...args) {
    await new Promise<void>((resolve) => (proceed = resolve));
    return adopt.apply(this, args);
  });
  onTestFinished(() => late.mockRestore());
  const abandoned = connect({ ...info, failoverReconnect: true });
  await until('the second socket is about to adopt the queue', () => proceed !== undefined);

  const client = await connect({ ...info, failoverReconnect: true });
  proceed();
  await expect(abandoned).rejects.toThrow('closed');
  expect((await (await client.consume(destination)).take(1)).map(textOf)).toEqual(['reply']);
  await client.close();
});

test.each([
  ['connection', (id) => ({ type: 'ConnectionId', value: id })],
  ['session', (id) => ({ type: 'SessionId', connectionId: id, value: 1 })],
])(
  'closing a %s counts an attempt only for messages that the application is known to have seen',
  async (what, idOf) => {
    const client = await connect();
    const [idle, busy] = [`idle-${what}`, `busy-${what}`];
    const [first, second] = [await client.consume(queue(idle)), await client.consume(queue(busy))];
    await fill(client, idle, 'ab');
    await first.ack((await first.take(2)).slice(0, 1), { ackType: AckType.Delivered });
    await fill(client, busy, 'cde');
    const [, last] = await second.take(3);
    await fill(client, idle, 'f');
    await first.take(1);
    const lastDeliveredSequenceId = last.message.messageId.brokerSequenceId;
    await client.request({ type: 'RemoveInfo', objectId: idOf(client.id), lastDeliveredSequenceId });

    const next = await connect();
    const returned = async (name: string) =>
      (await (await next.consume(queue(name))).take(3)).map((each) => ({
        [textOf(each)]: asJavaSees(each),
      }));
    expect([...(await returned(idle)), ...(await returned(busy))]).toEqual([
      { a: { isMarked: true, attempts: 1 } },
      { b: { isMarked: true, attempts: 0 } },
      { f: { isMarked: false, attempts: 0 } },
      { c: { isMarked: true, attempts: 1 } },
      { d: { isMarked: true, attempts: 1 } },
      { e: { isMarked: false, attempts: 0 } },
    ]);
  },
);

test("a virtual topic's dead letter names the consumer's queue, whether it was rejected or has expired", async () => {
  const client = await connect();
  const [mail, idle] = ['mail', 'idle'].map((name) => queue(`Consumer.${name}.VirtualTopic.orders`));
  const consumer = await client.consume(mail);
  await client.send(topic('VirtualTopic.orders'), 'order');
  await consumer.ack(await consumer.take(1), { ackType: AckType.Poison });
  await client.request({ type: 'DestinationInfo', destination: idle });
  await client.send(topic('VirtualTopic.orders'), 'order', { expiration: 1 });
  const letters = await (await client.consume(queue('ActiveMQ.DLQ'))).take(3);
  expect(letters.map(({ message }) => message.originalDestination.name).sort()).toEqual([
    idle.name,
    mail.name,
    mail.name,
  ]);
  await client.close();
  await broker.engine.purge(broker.engine.topology.queue('ActiveMQ.DLQ'));
});

test('a browser on any connection does not show a message that is on its way to the dead-letter queue', async () => {
  const [client, other] = [await connect(), await connect()];
  await fill(client, 'leaving', 'ab');
  const consumer = await client.consume(queue('leaving'));
  const [first] = await consumer.take(2);
  const commit = broker.engine.commit.bind(broker.engine);
  let proceed: (() => void) | undefined;
  const held = vi.spyOn(broker.engine, 'commit').mockImplementationOnce(async (transaction) => {
    await new Promise<void>((resolve) => (proceed = resolve));
    return commit(transaction);
  });
  onTestFinished(() => held.mockRestore());
  const poisoned = consumer.ack([first], { ackType: AckType.Poison });
  await until('the move has begun', () => proceed !== undefined);
  const browser = await other.consume(queue('leaving'), { browser: true });
  await stats('leaving');
  proceed();
  await poisoned;
  expect((await browser.take(1)).map(textOf)).toEqual(['b']);
  await broker.engine.purge(broker.engine.topology.queue('ActiveMQ.DLQ'));
});

test('a listener that closes leaves an auto-delete queue to its returning client', async () => {
  await broker.engine.declare('returning', { autoDelete: true });
  const listener = await listenOpenWire(broker.node);
  const client = await OpenWireClient.connect(listener.port);
  await fill(client, 'returning', 'ab');
  await (await client.consume(queue('returning'))).take(2);
  await listener.close();
  expect(await contents('returning')).toEqual(['a', 'b']);
});

test('a pull that replaces an unanswered one gets the oldest message', async () => {
  const client = await connect();
  await fill(client, 'pulled', 'abcdefgh');
  const { consumerId, take } = await client.consume(queue('pulled'), { prefetchSize: 0 });
  const pull = { type: 'MessagePull', consumerId, destination: queue('pulled'), timeout: 0 };
  const get = broker.engine.get.bind(broker.engine);
  // The first pull has taken its message, but hears of it only after the second pull has arrived.
  const slow = vi.spyOn(broker.engine, 'get').mockImplementationOnce(async (...args) => {
    const taken = await get(...args);
    await client.request(pull);
    return taken;
  });
  onTestFinished(() => slow.mockRestore());
  client.write(pull);
  expect((await take(1)).map(textOf)).toEqual(['a']);
});

test('a refused asynchronous send makes its transaction fail', async () => {
  const client = await connect();
  const { transactionId, commit } = await client.begin();
  client.write(client.message(queue('atomic'), 'good', { transactionId }));
  client.write(client.message(queue('atomic'), 'bad', { transactionId, properties: { AMQ_SCHEDULED_DELAY: -1 } }));
  await expect(commit()).rejects.toThrow(/TransactionRolledBackException.*invalid AMQ_SCHEDULED_DELAY -1/);
  expect(client.received.at(-1)).toMatchObject({ type: 'ConnectionError' });
  expect(await contents('atomic')).toEqual([]);
});

test("a dead letter carries its cause and origin, unless another protocol's settings send it elsewhere", async () => {
  const client = await connect();
  await broker.engine.declare('own-rules', { deadLetter: { queue: 'own-dead' } });
  for (const name of ['poisoned', 'own-rules']) {
    await client.send(queue(name), name);
    const consumer = await client.consume(queue(name));
    const poisonCause = { className: 'Error', message: 'no' };
    await consumer.ack(await consumer.take(1), { ackType: AckType.Poison, poisonCause });
  }
  expect(await broker.engine.peek(broker.engine.topology.queue('ActiveMQ.DLQ'), 9)).toMatchObject([
    { message: { deadLetterQueue: 'poisoned', properties: { dlqDeliveryFailureCause: 'Error: no' } } },
  ]);
  const [letter] = await (await client.consume(queue('own-dead'))).take(1);
  expect(letter.message).toMatchObject({ destination: queue('own-dead'), originalDestination: queue('own-rules') });
});

test('a message from the queue engine is delivered with its id, and can be acknowledged', async () => {
  const client = await connect();
  const declared = (await broker.engine.declare('foreign', { maxLength: 2, overflow: 'reject' })).queue;
  await broker.engine.publish([declared], {
    body: Buffer.from('é'),
    id: 'order-7',
    contentType: 'text/csv',
    properties: { n: 2 ** 40 },
  });
  await broker.engine.publish([declared], { body: Buffer.from('raw') });
  await expect(client.send(queue('foreign'), 'third')).rejects.toThrow(
    'ResourceAllocationException: queue://foreign is full',
  );
  const consumer = await client.consume(queue('foreign'));
  const [text, bytes] = await consumer.take(2);
  expect(text.message).toMatchObject({ type: 'TextMessage', messageId: { textView: 'order-7' } });
  expect(decodeProperties(text.message.properties).properties).toEqual({ n: 2n ** 40n });
  expect([bytes.message.type, textOf(bytes)]).toEqual(['BytesMessage', 'raw']);
  await consumer.ack([text, bytes]);
  expect(await stats('foreign')).toMatchObject({ ready: 0, unacknowledged: 0 });
});

test('users must log in, and have only their rights', async () => {
  const { connect } = await serve({ users: { ann: 'secret', bob: 'secret' } });
  await expect(connect()).rejects.toThrow('SecurityException: User name [null] or password is invalid');
  await expect(connect({ userName: 'ann', password: 'wrong' })).rejects.toThrow('SecurityException');
  const root = await broker.openWire();
  await fill(root, 'acl.open', 'a');
  await fill(root, 'acl.secret', 's');
  const granted = ['produce queue acl.new', 'consume queue acl.*', 'consume queue acl.open', 'produce exchange acl.t'];
  for (const right of [...granted, 'consume exchange acl.>', 'consume exchange acl.t']) rights.add(right);
  const ann = await connect({ id: 'ID:ann', clientId: 'ann', userName: 'ann', password: 'secret' });

  await expect(ann.send(queue('acl.open'), 'x')).rejects.toThrow(
    'User ann is not authorized to write to: queue://acl.open',
  );
  await expect(ann.send(queue('acl.new'), 'x')).rejects.toThrow('not authorized to create or remove: queue://acl.new');
  await expect(ann.send(topic('acl.t,queue://acl.secret'), 'x')).rejects.toThrow('write to: queue://acl.secret');
  await expect(ann.consume(queue('acl.secret'), { browser: true })).rejects.toThrow('read from: queue://acl.secret');
  const removal = { type: 'DestinationInfo', destination: queue('acl.secret'), operation: 1 };
  await expect(ann.request(removal)).rejects.toThrow('SecurityException');
  const impostor = { id: 'ID:ann', clientId: 'ann', userName: 'bob', password: 'secret' };
  await expect(connect(impostor)).rejects.toThrow('InvalidClientIDException');

  expect((await (await ann.consume(queue('acl.*'))).take(1)).map(textOf)).toEqual(['a']);
  expect(await stats('acl.secret')).toMatchObject({ ready: 1, consumers: 0 });
  const subscriber = await ann.consume(topic('acl.>'));
  await root.send(topic('acl.hidden'), 'hidden');
  await ann.send(topic('acl.t'), 'shown');
  expect((await subscriber.take(1)).map(textOf)).toEqual(['shown']);
});

test('a consumer is closed when its right is revoked, and its subscription keeps the message', async () => {
  let isAllowed = true;
  const transport = {
    environment: broker.node.environment,
    access: { allows: () => isAllowed, denialsOf: () => undefined, denied: () => {}, changed: () => {} },
    mayDeliver: true,
    pause: () => {},
    resume: () => {},
    pace: () => {},
    retained: { charge: () => {}, release: () => {} },
    quota: { admit: () => {} },
  };
  const seen = [];
  const client = new Client(await routerOf(broker.node), transport, {
    clientId: 'c',
    onLost: (error) => seen.push(error.kind),
  });
  onTestFinished(() => client.close());
  const onMessage = () => seen.push('message');
  await client.subscribe({ destination: topic('withdrawn.>'), durableName: 's', prefetch: 1, onMessage });
  isAllowed = false;
  await (await connect()).send(topic('withdrawn.a'), 'kept');
  await until('the consumer is told', () => seen.length > 0);
  await client.close();
  expect([seen[0], await contents('@jms:durable/c/s')]).toEqual(['Security', ['kept']]);
});

test('only the connection that owns a temporary queue can consume or delete it', async () => {
  const [owner, other] = [await connect(), await connect()];
  const destination = { type: 'temp-queue', name: 'mine' };
  await owner.request({ type: 'DestinationInfo', destination });
  await other.send(destination, 'reply');
  await expect(other.consume(destination)).rejects.toThrow('belongs to another connection');
  for (const operation of [0, 1]) {
    await expect(other.request({ type: 'DestinationInfo', destination, operation })).rejects.toThrow(
      'another connection',
    );
  }
  await owner.consume(topic('passing'));
  const ownerId = broker.engine.topology.queue('@jms:temp-queue/mine').owner;
  const owned = () => [...broker.engine.topology.queues()].filter((each) => each.owner === ownerId);
  expect(owned()).toHaveLength(2);
  await owner.close();
  expect(owned()).toEqual([]);
});

test('a deletion whose client has given up during a stall is dropped', async () => {
  const client = await connect();
  await fill(client, 'spared', 'a');
  const givenUp = vi.spyOn(BrokerConnection.prototype, 'hasGivenUp').mockResolvedValueOnce(true);
  onTestFinished(() => givenUp.mockRestore());
  const removal = { type: 'DestinationInfo', destination: queue('spared'), operation: 1 };
  await expect(client.request(removal)).rejects.toThrow('the connection is closed');
  expect(await contents('spared')).toEqual(['a']);
});

test('oversized and unsupported commands are refused, and the connection stays open', async () => {
  const client = await connect();
  const to = queue('limits');
  const xa = { type: 'XATransactionId', formatId: 1 };
  const repeated = { AMQ_SCHEDULED_DELAY: 1, AMQ_SCHEDULED_REPEAT: 1000 };
  for (const [command, reason] of [
    [client.message(to, 'x'.repeat(16 * 2 ** 20 + 1)), 'the limit is 16777216'],
    [client.message(to, '', { properties: { p: 'x'.repeat(2 ** 20) } }), 'the limit is 1048576'],
    [client.message(to, 'x'.repeat(2 ** 17), { properties: repeated }), 'the repetitions of a message'],
    [client.message(to, '', { transactionId: xa }), 'XA transactions are not supported'],
    [client.message(to, '', { type: 'BlobMessage' }), 'blob messages are not supported'],
    [client.message(to, 'x', { type: 'TextMessage' }), 'MessageFormatException'],
    [client.message(undefined, ''), 'the destination is missing'],
    [{ type: 'ConsumerInfo', destination: topic('ActiveMQ.Advisory.Queue') }, 'advisory messages are not supported'],
  ]) {
    await expect(client.request(command)).rejects.toThrow(reason);
  }
  await client.send(to, 'fine');
  expect(await contents('limits')).toEqual(['fine']);
});

test.each([
  ['AMQP 1.0', Buffer.from('AMQP\0\x01\0\0', 'latin1')],
  ['MQTT', Buffer.from('100c00044d5154540402003c0000', 'hex')],
  ['STOMP', Buffer.from('CONNECT\n\n\0')],
  ['OpenWire 8', frameOf({ type: 'WireFormatInfo', version: 8 })],
  ['a huge frame', Buffer.from('7fffffff01', 'hex')],
])('%s closes the connection at once', async (_, bytes) => {
  const client = new OpenWireClient((await serve({ frameTimeoutMs: 600_000 })).port);
  client.socket.write(bytes);
  await client.closed;
  expect(client.received).toEqual([]);
});

test('a silent client is sent keep-alives, and then closed', async () => {
  const client = new OpenWireClient((await serve()).port);
  const properties = encodeProperties({ properties: { MaxInactivityDuration: 1n } });
  client.write({ type: 'WireFormatInfo', version: 12, properties });
  await client.closed;
  expect([...new Set(client.received.map(({ type }) => type))]).toEqual([
    'WireFormatInfo',
    'BrokerInfo',
    'KeepAliveInfo',
  ]);
});

test('no sequence of commands breaks the broker or loses a message that was not acknowledged', async () => {
  await fill(await connect(), 'fuzz.kept', 'abc');
  const maybe = (arbitrary) => fc.option(arbitrary, { nil: undefined, freq: 8 });
  const small = fc.integer({ min: -1, max: 2 });
  const id = (type) => maybe(fc.record({ type: fc.constant(type), connectionId: fc.constant('c'), value: fc.nat(1) }));
  const name = fc.constantFrom('fuzz.kept', 'fuzz.*', 'fuzz.kept,topic://t', 't', '', '\ud800');
  const destination = maybe(fc.record({ type: fc.constantFrom('queue', 'topic', 'temp-queue', 'temp-topic'), name }));
  const transactionId = fc.option(fc.record({ type: fc.constant('LocalTransactionId'), value: fc.nat(1) }), {
    nil: undefined,
  });
  const consumerId = id('ConsumerId');
  const command = fc.oneof(
    ...Object.entries({
      ConsumerInfo: {
        ...{ consumerId, destination, prefetchSize: small, browser: fc.boolean(), exclusive: fc.boolean() },
        ...{
          selector: fc.constantFrom(undefined, 'a = 1', '('),
          subscriptionName: fc.constantFrom(undefined, undefined, 's'),
        },
      },
      ConsumerControl: { consumerId, prefetch: small },
      MessagePull: { consumerId, timeout: small },
      MessageAck: { consumerId, transactionId, ackType: fc.nat(7), messageCount: small },
      ProducerInfo: { producerId: id('ProducerId'), destination, windowSize: small },
      MapMessage: { destination, transactionId, expiration: fc.constantFrom(0, -1, 2 ** 63), priority: fc.nat(255) },
      TransactionInfo: { transactionId, operation: fc.constantFrom(0, 0, 1, 2, 4) },
      DestinationInfo: { destination },
      RemoveSubscriptionInfo: { subscriptionName: maybe(fc.constant('s')) },
      RemoveInfo: { objectId: fc.oneof(consumerId, consumerId, id('ProducerId'), id('SessionId')) },
    }).map(([type, fields]) => fc.record({ type: fc.constant(type), ...fields })),
  );
  events.length = 0;
  await fc.assert(
    fc.asyncProperty(fc.array(command, { minLength: 20, maxLength: 40 }), async (commands) => {
      const client = await connect();
      await Promise.allSettled(commands.map((each) => client.request(each)));
      client.socket.destroy();
    }),
    {
      seed: Number(process.env.PROPERTY_SEED ?? 1),
      numRuns: Number(process.env.VARVE_FUZZ_RUNS ?? sized(400, 1000)) / 50,
    },
  );
  await until('all is given back', async () => {
    const { consumers, unacknowledged } = await stats('fuzz.kept');
    return consumers + unacknowledged === 0;
  });
  let kept = '';
  for await (const { message } of broker.engine.browse(broker.engine.topology.queue('fuzz.kept'))) kept += message.body;
  expect(kept).toBe('abc');
  expect(events.filter(({ level }) => level === 'error')).toEqual([]);
});
