/** RocketMQ on nodes whose clock the tests advance. */
import { expect, onTestFinished, test } from 'vitest';
import { topicChanges } from '../../../src/cli/topic-spec.js';
import { listenRocketmq, rocketmqMachines } from '../../../src/exports/rocketmq.js';
import { openQueues } from '../../../src/queue/main.js';
import { until } from '../../cluster/harness.js';
import { hurriedClock } from '../amqp/hurried.js';
import { sendFields, TestClient } from './client.js';

test('a send needs the in-sync replicas of its topic, unless its replication is asynchronous, and a route needs a majority', async () => {
  const { start, hurry } = hurriedClock();
  const cluster = await start(3, { machines: rocketmqMachines, heartbeatMs: 400, electionMs: 2000 });
  onTestFinished(() => cluster.close());
  const soon = (what, condition) => hurry(8000, until(what, condition));
  const node = cluster.node(1);
  await hurry(4000, Promise.all(cluster.nodes.map((each) => openQueues(each))));
  const listener = await listenRocketmq(node);
  onTestFinished(() => listener.close());
  await node.cluster.createTopic('orders', { minInSyncReplicas: 3 });
  await cluster.stopNode(3);
  await soon('node 3 is out of sync', () => node.partition('orders', 0).inSyncReplicas.length === 2);
  const client = new TestClient(listener.port);
  const send = () => client.request(310, sendFields('orders'), Buffer.from('x'));
  await soon('it is refused', async () => /NOT_ENOUGH_NODES/.test((await send()).remark ?? ''));
  await node.cluster.alterTopic('orders', topicChanges('orders:properties.rocketmq.replication=async').settings);
  await soon('it is accepted', async () => (await send()).code === 0);
  await cluster.stopNode(2);
  await soon('its clients are sent away', async () => (await client.request(105, { topic: 'orders' })).code === -1);
});

test("a pull's maxOffset covers every acknowledged message, although a follower or the cache serves it", async () => {
  const { start, hurry } = hurriedClock();
  const cluster = await start(3, { machines: rocketmqMachines, heartbeatMs: 400, electionMs: 2000 });
  onTestFinished(() => cluster.close());
  await hurry(4000, Promise.all(cluster.nodes.map((each) => openQueues(each))));
  await cluster.node(1).cluster.createTopic('orders', { offsets: 'dense' });
  await cluster.leader('orders');
  const listeners = await Promise.all(cluster.nodes.map((node) => listenRocketmq(node)));
  onTestFinished(() => Promise.all(listeners.map((each) => each.close())));
  const clients = listeners.map(({ port }) => new TestClient(port));
  const send = () => clients[0].call(310, sendFields('orders'), Buffer.from('x'));
  const endsAt = (offset) =>
    Promise.all(
      clients.map(async (each) => (await each.pull('orders', offset, { maxMsgNums: 1 })).extFields.maxOffset),
    );
  for (let i = 0; i < 3; i++) await send();
  await until('all replicas can serve', () => cluster.nodes.every((n) => n.partition('orders', 0).highWatermark === 3));
  // A follower learns of a commit with the next append.
  await send();
  expect(await endsAt(0)).toEqual(['4', '4', '4']);
  // Each node has cached the rest of its page.
  await send();
  expect(await endsAt(1)).toEqual(['5', '5', '5']);
});

test('a member leaves when no heartbeat has named its group for two minutes, although its connection is in use', async () => {
  const { start, skip } = hurriedClock();
  const cluster = await start(1, { machines: rocketmqMachines });
  onTestFinished(() => cluster.close());
  const listener = await listenRocketmq(cluster.node(1));
  onTestFinished(() => listener.close());
  const client = new TestClient(listener.port);
  const runFor = async (seconds: number) => {
    for (let left = seconds; left > 0; left -= 2) {
      await client.heartbeat('c', 'running');
      skip(2000);
    }
    return [await client.members('stopped'), await client.members('running')];
  };
  await client.heartbeat('c', 'stopped');
  expect(await runFor(60)).toEqual([['c'], ['c']]);
  expect(await runFor(60)).toEqual([[], ['c']]);
});
