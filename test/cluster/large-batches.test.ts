// Batches above 4 MiB, on every path that copies or checks a batch.
import { createHash } from 'node:crypto';
import { closeSync, openSync, readdirSync, statSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { createBackup, decodeRead, openStore, restoreBackup } from '../../src/main.js';
import { brokersOf, consume, produce } from '../backup/clients.js';
import { crashImage } from '../log/crash-image.js';
import { sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { startCluster, until } from './harness.js';
import { followerOf, onLeader } from './partition/partitions.js';

const MIB = 2 ** 20;
/** Above 8 MiB, the frame limit of the first releases. */
const MAX_BYTES = sized(10, 20) * MIB;
const LARGE = { maxBatchBytes: MAX_BYTES, segmentBytes: MIB };
const VALUE = 'large'.repeat(MAX_BYTES / 5 - 100);
const digest = (value: string | Buffer | null | undefined): string => createHash('md5').update(value!).digest('hex');

test("a topic's largest batch is replicated, forwarded, consumed, repaired, backed up and restored", async () => {
  const topics = [{ name: 'events', offsets: 'dense', ...LARGE }];
  // The batch exceeds what may be in flight to a follower.
  const cluster = await startCluster(3, {
    topics,
    electionMs: 3000,
    heartbeatMs: 200,
    replicationMaxInflightBytes: 4 * MIB,
  });
  await until('level 5 has begun', () => cluster.nodes.every((node) => node.cluster.view.featureLevel >= 5));
  const id = followerOf(await onLeader(cluster));
  const values = ['before', VALUE, 'after'];
  await produce(
    cluster.node(id),
    values.map((value) => ({ topic: 'events', value })),
  );
  const [record] = await decodeRead(await cluster.node(id).partition('events', 0, { forward: true }).read(1));
  expect(digest(record!.value)).toBe(digest(VALUE));
  await cluster.settled();

  const data = cluster.directoryOf(id);
  const logDirectory = join(data, readdirSync(data).find((name) => name.startsWith('events-0.'))!);
  const files = readdirSync(logDirectory).map((name) => join(logDirectory, name));
  const file = openSync(files.find((path) => statSync(path).size >= VALUE.length)!, 'r+');
  writeSync(file, '?', MAX_BYTES - MIB / 2);
  closeSync(file);
  const { log } = cluster.node(id).replica('events', 0);
  expect((await log.verify({ active: true })).damaged).toHaveLength(1);
  await until('it is repaired', () => log.health === 'sound');

  const [directory, dataDirectory] = [join(temporaryDirectory(), 'backup'), join(temporaryDirectory(), 'data')];
  await createBackup({ brokers: brokersOf(...cluster.nodes), directory });
  await restoreBackup({ directory, dataDirectory, clusterId: 'restored' });
  const restored = await startCluster(1, { clusterId: 'restored', topics: [], dataDirectory });
  expect((await consume(restored.node(1), 'events')).map(({ value }) => digest(value))).toEqual(values.map(digest));
});

test("a topic's largest batch survives a crash and a compaction", async () => {
  const path = temporaryDirectory();
  const options = { create: true, journalFileBytes: sized(1, 4) * MIB, checkpointIntervalMs: 3_600_000 };
  const store = await openStore(path, options);
  const log = await store.openLog('t', 0, { ...LARGE, cleanup: 'compact' });
  await log.append([{ key: 'key', value: 'old' }]);
  await log.append([
    { key: 'key', value: 'also old' },
    { key: 'key', value: VALUE },
  ]);
  const image = crashImage(path);
  await store.close();
  const again = await openStore(image, options);
  const found = await again.openLog('t', 0, { ...LARGE, cleanup: 'compact' });
  expect(await found.compact()).toMatchObject({ end: 'complete', recordsKept: 1 });
  expect((await found.read(2)).records.map(({ value }) => digest(value))).toEqual([digest(VALUE)]);
  await again.close();
});
