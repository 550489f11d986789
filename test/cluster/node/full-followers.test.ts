// A partition whose two followers have full disks, while its leader has room.
import { expect, test } from 'vitest';
import { batchOf } from '../harness.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const OPTIONS = { ...NO_QUEUES, topics: [], heartbeatMs: 200, electionMs: 1000 };

/** Node 1 leads, and writes until it refuses. `acknowledged` is the last offset that it has acknowledged. */
async function fillFollowers(cluster: SimulatedCluster, acks: 1 | 'all', settings = {}) {
  const { node } = cluster.sim(1);
  await node.cluster.createTopic('t', { replicas: 3, segmentBytes: 1 << 20, offsets: 'dense', ...settings });
  await node.cluster.transferLeadership('t', 0, 1);
  const replica = node.replica('t', 0);
  await cluster.until(() => replica.mayRead);
  const append = (options = {}) =>
    node.partition('t', 0, { forward: true }).append(batchOf('x'.repeat(200_000)), options);
  // The followers may commit a batch before the leader's own disk has it.
  for (let i = 0; i < 20; i++) await append().then(() => replica.log.whenWritable());
  const disks = [2, 3].map((id) => cluster.sim(id).machine.fileSystem);
  for (const disk of disks) disk.foreignBytes += disk.freeSpace().freeBytes;
  let [acknowledged, refusal] = [0, undefined];
  for (let i = 0; i < 100 && refusal === undefined; i++) {
    append({ acks }).then(
      ({ baseOffset }) => (acknowledged = baseOffset),
      (error) => (refusal ??= error),
    );
    await cluster.sleep(100);
  }
  expect(refusal).toMatchObject({ code: 'DISK_FULL', message: expect.stringContaining('nodes 2, 3 are full') });
  // A full node frees some space of its own within seconds.
  for (let i = 0; i < 50; i++) {
    for (const disk of disks) disk.foreignBytes += disk.freeSpace().freeBytes;
    await cluster.sleep(100);
  }
  expect(replica.log.end).toBeGreaterThan(replica.highWatermark);
  const resumes = async () => {
    for (let i = 0; i < 10; i++) while (!(await append().catch(() => false))) await cluster.sleep(1000);
  };
  const committed = () => replica.log.hidden.toDense(replica.highWatermark);
  return { replica, disks, acknowledged, committed, resumes };
}

test('records that were acknowledged under acks 1 are kept while no deletion waits for them', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      const { replica, disks, acknowledged, committed, resumes } = await fillFollowers(cluster, 1, {
        retentionMs: 1e9,
      });
      const { term } = replica;
      expect(acknowledged).toBeGreaterThanOrEqual(committed());
      await cluster.sleep(30_000);
      for (const disk of disks) disk.foreignBytes = 0;
      await resumes();
      expect(replica.term).toBe(term);
      expect(committed()).toBeGreaterThan(acknowledged);
    },
    OPTIONS,
  ));

test('a deletion of records frees the followers, and keeps every committed record after its offset', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      const { replica, committed, resumes } = await fillFollowers(cluster, 1);
      const [{ highWatermark, term }, last] = [replica, committed() - 1];
      expect(await cluster.admin().deleteRecords('t', 0, last)).toBe(last);
      await resumes();
      expect(replica.log.epochAt(highWatermark - 1)).toBe(term);
      expect(replica.log.epochAt(highWatermark)).toBeGreaterThan(term);
    },
    OPTIONS,
  ));

test('retention frees the followers without an operator', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      const { replica, resumes } = await fillFollowers(cluster, 'all', { retentionMs: 30_000 });
      await resumes();
      expect(replica.log.start).toBeGreaterThan(10);
    },
    OPTIONS,
  ));
