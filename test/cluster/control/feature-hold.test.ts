import { expect, test } from 'vitest';
import { judgeLevels } from '../../../src/cli/setup/level-checks.js';
import { FEATURE_LEVEL } from '../../../src/conventions/features.js';
import { simulateCluster, until } from '../harness.js';

const HELD = FEATURE_LEVEL - 1;
const reach = (cluster, level: number) =>
  until(`all are at level ${level}`, () => cluster.nodes.every((node) => node.cluster.view.featureLevel === level));
const findings = async (admin) => judgeLevels(await admin.describeCluster()).map(({ message }) => message);
const areUp = (cluster, count: number) =>
  until(`${count} are up`, () =>
    cluster.nodes.every((node) => node.cluster.view.nodes.filter(({ isUp }) => isUp).length === count),
  );

async function levelsOf(node) {
  const { samples } = (await node.addedMetrics()).find(({ name }) => name === 'varve_feature_level');
  return Object.fromEntries(samples.map(([level, { kind }]) => [kind, level]));
}

test('a held level is raised without a restart, and nodes then restart with their old option', async () => {
  const cluster = await simulateCluster(3, { featureLevel: HELD });
  const admin = cluster.admin();
  await reach(cluster, HELD);
  await areUp(cluster, 3);
  expect(await findings(admin)).toEqual([expect.stringContaining('holds back node 1, 2, 3')]);
  expect(await levelsOf(cluster.node(2))).toEqual({ effective: HELD, announced: HELD, supported: FEATURE_LEVEL });

  expect(await admin.raiseFeatureLevel()).toBe(FEATURE_LEVEL);
  await reach(cluster, FEATURE_LEVEL);
  expect(await findings(admin)).toEqual([]);
  expect(await admin.raiseFeatureLevel()).toBe(FEATURE_LEVEL);

  await cluster.stopAll();
  for (const id of [1, 2, 3]) await cluster.startNode(id);
  await admin.createTopic('later', { partitions: 1 });
  await until('all know the topic', () => cluster.nodes.every((node) => node.cluster.view.topic('later')));
  expect(await findings(admin)).toEqual([]);

  await cluster.stopNode(3);
  const emptied = await cluster.startNode(3, { dataDirectory: `${cluster.directoryOf(3)}-empty` });
  await until('the empty node has the release', async () => (await levelsOf(emptied)).announced === FEATURE_LEVEL);
});

test('the level is not raised while a node is down or runs an older build', async () => {
  const cluster = await simulateCluster(3, { featureLevel: HELD });
  const admin = cluster.admin();
  await reach(cluster, HELD);
  await areUp(cluster, 3);
  await cluster.stopNode(3);
  await areUp(cluster, 2);
  await expect(admin.raiseFeatureLevel()).rejects.toThrow('node 3 is not connected');

  await cluster.startNode(3, {}, { featureLevel: HELD });
  await areUp(cluster, 3);
  await expect(admin.raiseFeatureLevel()).rejects.toThrow(`node 3 supports only level ${HELD}`);
  expect(await findings(admin)).toEqual([expect.stringContaining(`${FEATURE_LEVEL} on node 2, ${HELD} on node 3`)]);
  for (const node of cluster.nodes) expect(await levelsOf(node)).toMatchObject({ effective: HELD, announced: HELD });
});
