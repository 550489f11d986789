import { expect, test } from 'vitest';
import { LeaderBalance } from '../../../src/cluster/control/leader-balance.js';
import type { Replica } from '../../../src/cluster/replica/replica.js';
import { type Environment, systemEnvironment } from '../../../src/system/environment.js';
import { VarveError } from '../../../src/errors/errors.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const PEER = 2;

/** A stub partition whose leader is node 1 and whose preferred leader is node 2. */
class Led {
  leader = 1;
  mayRead = true;
  highWatermark = 10;
  state = 'replicate';
  attempts = 0;
  refusals = 0;
  readonly host = { canServe: () => true, fullNodes: () => new Set() };
  readonly membership = { configuration: { voters: [{ id: PEER }, { id: 1 }] } };

  get isLeader(): boolean {
    return this.leader === 1;
  }

  status(): unknown {
    return { followers: [{ id: PEER, state: this.state, next: 10, forgetful: false }] };
  }

  async transferLeadership(to: number): Promise<void> {
    this.attempts++;
    if (this.refusals-- > 0) throw new VarveError('TIMEOUT', 'it did not take over');
    this.leader = to;
  }
}

/** Connects node 2. Each call of the returned function advances time to the next balancing check. */
function connected(partition: Led): () => Promise<void> {
  let task: (() => void) | undefined;
  const after: Environment['after'] = (_, then) => {
    task = then;
    return { ref: () => undefined, unref: () => undefined };
  };
  const balance = new LeaderBalance({
    environment: { ...systemEnvironment, after, cancel: () => {} },
    afterMs: 1,
    partitions: { replicas: [partition as unknown as Replica] },
    onBalanced: () => {},
  });
  balance.peerUp(PEER);
  return async () => {
    task!();
    await new Promise((resolve) => setImmediate(resolve));
  };
}

test('a preferred leader gets its partitions once it has caught up, however long that takes', async () => {
  const partition = new Led();
  partition.state = 'probe';
  const look = connected(partition);
  await look();
  expect(partition.attempts).toBe(0);
  partition.state = 'replicate';
  await look();
  expect(partition.leader).toBe(PEER);
});

test('a failed leadership transfer is retried a limited number of times', async () => {
  const partition = new Led();
  partition.refusals = 1;
  const look = connected(partition);
  await look();
  await look();
  expect(partition.leader).toBe(PEER);

  const hopeless = new Led();
  hopeless.refusals = 100;
  const lookAgain = connected(hopeless);
  for (let i = 0; i < 10; i++) await lookAgain();
  expect(hopeless.attempts).toBe(3);
});

test('leadership that an operator moves away from the preferred node is not moved back', async () => {
  const given = new Led();
  const look = connected(given);
  await look();
  given.leader = 1;
  await look();
  expect([given.leader, given.attempts]).toEqual([1, 1]);

  const there = new Led();
  there.leader = PEER;
  const lookAgain = connected(there);
  await lookAgain();
  there.leader = 1;
  await lookAgain();
  expect([there.leader, there.attempts]).toEqual([1, 0]);
});

test('a node gets its leaderships back only once it hears every node that their leader hears', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      await cluster.admin().createTopic('t', { assignments: [[3, 2, 4]] });
      await cluster.sleep(3000);
      await cluster.sim(3).stop();
      cluster.link(3, 1).isRefusing = cluster.link(1, 3).isRefusing = true;
      await cluster.sleep(3000);
      cluster.sim(3).start();
      await cluster.sleep(10_000);
      const leader = () => cluster.sim(2).node.replica('t', 0).leader;
      expect([2, 4]).toContain(leader());
      cluster.heal();
      await cluster.until(() => leader() === 3);
    },
    { ...NO_QUEUES, topics: [], balanceAfterMs: 2000 },
    { size: 4 },
  ));
