/** What operators and clients see when the object store fails, and how a cluster resumes afterwards. */
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Consumer, VarveError } from '../../src/main.js';
import { isControlAt } from '../../src/record/record-batch.js';
import { Store } from '../../src/store/store.js';
import { batchOf, sleep } from '../cluster/harness.js';
import { eventually, NODES, TieredCluster, TOPIC, until } from './tiered-cluster.js';

describe('a read that the object store refuses', () => {
  it('names its cause to the client, the log, the metrics and the health check', async () => {
    const tiered = await TieredCluster.start(1);
    await tiered.fill(1);
    const { cluster, store } = tiered;
    const { node } = await tiered.leader();
    const cause = `${tiered.keys[0]} in the object store memory://objects: AccessDenied (HTTP 403)`;
    store.outage = 'AccessDenied';
    store.outageStatus = 403;
    const options = { brokers: cluster.brokers, topic: TOPIC, from: { time: 0 }, requestTimeoutMs: 3000 } as const;
    const consumer = new Consumer(options, cluster.runtime);
    // The last attempt gets no answer in time.
    void sleep(2000).then(() => (store.latencyMs = 10_000));
    await expect(consumer[Symbol.asyncIterator]().next()).rejects.toThrow(cause);
    await consumer.close();
    expect(tiered.eventsOf('tier-failed').find(({ key }) => key)).toMatchObject({
      message: expect.stringContaining(cause),
    });
    const metric = node.tiering.metrics().find(({ name }) => name === 'varve_tier_read_failures_total')!;
    expect(metric.samples).toEqual([[expect.any(Number), { cause: '403' }]]);
    expect(node.status().tier!.error).toContain(cause);
    expect(node.figures().checked).toMatchObject({ reasons: [], warnings: [expect.stringContaining(cause)] });
    Object.assign(store, { outage: undefined, latencyMs: 0 });
    await eventually(() => tiered.expectWhole());
    await eventually(() => expect(node.figures().checked.warnings).toEqual([]));
  });
});

it("uploads a quiet partition's active segment once it is past local retention, and then rests", async () => {
  const tiered = await TieredCluster.start(1, { localRetentionMs: 20_000, localRetentionBytes: -1, segmentMs: 1e9 });
  await tiered.append();
  const { replica, partition } = await tiered.leader();
  await sleep(15_000);
  expect(tiered.keys).toEqual([]);
  await until('the records have left the disk', () => partition.tier!.local.offset > tiered.written[1].offset);
  await sleep(45_000);
  const { end } = replica.log;
  await sleep(45_000);
  expect([replica.log.end, tiered.keys.length]).toEqual([end, 1]);
  await tiered.expectWhole();
});

it('frees the disks after an outage that has filled both followers, but not the leader', async () => {
  const tiered = await TieredCluster.start(NODES);
  await tiered.fill(1);
  tiered.store.outage = 'SlowDown';
  await tiered.append();
  await tiered.roll();
  await sleep(1000);
  const { partition, replica: leader } = await tiered.leader();
  // The followers are full until these records have left their disks.
  const end = tiered.written.at(-1)!.offset + 1;
  const followers = tiered.replicas.filter((replica) => replica !== leader);
  const isFull = ({ log }) => log.hidden.toDense(log.start) < end;
  for (const follower of followers) {
    for (const name of ['appendReplicated', 'appendProduced']) {
      const append = follower.log[name];
      vi.spyOn(follower.log, name).mockImplementation((bytes, at, ...rest) => {
        if (isFull(follower) && !isControlAt(bytes, at)) throw new VarveError('DISK_FULL', 'the disk is full');
        return append.call(follower.log, bytes, at, ...rest);
      });
    }
  }
  // The leader appends this before it learns that its followers are full.
  const stuck = partition.append(batchOf('never committed')).catch((error) => error);
  await sleep(10);
  expect(leader.log.end).toBeGreaterThan(leader.highWatermark);
  const { stats } = Store.prototype;
  const spy = vi.spyOn(Store.prototype, 'stats').mockImplementation(function (this: Store) {
    const full = followers.some((each) => each.host.self.id === this.nodeId && isFull(each));
    return { ...stats.call(this), full };
  });
  onTestFinished(() => spy.mockRestore());
  await sleep(3000);
  tiered.store.outage = undefined;
  // Producers keep trying, which makes a full leader look for another node.
  await until('a producer succeeds', () =>
    tiered.append().then(
      () => true,
      () => false,
    ),
  );
  expect(await stuck).toBeInstanceOf(VarveError);
  expect(followers.every(isFull)).toBe(false);
  await tiered.expectWhole();
});
