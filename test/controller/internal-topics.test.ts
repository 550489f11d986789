/** Only the queue engine and the coordinators may use their internal topics. A program's own are not affected. */
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { ControllerState } from '../../src/controller/controller-state.js';
import { guardInternal } from '../../src/controller/internal-topics.js';
import { kafkaMachines } from '../../src/exports/kafka.js';
import { rocketmqMachines } from '../../src/exports/rocketmq.js';
import { Admin, createBackup, Node, type NodeOptions, restoreBackup } from '../../src/main.js';
import { openQueues, queueMachines } from '../../src/queue/main.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { batchOf, simulateCluster, startCluster, untilVoters, withNewNode } from '../cluster/harness.js';
import { Authority } from '../security/authority.js';
import { temporaryDirectory } from '../temporary-directory.js';

const INTERNAL = {
  __queue_shards: 'queue-shard',
  __queue_topology: 'queue-topology',
  __consumer_offsets: 'kafka-groups',
  __transaction_state: 'kafka-transactions',
  __rocketmq_groups: 'rocketmq-groups',
};
const own = () => ({ apply: () => null, snapshot: () => null, restore: () => {} });
const machines = { ...queueMachines(), ...kafkaMachines, ...rocketmqMachines, own };
const refusal = (text: string) => ({ code: 'INVALID_TOPIC', message: expect.stringContaining(text) });

async function start(options: Partial<NodeOptions> = {}, tls?: NodeOptions['tls']) {
  const cluster = await startCluster(1, { topics: [], machines, ...options });
  const node = cluster.node(1);
  const admin = new Admin({ brokers: [`127.0.0.1:${node.port}`], tls });
  onTestFinished(() => admin.close());
  return { cluster, node, admin };
}

test('only its owner can create or change an internal topic', async () => {
  const { cluster, node, admin } = await start();
  const client = await cluster.client(1);
  for (const [name, machine] of Object.entries(INTERNAL)) {
    for (const options of [{}, { machine }])
      await expect(admin.createTopic(name, options)).rejects.toMatchObject(refusal('choose another name'));
    await expect(node.cluster.createTopic(name, { machine: 'own' })).rejects.toMatchObject(refusal('reserved'));
    await node.cluster.createTopic(name, { machine, properties: { shards: '1' } });
    const { settings, isInternal } = node.cluster.view.topic(name)!;
    expect(isInternal).toBe(true);

    for (const anybody of [admin, node.cluster]) {
      await expect(anybody.deleteTopic(name)).rejects.toMatchObject(refusal('cannot be deleted. To '));
      await expect(anybody.addPartitions(name, 2)).rejects.toMatchObject(refusal('partition count'));
      for (const change of [{ flush: 'none' }, { maxBatchBytes: 1024 }, { uncleanRecovery: 'longest-log' }] as const)
        await expect(anybody.alterTopic(name, change)).rejects.toMatchObject(refusal(Object.keys(change)[0]!));
    }
    for (const properties of [{ shards: null }, { other: 'x' }])
      await expect(admin.alterTopic(name, { properties })).rejects.toMatchObject(refusal('properties'));
    await expect(client.produce(batchOf('x'), { topic: name })).rejects.toMatchObject(refusal('cannot write'));
    await expect(client.connection.request(FrameType.DeleteRecords, [name, 0, 1])).rejects.toMatchObject(
      refusal('delete its records'),
    );
    expect(node.cluster.view.topic(name)).toMatchObject({ settings, properties: { shards: '1' }, partitions: [{}] });
  }
});

test("a program's own topics are not internal, whatever their names and machines", async () => {
  const { node, admin } = await start();
  for (const [name, options] of [
    ['__mine', {}],
    ['__ledger', { machine: 'own' }],
    ['groups', { machine: 'rocketmq-groups' }],
  ] as const) {
    await admin.createTopic(name, options);
    expect(node.cluster.view.topic(name)!.isInternal).toBe(false);
    await admin.alterTopic(name, { flush: 'async', properties: { a: 'b' } });
    await admin.addPartitions(name, 2);
    await admin.deleteTopic(name);
  }
  expect(node.cluster.view.topics).toEqual([]);
});

