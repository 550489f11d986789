// Each row of "When deleted bytes leave the disk" in docs/reference/deletion.md, by a search of the files.
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { pruneBackups } from '../../src/backup/prune-backups.js';
import { createBackup, Producer } from '../../src/main.js';
import { FileStore } from '../../src/objects/file-store.js';
import { Table } from '../../src/table/main.js';
import { smallCluster } from '../backup/small-cluster.js';
import { sleep } from '../cluster/harness.js';
import { NO_QUEUES, SimulatedCluster } from '../cluster/simulated-cluster.js';
import { filesWith, simulatedFilesWith } from '../files-with.js';
import { openStore } from '../store/small-store.js';
import { clientTable, MIB } from '../table/tables.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { TieredCluster, until } from '../tier/tiered-cluster.js';

const MINUTE_MS = 60_000;
const isJournal = (path: string) => path.endsWith('.wal');
const inSegments = (cluster: SimulatedCluster, text = 'SECRET') =>
  simulatedFilesWith(cluster, text).some((path) => !isJournal(path));

function simulate(scenario: (cluster: SimulatedCluster) => Promise<void>, options: object = NO_QUEUES) {
  const quiet = { topics: [], heartbeatMs: 1000, electionMs: 5000 };
  return SimulatedCluster.run(1, scenario, { ...quiet, ...options }, { size: 1, limitMs: 60 * MINUTE_MS });
}

async function topicWith(cluster: SimulatedCluster, settings: object) {
  await cluster.admin().createTopic('people', settings);
  const producer = new Producer(...cluster.client());
  return (key: string, value: string | null) => producer.send({ topic: 'people', key, value });
}

test('a log keeps a deleted record until its whole segment is deleted', async () => {
  const folder = temporaryDirectory();
  await using store = await openStore(folder, { create: true });
  const log = await store.openLog('people', 0, { segmentBytes: MIB });
  for (const value of ['SECRET', 'neighbour', 'x'.repeat(MIB - 100)]) await log.append([{ value }]);
  const segments = () => filesWith(folder, 'SECRET').filter((path) => !isJournal(path));
  await log.deleteBefore(1);
  expect(segments()).toHaveLength(1);
  await log.deleteBefore(2);
  expect(segments()).toEqual([]);
});

test('a topic keeps a record for at most segmentMs and retentionMs, and the journal keeps it until a table is purged', () =>
  simulate(async (cluster) => {
    const send = await topicWith(cluster, { segmentMs: MINUTE_MS, retentionMs: MINUTE_MS });
    await send('', 'SECRET');
    for (let seconds = 0; seconds < 135; seconds += 5) {
      if (seconds === 100) expect(inSegments(cluster), 'it shares a segment with younger records').toBe(true);
      await send('', 'later');
      await cluster.sleep(5000);
    }
    expect(simulatedFilesWith(cluster, 'SECRET').map(isJournal)).toEqual([true]);
    await new Table(...cluster.client({ name: 'any' })).purge();
    expect(simulatedFilesWith(cluster, 'SECRET')).toEqual([]);
  }));

test.each([
  [-1, true],
  [MINUTE_MS, false],
])('with maxCompactionLagMs %i, a compacted topic keeps a deleted value: %s', (maxCompactionLagMs, isKept) =>
  simulate(async (cluster) => {
    const settings = { cleanup: 'compact', maxCompactionLagMs, deleteRetentionMs: 3 * MINUTE_MS };
    const send = await topicWith(cluster, settings);
    await send('key-SECRET', 'value-SECRET');
    await send('key-SECRET', null);
    await cluster.sleep(1.5 * MINUTE_MS);
    expect([inSegments(cluster, 'value-SECRET'), inSegments(cluster, 'key-SECRET')]).toEqual([isKept, true]);
    await cluster.sleep(3.5 * MINUTE_MS);
    expect(inSegments(cluster, 'key-SECRET'), 'an idle partition keeps its tombstones').toBe(true);
    await send('other', '');
    await cluster.sleep(1.5 * MINUTE_MS);
    expect(inSegments(cluster, 'key-SECRET')).toBe(isKept);
  }),
);

test('a queue keeps an acknowledged message until later ones have filled its segment', () =>
  simulate(
    async (cluster) => {
      const engine = cluster.engine(1);
      const { queue } = await engine.declare('jobs');
      const pass = async (body: Buffer) => {
        await engine.publish([queue], { body });
        await (await engine.get(queue)).delivery.ack();
      };
      await pass(Buffer.from('SECRET'));
      await cluster.sleep(5 * MINUTE_MS);
      expect(inSegments(cluster)).toBe(true);
      const { segmentBytes } = cluster.sim(1).node.cluster.view.topic('__queue_shards').settings;
      for (let bytes = 0; bytes < segmentBytes + 18 * MIB; bytes += MIB / 2) await pass(Buffer.alloc(MIB / 2));
      await cluster.sleep(5000);
      expect(inSegments(cluster)).toBe(false);
    },
    { queueShards: 1 },
  ));

test('a table keeps a deleted key until it is purged', () =>
  simulate(async (cluster) => {
    const table = new Table(...cluster.client({ name: 'people', segmentBytes: MIB }));
    await table.batch(['SECRET', 'neighbour'].map((key) => ({ type: 'put', key, value: key })));
    await table.del('SECRET');
    for (let i = 0; i < 20; i++) await table.put(`${i}`, 'x'.repeat(MIB / 4));
    await cluster.sleep(7 * MINUTE_MS);
    expect(inSegments(cluster)).toBe(true);
    await table.purge();
    expect(simulatedFilesWith(cluster, 'SECRET')).toEqual([]);
  }));

test('an object store keeps a deleted record until its whole object is deleted', async () => {
  const tiered = await TieredCluster.start(1);
  await tiered.fill(2);
  const isStored = () =>
    [...tiered.store.objects.values()].some(({ bytes }) => Buffer.from(bytes).includes('record 0'));
  const { partition } = await tiered.leader();
  await partition.deleteBefore(tiered.written[1].offset);
  await sleep(2 * MINUTE_MS);
  expect(isStored()).toBe(true);
  await partition.deleteBefore(tiered.written[2].offset);
  await until('the object is deleted', () => !isStored());
});

test('a backup keeps what a purge has erased since, and a later one lacks it', async () => {
  const cluster = await smallCluster(1);
  const table = clientTable(cluster);
  const [folders, root] = [temporaryDirectory(), temporaryDirectory()];
  const store = new FileStore(root);
  const backUp = async (name: string) => {
    for (const directory of [join(folders, name), store.location])
      await createBackup({ brokers: cluster.brokers, directory });
  };
  await table.put('SECRET', '');
  await table.put('other', randomBytes(MIB).toString('hex'));
  await backUp('before');
  await table.del('SECRET');
  await backUp('between');
  await table.purge();
  await backUp('after');
  expect(new Set(filesWith(folders, 'SECRET').map((path) => path.split('/')[0]))).toEqual(
    new Set(['before', 'between']),
  );
  expect(filesWith(root, 'SECRET')).not.toEqual([]);
  await pruneBackups(store, 1);
  expect(filesWith(root, 'SECRET')).toEqual([]);
});
