/** A client is connected to all three nodes, since each is a broker of its route. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type EmbeddedRocketmq, startRocketmq } from '../../../src/exports/rocketmq.js';
import { until } from '../../cluster/harness.js';
import { withPatientNodes } from '../shared/patient-nodes.js';
import { messagesIn, propertiesText, sendFields, TestClient } from './client.js';

let broker: EmbeddedRocketmq;
const portOf = (node: number): number => Number(broker.brokers[node - 1]!.split(':')[1]);
const connectAll = () => [1, 2, 3].map((node) => new TestClient(portOf(node))) as [TestClient, TestClient, TestClient];

beforeAll(async () => {
  const topics = ['orders', 'keyed', 'requests'].map((name) => ({ name, partitions: name === 'requests' ? 1 : 3 }));
  broker = await withPatientNodes(() => startRocketmq({ nodes: 3, topics }));
});
afterAll(() => broker.close());

/** Waits until the route names `count` nodes. @returns the name, port, permission and queues of each broker */
async function routeOf(client: TestClient, count: number): Promise<unknown[]> {
  let brokers: unknown[] = [];
  await until(`the route has ${count} brokers`, async () => {
    const { body } = await client.call(105, { topic: 'orders' });
    const { brokerDatas, queueDatas } = JSON.parse(body.toString().replaceAll('{0:', '{"0":'));
    brokers = queueDatas.map(({ brokerName, perm, writeQueueNums }: Record<string, unknown>, i: number) => [
      brokerName,
      Number(brokerDatas[i].brokerAddrs[0].split(':')[1]),
      perm,
      writeQueueNums,
    ]);
    return brokers.length === count;
  });
  return brokers;
}

async function connectRouted(): Promise<ReturnType<typeof connectAll>> {
  const clients = connectAll();
  await Promise.all(clients.map((client) => routeOf(client, 3)));
  return clients;
}

test('in a route, only the broker "varve" is readable, and the standby brokers write to the same queues', async () => {
  const clients = await connectRouted();
  expect(await routeOf(clients[1], 3)).toEqual([
    ['varve', portOf(2), 6, 3],
    ['varve-standby-1', portOf(3), 2, 3],
    ['varve-standby-2', portOf(1), 2, 3],
  ]);
  for (const [i, client] of clients.entries()) await client.send('orders', `${i}`);
  expect((await clients[0].read('orders', 3)).map(({ text }) => text)).toEqual(['0', '1', '2']);
});

test("every node gives a message the same id and store host, which the cluster's list calls varve", async () => {
  const clients = await connectRouted();
  const { msgId } = (await clients[2].send('orders', 'tracked', { KEYS: 'tracked' }, { e: 1 })).extFields;
  const [host, offset] = [msgId!.slice(0, 16), BigInt(`0x${msgId!.slice(16)}`).toString()];
  expect(Number.parseInt(host.slice(8), 16)).toBe(portOf(1));
  const storeHostIn = ({ body }: { body: Buffer }) => body.toString('hex', 64, 72).toUpperCase();
  const query = { topic: 'orders', key: 'tracked', maxNum: 1, beginTimestamp: 0, endTimestamp: 2 ** 52 };
  const found = await Promise.all(clients.map((client) => client.call(12, query)));
  expect(found.filter(({ code }) => code === 0).map(storeHostIn)).toEqual([host]);
  for (const client of clients) {
    expect(storeHostIn(await client.call(33, { offset }))).toBe(host);
    expect(storeHostIn(await client.pull('orders', 0, { queueId: 1 }))).toBe(host);
    expect(`${(await client.call(106)).body}`).toContain(`"varve":{"brokerAddrs":{0:"127.0.0.1:${portOf(1)}"}`);
  }
});

test('a pull that does not wait gets every message that was acknowledged before it, on any node', async () => {
  const clients = await connectRouted();
  for (let sent = 1; sent <= 12; sent++) {
    await clients[0].send('orders', 'x', {}, { e: 2 });
    const pulls = await Promise.all(clients.map((client) => client.pull('orders', 0, { queueId: 2 })));
    expect(pulls.map(({ body }) => messagesIn(body).length)).toEqual([sent, sent, sent]);
  }
});

