import { join } from 'node:path';
import { expect, it } from 'vitest';
import { systemEnvironment } from '../../src/system/environment.js';
import { continueFromSurvivor, createBackup, restoreBackup } from '../../src/main.js';
import { TwinObjectStore } from '../../torture/twin/twin-object-store.js';
import { batchOf, startCluster } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { eventually, readAll, TieredCluster, TOPIC, until } from './tiered-cluster.js';

it('a cluster recovered from one surviving node reads the old objects, and neither adds to them nor deletes them', async () => {
  const tiered = await TieredCluster.start(1);
  await tiered.fill(2);
  const { cluster, keys: original } = tiered;
  await cluster.stopAll();
  await continueFromSurvivor({ dataDirectory: cluster.directoryOf(1), acceptDataLoss: true });
  const node = await cluster.startNode(1);
  await tiered.fill(1);
  await tiered.expectWhole();
  const prefixOf = (key: string): string => key.split('/')[1];
  expect(tiered.keys.filter((key) => prefixOf(key) === prefixOf(original[0]))).toEqual(original);
  await node.partition(TOPIC, 0).deleteBefore(6);
  await eventually(() => expect(tiered.keys).toEqual(original));
  await node.cluster.deleteTopic(TOPIC);
  await until('the topic is swept', () =>
    tiered.eventsOf('data-deleted').some(({ partition }) => /^tiered\//.test(partition)),
  );
  expect([...tiered.store.objects.keys()]).toEqual(original);
});

it("a backup holds the whole log, and its restored cluster knows nothing of the original's objects", async () => {
  const objectStore = new TwinObjectStore(systemEnvironment);
  const topics = [{ name: TOPIC, offsets: 'dense', localRetentionBytes: 0, segmentMs: 1 } as const];
  const cluster = await startCluster(1, { objectStore, topics, heartbeatMs: 200, electionMs: 1000 });
  await cluster.leader(TOPIC);
  const partition = cluster.node(1).partition(TOPIC, 0);
  const replica = cluster.node(1).replica(TOPIC, 0);
  const values = ['0', '1', '2', '3', 'local'];
  await partition.append(batchOf(...values.slice(0, 4)));
  await until('they are remote', () => {
    replica.log.reconfigure(replica.log.options);
    return partition.tier?.local.offset === 4;
  });
  await partition.append(batchOf('local'));
  await partition.deleteBefore(1);
  const folder = temporaryDirectory();
  const [directory, dataDirectory] = [join(folder, 'backup'), join(folder, 'restored')];
  await createBackup({ brokers: cluster.brokers, directory });
  await cluster.stopAll();
  await restoreBackup({ directory, dataDirectory, clusterId: 'restored' });
  const node = (await startCluster(1, { clusterId: 'restored', dataDirectory, topics: [] })).node(1);
  const restored = node.replica(TOPIC, 0);
  await until('it leads', () => restored.mayRead);
  const stored = Buffer.concat(restored.log.viewsFrom(restored.log.start, 2 ** 20).views);
  expect(stored.includes('varve.remote')).toBe(false);
  const reader = readAll(node.partition(TOPIC, 0));
  expect((await reader).map(({ offset, value }) => [offset, value])).toEqual(
    values.map((value, i) => [i, value]).slice(1),
  );
});
