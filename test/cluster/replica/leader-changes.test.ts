// Leadership transfers, and requests that overlap them.
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Admin } from '../../../src/client/admin/admin.js';
import { LeaderBalance } from '../../../src/cluster/control/leader-balance.js';
import { handOver, handOverAll } from '../../../src/cluster/replica/leadership-handover.js';
import type { Replica } from '../../../src/cluster/replica/replica.js';
import { type Environment, systemEnvironment } from '../../../src/system/environment.js';
import { producedBatch } from '../../../torture/images/produced-batch.js';
import { FAST_LINK } from '../../../torture/sim/sim-network.js';
import { sized } from '../../size.js';
import { batchOf, simulateCluster, until } from '../harness.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

/**
 * Replicas of a drained node move to racks that have none. Regression: the rack of a replica on a node that was down counted as
 * free, so two of three replicas ended up in one rack.
 */
describe('new replica in the rack of a node that is down', () => {
  const RACKS = ['a', 'b', 'c', 'b', 'a'];

  test('a replica is not moved into a rack that has one on a node that is down', async () => {
    const cluster = await simulateCluster(5, (id) => ({ rack: RACKS[id - 1]!, topics: [] }));
    const topicId = 'ab'.repeat(16);
    await cluster.command({ type: 'create-topic', name: 'orders', topicId, partitions: 1, replicas: 3, settings: {} });
    const [{ host, port }] = cluster.peers as [(typeof cluster.peers)[number]];
    const admin = new Admin({ brokers: [`${host}:${port}`] }, cluster.runtime);
    const nodes = async (): Promise<number[]> => {
      const { replicas } = await admin.describePartition('orders', 0);
      return replicas.map(({ node }) => node).sort();
    };
    await admin.waitForLeader('orders', 0);
    expect(await nodes()).toEqual([1, 2, 3]);
    await cluster.stopNode(2);
    await until('it is known that node 2 is down', async () => {
      return (await admin.describeCluster()).nodes.some(({ id, isUp }) => id === 2 && !isUp);
    });
    await admin.drainNode(1);
    expect(await nodes()).toEqual([2, 3, 5]);
    await admin.close();
  });
});

/**
 * Regression: a lagging node counted as caught up once the records had been sent to it. Each leadership transfer to it blocked
 * writes for an election timeout, and balancing gave up after three attempts. A stopping leader likewise chose such a node over
 * one that was ready.
 */
describe('preferred leader that is far behind', () => {
  /** A stub partition led by node 1. Node 2 is preferred but far behind, and node 3 is caught up. */
  function partitionOf(asked: number[]) {
    const follower = { voter: true, state: 'replicate', forgetful: false };
    const followers = [
      { ...follower, id: 2, next: 10 },
      { ...follower, id: 3, next: 1000 },
    ];
    return {
      isLeader: true,
      mayRead: true,
      leader: 1,
      highWatermark: 1000,
      host: { canServe: () => true, fullNodes: () => new Set() },
      membership: { configuration: { voters: [{ id: 2 }, { id: 1 }, { id: 3 }] } },
      followers,
      status: () => ({ followers, partition: 0, highWatermark: 1000 }),
      transferLeadership: async (to: number) => void asked.push(to),
    };
  }

  test('a node leads its preferred partitions once it has caught up', async () => {
    const asked: number[] = [];
    const partition = partitionOf(asked);
    let look: () => void = () => {};
    const after: Environment['after'] = (_, then) => {
      look = then;
      return { ref: () => undefined, unref: () => undefined };
    };
    const balance = new LeaderBalance({
      environment: { ...systemEnvironment, after, cancel: () => {} },
      afterMs: 1,
      partitions: { replicas: [partition as unknown as Replica] },
      onBalanced: () => {},
    });
    balance.peerUp(2);
    look();
    expect(asked).toEqual([]);
    await new Promise((resolve) => setImmediate(resolve));
    partition.followers[0]!.next = 1000;
    look();
    expect(asked).toEqual([2]);
  });

  test('a stopping leader hands over to a node that can take over', async () => {
    const asked: number[] = [];
    await handOver([partitionOf(asked) as unknown as Replica]);
    expect(asked).toEqual([3]);
  });
});

