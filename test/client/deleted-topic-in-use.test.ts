import { expect, onTestFinished, test } from 'vitest';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { resolveClientOptions } from '../../src/client/resolved-options.js';
import { FakeCluster } from './fake-cluster.js';

test('a client with more topics than requests in flight still learns new leaders after one topic is deleted', async () => {
  const names = Array.from({ length: 5000 }, (_, i) => `t${i}`);
  const cluster = await FakeCluster.open(1, Object.fromEntries(names.map((name) => [name, 1])));
  onTestFinished(() => cluster.close());
  const client = new ClusterClient(resolveClientOptions({ brokers: cluster.brokers }));
  onTestFinished(() => client.close());
  cluster.partition('t4999').moveTo(0);
  for (const name of names) await client.topic(name);
  expect(client.leaderOf('t4999', 0)).toBe(0);

  cluster.topics.delete('t4998');
  cluster.partition('t4999').moveTo(1);
  await client.refresh('t4999');
  expect(client.leaderOf('t4999', 0)).toBe(1);
});
