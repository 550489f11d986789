// Self-healing in whole clusters, on simulated time.
import { expect, test } from 'vitest';
import { MINIMUM_LEVEL } from '../../../src/conventions/features.js';
import { type Admin, Consumer, Producer } from '../../../src/main.js';
import { sized } from '../../size.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const AFTER_MS = 8000;
const HEALING = { ...NO_QUEUES, topics: [], healAfterMs: AFTER_MS, heartbeatMs: 200, electionMs: 1000 };

function simulate(size, scenario, overrides = () => ({}), seed = 1) {
  const run = async (cluster: SimulatedCluster) => {
    const admin = cluster.admin();
    await admin.createTopic('orders', { partitions: 4, replicas: 3 });
    await scenario(cluster, admin);
    expect(eventsOf(cluster, 'fatal')).toEqual([]);
  };
  return SimulatedCluster.run(seed, run, (id) => ({ ...HEALING, ...overrides(id) }), { size });
}

const eventsOf = (cluster, name) => cluster.events.filter(({ event }) => event === name).map(({ details }) => details);
const reasonsOf = (cluster) => [...new Set(eventsOf(cluster, 'healing-started').map(({ reason }) => reason))];
const running = (cluster) => cluster.nodes.flatMap(({ node }) => node ?? []);
const leaders = (cluster) => running(cluster).flatMap(({ replicas }) => replicas.filter(({ mayRead }) => mayRead));
const controllerOf = (cluster) => leaders(cluster).find(({ log }) => log.topic === '__controller')?.host.self.id;
const warningsOf = (cluster, id) => cluster.sim(id).node.figures().checked.warnings.join('\n');
const heldBy = (cluster, id) =>
  leaders(cluster).filter(
    ({ log, membership }) => log.topic === 'orders' && membership.configuration.voters.some((voter) => voter.id === id),
  );

/** Waits until all six logs have three replicas in sync, and every voter that can be replaced is on the present disk of a running node. */
function replicated(cluster) {
  const isWhole = ({ log, inSyncReplicas, membership: { committed, configuration } }) =>
    committed &&
    configuration.outgoing.length === 0 &&
    (log.topic === '__controller' || configuration.learners.length === 0) &&
    inSyncReplicas.length >= 3 &&
    configuration.voters.every(({ id, directory }) => {
      if (!cluster.sim(id).isRunning && configuration.voters.length === cluster.nodes.length) return true;
      return cluster.sim(id).node && cluster.sim(id).directory === directory && inSyncReplicas.includes(id);
    });
  return cluster.until(() => leaders(cluster).filter(isWhole).length === 6);
}

/** Writes a record every 100 ms. The returned function stops that, and checks that every acknowledged record can be read. */
function load(cluster) {
  const producer = new Producer(...cluster.client());
  const acknowledged = [[], [], [], []];
  let isOn = true;
  const writing = (async () => {
    for (let i = 0; isOn; i++, await cluster.sleep(100)) {
      await producer.send({ topic: 'orders', partition: i % 4, value: `${i}` });
      acknowledged[i % 4].push(`${i}`);
    }
  })();
  return async () => {
    isOn = false;
    await writing;
    for (const [partition, values] of acknowledged.entries()) {
      const consumer = new Consumer(...cluster.client({ topic: 'orders', partition, from: 'earliest' }));
      const read = [];
      while (read.length < values.length) read.push(...(await consumer.poll()).map(({ value }) => `${value}`));
      expect(read).toEqual(values);
      expect(values.length).toBeGreaterThan(0);
      await consumer.close();
    }
  };
}

async function wipe(cluster, id) {
  cluster.sim(id).loseDisk();
  cluster.sim(id).start();
  await cluster.until(() => cluster.sim(id).node);
}

test.each(Array.from({ length: sized(2, 20) }, (_, i) => [i % 2 === 0 ? 3 : 5, i + 1]))(
  'every disk of %i nodes is lost in turn, and no acknowledged record is (seed %i)',
  (size, seed) => {
    const scenario = async (cluster) => {
      const verify = load(cluster);
      for (const { id } of cluster.nodes) {
        await cluster.sleep(500);
        await wipe(cluster, id);
        await replicated(cluster);
      }
      await verify();
      expect(reasonsOf(cluster)).toEqual(['empty-disk']);
    };
    return simulate(size, scenario, () => ({ healAfterMs: 3000 }), seed);
  },
);

test("two nodes of five that lose their disks together are both refilled, in a few changes of the controller's log", () => {
  const scenario = async (cluster, admin) => {
    await admin.deleteTopic('orders');
    for (const id of [4, 5]) await wipe(cluster, id);
    const changes = () => new Set(eventsOf(cluster, 'membership').map(({ offset }) => offset)).size;
    await cluster.until(() => eventsOf(cluster, 'healing-finished').length === 4 || changes() > 30);
    expect(changes()).toBeLessThan(30);
  };
  return simulate(5, scenario, () => ({ healAfterMs: 2000 }));
});

