import { expect, onTestFinished, test, vi } from 'vitest';
import { Controller } from '../../../src/cluster/control/controller.js';
import { FEATURE_LEVEL, MINIMUM_LEVEL } from '../../../src/conventions/features.js';
import { simulateCluster, sleep, until } from '../harness.js';

const reach = (cluster, level: number) =>
  until(`all are at level ${level}`, () => cluster.nodes.every((node) => node.cluster.begunLevel === level));

test('a feature level begins once every node supports it, and watchers are notified', async () => {
  const cluster = await simulateCluster(3, (id) => (id === 3 ? { featureLevel: MINIMUM_LEVEL } : {}));
  await reach(cluster, MINIMUM_LEVEL);
  const { cluster: first } = cluster.node(1);
  await cluster.stopNode(3);
  await first.newProducerId();
  await first.sync();
  expect(first.view.featureLevel).toBe(MINIMUM_LEVEL);

  let watched = 0;
  first.watch(() => (watched = first.view.featureLevel));
  await cluster.startNode(3, { featureLevel: undefined });
  await until('the watcher has seen it', () => watched === FEATURE_LEVEL);
  await reach(cluster, FEATURE_LEVEL);
});

test('a node that was never heard counts as one of the minimum level', async () => {
  const cluster = await simulateCluster(3, { featureLevel: MINIMUM_LEVEL });
  await reach(cluster, MINIMUM_LEVEL);
  await cluster.stopAll();
  for (const id of [1, 2]) await cluster.startNode(id, { featureLevel: undefined });
  await cluster.admin().createTopic('later', { replicas: 2 });
  await sleep(3000);
  expect(cluster.nodes.map((node) => node.cluster.view.featureLevel)).toEqual([MINIMUM_LEVEL, MINIMUM_LEVEL]);
});

test('the controller takes no command before the minimum level has begun, and its callers wait for that', async () => {
  const level = vi.spyOn(Controller.prototype, 'commonLevel', 'get').mockReturnValue(8);
  onTestFinished(() => level.mockRestore());
  const cluster = await simulateCluster(3, { topics: [] });
  await reach(cluster, 8);
  const created = cluster.admin().createTopic('early');
  await sleep(3000);
  expect(cluster.nodes.map(({ cluster: { view } }) => view.topics)).toEqual([[], [], []]);
  level.mockRestore();
  // This makes the leader look at the levels again.
  await cluster.admin().raiseFeatureLevel();
  await created;
  await reach(cluster, FEATURE_LEVEL);
});

test('a new node that is held below the minimum level is held at the minimum, also after a restart', async () => {
  const cluster = await simulateCluster(3, { featureLevel: 3 });
  await reach(cluster, MINIMUM_LEVEL);
  await cluster.stopAll();
  for (const id of [1, 2, 3]) await cluster.startNode(id);
  const admin = cluster.admin();
  await admin.createTopic('later');
  await sleep(3000);
  expect((await admin.describeCluster()).featureLevel).toBe(MINIMUM_LEVEL);
  expect(await admin.raiseFeatureLevel()).toBe(FEATURE_LEVEL);
});
