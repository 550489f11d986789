import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import { type ChannelModel, connect } from 'amqplib';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { Producer } from '../../src/main.js';
import { startBroker, type TestBroker } from '../../src/testing/main.js';
import { PATIENT } from './clients.js';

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
  const connection = await connectTo(leader);
  const channel = await connection.createConfirmChannel();
  channel.sendToQueue('jobs', Buffer.from('held'));
  channel.sendToQueue('wait', Buffer.from('late'), { expiration: 3_600_000 });
  await channel.waitForConfirms();
  await channel.get('jobs');
  await Promise.all([closed(connection), broker.kill(leader)]);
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
  const producer = new Producer({ brokers: broker.varve.brokers });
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
