// Many Raft groups on one event loop: idle ones get no ticks and send no messages of their own.
import { expect, onTestFinished, test, vi } from 'vitest';
import { GroupClock } from '../../../src/cluster/clock/group-clock.js';
import type { Replica } from '../../../src/cluster/replica/replica.js';
import { PeerLink } from '../../../src/cluster/wire/peer-link.js';
import { sized } from '../../size.js';
import { batchOf, simulateCluster, sleep, type TestCluster, until } from '../harness.js';

const GROUPS = sized(9, 50);

const ALL_CLOSE = { electionTicks: 10, neighbors: { of: () => 'close' } };

const allRest = (cluster: TestCluster): Promise<void> =>
  until('all groups rest', () => cluster.nodes.every((node) => node.status().awakePartitions === 0));

const leaderOf = (cluster: TestCluster, partition: number): number =>
  cluster.nodes.find((node) => node.replica('events', partition).mayRead)?.options.nodeId ?? 0;

/** A stub follower of node 2, and the group clock of its node. */
function followerOf2(): { clock: GroupClock; link: PeerLink; ticks: number[]; elapsed: () => number } {
  const ticks: number[] = [];
  let elapsed = 0;
  const group = {
    log: { topicId: 't', partition: 0 },
    term: 1,
    leader: 2,
    isLeader: false,
    tick: () => ticks.push(++elapsed),
    quiescence: {
      isAwake: false,
      leaderHeard: (ago: number) => {
        elapsed = ago;
      },
    },
  };
  const replica = group as unknown as Replica;
  const link = { id: 2, watch: () => {}, sendHeartbeat: () => {} } as unknown as PeerLink;
  const links = new Map([[2, link]]);
  const clock = new GroupClock({ ...ALL_CLOSE, links, partitions: { replicas: [replica], find: () => replica } });
  clock.connected(link);
  return { clock, link, ticks, elapsed: () => elapsed };
}

test('a follower needs no ticks while node heartbeats cover its leader, and resumes ticking when they stop', () => {
  const { clock, link, ticks } = followerOf2();
  clock.onHeartbeat(link, [1, 0, [['t', 0, 1]], [], []]);
  for (let i = 0; i < 4; i++) clock.tick(0);
  clock.onHeartbeat(link, [2, 1]);
  for (let i = 0; i < 4; i++) clock.tick(0);
  expect(ticks).toEqual([]);
  // Advance by half an election timeout.
  for (let i = 0; i < 3; i++) clock.tick(0);
  expect(ticks).toEqual([6, 7, 8]);
});

test('a follower resumes its Raft ticks at once when a node heartbeat says that its leader gave the group up', () => {
  const { clock, link, ticks } = followerOf2();
  clock.onHeartbeat(link, [1, 0, [['t', 0, 1]], [], []]);
  clock.tick(0);
  clock.onHeartbeat(link, [2, 0, [], [['t', 0]], []]);
  clock.tick(0);
  expect(ticks).toEqual([1]);
});

test('a leader whose heartbeat is refused for a group treats that peer as unreachable', () => {
  const lost: number[] = [];
  const group = {
    log: { topicId: 't', partition: 0 },
    term: 1,
    leader: 1,
    isLeader: true,
    quiescence: { isAwake: false, untoldFollowers: () => undefined, quietFollowers: () => [{ id: 2, directory: 'd' }] },
    peerUnreachable: (id: number) => lost.push(id),
  };
  const replica = group as unknown as Replica;
  const link = { id: 2, watch: () => {}, peer: { directory: 'd' }, sendHeartbeat: () => {} } as unknown as PeerLink;
  const partitions = { replicas: [replica], find: () => replica };
  const clock = new GroupClock({ ...ALL_CLOSE, links: new Map([[2, link]]), partitions });
  clock.connected(link);
  clock.tick(0);
  clock.tick(0);
  clock.onHeartbeat(link, [1, 1, [], [], [['t', 0, 1]]]);
  expect(lost).toEqual([2]);
});

