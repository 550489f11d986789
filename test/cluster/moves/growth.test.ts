// Internal logs and topics with a target replication factor gain voters as nodes join. Health checks report shortfalls.
import { expect, onTestFinished, test } from 'vitest';
import { reachableReplicas } from '../../../src/controller/placement.js';
import { Admin, Consumer, Producer } from '../../../src/main.js';
import { NodeMetrics } from '../../../src/metrics/node-metrics.js';
import { replicationFindings } from '../../../src/cluster/health/replication-status.js';
import { notReadyBecause } from '../../../src/metrics/readiness.js';
import {
  eventually,
  simulateCluster,
  startCluster,
  type TestCluster,
  until,
  untilVoters,
  votersOf,
  withNewNode,
} from '../harness.js';

const INTERNAL = ['__controller', '__positions'];
const brokersOf = (cluster: TestCluster) => cluster.nodes.map(({ port }) => `127.0.0.1:${port}`);

function adminOf(cluster: TestCluster): Admin {
  const admin = new Admin({ brokers: brokersOf(cluster) }, cluster.runtime);
  onTestFinished(() => admin.close());
  return admin;
}

async function untilRegistered(admin: Admin, count: number): Promise<void> {
  await until(
    'all nodes are up',
    async () => (await admin.describeCluster()).nodes.filter(({ isUp }) => isUp).length === count,
  );
}

test('a cluster grown from one node to three survives the loss of the first', async () => {
  const cluster = await simulateCluster(1, { topics: [{ name: 'static', targetReplicas: 3 }] });
  await adminOf(cluster).createTopic('__shards', { partitions: 6, targetReplicas: 3 });
  const producer = new Producer({ brokers: brokersOf(cluster) }, cluster.runtime);
  await producer.send({ topic: 'static', value: 'before' });
  await producer.close();

  await untilRegistered(await withNewNode(cluster, 2), 2);
  // The log keeps one voter, since with two the loss of either node would stop it.
  expect(cluster.node(1).status().replication.lackingReplicas).toBe(0);
  expect(votersOf(cluster, '__controller')).toEqual([1]);
  expect(cluster.node(1).status().warnings).toContain(
    'the internal log __positions has one voter: the cluster depends on node 1',
  );

  const admin = await withNewNode(cluster, 3);
  for (const topic of [...INTERNAL, 'static']) await untilVoters(cluster, [1, 2, 3], topic);
  for (let partition = 0; partition < 6; partition++) await untilVoters(cluster, [1, 2, 3], '__shards', partition);
  for (const node of cluster.nodes) {
    await eventually(() => expect([...notReadyBecause(node.figures()), ...node.status().warnings]).toEqual([]));
  }

  const preferred = (i: number) => cluster.node(1).replica('__shards', i).membership.configuration.voters[0]!.id;
  expect([0, 1, 2, 3, 4, 5].map(preferred).sort()).toEqual([1, 1, 2, 2, 3, 3]);

  await cluster.stopNode(1);
  const brokers = brokersOf(cluster);
  const later = new Producer({ brokers }, cluster.runtime);
  await later.send({ topic: 'static', value: 'after' });
  await later.close();
  const consumer = new Consumer({ brokers, topic: 'static', name: 'group' }, cluster.runtime);
  expect((await consumer.poll()).map(({ value }) => `${value}`)).toEqual(['before', 'after']);
  await consumer.commit();
  await consumer.close();
  await admin.addPartitions('__shards', 7);
  await eventually(async () =>
    expect((await adminOf(cluster).describePartition('__shards', 6)).replicas).toHaveLength(3),
  );
});

