// `varve migrate`, with a Varve node as its source. Where only Kafka behaves in some way, the source's responses are changed.
import { join } from 'node:path';
import { afterAll, describe, expect, onTestFinished, test } from 'vitest';
import { Errors } from '../../src/brokers/kafka/protocol/errors.js';
import { changeAccess, describeAccess } from '../../src/client/access.js';
import { openWriter, targetTopic } from '../../src/migration/target.js';
import { FileStore } from '../../src/objects/file-store.js';
import { withNewCrc } from '../../src/record/batch-header.js';
import { emptied } from '../../src/record/empty-batch.js';
import { ATTRIBUTES_AT, MAGIC_AT, TRANSACTIONAL_BIT } from '../../src/record/record-batch.js';
import { until } from '../brokers/kafka/support/cluster.js';
import { fetchFrom, produce } from '../brokers/kafka/support/records.js';
import { fastDirectory, removeDirectory } from '../temporary-directory.js';
import {
  at,
  batch,
  changeBatches,
  commit,
  committed,
  contents,
  hideTopicIds,
  intercept,
  inTransaction,
  logOf,
  marker,
  partitionOf,
  useMigration,
} from './clusters.js';

const { from, to, clusters, warnings, migrate, copy, follow, topicWith, reaches } = useMigration();