test('a consumer is a member until its last connection ends, and its heartbeats cause no rebalance', async () => {
  const clients = await connectRouted();
  const watcher = new TestClient(portOf(1));
  await watcher.heartbeat('watcher', 'team');
  for (const client of [...clients, ...clients]) await client.heartbeat('roamer', 'team');
  await clients[2].heartbeat('roamer', 'witness');
  clients[2].socket.destroy();
  await until('its end is noticed', async () => (await watcher.members('witness')).length === 0);
  expect(await watcher.members('team')).toEqual(['roamer', 'watcher']);
  // Each join causes one notification.
  await until('it is told', () => watcher.notices.length >= 2);
  expect(watcher.notices).toHaveLength(2);
  await until('each is listed once', async () => {
    const { body } = await watcher.call(203, { consumerGroup: 'team' });
    return `${`${body}`.match(/roamer|watcher/g)?.sort()}` === 'roamer,watcher';
  });
  for (const client of clients) client.socket.destroy();
  await until('it has left', async () => (await watcher.members('team')).length === 1);
});

test('a reply reaches the connection that sent the request, once, and no other that claims its id', async () => {
  const [requester, impostor, responder] = await connectRouted();
  const ids = { CORRELATION_ID: 'c1', REPLY_TO_CLIENT: 'caller' };
  await impostor.call(34, {}, { clientID: 'caller', producerDataSet: [{ groupName: 'callers' }] });
  await requester.send('requests', 'ping', { ...ids, TTL: 3000 });
  const { CLUSTER } = (await responder.read('requests', 1))[0]!.properties;
  const topic = `${CLUSTER}_REPLY_TOPIC`;
  expect((await responder.call(105, { topic })).code).toBe(0);
  const reply = () => responder.call(325, sendFields(topic, ids), Buffer.from('pong'));
  expect([(await reply()).code, (await reply()).code]).toEqual([0, 1]);
  await until('it has arrived', () => requester.notices.length > 0);
  const extFields = { properties: expect.stringContaining(propertiesText(ids)) };
  expect([requester.notices, impostor.notices]).toMatchObject([
    [{ code: 326, extFields, body: Buffer.from('pong') }],
    [],
  ]);
});

test('across all brokers, a query by key returns each message once', async () => {
  const clients = await connectRouted();
  for (const e of [0, 1, 2]) await clients[0].send('keyed', `${e}`, { KEYS: 'other wanted' }, { e });
  const query = { topic: 'keyed', key: 'wanted', maxNum: 32, beginTimestamp: 0, endTimestamp: '9223372036854775807' };
  const found = async (): Promise<string[]> => {
    const answers = await Promise.all(clients.map((client) => client.call(12, query)));
    return answers.flatMap(({ body }) => messagesIn(body).map(({ text }) => text)).sort();
  };
  await until('the nodes agree on the leaders', async () => `${await found()}` === '0,1,2');
});

test('an offset reset through one node is stored, and reaches a running consumer on another', async () => {
  const clients = await connectRouted();
  for (const client of clients.slice(0, 2)) await client.heartbeat('runner', 'resetting');
  await clients[0].send('orders', 'x', {}, { e: 1 });
  const resets = () =>
    clients.map(({ notices }) => notices.find(({ code }) => code === 220)?.body.toString()).filter(Boolean);
  await until('it is told', async () => {
    await clients[2].call(222, { group: 'resetting', topic: 'orders', timestamp: -1, isForce: true });
    return resets().length > 0;
  });
  const stored = await clients[1].call(14, { consumerGroup: 'resetting', topic: 'orders', queueId: 1 });
  const last = (await clients[1].call(30, { topic: 'orders', queueId: 1 })).extFields.offset;
  expect([stored.extFields.offset, resets()[0]]).toEqual([
    last,
    expect.stringContaining(`{"brokerName":"varve","queueId":1,"topic":"orders"}:${last}`),
  ]);
});

test("a dead node's queues are written through a standby, and it leaves the route", async () => {
  const clients = await connectRouted();
  const dead = await broker.leaderOf({ topic: 'orders', partition: 2 });
  await broker.kill(dead);
  const standby = clients[dead % 3]!;
  await until('a send succeeds', async () => (await standby.send('orders', 'x', {}, { e: 2 })).code === 0);
  expect((await routeOf(standby, 2)).flat()).not.toContain(portOf(dead));
});
