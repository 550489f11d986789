// Adding queue shards to a running cluster, on simulated time.
import { expect, test } from 'vitest';
import { hashOf, shardOf } from '../../src/queue/shard/shard-commands.js';
import { ShardMachine } from '../../src/queue/shard/shard-machine.js';
import type { SimulatedCluster } from '../cluster/simulated-cluster.js';
import { simulate } from './simulate.js';

const namesOf = (prefix: string) => Array.from({ length: 12 }, (_, i) => `${prefix}${i}`);
const shardsOf = (cluster: SimulatedCluster, id: number) => cluster.sim(id).node.cluster.view.topic('__queue_shards');

test('queues keep their shards and messages, new ones use all shards, and the leaders are spread', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const admin = cluster.admin();
    const declare = (id: number, names: string[]) => Promise.all(names.map((name) => cluster.engine(id).declare(name)));
    const old = await declare(1, namesOf('old'));
    for (const { queue } of old) await cluster.engine(1).publish([queue], { body: Buffer.from(queue.name) });
    expect(await admin.queueShards()).toBe(2);
    await cluster.sim(3).stop();
    for (const count of [3, 3, 6]) await admin.addQueueShards(count);
    await expect(admin.addQueueShards(5)).rejects.toThrow('the queues have 6 shards: that number cannot be reduced');
    await expect(admin.addQueueShards(257)).rejects.toThrow('from 1 to 256');
    await cluster.sim(2).node.cluster.sync();
    const added = await declare(2, namesOf('new'));
    expect(added.map(({ queue }) => shardOf(queue.id))).toEqual(namesOf('new').map((name) => hashOf(name) % 6));

    cluster.sim(3).start();
    await cluster.until(() => cluster.engine(3));
    const again = await declare(3, [...namesOf('old'), ...namesOf('new')]);
    expect(again.map(({ queue }) => queue.id)).toEqual([...old, ...added].map(({ queue }) => queue.id));
    expect(again.map(({ stats }) => stats.ready)).toEqual([...old.map(() => 1), ...added.map(() => 0)]);
    const queues = again.map(({ queue }) => queue);
    await cluster.engine(3).commit({ publish: [{ queues, message: { body: Buffer.from('to all') } }] });
    expect((await cluster.engine(1).stats(queues.at(-1))).ready).toBe(1);
    const leaders = () => shardsOf(cluster, 1).partitions.map(({ leader }) => leader);
    await cluster.until(() => `${leaders().sort()}` === '1,1,2,2,3,3');
  };
  await simulate(3, scenario, { queueShards: 2, balanceAfterMs: 1000 });
});

test('a node that does not know the new shards yet creates no duplicate of a queue', () =>
  simulate(3, async (cluster) => {
    const { view } = cluster.sim(3).node.cluster;
    const { cluster: behind } = cluster.sim(3).node;
    const [stale, topic, sync] = [shardsOf(cluster, 3), view.topic, behind.sync];
    view.topic = (name) => (name === stale.name ? stale : topic.call(view, name));
    await cluster.admin().addQueueShards(3);
    await cluster.sim(1).node.cluster.sync();
    behind.sync = () => {
      view.topic = topic;
      return sync.call(behind);
    };
    const declare = (id: number) => Promise.all(namesOf('q').map((name) => cluster.engine(id).declare(name)));
    // One node declares between the two steps of the other's declaration.
    const [first, second] = await Promise.all([declare(1), cluster.sleep(1).then(() => declare(3))]);
    expect(second.map(({ queue }) => queue.id)).toEqual(first.map(({ queue }) => queue.id));
    expect([...first, ...second].filter(({ isNew }) => isNew)).toHaveLength(12);
    expect([...cluster.engine(2).topology.queues()]).toHaveLength(12);
  }));

test('a shard restored from a snapshot still refuses declarations made with an outdated shard count', async () => {
  const entry = { offset: 0, time: 0, version: 2, session: { id: 1 } };
  const [machine, restored] = [new ShardMachine(0, 1), new ShardMachine(0, 1)];
  machine.apply(['declare', 'old', {}, undefined], entry);
  expect(machine.apply(['locate', 'new', 8], entry)).toBe(false);
  await restored.restoreParts(machine.snapshotParts());
  expect(restored.apply(['declare', 'new', {}, undefined, undefined, 6], entry)).toBeNull();
  expect(restored.apply(['declare', 'old', {}, undefined], entry)).toMatchObject({ isNew: false });
  expect(restored.apply(['declare', 'new', {}, undefined, undefined, 8], entry)).toMatchObject({ isNew: true });
});

test.each([
  [undefined, 6],
  [2, 2],
])('with queueShards %s, a cluster that grows to six nodes has %i shards once all are up', (queueShards, expected) => {
  const scenario = async (cluster: SimulatedCluster) => {
    const admin = cluster.admin();
    const declare = (id: number) => Promise.all(namesOf('old').map((name) => cluster.engine(id).declare(name)));
    for (const { queue } of await declare(1)) await cluster.engine(1).publish([queue], { body: Buffer.from('kept') });
    while (cluster.nodes.length < 6) await cluster.grow(admin);
    await cluster.sim(5).stop();
    await cluster.sleep(61_000);
    expect(await admin.queueShards()).toBe(queueShards ?? 4);
    cluster.sim(5).start();
    await cluster.sleep(35_000);
    expect(await admin.queueShards()).toBe(expected);
    expect((await declare(6)).map(({ stats }) => stats.ready)).toEqual(Array(12).fill(1));
    const added = await Promise.all(namesOf('new').map((name) => cluster.engine(4).declare(name)));
    expect(added.map(({ queue }) => shardOf(queue.id))).toEqual(namesOf('new').map((name) => hashOf(name) % expected));
  };
  return simulate(3, scenario, { queueShards });
});

test('a new cluster of six nodes has six shards', () =>
  simulate(6, async (cluster) => expect(await cluster.admin().queueShards()).toBe(6), { queueShards: undefined }));

test('no shards are added while a node is drained', () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const admin = cluster.admin();
    while (cluster.nodes.length < 6) await cluster.grow(admin);
    await admin.drainNode(6);
    await cluster.sleep(65_000);
    expect(await admin.queueShards()).toBe(4);
  };
  return simulate(3, scenario, { queueShards: undefined });
});