describe('copy', () => {
  test("answers Kafka's --topic with the command's usage", async () => {
    expect(await migrate(2, 'copy', '--topic', 'orders')).toContain(
      'Give the topic without a flag: varve migrate copy [options] [topics...]',
    );
  });

  test('keeps offsets, transactions, large records, configs and group offsets, and only reads the source', async () => {
    await to.node().cluster.alterTopicDefaults({ retentionMs: 1000, cleanup: 'compact', compression: 'gzip' });
    onTestFinished(() => to.node().cluster.alterTopicDefaults({ retentionMs: null, cleanup: null, compression: null }));
    const properties = { 'kafka.message.timestamp.type': 'LogAppendTime' };
    const { name, partition } = await topicWith(
      { partitions: 2, maxBatchBytes: 5e6, properties },
      'a=0',
      'a=1 b=2 c',
      `d=${'x'.repeat(1.5e6)}`,
    );
    await partition.append(batch('e=aborted', inTransaction(0)));
    await partition.append(batch('e=committed', inTransaction(1)));
    await partition.endTransaction(marker(0, 'abort'));
    await partition.endTransaction(marker(1, 'commit'));
    await partition.deleteBefore(2);
    await commit(from, 'billing', name, 3, ' note');
    const apis = new Set<string>();
    intercept((api) => apis.add(api));

    expect(await migrate(0, 'plan', name)).toMatch(
      /2 partitions.*LogAppendTime.*retention.ms=-1.*groups: billing.*passwords/s,
    );
    expect(to.node().cluster.view.topic(name)).toBeUndefined();
    await copy(name);
    expect(await contents(to, name)).toEqual(await contents(from, name));
    expect(await partitionOf(to, name)).toMatchObject({ start: 2, lastStableOffset: 9 });
    expect(to.node().cluster.view.topic(name)).toMatchObject({
      properties,
      settings: { retentionMs: -1, cleanup: 'delete', compression: 'producer' },
    });
    expect(await committed(to, 'billing')).toEqual(['3 note']);
    const client = await to.connect();
    expect(await produce(client, name, batch('f=early'))).toMatchObject({ errorCode: Errors.INVALID_REQUEST });
    expect(await migrate(0, 'verify', name)).toMatch(/equal, 4 records\n.*configs.* of 1 group\b/);
    expect(await migrate(0, 'switch', name)).toContain('partition 0: copied up to offset 9');
    // The source's producer 1 has used this sequence number.
    const first = batch('f=new', { producerId: 1, producerEpoch: 0, baseSequence: 0 });
    expect(await produce(client, name, first)).toMatchObject({ errorCode: 0, baseOffset: 9 });
    expect([...apis].filter((api) => !/^(ApiVersions|Metadata|Describe|List)|Fetch$|ForLeaderEpoch/.test(api))).toEqual(
      [],
    );
  });

  test('two commands follow new records, partitions, configs, topics and commits without duplicates, until the switch', async () => {
    const { name, partition } = await topicWith({ name: 'live-a' });
    const commands = [follow('live-*'), follow('live-*')];
    await reaches(name, 0);
    for (let i = 0; i < 30; i++) await partition.append(batch(`k=${i} l=${i}`));
    await from.node().cluster.addPartitions(name, 2);
    await (await partitionOf(from, name, 1)).append(batch('m=1'));
    await from.node().cluster.alterTopic(name, { retentionBytes: 1e9 });
    await partition.deleteBefore(5);
    await topicWith({ name: 'live-b' }, 'n=1');
    await commit(from, 'live', name, 7);
    await Promise.all([reaches(name, 60), reaches(name, 1, 1), reaches('live-b', 1)]);
    await expect.poll(() => committed(to, 'live')).toEqual(['7']);
    expect(await migrate(0, 'verify', 'live-*')).toContain('live-a: equal, 56 records');
    await migrate(0, 'switch', 'live-*');
    for (const { ended } of commands) expect((await ended).map(({ state }) => state)).toEqual(['switched', 'switched']);
  });

  test('keeps the gaps of a sparse source, and offsets beyond 32 bits', async () => {
    const sparse = await topicWith({ offsets: 'sparse' }, 'a=1', 'b=2');
    await sparse.partition.deleteBefore(sparse.partition.highWatermark - 1);
    await sparse.partition.append(batch('c=3'));
    await copy(sparse.name);
    await migrate(0, 'switch', sparse.name);
    expect(await contents(to, sparse.name)).toEqual(await contents(from, sparse.name));

    const { name } = await topicWith({});
    await copy(name);
    const { writer } = await openWriter(clusters.target, await targetTopic(clusters.target, name), 0);
    await writer.add(at(2 ** 34, batch('far=away')));
    await writer.flush();
    await writer.deleteBefore(2 ** 34);
    expect((await fetchFrom(await to.connect(), name, 2 ** 34)).values).toEqual(['away']);
  });

  test('passes an emptied transactional batch whose marker is gone', async () => {
    const { name, partition } = await topicWith({ cleanup: 'compact' }, 'a=1');
    await partition.append(batch('b=2', inTransaction(5)));
    await partition.endTransaction(marker(5, 'abort'));
    await partition.append(batch('c=3'));
    changeBatches((bytes, offset) => {
      const empty = emptied(bytes, 0);
      empty.writeInt16BE(TRANSACTIONAL_BIT, ATTRIBUTES_AT);
      return [bytes, withNewCrc(empty), [], bytes][offset];
    });
    await copy(name);
    await migrate(0, 'switch', name);
    expect(await partitionOf(to, name)).toMatchObject({ highWatermark: 4, lastStableOffset: 4 });
  });

  test('continues after retention has overtaken it, and ends a transaction whose marker it has missed', async () => {
    const { name, partition } = await topicWith({}, 'a=0');
    await partition.append(batch('b=1', inTransaction(5)));
    await copy(name);
    await partition.endTransaction(marker(5, 'commit'));
    for (const records of ['c=3', 'd=4 e=5']) await partition.append(batch(records));
    await partition.deleteBefore(5);
    expect(await copy(name)).toContain('deleted the offsets from 2 up to 4 before they were copied');
    expect(await migrate(0, 'verify', name)).toContain('equal, 1 record');
  });

  test('expires no record and no tombstone until the switch', async () => {
    const { name } = await topicWith({ cleanup: 'compact', deleteRetentionMs: 0 }, 'a=1', 'a', 'b=2');
    await copy(name);
    const { writer } = await openWriter(clusters.target, await targetTopic(clusters.target, name), 0);
    await to.node().cluster.alterTopic(name, { segmentMs: 1 });
    await until('the copy is compacted twice', async () => {
      await writer.add(at(writer.next, batch('c=3')));
      await writer.flush();
      await logOf(to, name).compact();
      return writer.next > 8;
    });
    expect((await fetchFrom(await to.connect(), name, 0)).values.slice(0, 2)).toEqual(['null', '2']);

    const expiring = { cleanup: 'delete', retentionMs: 1, segmentMs: 1 } as const;
    await to.node().cluster.alterTopic(name, expiring);
    const control = await partitionOf(to, (await to.createTopic({ ...expiring, name: 'control' })).name);
    // A new leader checks at once, and then together with all others.
    for (let check = 0; check < 2; check++) {
      const { start } = control;
      await until('retention has run', async () => (await control.append(batch('a=1'))) && control.start > start);
    }
    expect((await partitionOf(to, name)).start).toBe(0);
  });

  test('accepts compaction of the source, but stops for good if it has missed a tombstone', async () => {
    const { name, partition } = await topicWith({ cleanup: 'compact' }, 'a=0', 'b=1');
    await copy(name);
    const removed = [1, 2];
    changeBatches((bytes, offset) => (removed.includes(offset) ? emptied(bytes, 0) : bytes));
    for (const records of ['b=2', 'b=3']) await partition.append(batch(records));
    await copy(name);
    expect(await migrate(0, 'verify', name)).toContain('equal, 2 records, and 1 compacted');
    for (const records of ['a', 'c=5']) await partition.append(batch(records));
    removed.push(0, 4);
    for (let i = 0; i < 2; i++) expect(await copy(name, 1)).toContain('offset 0 is on Varve, but not on the source');
    await migrate(1, 'switch', name);
    expect(await migrate(0, 'switch', name, '--force')).toContain('records that its source had deleted');
  });

  test('stops if compaction has removed the marker of a transaction that it has begun to copy', async () => {
    const { name, partition } = await topicWith({ cleanup: 'compact' });
    await partition.append(batch('a=aborted', inTransaction(5)));
    await partition.append(batch('b=1'));
    await copy(name);
    await partition.endTransaction(marker(5, 'abort'));
    await partition.append(batch('c=3'));
    changeBatches((bytes, offset) => (offset % 2 === 0 ? emptied(bytes, 0) : bytes));
    expect(await copy(name, 1)).toContain("a transaction's marker is missing");
  });

  test('asks for no more than its throttle allows, and still reaches every partition', async () => {
    const { name } = await topicWith({ partitions: 20 });
    for (let index = 0; index < 20; index++)
      await from
        .node()
        .partition(name, index)
        .append(batch(`a=${'x'.repeat(9000)}`));
    const sizes: number[] = [];
    intercept(
      (api, { responses }) =>
        api === 'Fetch' && sizes.push(responses[0].partitions.filter(({ records }) => records?.length).length),
    );
    await migrate(0, 'copy', '--once', name, '--throttle', '200k');
    expect(Math.max(...sizes)).toBeLessThanOrEqual(6);
    expect(await migrate(0, 'verify', name)).toContain('20 records');
  });

  test('stops if the source has replaced copied records while no command ran', async () => {
    const { name, partition } = await topicWith({}, 'a=0', 'b=1');
    await copy(name);
    await partition.append(batch('c=2'));
    changeBatches((bytes, offset) => (offset === 1 ? at(1, batch('b=other')) : bytes));
    expect(await copy(name, 1)).toContain('unclean election: it has other records at offset 1');
    expect((await partitionOf(to, name)).highWatermark).toBe(2);
  });

  test("stops if a new leader's log leaves the last copied epoch earlier, even with equal records", async () => {
    const { name } = await topicWith({}, 'a=0', 'b=1');
    const { ended } = follow(name);
    await reaches(name, 2);
    intercept((api, response) => {
      if (api === 'Fetch') response.responses[0].partitions[0].errorCode = Errors.FENCED_LEADER_EPOCH;
      if (api === 'OffsetForLeaderEpoch') response.topics[0].partitions[0].endOffset = 1;
    });
    expect((await ended)[0].problem).toContain('from offset 1 on were replaced');
  });

  test('stops only the topic that is created again, and starts again when its copy is deleted', async () => {
    const [{ name }, other] = [await topicWith({}, 'a=0'), await topicWith({})];
    const { latest } = follow(name, other.name);
    await reaches(name, 1);
    await from.node().cluster.deleteTopic(name);
    await topicWith({ name }, 'a=0', 'b=1');
    await expect.poll(() => latest.get(name)?.problem).toContain('created again');
    expect(warnings.at(-1)).toContain(`${name}: stopped`);
    await other.partition.append(batch('c=0'));
    await Promise.all([reaches(other.name, 1), reaches(name, 1)]);
    expect(await migrate(1, 'switch', name)).toContain('created again');
    await to.node().cluster.deleteTopic(name);
    await expect.poll(() => latest.get(name)).toMatchObject({ state: 'copying', lag: 0 });
    expect(await migrate(0, 'verify', name)).toContain('equal, 2 records');
  });

  test('without topic ids, stops at a topic that was created again while the command was frozen', async () => {
    const { name } = await topicWith({}, 'a=0');
    let freeze: (() => Promise<void>) | undefined;
    intercept(async (api, response) => {
      hideTopicIds(api, response);
      if (api === 'Fetch') await freeze?.();
    });
    const { ended } = follow(name);
    await reaches(name, 1);
    freeze = async () => {
      freeze = undefined;
      await from.node().cluster.deleteTopic(name);
      await topicWith({ name }, 'b=0', 'b=1');
      await new Promise((resolve) => setTimeout(resolve, 1100));
    };
    expect((await ended)[0].problem).toContain('as when a topic is created again');
    expect(await contents(to, name)).toHaveLength(1);
  });

  test('keeps the reason of a stop for a forced switch, until a later copy gets past it', async () => {
    for (const name of ['halt-a', 'halt-b']) await topicWith({ name }, 'a=0');
    const restore = changeBatches((bytes) => bytes.fill(1, MAGIC_AT, MAGIC_AT + 1));
    expect(await migrate(1, 'plan', 'halt-a')).toContain('partition 0: offset 0 has the format of Kafka 0.10');
    await copy('halt-*', 1);
    restore();
    await copy('halt-b');
    const forced = await migrate(0, 'switch', 'halt-*', '--force');
    expect(forced).toMatch(/halt-a: the copy had stopped.*Kafka 0.10/);
    expect(forced).not.toContain('halt-b: the copy had stopped');
  });

  test('takes the limits on timestamps from the one config of older brokers, without a warning', async () => {
    const { name } = await topicWith({});
    intercept((api, { results }) => {
      if (api !== 'DescribeConfigs') return;
      results[0].configs = [
        ...results[0].configs.filter((each) => !/timestamp.*max/.test(each.name)),
        { name: 'message.timestamp.difference.max.ms', value: '5000', configSource: 1 },
        { name: 'message.format.version', value: '2.8-IV1', configSource: 4 },
      ];
    });
    const { topics, notes } = JSON.parse(await migrate(0, 'plan', name, '--json'));
    expect(topics[0].configs).toMatchObject({
      'message.timestamp.before.max.ms': '5000',
      'message.timestamp.after.max.ms': '5000',
    });
    expect(notes.filter((note) => note.includes('message.'))).toEqual([]);
  });

  test.each([
    ['a corrupted batch', 65, 'CRC32C'],
    ['an old message format', MAGIC_AT, 'Kafka 0.10'],
  ])('stops at %s', async (_, position, message) => {
    const { name, partition } = await topicWith({});
    await partition.append(batch('a=0', inTransaction(3)));
    changeBatches((bytes) => bytes.fill(1, position, position + 1));
    expect(await copy(name, 1)).toContain(message);
    expect((await partitionOf(to, name)).highWatermark).toBe(0);
  });

  test('leaves a topic alone that is not a copy', async () => {
    const { name } = await topicWith({}, 'a=0');
    await to.createTopic({ name });
    for (const words of [['plan'], ['copy'], ['switch'], ['switch', '--force']])
      expect(await migrate(1, ...words, name)).toContain('not a copy');
    expect(await migrate(1, 'copy', 'typo')).toContain('no such topic');
    await migrate(2, 'copy', 'orders.*-eu');
  });

  test('refuses what does not fit, and reports the configs that it cannot copy', async () => {
    const { name } = await topicWith({ retentionMs: 1e12 });
    intercept((api, { results }) => {
      if (api === 'DescribeLogDirs') results[0].topics[0].partitions[0].partitionSize = 2 ** 50;
      if (api === 'DescribeConfigs') results[0].configs = [{ name: 'vendor.check', value: '\x1b[2J', configSource: 1 }];
    });
    const plan = await migrate(1, 'plan', name);
    expect(plan).toMatch(
      /retention.ms is not reported, and becomes -1.*vendor.check=.* is not copied.*node 1 would get/s,
    );
    expect(plan).not.toContain('\x1b');
    expect(await copy(name, 1)).toContain('or copy fewer topics');
  });
});

