import { expect, onTestFinished, test } from 'vitest';
import { Admin } from '../../src/main.js';
import { NodeMetrics } from '../../src/metrics/node-metrics.js';
import { batchOf, startCluster, until } from '../cluster/harness.js';

const LABELS = '{group="audit",protocol="varve",topic="spread"}';

test('one node reports the lag of all partitions, and none while one of them is offline', async () => {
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
