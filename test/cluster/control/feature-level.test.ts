import { expect, test } from 'vitest';
import { simulateCluster, until } from '../harness.js';

test.each([5, 6])('feature level %i begins once every node supports it, and watchers are notified', async (level) => {
  const cluster = await simulateCluster(3, (id) => (id === 3 ? { featureLevel: level - 1 } : {}));
  await cluster.leader();
  await cluster.stopNode(3);
  const { cluster: first } = cluster.node(1);
  await first.newProducerId();
  await first.sync();
  expect(first.view.featureLevel).toBeLessThan(level);

  let watched = 0;
  first.watch(() => {
    watched = first.view.featureLevel;
  });
  await cluster.startNode(3, { featureLevel: level });
  await until('the watcher has seen it', () => watched === level);
  await until('all have it', () => cluster.nodes.every((node) => node.cluster.view.featureLevel === watched));
});