test('topics that still have one replica are reported, and grow once level 13 begins, unless one replica was asked for', async () => {
  const cluster = await startCluster(1, { featureLevel: 12 });
  await adminOf(cluster).createTopic('scratch', { replicas: 1 });
  await withNewNode(cluster, 2);
  const admin = await withNewNode(cluster, 3);
  for (const topic of INTERNAL) await untilVoters(cluster, [1, 2, 3], topic);
  const counts = () => cluster.nodes.map((node) => node.status().replication);
  const ofEach = (expected: object) => cluster.nodes.map(() => expected);

  await eventually(() => expect(counts()).toMatchObject(ofEach({ offline: 0, singleReplica: 2, lackingReplicas: 1 })));
  expect(cluster.node(3).status().warnings[0]).toMatch(/one replica.*: 2; see "varve cluster replicate"/);
  expect((await admin.describePartition('events', 0)).advice).toEqual([
    expect.stringContaining('events:targetReplicas=3'),
  ]);
  expect((await admin.describePartition('scratch', 0)).advice).toEqual([]);

  await admin.raiseFeatureLevel();
  await untilVoters(cluster, [1, 2, 3], 'events');
  expect((await admin.describePartition('events', 0)).advice).toEqual([]);
  await eventually(() => expect(counts()).toMatchObject(ofEach({ singleReplica: 1, lackingReplicas: 0 })));

  // Nodes 2 and 3 have no replica of "scratch", and still report that it is offline.
  await cluster.stopNode(1);
  const metrics = new NodeMetrics(cluster.node(2));
  onTestFinished(() => metrics.close());
  await eventually(async () => expect(await metrics.text()).toMatch(/^varve_cluster_partitions_offline 1$/m));
  expect(await metrics.text()).toMatch(/^varve_cluster_partitions_single_replica 1$/m);
});

test('a configured topic keeps its target replication factor, and keeps following the configuration', async () => {
  const cluster = await simulateCluster(1);
  await adminOf(cluster).alterTopic('events', { targetReplicas: 3 });
  await cluster.stopNode(1);
  await cluster.startNode(1, { topics: [{ name: 'events', segmentMs: 5000 }] });
  const admin = adminOf(cluster);
  await eventually(async () =>
    expect((await admin.listTopics())[0]!.settings).toMatchObject({ segmentMs: 5000, targetReplicas: 3 }),
  );
});

test('a cluster shrinks to one node, and grows again when new nodes join', async () => {
  const cluster = await simulateCluster(3, { topics: [] });
  const admin = adminOf(cluster);
  await untilRegistered(admin, 3);
  await admin.moveReplicas('__positions', 0, [1]);
  // After the restart, the new leader has no in-memory record of the move.
  await cluster.stopNode(1);
  await cluster.startNode(1);
  await admin.createTopic('later', { replicas: 1, targetReplicas: 3 });
  await untilVoters(cluster, [1, 2, 3], 'later');
  expect(votersOf(cluster, '__positions')).toEqual([1]);
  expect((await admin.describePartition('__positions', 0)).advice).toEqual([]);
  await admin.deleteTopic('later');

  for (const id of [3, 2]) {
    expect((await admin.removeNode(id)).filter(({ error }) => error)).toEqual([]);
    await cluster.stopNode(id);
  }
  expect(votersOf(cluster, '__controller')).toEqual([1]);
  for (const id of [4, 5]) await withNewNode(cluster, id);
  for (const topic of INTERNAL) await untilVoters(cluster, [1, 4, 5], topic);
});

test('new replicas go to other racks first', async () => {
  const cluster = await simulateCluster(4, (id) => ({ topics: [], rack: ['a', 'a', 'b', 'c'][id - 1]! }));
  const admin = adminOf(cluster);
  await untilRegistered(admin, 4);
  await admin.createTopic('t', { replicas: 1, targetReplicas: 3 });
  await untilVoters(cluster, [1, 3, 4], 't');
});

test('a new node is not ready while the internal logs gain voters, but the existing voter is', async () => {
  const cluster = await simulateCluster(1);
  await cluster.leader();
  await until('it is ready', () => notReadyBecause(cluster.node(1).figures()).length === 0);
  const figures = cluster.node(1).figures();
  const replication = {
    ...figures.replication,
    internalLogs: [{ topic: '__positions', voters: [1], isGrowing: true }],
  };
  expect(replicationFindings(replication, 1, 1)).toEqual([]);
  expect(replicationFindings(replication, 2, 1)).toMatchObject([
    { code: 'gaining-voters', severity: 'unready', subject: { names: ['__positions'] } },
  ]);
});

test('growth stops at an even number of voters only if that is the target', () => {
  expect([1, 2, 3, 4, 5, 6].map((nodes) => reachableReplicas(5, nodes))).toEqual([1, 1, 3, 3, 5, 5]);
  expect(reachableReplicas(2, 2)).toBe(2);
});