test('an emptied node advises "node replace" only while self-healing will not refill it', () =>
  simulate(3, async (cluster, admin) => {
    const advice = () =>
      cluster
        .sim(3)
        .node.status()
        .health.reasons.filter((text) => text.includes('earlier disk'));
    await wipe(cluster, 3);
    await cluster.sleep(4000);
    expect(advice()).toEqual([expect.stringMatching(/: self-healing replaces them/)]);
    await admin.pauseHealing();
    await cluster.sleep(4000);
    expect(advice()).toEqual([expect.stringMatching(/: run "varve node replace 3"$/)]);
  }));

test('a rolling restart, a flapping link and the short outage of a rack move no replica', () => {
  const scenario = async (cluster) => {
    for (const sim of cluster.nodes) {
      await sim.stop();
      await cluster.sleep(2000);
      sim.start();
      await replicated(cluster);
    }
    const flapping = cluster.nodes.find(({ id }) => id !== controllerOf(cluster)).id;
    for (let i = 0; i < 3; i++) {
      cluster.isolate(flapping);
      await cluster.sleep(AFTER_MS / 2);
      cluster.heal();
      await replicated(cluster);
    }
    for (const id of [1, 2]) cluster.sim(id).kill();
    await cluster.sleep(AFTER_MS * 0.7);
    for (const id of [1, 2]) cluster.sim(id).start();
    await replicated(cluster);
    await cluster.sleep(AFTER_MS);
    expect(eventsOf(cluster, 'healing-started')).toEqual([]);
  };
  // Nodes 3 to 6 are racks of their own, so the rack rules would allow every move.
  return simulate(6, scenario, (id) => ({ rack: id <= 2 ? 'a' : '' }));
});

test('the replicas of a dead controller move to the others, and it gets a share again when it returns', () =>
  simulate(4, async (cluster) => {
    const verify = load(cluster);
    const dead = controllerOf(cluster);
    cluster.sim(dead).kill();
    expect(await cluster.time(() => replicated(cluster))).toBeGreaterThan(AFTER_MS);
    expect(reasonsOf(cluster)).toEqual(['node-gone']);
    cluster.sim(dead).start();
    await cluster.until(() => heldBy(cluster, dead).length >= 3);
    await replicated(cluster);
    await verify();
  }));

test('an added node gets its share, and stays empty after a drain', () =>
  simulate(3, async (cluster, admin) => {
    await cluster.grow(admin);
    await cluster.until(() => heldBy(cluster, 4).length === 3);
    expect(reasonsOf(cluster)).toEqual(['new-node']);
    await admin.drainNode(4);
    await cluster.sleep(AFTER_MS);
    expect(heldBy(cluster, 4)).toEqual([]);
  }));

test.each([
  ['spreads crowded partitions onto an empty node', false, 4],
  ['leaves a drained node empty, although partitions are crowded', true, 0],
])('healing %s', (_, isDrained, held) => {
  const racks = ['', 'a', 'b', 'c', 'd'];
  const scenario = async (cluster: SimulatedCluster) => {
    const admin = cluster.admin();
    await cluster.grow(admin);
    await cluster.until(() => running(cluster)[0].cluster.view.nodes.length === 4);
    await cluster.sleep(2 * AFTER_MS);
    // Node 4 is not new any more, and gets none of these partitions.
    cluster.sim(4).kill();
    await cluster.sleep(1000);
    await admin.createTopic('orders', { partitions: 4, replicas: 3 });
    cluster.sim(4).start();
    if (isDrained) await admin.drainNode(4);
    cluster.sim(2).kill();
    cluster.sim(2).changedOptions = { rack: 'a' };
    cluster.sim(2).start();
    await cluster.sleep(5 * AFTER_MS);
    expect(heldBy(cluster, 4).length).toBe(held);
    expect(/node 4 counts as drained/.test(warningsOf(cluster, 1))).toBe(isDrained);
  };
  return SimulatedCluster.run(1, scenario, (id) => ({ ...HEALING, rack: racks[id] }));
});

test('a filling disk gives replicas away, and only to disks with room', () =>
  simulate(5, async (cluster) => {
    const verify = load(cluster);
    for (const id of [1, 2]) cluster.sim(id).machine.fileSystem.foreignBytes = (id === 1 ? 0.9 : 0.82) * 2 ** 40;
    await cluster.until(() => eventsOf(cluster, 'moved-away').length > 0);
    await cluster.sleep(AFTER_MS);
    await replicated(cluster);
    await verify();
    const moves = eventsOf(cluster, 'healing-started');
    expect(moves.filter(({ from, to, reason }) => from !== 1 || to === 2 || reason !== 'disk-filling')).toEqual([]);
    expect(heldBy(cluster, 1)).toEqual([]);
  }));

