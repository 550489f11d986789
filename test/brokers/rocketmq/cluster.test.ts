/** RocketMQ on three nodes in this process. */
import { onTestFinished, test } from 'vitest';
import { topicChanges } from '../../../src/cli/topic-spec.js';
import { listenRocketmq, rocketmqMachines } from '../../../src/exports/rocketmq.js';
import type { Node } from '../../../src/main.js';
import { openQueues } from '../../../src/queue/main.js';
import { startCluster, until } from '../../cluster/harness.js';
import { sendFields, TestClient } from './client.js';

test('a send needs the in-sync replicas of its topic, unless its replication is asynchronous, and a route needs a majority', async () => {
  const cluster = await startCluster(3, { topics: [], machines: rocketmqMachines, heartbeatMs: 200, electionMs: 1000 });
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
  await cluster.stopNode(2);
  await until('its clients are sent away', async () => (await client.request(105, { topic: 'orders' })).code === -1);
});
