import { expect, test } from 'vitest';
import { MissedDeletionError, MissedDeletions } from '../../../src/cluster/replica/missed-deletions.js';
import { FRESH_MS } from '../../../src/log/partition/read-check.js';
import { BatchBuilder } from '../../../src/main.js';
import { until } from '../harness.js';
import { denseCluster, followerOf, leadOn, marker, onLeader, readAll } from '../partition/partitions.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

test('a follower that missed a transaction marker that compaction has removed copies the whole log again', async () => {
  const cluster = await denseCluster(3, { cleanup: 'compact', deleteRetentionMs: 0 });
  await until('level 5 has begun', () => cluster.nodes.every((node) => node.cluster.view.featureLevel >= 5));
  const partition = await onLeader(cluster);
  const write = (baseSequence: number, key: string) => {
    const builder = new BatchBuilder();
    builder.append(Date.now(), key, key);
    return partition.append(builder.finish({ producerId: 1, producerEpoch: 0, baseSequence, transactional: true }));
  };
  await write(0, 'aborted');
  const away = followerOf(partition);
  await until('it has the record', () => cluster.node(away).partition('events', 0).highWatermark === 1);
  await cluster.stopNode(away);
  await partition.endTransaction(marker(1, 'abort'));
  await write(1, 'kept');
  await partition.endTransaction(marker(1, 'commit'));
  for (const { log } of cluster.replicas()) {
    await until('it knows the commit', () => log.lastStableOffset === log.end);
    await log.compact();
    expect(await log.compact()).toMatchObject({ end: 'complete', recordsRemoved: 1 });
  }
  await cluster.startNode(away);
  await until('it has caught up', () => cluster.node(away).partition('events', 0).highWatermark === 4);
  await until('it votes again', () => !cluster.node(away).replica('events', 0).isAbstaining);
  const resets = cluster.events.filter(({ event }) => event === 'reset');
  expect(resets).toMatchObject([{ node: away, details: { message: expect.stringContaining('markers') } }]);
  const led = await leadOn(cluster, away);
  expect(await readAll(led, { isolation: 'read_committed' })).toEqual(['2:kept']);
  expect(led.lastStableOffset).toBe(4);
});

/** The topic is compacted only on request, and no checkpoint is written. */
const TABLE = {
  ...{ ...NO_QUEUES, heartbeatMs: 200, scrubIntervalMs: 0 },
  topics: [{ name: 'events', cleanup: 'compact,delete' as const, deleteRetentionMs: 0, segmentBytes: 2 ** 20 }],
  store: { journalFileBytes: 2 ** 22, reserveBytes: 2 ** 16, checkpointIntervalMs: 600_000 },
};

/** Stores keys on all nodes, and deletes the key "gone" while node 3 is down. Node 1 leads, and has removed the tombstone. */
function afterAbsence(valueBytes: number, scenario) {
  const run = async (cluster: SimulatedCluster) => {
    const replica = (id: number) => cluster.sim(id).node?.replica('events', 0);
    const hasCaughtUp = (id: number) => replica(id)?.highWatermark === replica(1).log.end && !replica(id).isAbstaining;
    const write = (key: string, value: string | null) => {
      const builder = new BatchBuilder();
      builder.append(1, key, value);
      return cluster.sim(1).node.partition('events', 0).append(builder.finish());
    };
    const keys = async (id: number) => {
      const { log } = replica(id);
      const found = [];
      for (let offset = log.start; offset < log.highWatermark; ) {
        const { records, nextOffset } = await log.read(offset);
        found.push(...records.map(({ key }) => `${key}`));
        offset = nextOffset;
      }
      return found;
    };
    await cluster.admin().transferLeadership('events', 0, 1);
    await cluster.until(() => replica(1).mayRead);
    for (const key of ['a', 'b', 'c', 'gone']) await write(key, `value of ${key}`.padEnd(valueBytes));
    await cluster.until(() => hasCaughtUp(3));
    await cluster.sim(3).stop();
    await write('gone', null);
    for (let pass = 0; pass < 2; pass++) await replica(1).log.compact();
    expect(await keys(1)).toEqual(['a', 'b', 'c']);
    const events = (name: string) => cluster.events.filter(({ event }) => event === name);
    await scenario({ cluster, replica, hasCaughtUp, write, keys, events });
  };
  return SimulatedCluster.run(1, run, TABLE, { limitMs: 60_000 });
}