test('commands that earlier releases allowed still replay, and their effects can be repaired', () => {
  const state = new ControllerState();
  const [shards, plain] = ['a'.repeat(32), 'b'.repeat(32)];
  const topic = { partitions: 2, founders: [[1, 'c'.repeat(32)]] } as const;
  state.apply({ type: 'adopt-topic', ...topic, name: '__consumer_offsets', topicId: plain, settings: {} });
  const settings = { machine: 'queue-shard', flush: 'none' };
  state.apply({ type: 'adopt-topic', ...topic, name: '__queue_shards', topicId: shards, settings });

  const repair = {
    type: 'alter-topic',
    topicId: shards,
    settings: { flush: null },
    properties: { shards: '2' },
  } as const;
  guardInternal(repair, state, 'client');
  state.apply(repair);
  expect(() => guardInternal(repair, state, 'client')).toThrow('its properties cannot be changed');
  guardInternal({ type: 'delete-topic', topicId: plain }, state, 'client');
  expect(state.apply({ type: 'delete-topic', topicId: shards })).toBe(null);
  expect(state.isDeleted(shards)).toBe(true);
});

test('rights on all topics do not cover internal topics', async () => {
  const authority = new Authority();
  const tls = authority.client('team');
  const { cluster, node, admin } = await start(
    { tls: authority.node(1), authorize: ({ topic }) => topic !== undefined },
    tls,
  );
  await openQueues(node, { shards: 1 });
  const client = await cluster.client(1, tls);
  const name = '__queue_shards';
  for (const request of [
    () => admin.deleteTopic(name),
    () => admin.alterTopic(name, { targetReplicas: 1 }),
    () => client.fetch(0, { topic: name }),
    () => client.connection.request(FrameType.AssignReplicas, [name, 0, []]),
    () => client.connection.request(FrameType.AllowUncleanRecovery, [name, 0, 0, 0]),
  ]) {
    await expect(request()).rejects.toMatchObject({
      code: 'NOT_AUTHORIZED',
      message: expect.stringContaining('needs admin on the cluster'),
    });
  }
});

test('an internal topic gains replicas, has them moved, and loses them when a node is removed', async () => {
  const cluster = await simulateCluster(1, { topics: [], machines, heartbeatMs: 200, electionMs: 1000 });
  const name = '__rocketmq_groups';
  await cluster.node(1).cluster.createTopic(name, { machine: INTERNAL[name] });
  await withNewNode(cluster, 2);
  const admin = await withNewNode(cluster, 3);
  await admin.alterTopic(name, { targetReplicas: 3 });
  for (const topic of [name, '__controller', '__positions']) await untilVoters(cluster, [1, 2, 3], topic);
  expect((await admin.removeNode(3)).filter(({ error }) => error !== undefined)).toEqual([]);
  await untilVoters(cluster, [1, 2], name);
  await admin.moveReplicas(name, 0, [2]);
  await untilVoters(cluster, [2], name);
});

test('a topic is still internal after a restore', async () => {
  const { cluster, node } = await start();
  await openQueues(node, { shards: 1 });
  const folder = temporaryDirectory();
  const [directory, dataDirectory] = [join(folder, 'backup'), join(folder, 'restored')];
  await createBackup({ brokers: [`127.0.0.1:${node.port}`], directory });
  await cluster.stopNode(1);
  await restoreBackup({ directory, dataDirectory, clusterId: 'restored' });
  const restored = await Node.start({ ...cluster.optionsOf(1), dataDirectory, clusterId: 'restored' });
  try {
    await expect(restored.cluster.deleteTopic('__queue_shards')).rejects.toMatchObject(refusal('is internal'));
  } finally {
    await restored.close();
  }
});