test('idle groups are quiescent on all nodes, wake only for their own records, detect a lost leader, and let it rejoin', async () => {
  const cluster = await simulateCluster(3, { topics: [{ name: 'events', partitions: GROUPS }] });
  await allRest(cluster);
  const terms = cluster.nodes.map((node) => node.status().partitions.map(({ term }) => term));

  const client = await cluster.client(leaderOf(cluster, 7));
  await client.produce(batchOf('a'), { partition: 7 });
  await allRest(cluster);
  expect(cluster.replicas('events', 7).map(({ highWatermark }) => highWatermark)).toEqual(
    cluster.replicas('events', 7).map(({ log }) => log.end),
  );

  // Wait longer than any election timeout.
  await sleep(1000);
  expect(cluster.nodes.map((node) => node.status().partitions.map(({ term }) => term))).toEqual(terms);

  const victim = leaderOf(cluster, 0);
  await cluster.stopNode(victim);
  const partitions = Array.from({ length: GROUPS }, (_, partition) => partition);
  await until('every group has a leader', () => partitions.every((partition) => leaderOf(cluster, partition) !== 0));
  await allRest(cluster);

  await (await cluster.client(leaderOf(cluster, 0))).produce(batchOf('b'));
  await cluster.startNode(victim);
  await cluster.settled();
  await allRest(cluster);
});

test('a commit travels with the next record, or reaches the followers within two election timeouts', async () => {
  const cluster = await simulateCluster(3);
  await allRest(cluster);
  const { electionMs, heartbeatMs } = cluster.optionsOf(1);
  const client = await cluster.client(leaderOf(cluster, 0));
  const send = vi.spyOn(PeerLink.prototype, 'send');
  onTestFinished(() => send.mockRestore());
  const { topicId } = cluster.replicas('events', 0)[0].log;
  const sent = () => send.mock.calls.filter(([id]) => id === topicId).map(([, , { type }]) => type);
  await client.produce(batchOf('first'));
  await allRest(cluster);
  send.mockClear();

  for (let i = 0; i < 10; i++) {
    await sleep(electionMs - 2 * heartbeatMs);
    await client.produce(batchOf('lone'));
  }
  await sleep(heartbeatMs);
  expect(sent().toSorted()).toEqual([...Array(20).fill('append'), ...Array(20).fill('append-reply')]);

  await sleep(2 * electionMs);
  for (const { highWatermark, log } of cluster.replicas('events', 0)) expect(highWatermark).toBe(log.end);
});

test('a leader that defers a commit notices the loss of its followers', async () => {
  const cluster = await simulateCluster(3);
  await allRest(cluster);
  const leader = leaderOf(cluster, 0);
  const client = await cluster.client(leader);
  await client.produce(batchOf('first'));
  await allRest(cluster);
  await client.produce(batchOf('second'));
  await sleep(cluster.optionsOf(1).heartbeatMs);
  const replica = cluster.node(leader).replica('events', 0);
  expect([replica.quiescence.isAwake, replica.quiescence.untoldFollowers()?.length]).toEqual([false, 2]);
  await Promise.all([1, 2, 3].filter((id) => id !== leader).map((id) => cluster.stopNode(id)));
  await until('the leader steps down', () => !replica.isLeader);
});

test('the commit of a deletion is not deferred', async () => {
  const cluster = await simulateCluster(3, { electionMs: 4000 });
  await allRest(cluster);
  const leader = leaderOf(cluster, 0);
  const client = await cluster.client(leader);
  for (const value of ['first', 'second']) await client.produce(batchOf(value)).then(() => allRest(cluster));
  const replica = cluster.node(leader).replica('events', 0);
  const { end } = replica.log;
  await replica.deleteBefore(end);
  await sleep(5 * cluster.optionsOf(1).heartbeatMs);
  expect(cluster.replicas('events', 0).map(({ start }) => start)).toEqual([end, end, end]);
});

test('a follower names a group with readers once a minute', () => {
  let now = 0;
  const named: unknown[] = [];
  const replica = {
    log: { topicId: 't', partition: 0 },
    term: 1,
    leader: 2,
    host: { now: () => now },
  } as unknown as Replica;
  const link = {
    id: 2,
    watch: () => {},
    sendHeartbeat: (header) => named.push(header[5]),
  } as unknown as PeerLink;
  const partitions = { replicas: [], find: () => replica };
  const clock = new GroupClock({ ...ALL_CLOSE, links: new Map([[2, link]]), partitions });
  clock.connected(link);
  for (now of [0, 59_000, 60_000]) {
    for (let i = 0; i < 2; i++) {
      clock.expectFollowerReads(replica);
      clock.tick(now);
    }
  }
  expect(named).toEqual([[['t', 0]], undefined, [['t', 0]]]);
});
