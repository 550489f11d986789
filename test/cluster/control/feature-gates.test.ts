import { expect, test } from 'vitest';
import { featureOf } from '../../../src/controller/command-features.js';
import { openQueues, queueMachines } from '../../../src/queue/main.js';
import { simulateCluster } from '../harness.js';

test.each([
  [{ retentionMs: 1 }, 'dynamic-topics'],
  [{ minInSyncReplicas: null }, 'topic-properties'],
  [{ retentionMs: 1, compression: 'zstd' }, 'tiered-topics'],
  [{ compression: null }, 'dynamic-topics'],
  [{ constructor: 1 }, 'dynamic-topics'],
])('a change of the settings %j needs the feature %s', (settings, feature) => {
  expect(featureOf({ type: 'alter-topic', topicId: '', settings })).toBe(feature);
});

test("a built-in machine's command is refused until the cluster has its feature", async () => {
  const cluster = await simulateCluster(1, { machines: queueMachines(), featureLevel: 10 });
  const node = cluster.node(1);
  await openQueues(node);
  const topology = node.machine('__queue_topology', 0);
  const fence = ['fence', [1, 1]];
  const refusal = { code: 'UNSUPPORTED_VERSION', message: expect.stringContaining('feature level 11') };
  await expect(topology.submit(fence)).rejects.toMatchObject(refusal);
  await expect(topology.local.submit(fence)).rejects.toMatchObject(refusal);
  await expect(topology.session().submit(fence)).rejects.toMatchObject(refusal);
  await expect(topology.submit(['remove', 'key', false])).resolves.toMatchObject({ result: 'missing' });
});
