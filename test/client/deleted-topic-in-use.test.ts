import { expect, onTestFinished, test } from 'vitest';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { resolveClientOptions } from '../../src/client/resolved-options.js';
import { FakeCluster } from './fake-cluster.js';

/** A client that uses 5,000 topics, of which t4998 and t4999 have gained a leader since its last metadata request. */
async function outdatedClient() {
  const names = Array.from({ length: 5000 }, (_, i) => `t${i}`);
  const cluster = await FakeCluster.open(1, Object.fromEntries(names.map((name) => [name, 1])));
  onTestFinished(() => cluster.close());
  const client = new ClusterClient(resolveClientOptions({ brokers: cluster.brokers }));
  onTestFinished(() => client.close());
  const changed = [cluster.partition('t4998'), cluster.partition('t4999')];
  for (const partition of changed) partition.moveTo(0);
  for (const name of names) await client.topic(name);
  expect(client.leaderOf('t4999', 0)).toBe(0);
  for (const partition of changed) partition.moveTo(1);
  return { cluster, client, names };
}

test('a client with thousands of topics still learns new leaders after one of the topics is deleted', async () => {
  const { cluster, client, names } = await outdatedClient();
  cluster.topics.delete('t4997');
  await Promise.all(names.slice(0, 100).map((name) => client.refresh(name)));
  expect(client.leaderOf('t4999', 0)).toBe(1);
});

test('a client with many topics refreshes only the metadata of the topic that needs it', async () => {
  const { client } = await outdatedClient();
  await client.refresh('t4999');
  expect([client.leaderOf('t4998', 0), client.leaderOf('t4999', 0)]).toEqual([0, 1]);
});
