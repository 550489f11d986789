// No command needs more than the minimum level yet, so these tests give one a newer feature.
import { expect, onTestFinished, test } from 'vitest';
import { TOPIC_SETTING_FEATURES } from '../../../src/controller/command-features.js';
import { FEATURE_LEVEL, FEATURES, MINIMUM_LEVEL } from '../../../src/conventions/features.js';
import { TOPOLOGY_FEATURES } from '../../../src/conventions/machine-features.js';
import { openQueues, queueMachines } from '../../../src/queue/main.js';
import { simulateCluster, until } from '../harness.js';

function makeNew(table: object, name: string): void {
  const before = table[name];
  table[name] = Object.keys(FEATURES).find((feature) => FEATURES[feature] === FEATURE_LEVEL);
  onTestFinished(() => {
    table[name] = before;
  });
}

const refusal = (text: string) => ({ code: 'UNSUPPORTED_VERSION', message: expect.stringContaining(text) });

test('a new topic setting is refused while a node that lacks it may return', async () => {
  makeNew(TOPIC_SETTING_FEATURES, 'compression');
  const cluster = await simulateCluster(3, (id) => (id === 3 ? { featureLevel: MINIMUM_LEVEL } : {}));
  const admin = cluster.admin();
  await admin.alterTopic('events', { retentionMs: 1 });
  await cluster.stopNode(3);
  const alter = () => admin.alterTopic('events', { compression: 'lz4' });
  await expect(alter()).rejects.toMatchObject(refusal(`feature level ${FEATURE_LEVEL}: upgrade node 3`));
  await cluster.startNode(3, { featureLevel: undefined });
  await until('the level has begun', () => cluster.node(1).cluster.begunLevel === FEATURE_LEVEL);
  await alter();
});

test("a built-in machine's command is refused until the cluster has its feature", async () => {
  const cluster = await simulateCluster(1, { machines: queueMachines(), featureLevel: MINIMUM_LEVEL });
  const node = cluster.node(1);
  await openQueues(node);
  makeNew(TOPOLOGY_FEATURES, 'fence');
  const topology = node.machine('__queue_topology', 0);
  for (const sender of [topology, topology.local, topology.session()])
    await expect(sender.submit(['fence', [1, 1]])).rejects.toMatchObject(refusal(`feature level ${FEATURE_LEVEL}`));
  await expect(topology.submit(['remove', 'key', false])).resolves.toMatchObject({ result: 'missing' });
});