test('a filling disk gives away no more until the space of its last move can have been freed', () =>
  simulate(5, async (cluster) => {
    const producer = new Producer(...cluster.client());
    for (const partition of [0, 1, 2, 3])
      await producer.send({ topic: 'orders', partition, value: Buffer.alloc(500_000) });
    const { fileSystem } = cluster.sim(1).machine;
    // The disk lacks less than one replica, however much is deleted.
    fileSystem.freeSpace = () => ({ freeBytes: 0.15 * 2 ** 40 - 1000, totalBytes: 2 ** 40, blockBytes: 4096 });
    await cluster.until(() => eventsOf(cluster, 'healing-finished').length === 1);
    expect(
      await cluster.time(() => cluster.until(() => eventsOf(cluster, 'healing-started').length > 1)),
    ).toBeGreaterThan(25_000);
  }));

test('a pause outlasts the controller, shows its plan, and is a warning on every node', () =>
  simulate(3, async (cluster, admin: Admin) => {
    await admin.pauseHealing();
    const wiped = controllerOf(cluster);
    await wipe(cluster, wiped);
    await cluster.until(() => cluster.nodes.every(({ id }) => /self-healing is paused/.test(warningsOf(cluster, id))));
    const { planned, ...rest } = await admin.describeHealing();
    expect(rest).toEqual({ afterMs: AFTER_MS, isPaused: true, running: [], obstacles: [] });
    expect(planned).toHaveLength(6);
    expect(planned[0]).toMatchObject({ topic: '__controller', from: wiped, to: wiped, reason: 'empty-disk' });
    expect(eventsOf(cluster, 'healing-started')).toEqual([]);
    await admin.resumeHealing();
    await replicated(cluster);
    await cluster.until(() => !/self-healing/.test(warningsOf(cluster, wiped)));
  }));

test('a partition that is created just after two nodes have lost their link is not placed on both', () =>
  simulate(5, async (cluster, admin) => {
    const cut = [1, 2, 3, 4, 5].filter((id) => id !== controllerOf(cluster)).slice(0, 2);
    for (const [a, b] of [cut, cut.toReversed()]) cluster.link(a, b).isRefusing = true;
    cluster.disconnect(...cut);
    await cluster.sleep(5);
    await admin.createTopic('late', { partitions: 10, replicas: 3 });
    const { partitions } = cluster.sim(controllerOf(cluster)).node.cluster.view.topic('late');
    expect(partitions.filter(({ replicas }) => cut.every((id) => replicas.includes(id)))).toEqual([]);
  }));

test('nothing moves without the setting', () => {
  const scenario = async (cluster, admin) => {
    await wipe(cluster, 3);
    await cluster.sleep(2 * AFTER_MS);
    expect(await admin.describeHealing()).toMatchObject({ afterMs: 0, running: [], planned: { length: 6 } });
  };
  return simulate(3, scenario, () => ({ healAfterMs: undefined }));
});

test('nothing moves while two of five nodes are missing, and the wait starts anew when one returns', () =>
  simulate(5, async (cluster) => {
    const [first, second] = cluster.nodes.filter(({ id }) => id !== controllerOf(cluster));
    for (const sim of [first, second]) sim.kill();
    await cluster.sleep(2 * AFTER_MS);
    expect(warningsOf(cluster, controllerOf(cluster))).toMatch(/self-healing has stopped, because nodes \d, \d of 5/);
    first.start();
    await cluster.sleep(AFTER_MS / 2);
    expect(eventsOf(cluster, 'healing-started')).toEqual([]);
    await replicated(cluster);
  }));

test('a second process with the id of a node stops healing, so it does not get the replicas when that node restarts', () =>
  simulate(
    3,
    async (cluster, admin) => {
      const twin = cluster.twinOf(3);
      twin.start();
      await cluster.until(() => /two processes claim node id 3/.test(warningsOf(cluster, 1)));
      await cluster.sleep(4 * AFTER_MS);
      await cluster.sim(3).stop();
      // A refused process dials rarely. Once it has registered, it has run long enough to be refilled within a few rounds.
      while ((await admin.describeCluster()).nodes[2].directory !== twin.directory) await cluster.sleep(500);
      await cluster.sleep(AFTER_MS);
      expect(eventsOf(cluster, 'healing-started')).toEqual([]);
      // Only the halt has kept the replicas back: once it ends, they move.
      await cluster.until(() => reasonsOf(cluster).includes('empty-disk'));
    },
    () => ({ healAfterMs: 4 * AFTER_MS }),
  ));

