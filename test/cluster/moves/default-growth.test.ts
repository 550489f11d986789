// The growth of partitions that began with one voter because the cluster had one node.
import { expect, test } from 'vitest';
import { ControllerState } from '../../../src/controller/controller-state.js';
import { isSingleByDefault } from '../../../src/controller/records.js';
import { reduceToOneNode } from '../../../src/controller/single-node.js';
import { Producer } from '../../../src/main.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const onOneNode = (scenario) => SimulatedCluster.run(1, scenario, { ...NO_QUEUES, topics: [] }, { size: 1 });
const replicasOf = (cluster, topic) => cluster.sim(1).node.cluster.view.topic(topic).partitions[0].replicas.length;

test('only a topic that got one replica for lack of nodes grows to three', () =>
  onOneNode(async (cluster) => {
    const admin = cluster.admin();
    await admin.createTopic('early');
    await admin.createTopic('single', { replicas: 1 });
    await admin.createTopic('assigned', { assignments: [[1]] });
    await admin.createTopic('kept');
    await admin.alterTopic('kept', { targetReplicas: 1 });
    await cluster.grow(admin);
    await admin.createTopic('pair');
    await cluster.grow(admin);
    await cluster.until(() => replicasOf(cluster, 'early') === 3);
    await cluster.sleep(10_000);
    expect(['single', 'assigned', 'kept', 'pair'].map((topic) => replicasOf(cluster, topic))).toEqual([1, 1, 1, 2]);

    await admin.moveReplicas('early', 0, [1]);
    await cluster.sleep(10_000);
    expect(replicasOf(cluster, 'early')).toBe(1);
  }));

test('growth by default leaves a fifth of a disk free, and other growth does not wait for that', () =>
  onOneNode(async (cluster) => {
    const [admin, producer] = [cluster.admin(), new Producer(...cluster.client())];
    await admin.createTopic('early');
    await admin.createTopic('asked', { targetReplicas: 3 });
    for (const topic of ['early', 'asked']) await producer.send({ topic, value: Buffer.alloc(600_000) });
    await cluster.grow(admin);
    const { fileSystem } = cluster.sim(2).machine;
    const { freeBytes, totalBytes } = fileSystem.freeSpace();
    expect(0.2 * totalBytes).toBeGreaterThan(2 ** 32);
    fileSystem.foreignBytes += freeBytes - 0.2 * totalBytes;
    await cluster.grow(admin);
    await cluster.until(() => replicasOf(cluster, 'asked') === 3);
    await cluster.sleep(10_000);
    expect(replicasOf(cluster, 'early')).toBe(1);
    const delays = cluster.events.filter(({ event }) => event === 'growth-delayed').map(({ details }) => details);
    expect(delays).toMatchObject([
      { partition: 'early-0', message: expect.stringContaining('node 2 would get 1 MiB') },
    ]);

    fileSystem.foreignBytes -= 2 ** 30;
    await cluster.until(() => replicasOf(cluster, 'early') === 3);
  }));

test('after a restore, a topic that was moved down to one replica stays there', () => {
  const voters = (...ids) => ids.map((id) => [id, `d${id}`]);
  const topics = [
    { name: 'early', topicId: 'a', partitions: [voters(1)], settings: {} },
    { name: 'reduced', topicId: 'b', partitions: [voters(1, 2, 3)], settings: {} },
  ];
  const state = new ControllerState();
  state.restore({ ...state.snapshot(), topics });
  state.apply({ type: 'place-replicas', topicId: 'b', partition: 0, term: 1, offset: 1, replicas: voters(1) });
  const restored = reduceToOneNode(state.snapshot(), { id: 1, directory: 'new' }, 'identity');
  expect(restored.topics.map((topic) => isSingleByDefault(topic, 0))).toEqual([true, false]);
});
