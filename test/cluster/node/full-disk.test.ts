// Clusters whose disks are full.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { render } from '../../../src/cli/reports/status-report.js';
import { VarveError } from '../../../src/errors/errors.js';
import { Store } from '../../../src/store/store.js';
import { leave, noSmallDisk, smallDisk } from '../../disk/small-disk.js';
import { batchOf, simulateCluster, startCluster, type TestClient, until } from '../harness.js';

// Regression: with all disks full and their reserves used up, nothing could be deleted, because a deletion needs a few bytes in
// the logs of a majority and those appends were refused too.
describe('cluster without space', () => {
  const KIB = 1024;
  const MIB = 1024 * KIB;

  test.skipIf(noSmallDisk)(
    'a cluster whose disks are all full deletes topics and records, and then accepts records again',
    async () => {
      const disks = await Promise.all([1, 2, 3].map(() => smallDisk(24 * MIB)));
      const store = { journalFileBytes: MIB, journalMaxBytes: 4 * MIB, reserveBytes: 4 * MIB };
      const cluster = await startCluster(3, (id) => ({
        dataDirectory: join(disks[id - 1]!, 'node'),
        store,
        topics: [{ name: 'events', segmentBytes: MIB }],
      }));
      const admin = cluster.admin();
      await admin.createTopic('other');
      const large = (client: TestClient): Promise<number> => client.produce(batchOf('x'.repeat(100 * KIB)));
      const first = await cluster.client(await cluster.leader());
      for (let i = 0; i < 60; i++) await large(first);
      await cluster.settled();
      await cluster.stopAll();
      // Make the configured reserve larger than the free space.
      for (const disk of disks) await leave(disk, 2 * MIB);
      for (const node of [1, 2, 3]) await cluster.startNode(node, { store: { ...store, reserveBytes: 10 * MIB } });
      const full = await cluster.client(await cluster.leader());
      await expect(large(full)).rejects.toMatchObject({ code: 'DISK_FULL' });
      await until('status and describe name the full disks', async () => {
        const advice = (await admin.describePartition('events', 0)).advice.join('\n');
        return [1, 2, 3].every(
          (id) =>
            advice.includes(`node ${id} refuses writes: the disk is full`) &&
            render(cluster.node(id).status()).includes('NOT READY: the disk is full, so writes are refused'),
        );
      });

      await admin.deleteTopic('other');
      await admin.deleteRecords('events', 0, 60);
      await until('records are taken again', async () => {
        const next = await cluster.client(await cluster.leader());
        return large(next).then(
          () => true,
          (error: unknown) => {
            expect(error).toMatchObject({ code: expect.stringMatching(/^(DISK_FULL|NOT_LEADER)$/) });
            return false;
          },
        );
      });
    },
  );

  test.skipIf(noSmallDisk)('lowering retention frees the disk', async () => {
    const disk = await smallDisk(16 * MIB);
    const store = { journalFileBytes: MIB, checkpointIntervalMs: 100 };
    const cluster = await startCluster(1, () => ({ dataDirectory: join(disk, 'node'), store }));
    const admin = cluster.admin();
    const client = await cluster.client(await cluster.leader());
    const isTaken = (): Promise<boolean> =>
      client.produce(batchOf('x'.repeat(200 * KIB))).then(
        () => true,
        (error: unknown) => {
          expect(error).toMatchObject({ code: 'DISK_FULL' });
          return false;
        },
      );
    while (await isTaken());
    const replica = cluster.node(1).replica('events', 0);
    const { log } = replica;
    const { end } = log;

    await admin.alterTopic('events', { retentionMs: 1 });
    // Retention is checked every 10 s, so ring the replica's alarm early.
    let now = replica.host.now();
    await until('the records are deleted', () => {
      now += 10_000;
      replica.expire(now);
      return log.start >= end;
    });
    for (let i = 0; i < 10; i++) await until('a record is taken', isTaken);
    expect(cluster.node(1).replica('events', 0).log).toBe(log);
  });
});

/**
 * Regression: while a full disk kept a node from creating a new topic's log, the node could not start, and kept the replicas that
 * had been moved away to free space.
 */
test('a node without space for a new topic drops the replicas that were moved away, and starts', async () => {
  const cluster = await simulateCluster(3, { heartbeatMs: 200, electionMs: 1000 });
  const admin = cluster.admin();
  await (await cluster.client(await cluster.leader())).produce(batchOf('a'));
  const { openOwnLog } = Store.prototype;
  const full = vi.spyOn(Store.prototype, 'openOwnLog').mockImplementation(function (this: Store, topic, ...rest) {
    if (topic !== 'new') return openOwnLog.call(this, topic, ...rest);
    return Promise.reject(new VarveError('DISK_FULL', 'there is no space for its directory'));
  });
  onTestFinished(() => full.mockRestore());
  const topicId = 'a'.repeat(32);
  await cluster.command({ type: 'create-topic', name: 'new', topicId, partitions: 1, replicas: 3, settings: {} });
  await until('it finds no space', () => cluster.events.some(({ event }) => event === 'topics-delayed'));

  await admin.moveReplicas('events', 0, [1, 2]);
  await until('what was moved away is gone', () => cluster.node(3).replica('events', 0).log.end === 0);
  await cluster.stopNode(3);
  await cluster.startNode(3);
  full.mockRestore();
  expect(await admin.waitForLeader('new', 0)).toBeGreaterThan(0);
  await until('it has the new one', () =>
    cluster.node(3).replicas.some(({ log, leader }) => log.topic === 'new' && leader !== 0),
  );
});

// Regression: deleting a topic on a full disk failed the whole store, because closing the log first needed space.
describe('topic deletion on a full disk', () => {
  const MIB = 2 ** 20;
  const TOPIC_ID = 'd'.repeat(32);

  test.skipIf(noSmallDisk)('a topic can be deleted on a full disk, and other topics can use its space', async () => {
    const disk = await smallDisk(12 * MIB);
    const dataDirectory = join(disk, 'node');
    const store = { journalFileBytes: MIB, reserveBytes: 0, checkpointIntervalMs: 3_600_000 };
    const cluster = await startCluster(1, { dataDirectory, store });
    const [node] = cluster.nodes;
    const topic = { name: 'large', topicId: TOPIC_ID, partitions: 1, replicas: 0, settings: {} };
    await cluster.command({ type: 'create-topic', ...topic });
    const isThere = (): boolean => existsSync(join(dataDirectory, `large-0.${TOPIC_ID}`));
    await until('it is served', () =>
      node!.status().partitions.some(({ topic, role }) => topic === 'large' && role === 'leader'),
    );
    const client = await cluster.client(await cluster.leader());
    for (let i = 0; i < 20; i++) await client.produce(batchOf('x'.repeat(100_000)), { topic: 'large' });
    await leave(disk, 0);

    await cluster.command({ type: 'delete-topic', topicId: TOPIC_ID });
    await until('it is gone', () => {
      expect(node!.status().diskFailure).toBe('');
      return !isThere();
    });
    await until('others have space', async () => {
      try {
        return (await client.produce(batchOf('y'.repeat(100_000)))) >= 0;
      } catch (error) {
        expect(error).toMatchObject({ code: 'DISK_FULL' });
        return false;
      }
    });
  });
});