describe('verify', () => {
  test.each([
    ['a missing record', [], 'offset 1 is missing on Varve'],
    ['a changed byte', at(1, batch('b=2')), 'offset 1 differs in its value'],
  ])('fails for %s, and so does the switch', async (_, replacement, message) => {
    const { name } = await topicWith({}, 'a=0', 'b=1', 'c=2');
    const restore = changeBatches((bytes, offset) => (offset === 1 ? replacement : bytes));
    await copy(name);
    restore();
    for (const step of ['verify', 'switch']) expect(await migrate(1, step, name)).toContain(message);
    await expect((await partitionOf(to, name)).append(batch('d=3'))).rejects.toThrow('read-only copy');
  });

  test('accepts a group that is consuming, if its copy lies between where it was and where it is', async () => {
    const { name } = await topicWith({}, 'a=0 b=1 c=2');
    await commit(from, 'moving', name, 1);
    await copy(name);
    const progress = [() => Promise.all([commit(from, 'moving', name, 3), commit(to, 'moving', name, 2)])];
    intercept((api) => api === 'Fetch' && progress.shift()?.());
    await migrate(0, 'verify', name);
    expect(await migrate(1, 'verify', name)).toContain('offset 3 on the source, and 2 on Varve');
  });

  test('fails for a shorter retention, a wrong group offset, and a record missing at either end', async () => {
    const { name, partition } = await topicWith({}, 'a=0', 'b=1');
    await commit(from, 'audit', name, 1);
    await copy(name);
    await to.node().cluster.alterTopic(name, { retentionMs: 604_800_000 });
    await commit(to, 'audit', name, 2);
    await partition.append(batch('c=2'));
    await (await partitionOf(to, name)).deleteBefore(1);
    expect(JSON.parse(await migrate(1, 'verify', name, '--json'))[0].differences).toEqual([
      'partition 0: starts at offset 0 on the source, and at 1 on Varve',
      'partition 0: ends at offset 3 on the source, and at 2 on Varve',
      'retention.ms is -1 on the source, and 604800000 on Varve',
      'group "audit", partition 0: offset 1 on the source, and 2 on Varve',
    ]);
  });
});

