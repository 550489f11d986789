import { once } from 'node:events';
import { connect as connectTcp, createServer } from 'node:net';
import { type ChannelModel, type ConfirmChannel, type ConsumeMessage, connect } from 'amqplib';
import { Kafka, logLevel, Partitioners, type Producer } from 'kafkajs';
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { startStomp } from '../../src/exports/activemq.js';
import { Admin, Producer as NativeProducer } from '../../src/main.js';
import { startBroker, type TestBroker } from '../../src/testing/main.js';
import { PATIENT, stomp } from './clients.js';

let broker: TestBroker;
let connection: ChannelModel;
let channel: ConfirmChannel;
let kafka: Kafka;
let producer: Producer;

const waitIn = (name: string, ttlMs: number, next: string) => ({
  name,
  arguments: { 'x-message-ttl': ttlMs, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': next },
});
const HOUR = 3_600_000;

beforeAll(async () => {
  broker = await startBroker({
    topics: ['orders:partitions=2', 'recent:retentionMs=1h'],
    vhosts: ['eu'],
    queues: ['jobs', { name: 'jobs', vhost: 'eu' }, waitIn('first', HOUR, 'second'), waitIn('second', HOUR, 'jobs')],
    exchanges: [{ name: 'events', type: 'topic' }],
    bindings: [{ exchange: 'events', queue: 'jobs', routingKey: 'job.*' }],
  });
  connection = await connect(broker.amqp.url);
  kafka = new Kafka({ brokers: broker.kafka.brokers, logLevel: logLevel.NOTHING, connectionTimeout: 30_000 });
  producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
});

async function reset(): Promise<void> {
  await channel?.close();
  await broker.reset();
  channel = await connection.createConfirmChannel();
}

afterAll(async () => {
  await connection.close();
  await producer.disconnect();
  await broker.close();
});

async function send(queue: string, ...bodies: string[]): Promise<void> {
  for (const body of bodies) channel.sendToQueue(queue, Buffer.from(body));
  await channel.waitForConfirms();
}

const produce = (topic: string, ...values: string[]) =>
  producer.send({ topic, messages: values.map((value) => ({ value, partition: 0 })) });
const bodies = async (queue: string) => (await broker.readQueue(queue)).map(({ body }) => body);
const values = async (topic: string) => (await broker.readTopic(topic)).map(({ value }) => value);

describe('inspecting topics and queues', () => {
  beforeEach(reset);

  test('readTopic shows committed records only', async () => {
    const headers = { trace: 't' };
    await producer.send({
      topic: 'orders',
      messages: [{ key: 'k', value: 'é', partition: 1, headers, timestamp: '7' }],
    });
    const transactional = kafka.producer({ transactionalId: 'tx', createPartitioner: Partitioners.DefaultPartitioner });
    await transactional.connect();
    const transaction = await transactional.transaction();
    await transaction.send({ topic: 'orders', messages: [{ value: 'aborted', partition: 1 }] });
    await transaction.abort();
    await transactional.disconnect();
    expect(await broker.readTopic('orders')).toStrictEqual([
      { partition: 1, offset: 0, timestamp: 7, key: 'k', value: 'é', headers },
    ]);
    expect(await broker.readTopic('orders', { encoding: 'hex' })).toMatchObject([{ value: 'c3a9' }]);
    expect(await broker.lag('nobody', 'orders')).toBe(1);
  });

  test('readQueue leaves the messages where they are, and keeps virtual hosts apart', async () => {
    channel.publish('events', 'job.né', Buffer.from('a'), { headers: { attempt: 2 }, messageId: 'm' });
    const message = { body: 'a', headers: { attempt: 2 }, redeliveries: 0, messageId: 'm' };
    expect(await broker.readQueue('jobs', { atLeast: 1, ...PATIENT })).toStrictEqual([
      { ...message, exchange: 'events', routingKey: 'job.né' },
    ]);
    expect(await broker.queueCounts('jobs')).toStrictEqual({ ready: 1, unacknowledged: 0, delayed: 0, consumers: 0 });
    expect(await broker.readQueue('jobs', { vhost: 'eu' })).toEqual([]);
  });

  test('atLeast waits for a topic that does not exist yet', async () => {
    const records = broker.readTopic('later', { atLeast: 2, ...PATIENT });
    await produce('later', 'a');
    await produce('later', 'b');
    expect(await records).toMatchObject([{ value: 'a' }, { value: 'b' }]);
  });

  test('waiting for a queue to drain ends once its messages are acknowledged, and a timeout reports what is left', async () => {
    await send('jobs', 'a', 'b');
    const held = (await channel.get('jobs')) as ConsumeMessage;
    await expect(broker.waitUntilDrained('jobs', { timeoutMs: 0 })).rejects.toMatchObject({
      code: 'TIMEOUT',
      message: expect.stringContaining('1 ready, 1 unacknowledged and 0 delayed messages, and 0 consumers; next: "b"'),
    });
    channel.ack(held);
    await channel.consume('jobs', (message) => channel.ack(message!));
    await broker.waitUntilDrained('jobs', PATIENT);
    expect(await bodies('jobs')).toEqual([]);
  });

  test("lag follows a group's commits", async () => {
    await produce('orders', 'a', 'b', 'c');
    const admin = new Admin({ brokers: broker.varve.brokers });
    const commit = (to: number) =>
      admin.resetGroup('billing', { protocol: 'kafka', topic: 'orders', partition: 0, to });
    await commit(1);
    expect(await broker.lag('billing', 'orders')).toBe(2);
    await expect(broker.waitUntilConsumed('billing', 'orders', { timeoutMs: 0 })).rejects.toThrow('2 in partition 0');
    await commit(3);
    await broker.waitUntilConsumed('billing', 'orders', PATIENT);
    await broker.reset();
    expect(await admin.describeGroups()).toEqual([]);
    await admin.close();
  });

  test('invalid calls get errors that name the mistake', async () => {
    await expect(broker.readTopic('order')).rejects.toThrow(/topic "order" does not exist.*orders/);
    await expect(broker.waitUntilDrained('job')).rejects.toThrow(/queue "job" does not exist.*jobs/);
    await expect(broker.readQueue('job', { vhost: 'eu' })).rejects.toThrow('host "eu"; did you mean "jobs"?');
    await expect(broker.readQueue('first', { vhost: 'eu' })).rejects.toThrow('did you mean { vhost: "/" }?');
    await expect(broker.readQueue('jobs', { atLeast: 1, timeoutMs: 0 })).rejects.toThrow('has 0 of the 1 expected');
    await expect(broker.readQueue('jobs', { timeout: 1 } as never)).rejects.toThrow('no option "timeout"');
    await expect(broker.advanceTime('soon')).rejects.toThrow('invalid duration "soon"');
    await expect(broker.advanceTime(-1)).rejects.toThrow('invalid duration -1');
    await expect(broker.kill(2)).rejects.toThrow('invalid node 2');
    await expect(broker.isolate()).rejects.toThrow('needs nodes: 3');
    await expect(broker.moveLeader({ topic: 'orders' })).rejects.toThrow('needs nodes: 3');
  });
});

describe('between tests', () => {
  beforeEach(reset);

  test('reset keeps the declared resources but empties them, and leaves clients connected', async () => {
    await produce('orders', 'old');
    await produce('extra', 'old');
    await channel.assertExchange('extra', 'fanout');
    await channel.assertQueue('extra');
    await channel.assertQueue('mine', { exclusive: true });
    await Promise.all([send('jobs', 'old'), send('mine', 'old')]);
    await broker.reset();
    await expect(broker.readTopic('extra')).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
    await expect(broker.readQueue('extra')).rejects.toMatchObject({ code: 'UNKNOWN_QUEUE' });
    expect(await bodies('mine')).toEqual([]);
    await channel.assertExchange('extra', 'direct');
    channel.publish('events', 'job.a', Buffer.from('new'));
    await Promise.all([channel.waitForConfirms(), produce('orders', 'new')]);
    expect(await bodies('jobs')).toEqual(['new']);
    expect(await broker.readTopic('orders')).toMatchObject([{ offset: 0, value: 'new' }]);
  });

  test('purge keeps the resources that clients have created', async () => {
    await channel.assertQueue('extra');
    await Promise.all([send('extra', 'old'), produce('purged', 'old')]);
    await broker.purge();
    await produce('purged', 'new');
    expect([await bodies('extra'), await values('purged')]).toEqual([[], ['new']]);
  });
});

describe('advanceTime', () => {
  beforeEach(reset);

  test('moves a message through a chain of queues with TTLs, each at its own expiry', async () => {
    await send('first', 'a');
    await broker.advanceTime('90m');
    expect([await bodies('first'), await bodies('second')]).toEqual([[], ['a']]);
    await broker.advanceTime('31m');
    expect(await broker.readQueue('jobs')).toMatchObject([{ body: 'a', deadLetterReason: 'expired' }]);
  });

  test('applies retention to existing records, and not to those produced afterwards', async () => {
    await produce('recent', 'old');
    await broker.advanceTime('30m');
    expect(await values('recent')).toEqual(['old']);
    await broker.advanceTime('1d');
    expect(await values('recent')).toEqual([]);
    await produce('recent', 'new');
    await broker.advanceTime('1m');
    expect(await values('recent')).toEqual(['new']);
  });

  test("counts an absolute expiry from the client's clock", async () => {
    await broker.advanceTime('1d');
    await stomp(broker.stomp, `SEND\ndestination:/queue/jobs\nexpires:${Date.now() + HOUR}`, 'expiring');
    await stomp(broker.stomp, `SEND\ndestination:/queue/jobs\nAMQ_SCHEDULED_DELAY:${HOUR}`, 'scheduled');
    await broker.advanceTime('30m');
    expect(await bodies('jobs')).toEqual(['expiring']);
    await broker.advanceTime('31m');
    expect(await bodies('jobs')).toEqual(['scheduled']);
  });

  test('does not time out a group member or an unacknowledged delivery', async () => {
    const consumer = kafka.consumer({ groupId: 'live', maxWaitTimeInMs: 20, sessionTimeout: 300_000 });
    await consumer.subscribe({ topic: 'orders', fromBeginning: true });
    await consumer.run({ eachMessage: async () => {} });
    await send('jobs', 'a');
    await channel.get('jobs');
    const before = await consumer.describeGroup();
    await broker.advanceTime('30d');
    expect(await consumer.describeGroup()).toEqual(before);
    expect(before.members).toHaveLength(1);
    expect(await broker.queueCounts('jobs')).toMatchObject({ unacknowledged: 1 });
    await consumer.disconnect();
  });
});

describe('starting', () => {
  test('a fixed port is used, and the error names it if it is taken', async () => {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as { port: number };
    await expect(startBroker({ kafka: port })).rejects.toThrow(`cannot listen on 127.0.0.1:${port} (EADDRINUSE)`);
    server.close();
  });

  test('declared users must log in, and the URL has the first user', async () => {
    const secured = await startBroker({ amqp: true, users: { app: 's/cret' } });
    await (await connect(secured.amqp.url)).close();
    await expect(connect(`amqp://${secured.amqp.brokers[0]}`)).rejects.toThrow('ACCESS-REFUSED');
    expect(() => secured.kafka).toThrow('start it with { kafka: true }');
    await secured[Symbol.asyncDispose]();
    await secured.close();
    await expect(secured.reset()).rejects.toMatchObject({ code: 'CLOSED' });
  });

  test('requireLogin keeps guest out', async () => {
    const secured = await startBroker({ amqp: { requireLogin: true } });
    await expect(connect(secured.amqp.url)).rejects.toThrow('ACCESS-REFUSED');
    await secured.close();
  });

  test.each([
    [{ kafak: true }, /no option "kafak".*kafka/],
    [{ nodes: 2 }, 'expected 1 or 3'],
    [{ kafka: '9092' }, 'expected true, a port'],
    [{ kafka: { autoCreate: true } }, 'autoCreate'],
    [{ kafka: true, queues: ['jobs'] }, 'a queue needs'],
    [{ topics: [() => {}] }, 'expected plain data'],
  ])('%j is refused', async (options, message) => {
    await expect(startBroker(options as never)).rejects.toThrow(message);
  });
});

test('with requireLogin, the AMQP URL names a user of the definitions', async () => {
  const permissions = [{ user: 'app', vhost: '/', configure: '.*', write: '.*', read: '.*' }];
  const definitions = { users: [{ name: 'app', password: 'secret' }], permissions };
  const own = await startBroker({ amqp: { requireLogin: true }, definitions });
  onTestFinished(() => own.close());
  expect(own.amqp.url).toBe(`amqp://app:secret@127.0.0.1:${own.amqp.port}`);
  await (await connect(own.amqp.url)).close();
});

test("brokers in this thread and in the worker ignore vitest's fake timers", async () => {
  vi.useFakeTimers();
  try {
    const [near, far] = await Promise.all([startStomp({ queues: ['q'] }), startBroker({ stomp: true, queues: ['q'] })]);
    await stomp({ ...far.stomp, ...near.address }, 'SEND\ndestination:/queue/q', 'near');
    await stomp(far.stomp, 'SEND\ndestination:/queue/q', 'far');
    expect([await near.readQueue('q'), await far.readQueue('q')]).toMatchObject([
      [{ body: 'near' }],
      [{ body: 'far' }],
    ]);
    await Promise.all([near.close(), far.close()]);
  } finally {
    vi.useRealTimers();
  }
});

// These share the worker thread, and its loaded code, with the brokers above.
describe('faults in a cluster of three', () => {
  let broker: TestBroker;
  const events: unknown[] = [];

  beforeAll(async () => {
    broker = await startBroker({
      nodes: 3,
      kafka: true,
      amqp: true,
      topics: ['orders'],
      queues: [
        'jobs',
        { name: 'wait', arguments: { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'jobs' } },
      ],
      onEvent: ({ event, details }) => events.push([details['node'], event]),
    });
  });
  beforeEach(() => broker.reset());
  afterAll(() => broker.close());

  async function connectTo(node: number): Promise<ChannelModel> {
    return (await connect(broker.amqp.urls[node - 1]!)).on('error', () => {});
  }

  const closed = (connection: ChannelModel) => new Promise((resolve) => connection.once('close', resolve));

  test('a killed node loses its clients and its leadership, but no message, and returns on the same port', async () => {
    const leader = await broker.leaderOf({ queue: 'jobs' });
    const client = await connectTo(leader);
    const channel = await client.createConfirmChannel();
    channel.sendToQueue('jobs', Buffer.from('held'));
    channel.sendToQueue('wait', Buffer.from('late'), { expiration: 3_600_000 });
    await channel.waitForConfirms();
    await channel.get('jobs');
    await Promise.all([closed(client), broker.kill(leader)]);
    await expect(connectTo(leader)).rejects.toThrow();
    expect(await broker.leaderOf({ queue: 'jobs' })).not.toBe(leader);
    await expect.poll(() => broker.queueCounts('jobs')).toMatchObject({ ready: 1, unacknowledged: 0 });
    await broker.advanceTime('1h');
    await broker.restart(leader);
    await (await connectTo(leader)).close();
    expect(await broker.readQueue('jobs')).toMatchObject([{ body: 'held', redeliveries: 1 }, { body: 'late' }]);
  });

  test('a frozen node keeps its connections and answers only after heal', async () => {
    const leader = await broker.leaderOf({ topic: 'orders' });
    const socket = connectTcp(Number(broker.kafka.brokers[leader - 1]!.split(':')[1]), broker.kafka.host);
    await once(socket, 'connect');
    await broker.freeze(leader);
    const apiVersions = Buffer.from('0000000a' + '0012' + '0000' + '00000001' + 'ffff', 'hex');
    socket.write(apiVersions);
    expect(await broker.leaderOf({ topic: 'orders' })).not.toBe(leader);
    expect(socket.bytesRead).toBe(0);
    await Promise.all([once(socket, 'data'), broker.heal()]);
    socket.destroy();
  });

  test('an isolated node is replaced as leader, and leadership can be moved back', async () => {
    const leader = await broker.leaderOf({ topic: 'orders' });
    await broker.isolate(leader);
    expect(await broker.leaderOf({ topic: 'orders' })).not.toBe(leader);
    await expect(broker.moveLeader({ topic: 'orders' }, leader)).rejects.toThrow('a healthy node');
    await broker.heal();
    expect(await broker.moveLeader({ topic: 'orders' }, leader)).toBe(leader);
    const next = await broker.moveLeader({ topic: 'orders' });
    expect([next, await broker.leaderOf({ topic: 'orders' })]).toEqual([(leader % 3) + 1, next]);
    const producer = new NativeProducer({ brokers: broker.varve.brokers });
    await producer.send({ topic: 'orders', value: 'a' });
    await producer.close();
    expect(await broker.readTopic('orders', { atLeast: 1, ...PATIENT })).toMatchObject([{ value: 'a' }]);
    expect(events).toContainEqual([next, 'leadership']);
  });

  test("dropConnections ends the connections of one node's clients", async () => {
    const [first, second] = await Promise.all([connectTo(1), connectTo(2)]);
    await Promise.all([closed(first), broker.dropConnections(1)]);
    await second.createChannel();
    await Promise.all([closed(second), broker.dropConnections()]);
    await (await connectTo(1)).close();
  });

  test('without a majority, calls fail with an error instead of waiting', async () => {
    await Promise.all([broker.freeze(1), broker.freeze(3)]);
    await expect(broker.readTopic('orders')).rejects.toThrow(/node 1 and node 3.*heal\(\)/);
  });
});
