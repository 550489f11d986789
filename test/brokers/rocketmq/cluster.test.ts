/** Three nodes in this process. */
import { expect, onTestFinished, test } from 'vitest';
import { listenRocketmq, rocketmqMachines } from '../../../src/brokers/rocketmq/main.js';
import { topicChanges } from '../../../src/cli/topic-spec.js';
import type { Node } from '../../../src/main.js';
import { openQueues } from '../../../src/queue/main.js';
import { startCluster, until } from '../../cluster/harness.js';
import { messagesIn, sendFields, TestClient } from './client.js';

test('messages, offsets, locks and half messages outlive the node that took them', async () => {
  const cluster = await startCluster(3, { topics: [], machines: rocketmqMachines });
  await Promise.all(cluster.nodes.map((node) => openQueues(node, { shards: 1 })));
  const checks = { transactionTimeoutMs: 1, transactionCheckIntervalMs: 50, transactionCheckMax: 1_000_000 };
  const listeners = await Promise.all(cluster.nodes.map((node) => listenRocketmq(node, checks)));
  onTestFinished(async () => void (await Promise.all(listeners.map(({ close }) => close()))));
  await Promise.all(listeners.map(({ ready }) => ready));
  await cluster.nodes[0]!.cluster.createTopic('orders', { partitions: 2 });
  const [first, second, third] = listeners.map(({ port }) => new TestClient(port)) as [
    TestClient,
    TestClient,
    TestClient,
  ];

  // After an election the outcome of a send is unknown, so it may be stored twice.
  for (const client of [first, second, third])
    await until('it is sent', async () => (await client.send('orders', 'plain')).code === 0);
  const queue = { consumerGroup: 'g', topic: 'orders', queueId: 0 };
  await first.call(15, { ...queue, commitOffset: 2 });
  expect(await first.lock('g', 'holder', 'orders', [0])).toEqual([0]);
  await first.prepare('orders', 'half', 'bank');
  await cluster.stopNode(1);

  expect((await second.call(14, queue)).extFields.offset).toBe('2');
  expect(await third.lock('g', 'rival', 'orders', [0, 1])).toEqual([1]);
  await until('another producer of the group is asked', async () => {
    await second.call(34, {}, { clientID: 'p', producerDataSet: [{ groupName: 'bank' }] });
    return second.notices.length > 0;
  });
  const [{ extFields, body }] = second.notices as [(typeof second.notices)[number]];
  expect(messagesIn(body)).toMatchObject([{ text: 'half', topic: 'orders' }]);
  await third.call(37, { ...extFields, producerGroup: 'bank', commitOrRollback: 8 });
  await until('it is delivered', async () => (await third.read('orders', 4)).some(({ text }) => text === 'half'));

  await cluster.stopNode(2);
  await until(
    'a node without a majority sends its clients away',
    async () => (await third.request(105, { topic: 'orders' })).code === -1,
  );
});

test('a send needs the in-sync replicas of its topic, unless its replication is asynchronous', async () => {
  const cluster = await startCluster(3, { topics: [], machines: rocketmqMachines });
  const [node] = cluster.nodes as [Node];
  await Promise.all(cluster.nodes.map((each) => openQueues(each, { shards: 1 })));
  const listener = await listenRocketmq(node);
  onTestFinished(() => listener.close());
  await node.cluster.createTopic('orders', { minInSyncReplicas: 3 });
  await cluster.stopNode(3);
  await until('node 3 is out of sync', () => node.partition('orders', 0).inSyncReplicas.length === 2);
  const client = new TestClient(listener.port);
  const send = () => client.request(310, sendFields('orders'), Buffer.from('x'));
  await until('it is refused', async () => /NOT_ENOUGH_NODES/.test((await send()).remark ?? ''));
  await node.cluster.alterTopic('orders', topicChanges('orders:properties.rocketmq.replication=async').settings);
  await until('it is accepted', async () => (await send()).code === 0);
});
