import { expect, onTestFinished, test, vi } from 'vitest';
import { systemEnvironment } from '../../src/system/environment.js';
import { Admin, VarveError } from '../../src/main.js';
import { groupLagMetrics } from '../../src/metrics/group-lag.js';
import { NodeMetrics } from '../../src/metrics/node-metrics.js';
import { batchOf, startCluster, until } from '../cluster/harness.js';

const LABELS = '{group="audit",protocol="varve",topic="spread"}';

test('one node reports the lag of a group over all partitions, and no lag while one of them is offline', async () => {
  const cluster = await startCluster(3, { topics: [] });
  const admin = new Admin({ brokers: cluster.peers.map(({ port }) => `127.0.0.1:${port}`) });
  onTestFinished(() => admin.close());
  await until('all nodes are registered', async () => (await admin.describeCluster()).nodes.length === 3);
  await admin.createTopic('spread', { partitions: 3, replicas: 1 });
  const leaders: number[] = [];
  for (const index of [0, 1, 2]) {
    leaders.push(await admin.waitForLeader('spread', index));
    await cluster.node(leaders[index]!).partition('spread', index).append(batchOf('a', 'b'));
  }
  const reports = (...expected: string[]) =>
    until(`the metrics are ${expected}`, async () => {
      const texts = await Promise.all(
        cluster.nodes.map((node) => {
          const metrics = new NodeMetrics(node);
          return metrics.text().finally(() => metrics.close());
        }),
      );
      return `${texts.join('').match(/^varve_group_lag.*/gm)}` === `${expected}`;
    });
  const unknown = (count: number) => `varve_group_lag_unknown_partitions${LABELS} ${count}`;

  await admin.resetGroup('audit', { topic: 'spread', partition: 0, to: 'latest' });
  await reports(`varve_group_lag_records${LABELS} 4`, unknown(0));
  await admin.resetGroup('audit', { to: 'latest' });
  // The restart adds a control batch after the committed offset.
  await cluster.stopNode(leaders[0]!);
  await reports(unknown(leaders.filter((leader) => leader === leaders[0]).length));
  await cluster.startNode(leaders[0]!);
  await reports(`varve_group_lag_records${LABELS} 0`, unknown(0));
  await admin.deleteTopic('spread');
  await until('no offsets are left', () => cluster.nodes.every((node) => node.committedOffsets().length === 0));
  const metrics = new NodeMetrics(cluster.node(1));
  onTestFinished(() => metrics.close());
  expect(await metrics.text()).not.toMatch(/^varve_group_lag/m);
});

test('a scrape ends at its deadline, however many partitions the groups have in total', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  const committed = { protocol: 'kafka', topic: 'wide', partitions: 10_000, partition: 0, offset: 0 };
  const noLeader = new VarveError('NOT_LEADER', 'no leader');
  const partition = vi.fn(() => ({ offsetFor: () => Promise.reject(noLeader) }));
  const cluster = { localPartition() {}, forwardedPartition: partition };
  const committedOffsets = () => Array.from({ length: 1000 }, (_, i) => ({ ...committed, group: `${i}` }));
  setImmediate(() => vi.advanceTimersByTime(3000));
  const [, unknown] = await groupLagMetrics({ environment: systemEnvironment, cluster, committedOffsets });
  expect(unknown.samples).toHaveLength(1000);
  expect(partition.mock.calls.length).toBeLessThan(10_000);
});
