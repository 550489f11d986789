import { expect, test } from 'vitest';
import { simulateCluster, until } from '../harness.js';

test('feature levels 5 and 6 each begin once every node supports them, and watchers are notified', async () => {
  const cluster = await simulateCluster(3, (id) => (id === 3 ? { featureLevel: 4 } : {}));
  await cluster.leader();
  const { cluster: first } = cluster.node(1);
  for (const level of [5, 6]) {
    await cluster.stopNode(3);
    await first.newProducerId();
    await first.sync();
    expect(first.view.featureLevel).toBeLessThan(level);

    let watched = 0;
    first.watch(() => (watched = first.view.featureLevel));
    await cluster.startNode(3, { featureLevel: level });
    await until('the watcher has seen it', () => watched === level);
    await until('all have it', () => cluster.nodes.every((node) => node.cluster.view.featureLevel === watched));
  }
});
