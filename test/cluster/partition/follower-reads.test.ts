import { expect, test, vi } from 'vitest';
import { MessageQueue, ReadAhead } from '../../../src/brokers/rocketmq/storage/message-queue.js';
import { decodeRead } from '../../../src/main.js';
import { batchOf } from '../../brokers/kafka/support/records.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const fromFollower = true;
const valuesOf = async (read) => (await decodeRead(await read)).map(({ value }) => String(value));

const simulate = (seed, scenario) => SimulatedCluster.run(seed, scenario, { ...NO_QUEUES, topics: [] });

async function setUp(cluster: SimulatedCluster) {
  const partitionOn = (id: number, options?) => cluster.sim(id).node.partition('t', 0, options);
  await cluster.sim(1).node.cluster.createTopic('t');
  await cluster.until(() =>
    [1, 2, 3].every((id) => cluster.sim(id).node.cluster.view.topic('t')?.partitions[0].inSyncReplicas.length === 3),
  );
  const { leader } = partitionOn(1);
  const append = (value: string) => partitionOn(leader).append(batchOf([value], undefined, 1));
  await append('a');
  await cluster.until(() => [1, 2, 3].every((id) => partitionOn(id).highWatermark === 1));
  return { partitionOn, leader, follower: (leader % 3) + 1, append };
}

test('a follower serves nothing uncommitted, and nothing once it has lost its leader', () =>
  simulate(1, async (cluster) => {
    const { partitionOn, leader, follower, append } = await setUp(cluster);
    const local = partitionOn(follower);
    await expect(local.read(0)).rejects.toMatchObject({ code: 'NOT_LEADER' });
    expect(await valuesOf(local.read(0, { fromFollower }))).toEqual(['a']);

    const before = local.sizeBytes;
    partitionOn(leader).watch(() => partitionOn(leader).highWatermark === 2 && cluster.isolate(follower));
    cluster.isolate(6 - leader - follower);
    await append('b');
    expect(local.sizeBytes).toBeGreaterThan(before);
    expect(await valuesOf(local.read(0, { fromFollower }))).toEqual(['a']);
    expect(await valuesOf(partitionOn(follower, { forward: true }).read(0, { fromFollower }))).toEqual(['a']);
    const waiting = () =>
      expect(local.read(1, { fromFollower, maxWaitMs: 60_000 })).rejects.toMatchObject({ code: 'NOT_LEADER' });
    expect(await cluster.time(waiting)).toBeLessThan(5000);
  }));

test('a RocketMQ pull is served by the local replica', () =>
  simulate(6, async (cluster) => {
    const { partitionOn, follower } = await setUp(cluster);
    const { node } = cluster.sim(follower);
    const queue = new MessageQueue(node, partitionOn(follower, { forward: true }), new ReadAhead(node.environment), []);
    cluster.isolate(follower);
    expect(await valuesOf(queue.read(0, 0))).toEqual(['a']);
  }));

test('a forwarded read goes to the leader for records not yet known to be committed; a follower out of sync serves nothing', () =>
  simulate(2, async (cluster) => {
    const { partitionOn, leader, follower, append } = await setUp(cluster);
    await append('b');
    expect(await valuesOf(partitionOn(follower, { forward: true }).read(1, { fromFollower }))).toEqual(['b']);
    const local = partitionOn(follower);
    expect(await valuesOf(local.read(0, { fromFollower }))).toContain('a');
    vi.spyOn(local, 'inSyncReplicas', 'get').mockReturnValue([leader]);
    await expect(local.read(0, { fromFollower })).rejects.toMatchObject({ code: 'NOT_LEADER' });
  }));

test.each(['long poll', 'poll'])(
  'a %s on a follower gets a lone record within four heartbeats, and later ones at once',
  (kind) =>
    simulate(5, async (cluster) => {
      const { partitionOn, follower, append } = await setUp(cluster);
      for (const { machine } of cluster.nodes) machine.disk = { ...machine.disk, stall: 0 };
      for (let i = 0; i < 200; i++) await cluster.sleep(30).then(() => append('b'));
      const delay = async () => {
        const { baseOffset } = await append('c');
        const options = { fromFollower, maxWaitMs: kind === 'poll' ? 0 : 60_000 };
        await cluster.until(() => partitionOn(follower).logEnd > baseOffset);
        return cluster.time(async () => {
          while ((await partitionOn(follower).read(baseOffset, options)).bytes === 0) await cluster.sleep(1);
        });
      };
      const first = await delay();
      expect(first).toBeGreaterThan(5);
      expect(first).toBeLessThan(4 * cluster.sim(follower).node.options.heartbeatMs);
      await cluster.sleep(5000);
      expect(await delay()).toBeLessThan(10);
    }),
);

test('a leader that expects readers on its followers announces each commit at once', () =>
  simulate(3, async (cluster) => {
    const { partitionOn, leader, follower, append } = await setUp(cluster);
    // A follower learns of a commit only once it has synced the batch, so a stalled disk would look like a late announcement.
    for (const { machine } of cluster.nodes) machine.disk = { ...machine.disk, stall: 0 };
    const worstDelay = async () => {
      let worst = 0;
      for (let i = 0; i < 20; i++) {
        await cluster.sleep(30);
        const { baseOffset } = await append('b');
        // A read would make the follower ask for announcements itself.
        const read = async () => {
          while (partitionOn(follower).highWatermark <= baseOffset) await cluster.sleep(1);
        };
        await cluster.until(() => partitionOn(follower).sizeBytes === partitionOn(leader).sizeBytes);
        worst = Math.max(worst, await cluster.time(read));
      }
      return worst;
    };
    // A leader starts deferring commit announcements only at a group heartbeat, which takes seconds in a mostly idle
    // group.
    for (let i = 0; i < 200; i++) await cluster.sleep(30).then(() => append('b'));
    expect(await worstDelay()).toBeGreaterThan(20);
    cluster.sim(leader).node.cluster.expectFollowerReads('t', 0);
    await cluster.sleep(5000);
    expect(await worstDelay()).toBeLessThan(5);
  }));

test("a node whose disk has failed serves its records, and does not report its log end as the partition's", () =>
  simulate(4, async (cluster) => {
    const { partitionOn, follower, append } = await setUp(cluster);
    cluster.sim(follower).faults = ({ operation }) => (operation === 'write' ? 'EIO' : undefined);
    for (const value of 'bcd') await append(value);
    await cluster.until(() => cluster.events.some(({ event }) => event === 'disk-failed'));
    const local = partitionOn(follower);
    expect(await valuesOf(local.read(0, { fromFollower }))).toEqual(['a']);
    await expect(local.read(1, { fromFollower })).rejects.toMatchObject({ code: 'NOT_LEADER' });
    await expect(local.read(100)).rejects.toMatchObject({ code: 'NOT_LEADER' });
  }));
