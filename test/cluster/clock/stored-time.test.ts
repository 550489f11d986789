// All clocks are wrong for a few seconds.
import { expect, test } from 'vitest';
import { acceptClock } from '../../../src/client/admin/remedies.js';
import { Producer } from '../../../src/main.js';
import { TwinObjectStore } from '../../../torture/twin/twin-object-store.js';
import { healthText, read, write } from '../accidents.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const YEAR_MS = 365 * 86_400_000;
const KEPT_MS = 40_000;
const store = {
  journalFileBytes: 2 ** 20,
  journalMaxBytes: 2 ** 23,
  reserveBytes: 2 ** 16,
  checkpointIntervalMs: 1000,
};
const simulate = (scenario: (cluster: SimulatedCluster) => Promise<void>) =>
  SimulatedCluster.run(1, scenario, { ...NO_QUEUES, store });

async function shiftClocks(cluster: SimulatedCluster, ms: number) {
  for (const { machine } of cluster.nodes) machine.wallOffsetMs += ms;
  await cluster.sleep(3000);
}

async function restart(cluster: SimulatedCluster) {
  for (const node of cluster.nodes) node.kill();
  for (const node of cluster.nodes) node.start();
  await cluster.sleep(5000);
}

test('records, objects and tombstones with a date in the future age from the command on', () =>
  simulate(async (cluster) => {
    const { environment } = cluster.client()[1];
    const objectStore = new TwinObjectStore(environment);
    for (const node of cluster.nodes) node.changedOptions = { objectStore };
    await restart(cluster);
    const admin = cluster.admin();
    await admin.createTopic('local', { retentionMs: KEPT_MS, segmentMs: 1000 });
    await admin.createTopic('tiered', { retentionMs: KEPT_MS, segmentMs: 1000, localRetentionBytes: 0 });
    await admin.createTopic('table', {
      cleanup: 'compact',
      deleteRetentionMs: KEPT_MS,
      segmentMs: 1000,
      minCleanableDirtyRatio: 0,
    });
    const topics = ['local', 'tiered', 'table'];
    const producer = new Producer(...cluster.client({ idempotence: false }));
    const keptAfter = async (ms: number) => {
      for (const end = cluster.now + ms; cluster.now < end; await cluster.sleep(2000))
        await producer.send({ topic: 'table', key: 'other', value: 'causes compaction' });
      return Promise.all(topics.map(async (topic) => (await read(cluster, topic)).includes('null')));
    };
    await shiftClocks(cluster, YEAR_MS);
    // To a new process, the step looks like downtime.
    await restart(cluster);
    for (const topic of topics)
      await producer.send({ topic, key: 'k', value: null, timestamp: environment.now() + YEAR_MS });
    await keptAfter(20_000);
    const { remote, log } = cluster.sim(1).node.replica('tiered', 0);
    expect(remote.start).toBeLessThan(log.start);
    await shiftClocks(cluster, -YEAR_MS);
    await restart(cluster);
    for (const node of cluster.nodes) expect(healthText(node)).toContain('run "varve cluster accept-clock"');

    for (const { aheadMs } of await acceptClock(cluster.clusterClient())) expect(aheadMs / YEAR_MS).toBeCloseTo(1);
    await cluster.sleep(3000);
    await restart(cluster);
    expect(cluster.nodes.map(healthText)).toEqual(['', '', '']);
    expect(await keptAfter(KEPT_MS - 12_000)).toEqual([true, true, true]);
    expect(await keptAfter(KEPT_MS)).toEqual([false, false, false]);
  }));

test("clocks that are behind the operator's are not accepted", () =>
  simulate(async (cluster) => {
    await write(cluster, 'events', 'dated');
    await shiftClocks(cluster, -YEAR_MS);
    const failure = expect.stringContaining('correct the wrong clocks first');
    expect(await acceptClock(cluster.clusterClient())).toEqual([1, 2, 3].map((node) => ({ node, failure })));
    expect(healthText(cluster.sim(1))).toContain('the clock is behind a stored time');
  }));

test('seconds of wrong time delete no record, and need no command', () =>
  simulate(async (cluster) => {
    await cluster.admin().createTopic('orders', { retentionMs: 7 * 86_400_000 });
    await write(cluster, 'orders', 'fresh');
    await shiftClocks(cluster, 10 * 86_400_000);
    await cluster.sleep(12_000);
    for (const node of cluster.nodes) expect(healthText(node)).toContain('the clock has jumped forward');
    await shiftClocks(cluster, -10 * 86_400_000);
    await cluster.sleep(12_000);
    expect(await read(cluster, 'orders')).toEqual(['fresh']);
    expect(cluster.nodes.map(healthText)).toEqual(['', '', '']);
  }));
