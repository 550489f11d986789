/** A node returns after it was frozen or cut off. Time is simulated. The simulator's workload `devices` covers the listeners. */
import { expect, test } from 'vitest';
import { idOfEntry } from '../../src/queue/contract/connections.js';
import { ANONYMOUS_CLIENT } from '../../src/queue/contract/remote-client.js';
import { SimulatedCluster } from '../cluster/simulated-cluster.js';

const MESSAGE = { body: Buffer.from('x') };

/** @param scenario gets a node that leads neither the shard nor the topology, and another node */
function simulate(scenario: (cluster: SimulatedCluster, id: number, other: number) => Promise<unknown>, options = {}) {
  const run = (cluster: SimulatedCluster) => {
    const leaders = ['__queue_shards', '__queue_topology'].map((topic) => cluster.sim(1).node.machine(topic, 0).leader);
    const id = [1, 2, 3].find((each) => !leaders.includes(each));
    return scenario(cluster, id, (id % 3) + 1);
  };
  return SimulatedCluster.run(1, run, { queueShards: 1, topics: [], ...options });
}

async function freeze(cluster: SimulatedCluster, id: number, ms: number) {
  const { process } = cluster.sim(id).machine;
  process.pause();
  await cluster.sleep(ms);
  process.resume();
}

test.each([0, 40_000])(
  'a node whose sessions ended in a freeze loses no call that it gets %i ms after its lease',
  (ms) =>
    simulate(async (cluster, id) => {
      const engine = cluster.engine(id);
      const { queue } = await engine.declare('jobs');
      await engine.topology.add({ key: 'before', value: 1 });
      await freeze(cluster, id, 9000);
      await engine.topology.whenCurrent();
      if (ms > 0) await cluster.sleep(ms);
      const seen = [];
      await Promise.all([
        ...['a', 'b'].map((text) => engine.publish([queue], { body: Buffer.from(text) })),
        engine.topology.add({ key: 'after', value: 2 }),
        engine.consume(queue, { onDelivery: ({ message }) => seen.push(`${message.body}`), reconnect: false }),
      ]);
      await cluster.until(() => seen.length === 2);
      expect(seen).toEqual(['a', 'b']);
    }),
);

test("a node that keeps its lease renews its session when the shard's leader is back in reach", () =>
  simulate(
    async (cluster) => {
      const leaderOf = (topic: string, index: number) => cluster.sim(1).node.machine(topic, index).leader;
      const topologyLeader = leaderOf('__queue_topology', 0);
      // One queue in each shard.
      const all = await Promise.all(['a', 'c', 'f'].map((name) => cluster.engine(1).declare(name)));
      const { queue } = all.find((each) => leaderOf('__queue_shards', each.queue.id % 256) !== topologyLeader);
      const shardLeader = leaderOf('__queue_shards', queue.id % 256);
      const id = 6 - topologyLeader - shardLeader;
      const engine = cluster.engine(id);
      await engine.publish([queue], MESSAGE);
      const { leaseCount } = engine.topology;
      cluster.link(id, shardLeader).isCut = true;
      cluster.link(shardLeader, id).isCut = true;
      await cluster.sleep(9000);
      cluster.heal();
      await cluster.sleep(3000);
      expect([await engine.publish([queue], MESSAGE), engine.topology.leaseCount]).toEqual([true, leaseCount]);
    },
    { queueShards: 3 },
  ));

test.each([
  [300, false],
  [4000, false],
  [9000, true],
])('after a freeze of %i ms, an owner is told that it has lost its queue: %s', (ms, isLost) =>
  simulate(async (cluster, id) => {
    const engine = cluster.engine(id);
    const losses = [];
    const owner = engine.owner({ hasLeft: () => false, onLost: ({ code }) => losses.push(code) });
    await engine.declare('lock', {}, owner);
    await engine.declare('expiring', { expiresMs: 200 }, owner);
    await cluster.sleep(1000);
    expect(engine.topology.queue('expiring')).toBeUndefined();
    await freeze(cluster, id, ms);
    await cluster.sleep(10_000);
    expect([losses, engine.topology.queue('lock') === undefined]).toEqual([isLost ? ['SESSION_EXPIRED'] : [], isLost]);
  }),
);

test.each([true, false])('a node that was cut off sends a change again only if its client still waits: %s', (waits) =>
  simulate(async (cluster, id, other) => {
    const { topology } = cluster.engine(id);
    await topology.add({ key: 'kept', value: 1 });
    cluster.isolate(id);
    await cluster.sleep(2500);
    const origin = { isAbandoned: false };
    const changes = [topology.remove('kept', {}, { origin }), topology.add({ key: 'next', value: 2 })];
    const settled = Promise.allSettled(changes);
    await cluster.sleep(1000);
    origin.isAbandoned = !waits;
    cluster.heal();
    expect((await settled).map(({ status, reason }) => reason?.code ?? status)).toEqual([
      waits ? 'fulfilled' : 'CHANGE_FAILED',
      'fulfilled',
    ]);
    expect([...cluster.engine(other).topology.entries()].map(({ key }) => key)).toEqual(
      waits ? ['next'] : ['kept', 'next'],
    );
  }),
);

test('the topology refuses the changes of a fenced connection, and a late removal spares a successor', () =>
  simulate(async (cluster, id) => {
    const { topology } = cluster.engine(id);
    const { queue } = await cluster.engine(id).declare('session');
    const entry = { key: 'subscription', value: 1, queue: queue.id };
    const [old, current] = [1, 2].map((connection) => ({ fence: [queue.id, connection] }));
    await topology.add({ ...entry, since: topology.version }, old);
    await topology.fence(current.fence);
    for (const late of [
      () => topology.remove(entry.key, {}, old),
      () => topology.add({ ...entry, key: 'other' }, old),
      () => topology.fence(old.fence),
    ])
      await expect(late()).rejects.toMatchObject({ code: 'SESSION_EXPIRED' });

    const pinned = { origin: { isAbandoned: false }, ifId: idOfEntry(topology.entry(entry.key)) };
    expect(await topology.remove(entry.key, {}, pinned)).toBe('removed');
    await topology.add({ ...entry, since: topology.version });
    expect(await topology.remove(entry.key, {}, pinned)).toBe('missing');
    await cluster.engine(id).delete(queue);
    expect([...topology.entries()]).toEqual([]);
  }));

test('a new consumer waits until a node that has returned has released its departed client', () =>
  simulate(async (cluster, id, other) => {
    const engine = cluster.engine(id);
    const { queue } = await engine.declare('jobs');
    const options = { client: ANONYMOUS_CLIENT, exclusive: true, onDelivery: () => {} };
    const owner = engine.owner({ hasLeft: () => true });
    const consumer = await engine.consume(queue, options);
    await freeze(cluster, id, 3000);
    await cluster.sleep(1500);
    const started = cluster.engine(other).consume(queue, options);
    await cluster.sleep(500);
    await consumer.cancel();
    await owner.close();
    await expect(started).resolves.toBeDefined();
  }));
