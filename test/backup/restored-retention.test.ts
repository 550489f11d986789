// Both restores pause the retention of a backup that is older than that.
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { writeManifest } from '../../src/backup/manifest.js';
import { createBackup, restoreBackup } from '../../src/main.js';
import { varve } from '../cli/varve.js';
import type { TestCluster } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { adminOf, consume, produce } from './clients.js';
import { smallCluster } from './small-cluster.js';

const DAY_MS = 86_400_000;
const newPath = () => join(temporaryDirectory(), 'new');

/** A backup of 30 days ago, whose topics keep their records for a week. */
async function oldBackup() {
  const cluster = await smallCluster(1, { topics: [{ name: 'configured', retentionMs: 7 * DAY_MS }] });
  await adminOf(...cluster.nodes).createTopic('orders', { retentionMs: 7 * DAY_MS });
  await adminOf(...cluster.nodes).createTopic('endless');
  await produce(cluster.node(1), [{ topic: 'orders', value: 'tea' }]);
  const directory = newPath();
  const manifest = await createBackup({ brokers: cluster.brokers, directory });
  await writeManifest(directory, { ...manifest, startedAt: new Date(Date.now() - 30 * DAY_MS).toISOString() });
  return directory;
}

/** The topic's setting, and the age at which its leader deletes, in days. */
async function retentionOf(cluster: TestCluster, topic: string) {
  await cluster.leader(topic);
  const { log, policy } = cluster.node(1).replica(topic, 0);
  return [log.options.retentionMs, policy.retentionMs(log)].map((ms) => Math.round(ms / DAY_MS));
}

async function restored(directory: string, clusterId: string, options = {}) {
  const dataDirectory = newPath();
  await restoreBackup({ directory, dataDirectory, clusterId });
  return smallCluster(1, {
    clusterId,
    dataDirectory,
    topics: [{ name: 'configured', retentionMs: 7 * DAY_MS }],
    ...options,
  });
}

test('a restored cluster pauses retention, and so does one that is restored from its backup', async () => {
  const first = await restored(await oldBackup(), 'first');
  const directory = newPath();
  await createBackup({ brokers: first.brokers, directory });
  for (const cluster of [first, await restored(directory, 'second')])
    for (const topic of ['orders', 'configured']) expect(await retentionOf(cluster, topic)).toEqual([7, 37]);
});

test('restore-topics pauses retention, and refuses to restore expiring records where an older node could lead', async () => {
  const directory = await oldBackup();
  const restore = (cluster: TestCluster, ...flags: string[]) =>
    varve('backup', 'restore-topics', directory, '--broker', cluster.brokers[0], ...flags);
  const current = await smallCluster(1);
  expect(await restore(current)).toMatchObject({ code: 0 });
  expect(await retentionOf(current, 'orders')).toEqual([7, 37]);

  const held = await smallCluster(1, { featureLevel: 12, topics: [] });
  expect(await restore(held)).toMatchObject({ code: 1, stderr: expect.stringContaining('--clear-retention') });
  expect(await adminOf(...held.nodes).listTopics()).toEqual([]);
  expect(await restore(held, '--topic', 'endless')).toMatchObject({ code: 0 });
  expect(await restore(held, '--clear-retention')).toMatchObject({ code: 0 });
  expect(await consume(held.node(1), 'orders')).toHaveLength(1);
});
