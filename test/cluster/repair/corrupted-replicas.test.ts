// Corrupted replicas in each role, and how their health is reported.
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { VarveError } from '../../../src/errors/errors.js';
import { batchSizeAt, lastOffsetAt } from '../../../src/record/record-batch.js';
import { batchOf, simulateCluster, until, withNewNode } from '../harness.js';

/**
 * Regression: a former leader had two corrupted batches, a replicated one followed by one that only it had. The second could be
 * neither repaired (no peer had it) nor truncated (the first was unreadable), so the replica never rejoined. Corruption in the
 * second alone, which a node scans at startup because it is above the high watermark, kept the whole node from starting.
 */
describe('corruption around a divergent log tail', () => {
  const COMMITTED = 'committed';
  const ALONE = 'by the leader alone';

  const rot =
    (...texts: string[]) =>
    (file: string) => {
      const bytes = readFileSync(file);
      for (const text of texts) bytes[bytes.indexOf(text)]! ^= 1;
      writeFileSync(file, bytes);
    };

  test.each([
    ['the uncommitted batch has rotted', rot(ALONE)],
    ['both have rotted', rot(COMMITTED, ALONE)],
    ['their file is gone', (file: string) => rmSync(file)],
  ])('%s: records that no other replica has are truncated, and the rest is repaired', async (_what, damage) => {
    const cluster = await simulateCluster(3);
    const leader = await cluster.leader();
    const client = await cluster.client(leader);
    await client.produce(batchOf(COMMITTED));
    await cluster.settled();
    await cluster.leaveAlone(leader, () => client.produce(batchOf(ALONE), { acks: 1 }));
    await cluster.stopNode(leader);
    const data = cluster.directoryOf(leader);
    const file = join(data, readdirSync(data).find((name) => name.startsWith('events-0.'))!, `${'0'.repeat(20)}.log`);
    damage(file);

    for (const id of [1, 2, 3]) await cluster.startNode(id);
    await (await cluster.client(await cluster.leader())).produce(batchOf('after'));
    await until('every replica is sound', () => cluster.replicas().every(({ log }) => log.health === 'sound'));
    await cluster.settled();
  });
});

/**
 * A leader whose Raft core needs unreadable records must not stop permanently. Another replica leads, and this one rejoins after
 * its repair.
 */
test('a leader that cannot read the records that a follower needs steps down, and its node keeps running', async () => {
  const cluster = await simulateCluster(3, { topics: [{ name: 'events', partitions: 2 }] });
  const leader = await cluster.leader('events', 0);
  const node = cluster.node(leader);
  const client = await cluster.client(leader);
  await client.produce(batchOf('a'));
  await cluster.settled('events', 0);
  const { log } = node.replica('events', 0);
  Object.defineProperty(log, 'span', {
    configurable: true,
    value: () => {
      throw new VarveError('CORRUPT_LOG', 'a range is damaged');
    },
  });
  await expect(client.produce(batchOf('b'))).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
  await until('it leads no more', () => !node.replica('events', 0).isLeader);
  Reflect.deleteProperty(log, 'span');

  const next = await cluster.leader('events', 0);
  const elsewhere = await cluster.client(next);
  await elsewhere.produce(batchOf('c'));
  expect((await elsewhere.readAll()).filter((value) => value !== 'b')).toEqual(['a', 'c']);
  await cluster.settled('events', 0);
  expect(node.status().partitions.map(({ stopped }) => stopped)).toEqual(['', '']);
  expect(cluster.events.filter(({ event }) => event === 'fatal')).toEqual([]);
});

/**
 * The only voter of a partition leads even if part of its log is corrupted. Regression: when a new replica needed that part, the
 * Raft core restarted 40 times a second, and producers could not write.
 */
describe('corruption on the only voter', () => {
  const SEGMENT_BYTES = 1024 * 1024;

  /** Flips one bit in the tenth batch. @returns the last offset before it */
  function damage(file: string): number {
    const bytes = readFileSync(file);
    let position = 0;
    let last = -1;
    for (let i = 0; i < 10; i++) {
      last = lastOffsetAt(bytes, position);
      position += batchSizeAt(bytes, position);
    }
    bytes[position + 100]! ^= 1;
    writeFileSync(file, bytes);
    return last;
  }

  test('the only voter remains leader when a new replica needs the corrupted records', async () => {
    const cluster = await simulateCluster(1, { topics: [{ name: 'events', segmentBytes: SEGMENT_BYTES }] });
    const first = await cluster.client(await cluster.leader());
    await Promise.all(Array.from({ length: 24 }, () => first.produce(batchOf('.'.repeat(50_000)))));
    await cluster.stopNode(1);
    const directory = readdirSync(cluster.directoryOf(1)).find((name) => name.startsWith('events-0.'))!;
    const last = damage(join(cluster.directoryOf(1), directory, `${'0'.repeat(20)}.log`));
    const node = await cluster.startNode(1);
    const client = await cluster.client(await cluster.leader());
    const replica = node.replica('events', 0);
    await until('the damage is known', () => replica.log.health === 'damaged');

    await withNewNode(cluster, 2);
    const { voters } = replica.membership.configuration;
    const { directoryId } = cluster.node(2).status();
    await replica.changeMembership({ voters, learners: [{ id: 2, directory: directoryId }] });
    const learner = () => cluster.node(2).status().partitions[0];
    await until('the new replica has heard of it', () => learner()?.leader === 1);
    const { term } = replica;
    for (let i = 0; i < 100; i++) await client.produce(batchOf(`${i}`));
    await until('the new replica has all before the damage', () => learner()!.logEnd === last + 1);
    expect(replica.term).toBe(term);
  });
});

/**
 * At the end of a turn, the Raft core is told the log's progress and then its health. Regression: if the progress ended a joint
 * phase, the core had a configuration to write before it could take further input, and the node stopped.
 */
test('a log health check in the turn that commits a joint configuration stops no node', async () => {
  const cluster = await simulateCluster(1);
  await cluster.leader();
  await withNewNode(cluster, 2);
  const replica = cluster.node(1).replica('events', 0);
  const { log } = replica;
  const { voters } = replica.membership.configuration;
  const newcomer = { id: 2, directory: cluster.node(2).status().directoryId };
  await replica.changeMembership({ voters, learners: [newcomer] });
  const acknowledged = () => replica.status().followers[0]?.durable;
  await until('the learner has everything', () => acknowledged() === log.end);

  // Hold back the leader's log progress, so that it is the last to report the joint configuration as durable.
  const tell = log.onProgress!;
  log.onProgress = undefined;
  const changed = replica.changeMembership({ voters: [...voters, newcomer], learners: [] });
  await until('the new voter has the joint configuration', () => acknowledged() === log.end);
  log.onProgress = tell;
  log.onHealth!();
  tell();
  await changed;
  expect(replica.membership.configuration).toEqual({ voters: [...voters, newcomer], outgoing: [], learners: [] });
  expect(cluster.events.filter(({ event }) => event === 'fatal')).toEqual([]);
});