test('ACLs are listed, and copied only to a cluster that enforces some already', async () => {
  const { name } = await topicWith({});
  const acls = [{ principal: 'User:alice', host: '*', operation: 3, permissionType: 3 }];
  const resources = [2, 6].map((resourceType) => ({ resourceType, resourceName: 'orders', patternType: 4, acls }));
  intercept((api, response) => api === 'DescribeAcls' && Object.assign(response, { errorCode: 0, resources }));
  expect(await migrate(0, 'plan', name)).toMatch(/User:alice may.*cannot be copied.*every client can read/s);
  expect(await migrate(1, 'copy', '--once', '--acls', name)).toContain('lock out');
  await changeAccess(clusters.target, [
    { type: 'add-rule', rule: { who: 'User:ANONYMOUS', may: 'all', on: 'all', name: '', isPrefix: false } },
  ]);
  expect(await migrate(0, 'copy', '--once', '--acls', name)).toContain('added 1 ACL');
  expect((await describeAccess(clusters.target)).rules.at(-1)).toMatchObject({
    who: 'User:alice',
    may: 'consume',
    name: 'orders',
    isPrefix: true,
  });
});

describe('with object stores', () => {
  const folder = fastDirectory();
  afterAll(() => removeDirectory(folder));
  const tiered = useMigration(1, (side) => ({ objectStore: new FileStore(join(folder, side)) }));

  test('a tiered topic is copied from its objects, and its copy is tiered too', async () => {
    const batches = Array.from({ length: 6 }, (_, i) => `${i}=${'x'.repeat(600_000)}`);
    const { name, partition } = await tiered.topicWith({ segmentBytes: 2 ** 20, localRetentionBytes: 0 }, ...batches);
    await until('records have left the disk', () => partition.tier?.local.offset > 2);
    await partition.deleteBefore(1);
    await tiered.migrate(0, 'copy', '--once', name);
    const copied = await partitionOf(tiered.to, name);
    await until("records have left the copy's disk", () => copied.tier?.local.offset > 2);
    await partition.deleteBefore(2);
    await tiered.migrate(0, 'switch', name);
    expect(await tiered.migrate(0, 'verify', name)).toContain('equal, 4 records');
  });
});

describe('with three nodes on each side', () => {
  const three = useMigration(3);

  test('a copy continues when its leaders stop', async () => {
    const { name } = await three.topicWith({ partitions: 3 }, 'a=0');
    three.follow(name);
    await three.reaches(name, 1);
    for (const [i, side] of [three.from, three.to].entries()) {
      await side.stop(await side.leaderOf(name));
      await (await partitionOf(three.from, name)).append(batch(`a=${i + 1}`));
      await three.reaches(name, i + 2);
    }
    await three.migrate(0, 'switch', name);
    expect(await contents(three.to, name)).toEqual(await contents(three.from, name));
  });
});