test('a follower that missed a tombstone is reset once, and knows after a crash that its copy lacks it', () =>
  afterAbsence(600_000, async ({ cluster, replica, hasCaughtUp, keys, events }) => {
    cluster.sim(2).kill();
    cluster.sim(3).start();
    await cluster.until(() => hasCaughtUp(3));
    expect(await keys(3)).toEqual(['a', 'b', 'c']);
    const { tombstonesRemovedTo } = replica(1).log.compaction;
    expect(events('reset')).toMatchObject([{ node: 3, details: { from: 0, to: tombstonesRemovedTo - 1, leader: 1 } }]);
    await replica(3).log.flush();
    cluster.sim(3).kill();
    cluster.sim(3).start();
    await cluster.until(() => replica(3));
    expect(replica(3).log.compaction.tombstonesRemovedTo).toBe(tombstonesRemovedTo);
  }));

test('a follower that missed a tombstone is reset although retention has deleted its oldest records on the leader', () =>
  afterAbsence(600_000, async ({ cluster, replica, hasCaughtUp, keys }) => {
    await replica(1).deleteBefore(replica(1).log.end - 3);
    expect(replica(1).log.physicalStart).toBeGreaterThan(0);
    cluster.sim(3).start();
    await cluster.until(() => hasCaughtUp(3) && replica(3).log.start === replica(1).log.start);
    expect(await keys(3)).toEqual(['c']);
  }));

test('a follower that missed a tombstone keeps the last intact copy of a record until the leader is repaired', () =>
  afterAbsence(600_000, async ({ cluster, replica, keys }) => {
    cluster.sim(2).loseDisk();
    // A view shares the segment's memory.
    const [view] = replica(1).log.viewsFrom(replica(1).log.end - 5, 1).views;
    view[view.indexOf('value of a')] ^= 1;
    await cluster.sleep(FRESH_MS);
    cluster.sim(3).start();
    await cluster.sleep(15_000);
    expect(await keys(3)).toEqual(['a', 'b', 'c']);
    const steps = cluster.events
      .map(({ node, event }) => `${node} ${event}`)
      .filter((step) => /reset|repaired/.test(step));
    expect(steps).toEqual(['3 reset-delayed', '1 repaired', '3 reset']);
  }));

test('a leader keeps the tombstones that a connected follower has not received', () =>
  afterAbsence(10, async ({ cluster, replica, hasCaughtUp, write, keys }) => {
    cluster.sim(3).start();
    await cluster.until(() => hasCaughtUp(3));
    cluster.sim(3).machine.process.pause();
    await write('a', null);
    for (let pass = 0; pass < 2; pass++) await replica(1).log.compact();
    expect(await keys(1)).toEqual(['b', 'c', 'a']);
    cluster.sim(3).machine.process.resume();
    await cluster.sleep(1000);
    await replica(1).log.compact();
    expect(await keys(1)).toEqual(['b', 'c']);
  }));

test("a log is not discarded for a new leader because the last leader's copy was intact", async () => {
  const checked = [];
  const reports = { checkCopy: async (leader) => void checked.push(leader) };
  const missed = new MissedDeletions({ host: { now: () => 0 }, log: { start: 0, end: 5 } }, reports);
  const admits = async (term, id) => missed.admits({ term, from: { id }, tombstonesRemovedTo: 9 }, 5);
  expect([await admits(1, 2), await admits(2, 3)]).toEqual([false, false]);
  expect(checked).toEqual([2, 3]);
  await expect(admits(2, 3)).rejects.toThrow(MissedDeletionError);
});
