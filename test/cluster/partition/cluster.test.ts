import { expect, onTestFinished, test, vi } from 'vitest';
import { Admin } from '../../../src/main.js';
import { Authority } from '../../security/authority.js';
import { sized } from '../../size.js';
import { batchOf, eventually, simulateCluster, startCluster, until } from '../harness.js';
import { code, denseCluster, followerOf, marker, onLeader, produced, readAll, transactional } from './partitions.js';

/** More than the 1,024 requests that a client's connection may have in flight. */
const APPENDS = sized(1100, 2000);
/** Denies all client requests. In-process calls must still work, since they need no authorization. */
const NO_CLIENTS = { authorize: () => false };

test('topics are created, altered, grown and deleted from any node, which sees each change at once', async () => {
  const cluster = await simulateCluster(3, { ...NO_CLIENTS, topics: [] });
  const [one, two, three] = cluster.nodes.map((node) => node.cluster);
  await Promise.all([one, two, three].map((each) => each.sync()));
  await until('all nodes are connected', () => one.view.nodes.every(({ isUp }) => isUp));
  const changes = vi.fn();
  onTestFinished(three.watch(changes));
  const topicId = await one.createTopic('orders', { partitions: 2, retentionMs: 5000, properties: { a: '1', b: '2' } });
  expect(one.view.topicById(topicId)).toMatchObject({
    name: 'orders',
    settings: { offsets: 'dense', retentionMs: 5000, flush: 'sync', minInSyncReplicas: 1 },
    properties: { a: '1', b: '2' },
  });
  await expect(two.createTopic('orders')).rejects.toMatchObject(code('TOPIC_EXISTS'));
  await two.alterTopic('orders', { minInSyncReplicas: 2, properties: { a: null, c: '3' } });
  expect(two.view.topic('orders').properties).toEqual({ b: '2', c: '3' });
  await three.addPartitions('orders', 3);
  expect(three.view.topics).toMatchObject([{ partitions: { length: 3 }, settings: { minInSyncReplicas: 2 } }]);
  expect(changes).toHaveBeenCalled();
  expect(new Set(await Promise.all([one, one, two].map((each) => each.newProducerId()))).size).toBe(3);

  await one.deleteTopic('orders');
  await two.sync();
  expect(two.view.topic('orders')).toBeUndefined();
  await expect(two.deleteTopic('orders')).rejects.toMatchObject(code('UNKNOWN_TOPIC'));
});

test('wrong settings and properties are refused, and properties survive a restart', async () => {
  const cluster = await simulateCluster(1);
  const { cluster: admin } = cluster.node(1);
  for (const wrong of [
    { offsets: 'compact' },
    { minInSyncReplicas: 0 },
    { partitions: '3' },
    { properties: { a: 1 } },
    { properties: { a: 'x'.repeat(4097) } },
    { properties: JSON.parse('{"__proto__":"x"}') },
    { properties: new Map() },
  ]) {
    await expect(admin.createTopic('wrong', wrong), JSON.stringify(wrong)).rejects.toMatchObject(
      code('INVALID_ARGUMENT'),
    );
  }
  await admin.alterTopic('events', { properties: { owner: 'billing' } });
  await cluster.stopNode(1);
  await expect(admin.sync()).rejects.toMatchObject(code('CLOSED'));
  // Changing the properties did not detach the topic's settings from the node configuration.
  const node = await cluster.startNode(1, { topics: [{ name: 'events', retentionMs: 7000 }] });
  const client = new Admin({ node }, cluster.runtime);
  onTestFinished(() => client.close());
  await until(
    'the controller has the new setting',
    async () => (await client.listTopics())[0].settings.retentionMs === 7000,
  );
  expect(await client.listTopics()).toMatchObject([{ properties: { owner: 'billing' } }]);
});

test('every node shows the same leader, epoch and in-sync replicas, whether or not it has a replica', async () => {
  const cluster = await simulateCluster(3, {
    ...NO_CLIENTS,
    topics: [],
    advertise: { kafka: { host: 'k', port: 9092 } },
  });
  const { cluster: admin } = cluster.node(1);
  await until('all nodes have advertised', () =>
    admin.view.nodes.every(({ advertised }) => advertised.kafka?.port === 9092),
  );
  await admin.createTopic('orders', { replicas: 2 });
  const everywhere = async (expected: object) =>
    eventually(() => {
      for (const node of cluster.nodes) expect(node.cluster.view.topic('orders').partitions[0]).toMatchObject(expected);
    });
  const partition = await onLeader(cluster, 'orders');
  await partition.append(batchOf('a'));
  const { replicas } = admin.view.topic('orders').partitions[0];
  const { leader, epoch } = partition;
  await everywhere({ leader, epoch, replicas, inSyncReplicas: replicas.toSorted() });

  const other = replicas.find((id) => id !== leader);
  const outsider = 6 - leader - other;
  const { cluster: outside } = cluster.node(outsider);
  await outside.transferLeadership('orders', 0, other);
  await everywhere({ leader: other, epoch: epoch + 1, inSyncReplicas: replicas.toSorted() });
  await expect(outside.transferLeadership('orders', 0, outsider)).rejects.toMatchObject(code('INVALID_ARGUMENT'));

  await outside.moveReplicas('orders', 0, [other, outsider]);
  await everywhere({ replicas: [other, outsider], inSyncReplicas: [other, outsider].sort() });
  await outside.transferLeadership('orders', 0, outsider);
  expect(await readAll(await onLeader(cluster, 'orders'))).toEqual(['0:a']);

  await cluster.stopNode(outsider);
  await everywhere({ leader: 0, inSyncReplicas: [] });
});

