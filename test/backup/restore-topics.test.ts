// Topics are restored into a running cluster, from a backup or from a lost cluster's objects.
import { randomBytes } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { backedUpTopics } from '../../src/backup/backed-up-topics.js';
import { importPartition } from '../../src/backup/partition-import.js';
import { restoreTopics } from '../../src/backup/restore-topics.js';
import type { PartitionSource, TopicSource } from '../../src/backup/topic-source.js';
import { openBackup } from '../../src/backup/verify-backup.js';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { resolveClientOptions } from '../../src/client/resolved-options.js';
import { BatchBuilder, createBackup } from '../../src/main.js';
import { FileStore } from '../../src/objects/file-store.js';
import { encodeEmptyBatch } from '../../src/record/empty-batch.js';
import { varve } from '../cli/varve.js';
import { batchOf, type TestCluster, until } from '../cluster/harness.js';
import { keysOf } from '../objects/store-contract.js';
import { sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { readAll } from '../tier/tiered-cluster.js';
import { adminOf, consume, produce } from './clients.js';
import { smallCluster } from './small-cluster.js';

const MIB = 2 ** 20;

async function start(size: number, options = {}) {
  const cluster = await smallCluster(size, options);
  await until('level 7 has begun', () => cluster.nodes.every((node) => node.cluster.view.featureLevel >= 7));
  return cluster;
}

async function partitionOf(cluster: TestCluster, topic: string, index = 0) {
  const leader = await adminOf(...cluster.nodes).waitForLeader(topic, index);
  return cluster.node(leader).partition(topic, index);
}

const committed = async (cluster: TestCluster, topic: string) =>
  readAll(await partitionOf(cluster, topic), 'read_committed');

const run = (cluster: TestCluster, ...words: string[]) => varve('backup', ...words, '--broker', cluster.brokers[0]);

/** Creates the topic `orders`. @returns functions that write to its first partition in transactions */
async function ordersIn(cluster: TestCluster, settings: object) {
  await adminOf(...cluster.nodes).createTopic('orders', settings);
  const partition = await partitionOf(cluster, 'orders');
  return {
    partition,
    begin(producerId: number, value: string) {
      const builder = new BatchBuilder();
      builder.append(Date.now(), null, value);
      return partition.append(builder.finish({ producerId, producerEpoch: 0, baseSequence: 0, transactional: true }));
    },
    end: (producerId: number, result: 'commit' | 'abort') =>
      partition.endTransaction({ producerId, producerEpoch: 0, coordinatorEpoch: 0, result }),
  };
}

function sourceOf(read: PartitionSource['read'], settings = {}, bytes = 0): Map<string, TopicSource> {
  return new Map([['copy', { origin: 'a test', settings, partitions: [{ bytes, read }] }]]);
}

test('a topic that only lived on a single node is replicated after its restore, and one that was meant to be single stays so', async () => {
  const [single, three] = [await start(1), await start(3)];
  const directory = join(temporaryDirectory(), 'backup');
  await adminOf(...single.nodes).createTopic('by-default');
  await adminOf(...single.nodes).createTopic('on-purpose', { replicas: 1 });
  await createBackup({ brokers: single.brokers, directory });
  expect(await run(three, 'restore-topics', directory, '--topic', 'by-default', 'on-purpose')).toMatchObject({
    code: 0,
  });
  const topics = await adminOf(...three.nodes).describeTopics(['by-default', 'on-purpose']);
  expect(topics.map(({ partitions }) => partitions[0].replicas.length)).toEqual([3, 1]);
});

test.each(['sparse', 'dense'])('a %s topic keeps its offsets and transactions under another name', async (offsets) => {
  const cluster = await start(1);
  const { partition, begin, end } = await ordersIn(cluster, { offsets, partitions: 2, retentionMs: 1e9 });
  const { baseOffset } = await partition.append(batchOf('deleted', 'first'));
  await partition.deleteBefore(baseOffset + 1);
  await begin(1, 'aborted');
  await begin(2, 'committed');
  await end(1, 'abort');
  await end(2, 'commit');
  await begin(3, 'open');
  const directory = temporaryDirectory();
  await createBackup({ brokers: cluster.brokers, directory });
  const original = await committed(cluster, 'orders');
  expect(original.map(({ value }) => value)).toEqual(['first', 'committed']);

  const refused = await run(cluster, 'restore-topics', directory, '--topic', 'orders=copy', 'events');
  expect(refused.stderr).toContain('topic "events" exists');
  const restore = () => run(cluster, 'restore-topics', directory, '--topic', 'orders=copy');
  expect((await restore()).stdout).toMatch(/copy-0: offsets from \d+ up to \d+; aborted 1 open transaction\n.*copy-1/);
  expect(await committed(cluster, 'copy')).toEqual(original);
  expect(await committed(cluster, 'orders')).toEqual(original);
  const [{ settings }] = await adminOf(...cluster.nodes).describeTopics(['copy']);
  expect(settings).toMatchObject({ retentionMs: 1e9 });

  // This cluster's producer 2 is not the source's, so its first batch is no duplicate.
  const builder = new BatchBuilder();
  builder.append(1, null, 'new');
  await (await partitionOf(cluster, 'copy')).append(
    builder.finish({ producerId: 2, producerEpoch: 0, baseSequence: 0 }),
  );
  expect((await restore()).stdout).toContain('copy was restored already');
  expect((await committed(cluster, 'copy')).map(({ value }) => value)).toEqual(['first', 'committed', 'new']);
});

test('a compacted topic keeps its gaps', async () => {
  const cluster = await start(1);
  const admin = adminOf(...cluster.nodes);
  await admin.createTopic('keys', { cleanup: 'compact', offsets: 'dense', segmentMs: 1 });
  const records = ['a', 'b', 'b', 'b', 'c'].map((key, i) => ({ topic: 'keys', key, value: `${i}` }));
  await produce(cluster.node(1), records);
  const { log } = cluster.node(1).replica('keys', 0);
  await until('it is compacted', async () => {
    log.reconfigure(log.options);
    await log.compact();
    return (await committed(cluster, 'keys')).length === 3;
  });
  const directory = temporaryDirectory();
  await createBackup({ brokers: cluster.brokers, directory });
  const source = (await backedUpTopics(await openBackup(directory, undefined))).get('keys')!;
  await restoreTopics({ brokers: cluster.brokers, topics: new Map([['copy', source]]) });
  const copy = await consume(cluster.node(1), 'copy');
  expect(copy.map(({ offset }) => offset)).toEqual([0, 3, 4]);
  expect(copy).toEqual(await consume(cluster.node(1), 'keys'));
});

test('a tiered topic is restored onto three nodes whose logs stay small, across an interruption and a leader change', async () => {
  const cluster = await start(3, { objectStore: new FileStore(temporaryDirectory()) });
  const [first, count] = [2 ** 32, sized(48, 200)];
  const values = Array.from({ length: count }, () => randomBytes(MIB / 8).toString('hex'));
  let [limit, largest] = [6, 0];
  const read: PartitionSource['read'] = async (take) => {
    for (const [i, value] of values.entries()) {
      if (i === limit) throw new Error('interrupted');
      await take(Buffer.from(batchOf(value)), first + i);
      for (const { log } of cluster.nodes.flatMap(({ replicas }) => replicas))
        largest = Math.max(largest, log.sizeBytes);
    }
    return first;
  };
  const options = { brokers: cluster.brokers, topics: sourceOf(read, { localRetentionBytes: 0, segmentBytes: MIB }) };
  await expect(restoreTopics(options)).rejects.toThrow('interrupted');
  await expect((await partitionOf(cluster, 'copy')).append(batchOf('early'))).rejects.toThrow(
    'until its restore has ended',
  );
  const admin = adminOf(...cluster.nodes);
  await admin.transferLeadership('copy', 0, ((await admin.waitForLeader('copy', 0)) % 3) + 1);
  limit = -1;
  await restoreTopics(options);
  const records = await committed(cluster, 'copy');
  expect(records.map(({ offset, value }) => offset - first === values.indexOf(value))).toEqual(values.map(() => true));
  expect(largest).toBeLessThan(6 * MIB);
});

test('a restore writes to no other topic, and leaves none behind if the nodes lack room', async () => {
  const cluster = await start(1);
  const admin = adminOf(...cluster.nodes);
  await admin.createTopic('other', { offsets: 'dense' });
  const [{ topicId }] = await admin.describeTopics(['other']);
  const client = new ClusterClient(resolveClientOptions({ brokers: cluster.brokers }));
  onTestFinished(() => client.close());
  const read: PartitionSource['read'] = (take) => take(encodeEmptyBatch(0, 9, 0), 0).then(() => 0);
  const target = { topic: 'other', topicId, partition: 0 };
  await expect(importPartition(client, target, { bytes: 0, read }, () => {})).rejects.toThrow('is not being restored');

  const topics = sourceOf(read, {}, 2 ** 52);
  await expect(restoreTopics({ brokers: cluster.brokers, topics })).rejects.toThrow(/node 1 would get .* but has room/);
  expect((await admin.listTopics()).map(({ name }) => name)).toEqual(['events', 'other']);
});

test("a lost cluster's topic is recovered from its objects, which stay unchanged", async () => {
  const root = temporaryDirectory();
  const objectStore = new FileStore(root);
  const lost = await start(1, { objectStore });
  const { partition, begin, end } = await ordersIn(lost, { offsets: 'dense', localRetentionBytes: 0, segmentMs: 1 });
  const { log } = lost.node(1).replica('orders', 0);
  const offload = () =>
    until('all records are uploaded', () => {
      log.reconfigure(log.options);
      return partition.tier?.local.offset === partition.lastStableOffset;
    });
  await partition.append(batchOf('first'));
  await offload();
  await partition.append(batchOf('second'));
  await offload();
  await begin(1, 'aborted');
  await begin(2, 'committed');
  await end(1, 'abort');
  await end(2, 'commit');
  await offload();
  const original = await committed(lost, 'orders');
  await lost.stopAll();
  const keys = await keysOf(objectStore, 'tiered/');
  const contents = () => keys.map((key) => readFileSync(join(root, key)));
  const before = contents();

  const cluster = await start(1, { objectStore });
  const recover = (...flags: string[]) => run(cluster, 'recover-topics', objectStore.location, ...flags);
  const [{ id, partitions }] = JSON.parse((await recover('--json')).stdout);
  expect(partitions).toMatchObject([{ ranges: [[0, 6]] }]);
  expect((await recover('--topic', `${id}=orders`)).stdout).toContain('orders-0: offsets from 0 up to 6');
  expect(await committed(cluster, 'orders')).toEqual(original);
  await adminOf(...cluster.nodes).deleteTopic('orders');
  expect(contents()).toEqual(before);

  const second = join(root, keys.find((key) => readFileSync(join(root, key)).includes('second'))!);
  writeFileSync(second, readFileSync(second).fill(7, 0, 9));
  expect((await recover('--topic', `${id}=holed`)).stderr).toContain('is corrupted');
  rmSync(second);
  expect((await recover('--topic', `${id}=holed`)).stderr).toContain('has lost the offsets from 1 up to 2');
  expect(await committed(cluster, 'holed')).toEqual(original.filter(({ value }) => value !== 'second'));
});