test('two full disks of five are both relieved, and neither node counts as missing', () =>
  simulate(5, async (cluster, admin) => {
    const [a, b, c, d] = [1, 2, 3, 4, 5].filter((id) => id !== controllerOf(cluster));
    await admin.deleteTopic('orders');
    await admin.createTopic('orders', { assignments: [a, b].map((id) => [c, d, id]) });
    await admin.pauseHealing();
    const producer = new Producer(...cluster.client());
    for (let i = 0; i < 25; i++, await cluster.sleep(300)) {
      for (const partition of [0, 1]) await producer.send({ topic: 'orders', partition, value: Buffer.alloc(100_000) });
      for (const { fileSystem } of [a, b].map((id) => cluster.sim(id).machine))
        fileSystem.foreignBytes += fileSystem.freeSpace().freeBytes;
    }
    expect([a, b].map((id) => cluster.sim(id).node.status().store.full)).toEqual([true, true]);
    expect(await admin.describeHealing()).toMatchObject({ obstacles: [], planned: { length: 2 } });
    await admin.resumeHealing();
    await cluster.until(() => eventsOf(cluster, 'healing-finished').length === 2);
    expect([...heldBy(cluster, a), ...heldBy(cluster, b)]).toEqual([]);
  }));

test('a node that only the controller cannot hear is not gone', () =>
  simulate(4, async (cluster, admin) => {
    const controller = controllerOf(cluster);
    const cut = (controller % 4) + 1;
    cluster.link(controller, cut).isCut = cluster.link(cut, controller).isCut = true;
    await cluster.sleep(2.5 * AFTER_MS);
    expect(controllerOf(cluster)).toBe(controller);
    expect([eventsOf(cluster, 'healing-started'), (await admin.describeHealing()).planned]).toEqual([[], []]);
  }));

test('an added node gets no replica while it keeps crashing', () =>
  simulate(3, async (cluster, admin) => {
    await cluster.grow(admin);
    for (let i = 0; i < 3; i++) {
      await cluster.sleep(AFTER_MS / 2);
      cluster.sim(4).kill();
      cluster.sim(4).start();
    }
    expect(eventsOf(cluster, 'healing-started')).toEqual([]);
    await cluster.until(() => heldBy(cluster, 4).length === 3);
  }));

test('an added node gets no replica while it answers but cannot serve', () =>
  simulate(3, async (cluster, admin) => {
    await admin.pauseHealing();
    await cluster.grow(admin);
    await cluster.sleep(AFTER_MS);
    expect((await admin.describeHealing()).planned).toHaveLength(3);
    await cluster.sim(4).stop();
    cluster.sim(4).featureLevel = MINIMUM_LEVEL;
    cluster.sim(4).start();
    await cluster.sleep(1.5 * AFTER_MS);
    expect((await admin.describeHealing()).planned).toEqual([]);
  }));

test("an added node's share leaves out the replicas that were assigned by hand", () =>
  simulate(3, async (cluster, admin) => {
    await admin.createTopic('chosen', { assignments: Array(6).fill([1, 2, 3]) });
    await cluster.grow(admin);
    await cluster.until(() => eventsOf(cluster, 'healing-finished').length >= 4);
    expect(eventsOf(cluster, 'healing-started').filter(({ partition }) => !partition.startsWith('orders'))).toEqual([]);
  }));

test('a copy is throttled, and moves to another node if its target dies', () => {
  const scenario = async (cluster, admin: Admin) => {
    const producer = new Producer(...cluster.client());
    for (let i = 0; i < 12; i++) await producer.send({ topic: 'orders', partition: 0, value: Buffer.alloc(500_000) });
    const leader = () => leaders(cluster).find(({ name }) => name === 'orders-0');
    const full = leader().membership.configuration.voters.find(({ id }) => id !== leader().host.self.id).id;
    cluster.sim(full).machine.fileSystem.foreignBytes = 0.9 * 2 ** 40;
    await cluster.until(() => leader().membership.configuration.learners.length > 0);
    const [{ id: target }] = leader().membership.configuration.learners;
    await cluster.sleep(1500);
    expect((await admin.describeHealing()).running).toMatchObject([{ topic: 'orders', partition: 0, to: target }]);
    cluster.sim(target).kill();
    await cluster.until(() => eventsOf(cluster, 'healing-finished').some(({ partition }) => partition === 'orders-0'));
    expect(eventsOf(cluster, 'healing-abandoned')).toMatchObject([{ partition: 'orders-0', to: target }]);
    await replicated(cluster);
  };
  return simulate(5, scenario, () => ({ repairBytesPerSecond: 2 ** 20 }));
});
