// Continuing from one node after the disks of the others are lost.
import { rmSync } from 'node:fs';
import { expect, test } from 'vitest';
import { Consumer, continueFromSurvivor, Producer } from '../../src/main.js';
import { until, untilVoters } from '../cluster/harness.js';
import { openStore } from '../store/small-store.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { adminOf, brokersOf, consume, produce, values } from './clients.js';
import { smallCluster } from './small-cluster.js';

const record = (value: string, topic = 'events') => ({ topic, value });

test('a sole surviving node reports what may be lost, serves what it has, refuses the old disks, and grows again', async () => {
  const cluster = await smallCluster(3);
  const admin = adminOf(...cluster.nodes);
  await until('all are registered', async () => (await admin.describeCluster()).nodes.length === 3);
  for (const [topic, node] of [
    ['elsewhere', 1],
    ['own', 2],
  ] as const) {
    await admin.createTopic(topic, { replicas: 1, offsets: 'dense' });
    await admin.moveReplicas(topic, 0, [node]);
    await produce(cluster.node(1), [record('x', topic)]);
  }
  // A dry run leaves the node a member.
  const dataDirectory = cluster.directoryOf(2);
  await cluster.settled('__controller');
  await cluster.stopNode(2);
  await continueFromSurvivor({ dataDirectory });
  await cluster.startNode(2);
  await produce(cluster.node(1), [record('kept')]);
  await consume(cluster.node(1), 'events', 'group');
  for (const topic of ['events', '__controller', '__positions']) await cluster.settled(topic);
  await expect(continueFromSurvivor({ dataDirectory })).rejects.toMatchObject({ code: 'DIRECTORY_LOCKED' });
  const { end } = cluster.node(2).replica('events', 0).log;
  await cluster.stopNode(2);

  // Node 2 misses a record, and the allocation of a producer id to a producer that keeps running.
  await cluster.stopNode(1);
  await cluster.startNode(1);
  const producer = new Producer({ brokers: brokersOf(cluster.node(1)) });
  await producer.send(record('lost'));
  const reader = new Consumer({ brokers: cluster.brokers, topic: 'events' });
  expect(await reader.poll()).toHaveLength(2);
  await cluster.stopAll();
  await producer.close();

  const dryRun = await continueFromSurvivor({ dataDirectory });
  expect(dryRun).toMatchObject({
    isApplied: false,
    removedNodes: [1, 3],
    partitions: [
      { topic: '__controller', state: 'replica' },
      { topic: '__positions', state: 'replica' },
      { topic: 'events', state: 'replica', endOffset: end },
      { topic: 'elsewhere', state: 'missing' },
      { topic: 'own', state: 'complete', endOffset: 1 },
    ],
  });
  expect(await continueFromSurvivor({ dataDirectory, acceptDataLoss: true })).toEqual({ ...dryRun, isApplied: true });
  // The command can be repeated.
  await continueFromSurvivor({ dataDirectory, acceptDataLoss: true });

  const survivor = await cluster.startNode(2);
  await produce(survivor, [record('new 1'), record('new 2'), record('new 3')]);
  expect(values(await consume(survivor, 'events'))).toEqual(['kept', 'new 1', 'new 2', 'new 3']);
  expect(values(await consume(survivor, 'events', 'group'))).toEqual(['new 1', 'new 2', 'new 3']);
  expect(await produce(survivor, [record('y', 'own'), record('y', 'elsewhere')])).toEqual([1, 1_000_000_000]);
  const events = (await adminOf(survivor).listTopics()).find(({ name }) => name === 'events');
  expect([events!.settings.targetReplicas, survivor.status().peers]).toEqual([3, []]);
  expect(await survivor.cluster.newProducerId()).toBeGreaterThan(1e6);
  const readOn = async () => {
    while ((await reader.poll()).length === 0);
  };
  await expect(readOn()).rejects.toMatchObject({ code: 'LOG_TRUNCATED' });
  await reader.close();

  // The old directories have longer logs and a majority of the old voters. Cover both directions: the survivor dials
  // node 1, and node 3 dials the survivor.
  for (const { id, host, port } of [cluster.peers[0]!, cluster.peers[2]!]) {
    await adminOf(survivor).addNode(id, { host, port });
    await cluster.startNode(id);
  }
  const refusals = () => cluster.events.filter(({ details }) => /recovered without/.test(`${details['message']}`));
  await until('both are refused', () => new Set(refusals().map(({ node }) => node)).size === 2);
  expect(survivor.figures().connectedPeers).toBe(0);

  for (const id of [1, 3]) {
    await cluster.stopNode(id);
    rmSync(cluster.directoryOf(id), { recursive: true });
  }
  for (const id of [1, 3]) await cluster.startNode(id);
  for (const topic of ['events', '__controller', '__positions']) await untilVoters(cluster, [1, 2, 3], topic);
  await cluster.stopNode(2);
  expect(values(await consume(cluster.node(1), 'events'))).toEqual(['kept', 'new 1', 'new 2', 'new 3']);
});

test('survivor recovery refuses a directory that never joined a cluster', async () => {
  const dataDirectory = temporaryDirectory();
  await (await openStore(dataDirectory, { clusterId: 'test', nodeId: 1, create: true })).close();
  await expect(continueFromSurvivor({ dataDirectory, acceptDataLoss: true })).rejects.toThrow(/no cluster metadata/);
});