describe('a planned stop', () => {
  test('hands over a partition that the node is being elected for, and finishes once the next leader is known', async () => {
    await SimulatedCluster.run(1, async (cluster) => {
      const replicas = cluster.nodes.map(({ node }) => node!.replica('events', 0));
      await cluster.until(() => replicas.some(({ inSyncReplicas }) => inSyncReplicas.length === 3));
      void handOver(replicas);
      const isCandidate = ({ role }: Replica): boolean => role === 'candidate';
      while (!replicas.some(isCandidate)) await cluster.sleep(0.01);
      const stopping = replicas.findIndex(isCandidate) + 1;
      await cluster.sim(stopping).node!.handOver();
      expect([1, 2, 3].filter((id) => id !== stopping)).toContain(replicas[stopping - 1]!.leader);
    });
  });

  test('waits no longer than its limit for an election that nobody can win', async () => {
    const candidate = { role: 'candidate' } as Replica;
    await expect(handOverAll({ replicas: [candidate] }, systemEnvironment, 20)).resolves.toBeUndefined();
  });

  test('tells the other nodes not to transfer leadership to the stopping node, and ends such a transfer before the election timeout', async () => {
    const cluster = await simulateCluster(3, { electionMs: 2000, heartbeatMs: 200 });
    const leader = await cluster.leader();
    await cluster.settled();
    const transferee = (leader % 3) + 1;
    const peerDown = vi.spyOn(LeaderBalance.prototype, 'peerDown');
    onTestFinished(() => peerDown.mockRestore());
    const other = 6 - leader - transferee;
    await cluster.node(other).handOver();
    await until('both have heard it', () => peerDown.mock.calls.length >= 2);
    expect(peerDown.mock.calls).toEqual([[other], [other]]);

    const transfer = cluster.node(leader).replica('events', 0).transferLeadership(transferee);
    void cluster.stopNode(transferee);
    await expect(transfer).rejects.toThrow(`node ${transferee} stopped before it took over`);
  });
});

/**
 * Regression: the replicas of a created topic were rotated twice, by placement and by partition number. Of two nodes, one was the
 * preferred leader of every partition; of six, two were preferred for none.
 */
test('the preferred leaders of a new topic are spread evenly over all nodes', async () => {
  const cluster = await simulateCluster(2);
  const topicId = 'ab'.repeat(16);
  await cluster.command({ type: 'create-topic', name: 'orders', topicId, partitions: 4, replicas: 2, settings: {} });
  const partitions = [0, 1, 2, 3];
  for (const node of cluster.nodes) {
    await until(
      'its partitions are there',
      () => node.replicas.filter(({ log }) => log.topic === 'orders').length === 4,
    );
    const preferred = partitions.map((each) => node.replica('orders', each).membership.configuration.voters[0]!.id);
    expect(preferred.sort()).toEqual([1, 1, 2, 2]);
  }
});

/**
 * An isolated leader may have been replaced, so its producer state may be stale. It must not answer OUT_OF_ORDER_SEQUENCE, which
 * the producer treats as final.
 */
test('a leader without a confirmed majority does not reject batches based on its own producer state', async () => {
  const cluster = await simulateCluster(3);
  const leader = await cluster.leader();
  const client = await cluster.client(leader);
  const batch = (sequence: number, epoch = 1): Buffer => producedBatch({ producerId: 1, epoch, sequence, count: 2 });
  await client.produce(batch(0));
  await expect(client.produce(batch(8))).rejects.toMatchObject({ code: 'OUT_OF_ORDER_SEQUENCE' });
  await Promise.all([1, 2, 3].filter((id) => id !== leader).map((id) => cluster.stopNode(id)));
  const answers = await Promise.allSettled([client.produce(batch(8)), client.produce(batch(2, 0))]);
  expect(answers).toMatchObject([{ reason: { code: 'NOT_LEADER' } }, { reason: { code: 'NOT_LEADER' } }]);
});

// A partition's first leader appends the membership after its first commit, but Raft refuses that during a transfer.
test.for(sized([1], [1, 2, 3]))(
  'the first leader of a partition can be asked at once to hand over (seed %i)',
  async (seed) => {
    await SimulatedCluster.run(
      seed,
      async (cluster) => {
        const replicas = () =>
          cluster.nodes.flatMap(({ node }) => node.replicas).filter(({ log }) => log.topic === 'new');
        const leader = () => replicas().find(({ isLeader }) => isLeader);
        const created = cluster.admin().createTopic('new');
        while (leader() === undefined) await cluster.sleep(FAST_LINK.minMs * 2);
        expect(leader().mayRead).toBe(false);
        const next = (leader().leader % 3) + 1;
        await leader().transferLeadership(next);
        await created;
        await cluster.until(() => replicas().every(({ log }) => log.configurations.length > 0));
        expect(cluster.events.filter(({ event }) => event === 'fatal')).toEqual([]);
        expect(replicas().map((replica) => replica.leader)).toEqual([next, next, next]);
      },
      NO_QUEUES,
    );
  },
);

/**
 * New ACLs apply at once, also to open connections. Regression: a long poll was authorized only on arrival, so it still returned
 * records up to a minute after the right was revoked.
 */
test('a waiting fetch returns no records once its client has lost the right to consume', async () => {
  let mayConsume = true;
  const cluster = await simulateCluster(1, { authorize: ({ operation }) => operation === 'produce' || mayConsume });
  const client = await cluster.client(await cluster.leader());
  const offset = await client.produce(batchOf('public'));
  const { watchers } = cluster.node(1).replica('events', 0);
  const before = watchers.size;
  const read = client.fetch(offset + 1, { minBytes: 1, maxWaitMs: 60_000 });
  read.catch(() => {});
  await until('the read waits', () => watchers.size > before);
  mayConsume = false;
  cluster.node(1).reload();
  await client.produce(batchOf('secret'));
  await expect(read).rejects.toMatchObject({ code: 'NOT_AUTHORIZED' });
});
