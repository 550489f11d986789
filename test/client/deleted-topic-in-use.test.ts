import { expect, test } from 'vitest';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { resolveClientOptions } from '../../src/client/resolved-options.js';
import { sized } from '../size.js';
import { closing } from './clients.js';
import { startFake } from './fake-cluster.js';

/** A client that uses many topics, of which the last two, "other" and "last", have gained a leader since its last metadata request. */
async function outdatedClient(count: number) {
  const names = [...Array.from({ length: count }, (_, i) => `t${i}`), 'deleted', 'other', 'last'];
  const cluster = await startFake(1, Object.fromEntries(names.map((name) => [name, 1])));
  const client = closing(new ClusterClient(resolveClientOptions({ brokers: cluster.brokers })));
  const changed = [cluster.partition('other'), cluster.partition('last')];
  for (const partition of changed) partition.moveTo(0);
  for (let at = 0; at < names.length; at += 500)
    await Promise.all(names.slice(at, at + 500).map((name) => client.topic(name)));
  expect(client.leaderOf('last', 0)).toBe(0);
  for (const partition of changed) partition.moveTo(1);
  return { cluster, client, names };
}

test('a client with over a thousand topics still learns new leaders after one of the topics is deleted', async () => {
  // A connection allows 1,024 requests at a time.
  const { cluster, client, names } = await outdatedClient(sized(1200, 5000));
  cluster.topics.delete('deleted');
  await Promise.all(names.slice(0, 100).map((name) => client.refresh(name)));
  expect(client.leaderOf('last', 0)).toBe(1);
});

test('a client with many topics refreshes only the metadata of the topic that needs it', async () => {
  const { client } = await outdatedClient(sized(150, 5000));
  await client.refresh('last');
  expect([client.leaderOf('other', 0), client.leaderOf('last', 0)]).toEqual([0, 1]);
});
