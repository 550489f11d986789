/** The benchmark's cluster with several nodes on each host. */
import { expect, onTestFinished, test } from 'vitest';
import { BenchCluster } from '../../bench/cluster/cluster.js';
import { singleCell } from '../../bench/round/single-cell.js';
import { Cleanup } from '../../harness/cleanup.js';
import { hostOf } from '../../harness/cluster/hosts.js';

test('each partition has one replica on each host, and the load reaches every node', async () => {
  const cleanup = new Cleanup();
  onTestFinished(() => cleanup.finish());
  const cluster = await BenchCluster.start({ folder: cleanup.folder(), cleanup, nodesPerHost: 2 });
  onTestFinished(async () => void (await cluster.stop()));
  const setting = { acks: 'all', flush: 'sync', batch: '16k', compression: 'none', size: '100', partitions: '6' };
  const { cell, measure } = await singleCell('knee', { ...setting, seconds: '0.2', warmup: '0' });
  expect((await measure(cluster, { consumer: true })).verified.verified).toBeGreaterThan(0);

  const topic = await cluster.topicFor(cell);
  const hosts = new Map<string, number[]>();
  for (const { nodeId, partitions } of (await cluster.counters(topic)).nodes) {
    expect(partitions.map((each) => each.topic)).toContain(topic);
    for (const name of partitions.map((each) => `${each.topic}-${each.partition}`))
      hosts.set(name, [...(hosts.get(name) ?? []), hostOf(nodeId)].sort());
  }
  for (const [name, ofPartition] of hosts) expect(ofPartition, name).toEqual([1, 2, 3]);
});