test('a follower leaves the in-sync replicas when it lags, and returns when it has caught up', async () => {
  const cluster = await denseCluster(3, {}, { replicaLagMs: 100 });
  const partition = await onLeader(cluster);
  const follower = followerOf(partition);
  const seen = cluster.node(6 - follower - partition.leader).partition('events', 0);
  await until('all are in sync', () => seen.inSyncReplicas.length === 3);
  const step = vi.spyOn(cluster.node(follower).replica('events', 0), 'step').mockImplementation(() => {});
  await partition.append(batchOf('a'));
  await until('it has left', () => !seen.inSyncReplicas.includes(follower));
  step.mockRestore();
  await until('it is back', () => seen.inSyncReplicas.length === 3);
});

test('a non-leader forwards appends, markers and reads in call order, bypassing client ACLs', async () => {
  const authority = new Authority();
  const topics = [{ name: 'events', offsets: 'dense' }];
  const cluster = await startCluster(3, (id) => ({ ...NO_CLIENTS, topics, tls: authority.node(id), electionMs: 1500 }));
  const local = await onLeader(cluster);
  const node = cluster.node(followerOf(local));
  await expect(node.partition('events', 0).append(batchOf('a'))).rejects.toMatchObject(code('NOT_LEADER'));
  const partition = node.partition('events', 0, { forward: true });
  await until('it knows the leader', () => partition.leader === local.leader);
  const polled = partition.read(0, { maxWaitMs: 60_000 });
  const results = await Promise.all([
    partition.append(transactional(1, 0, 'aborted')),
    partition.endTransaction(marker(1, 'abort')),
    ...Array.from({ length: APPENDS }, (_, i) => partition.append(batchOf(`${i}`), { acks: i % 2 === 0 ? 0 : 'all' })),
  ]);
  expect(results.map(({ baseOffset }) => baseOffset)).toEqual([...results.keys()]);
  expect((await polled).bytes).toBeGreaterThan(0);
  expect((await readAll(partition, { isolation: 'read_committed' })).slice(0, 2)).toEqual(['2:0', '3:1']);
  expect(await partition.offsetFor('end')).toEqual({ offset: APPENDS + 2, timestamp: -1, epoch: local.epoch });
  expect(await partition.endOfEpoch(local.epoch)).toEqual({ epoch: local.epoch, end: APPENDS + 2 });
  expect(await partition.deleteBefore(APPENDS)).toBe(APPENDS);
  await expect(partition.read(0)).rejects.toMatchObject(code('OFFSET_OUT_OF_RANGE'));
  await expect(partition.append(produced(1, 9, ['gap']))).rejects.toMatchObject(code('OUT_OF_ORDER_SEQUENCE'));

  // The handle follows leader changes, even if its own node becomes the leader.
  const waiting = expect(partition.read(APPENDS + 2, { maxWaitMs: 60_000 })).rejects.toMatchObject({ retriable: true });
  await cluster.stopNode(local.leader);
  await waiting;
  await until('there is a new leader', () => partition.offsetFor('end').then(Boolean, () => false));
  expect(await partition.append(batchOf('after'))).toMatchObject({ baseOffset: APPENDS + 2 });
});

test('the preferred leaders of a new topic do not wait for an election timeout', async () => {
  // Only node 1 ever times out, and it has no replica of the topic.
  const cluster = await simulateCluster(3, (id) => ({ topics: [], electionMs: id === 1 ? 1500 : 600_000 }));
  const { cluster: admin } = cluster.node(1);
  await Promise.all(cluster.nodes.map((node) => node.cluster.sync()));
  await until('all nodes are connected', () => admin.view.nodes.every(({ isUp }) => isUp));
  await admin.createTopic('orders', { assignments: [[3, 2]] });
  expect((await onLeader(cluster, 'orders')).leader).toBe(3);
});

test('a changed setting is in effect when it is acknowledged, also while other logs are being opened', async () => {
  const node = (await denseCluster(1)).node(1);
  const creating = node.cluster.createTopic('wide', { partitions: sized(20, 50) });
  await node.cluster.alterTopic('events', { cleanup: 'compact' });
  expect(node.replica('events', 0).log.options.cleanup).toBe('compact');
  await creating;
});
