// The mover in whole clusters, on simulated time.
import { expect, test } from 'vitest';
import { Producer } from '../../../src/main.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const MIB = 2 ** 20;
const OPTIONS = { ...NO_QUEUES, topics: [], heartbeatMs: 200, electionMs: 1000 };

/** Runs a scenario on five nodes and the topic "t", whose partitions have these replicas and `mib` MiB each. */
function simulate(assignments: number[][], mib: number, scenario, options = {}) {
  const run = async (cluster: SimulatedCluster) => {
    const [admin, producer] = [cluster.admin(), new Producer(...cluster.client())];
    await admin.createTopic('t', { assignments });
    for (const partition of assignments.keys())
      for (let i = 0; i < 2 * mib; i++) await producer.send({ topic: 't', partition, value: Buffer.alloc(MIB / 2) });
    const leaderOf = (i = 0) =>
      cluster.nodes
        .flatMap(({ node }) => node?.replicas ?? [])
        .find(({ name, mayRead }) => mayRead && name === `t-${i}`);
    const idsOf =
      (role: string) =>
      (i = 0) =>
        leaderOf(i)
          ?.membership.configuration[role].map(({ id }) => id)
          .join();
    const [voters, learners] = ['voters', 'learners'].map(idsOf);
    const requested = async () => (await admin.describeHealing()).requested ?? [];
    const events = (name: string) => cluster.events.filter(({ event }) => event === name).map(({ details }) => details);
    /** Starts a command, and interrupts it once a copy runs. */
    const begin = async (command) => {
      const interrupt = new AbortController();
      await expect(command({ signal: interrupt.signal, onProgress: () => interrupt.abort('gone') })).rejects.toBe(
        'gone',
      );
    };
    const beginMove = (to: number[], i = 0) =>
      begin((rest) => admin.moveReplicas('t', i, to, { throttle: MIB, ...rest }));
    const leaveRoom = (id: number, bytes: number) => {
      const { fileSystem } = cluster.sim(id).machine;
      fileSystem.foreignBytes += fileSystem.freeSpace().freeBytes - 2 ** 31 - bytes;
    };
    await scenario({ cluster, admin, producer, voters, learners, requested, events, begin, beginMove, leaveRoom });
    expect(events('fatal')).toEqual([]);
  };
  return SimulatedCluster.run(1, run, { ...OPTIONS, ...options }, { size: 5, limitMs: 90_000 });
}

test('a repair stops before the switch when its receiver loses the link to another replica, and another node takes over', () =>
  simulate(
    [[1, 2, 3]],
    8,
    async ({ cluster, admin, voters, learners, events }) => {
      // The controller's leader must hear both ends of the link, or it stops healing.
      for (const topic of ['__controller', 't']) await admin.transferLeadership(topic, 0, 1);
      cluster.sim(3).kill();
      await cluster.until(() => learners());
      const receiver = Number(learners());
      cluster.link(receiver, 2).isRefusing = cluster.link(2, receiver).isRefusing = true;
      cluster.disconnect(receiver, 2);
      await cluster.until(() => ![undefined, '1,2,3'].includes(voters()));
      expect(voters()).toBe(`1,2,${receiver === 4 ? 5 : 4}`);
      expect(events('healing-abandoned')).toMatchObject([
        { message: expect.stringContaining('do not hear each other') },
      ]);
    },
    { healAfterMs: 4000, repairBytesPerSecond: MIB },
  ));

test('a drain copies four partitions at a time, and outlives its command and a crash of all nodes', () =>
  simulate(Array(6).fill([1, 2, 3]), 2, async ({ cluster, admin, voters, learners, requested, begin }) => {
    const all = [0, 1, 2, 3, 4, 5];
    await begin((rest) => admin.drainNode(3, { throttle: 4 * MIB, ...rest }));
    await cluster.sleep(300);
    expect([(await requested()).length, all.filter(learners).length]).toEqual([6, 4]);
    for (const node of cluster.nodes) node.kill();
    for (const node of cluster.nodes) node.start();
    await cluster.until(() => all.every((i) => /^1,2,[45]$/.test(voters(i))));
    await cluster.sleep(1000);
    expect(await requested()).toEqual([]);
  }));

test('a later request cancels a copy before it ends, and the command that waited is told', () =>
  simulate([[1, 2, 3]], 4, async ({ cluster, admin, voters, learners, events }) => {
    const first = admin.moveReplicas('t', 0, [1, 2, 4], { throttle: MIB }).catch(({ message }) => message);
    await cluster.sleep(500);
    expect(await cluster.time(() => admin.moveReplicas('t', 0, [1, 2, 3]))).toBeLessThan(1500);
    expect([await first, voters(), learners()]).toEqual([expect.stringContaining('replaced by another'), '1,2,3', '']);
    expect(events('reassignment-delayed')).toEqual([]);
  }));

test('a copy is withdrawn when its room goes, lets smaller ones pass, and resumes when there is room again', () =>
  simulate([[1, 2, 3]], 5, async ({ cluster, admin, producer, voters, learners, requested, beginMove, leaveRoom }) => {
    await beginMove([1, 2, 4]);
    leaveRoom(4, 0);
    await cluster.sleep(2500);
    expect([voters(), learners()]).toEqual(['1,2,3', '']);
    expect(await requested()).toMatchObject([
      { reason: 'operator', obstacle: expect.stringContaining('has room for') },
    ]);
    leaveRoom(4, 3 * MIB);
    await admin.createTopic('small', { assignments: [[1, 2]] });
    await producer.send({ topic: 'small', value: Buffer.alloc(100_000) });
    await admin.moveReplicas('small', 0, [1, 4]);
    leaveRoom(4, 2 ** 30);
    await cluster.until(() => voters() === '1,2,4');
  }));

test('a move waits while its voters would have no majority, and the partition stays writable', () =>
  simulate([[1, 2, 3]], 3, async ({ cluster, producer, voters, beginMove }) => {
    await beginMove([3, 4]);
    cluster.sim(3).kill();
    await cluster.sleep(6000);
    expect(voters()).toBe('1,2,3');
    await producer.send({ topic: 't', value: 'still writable' });
    cluster.sim(3).start();
    await cluster.until(() => voters() === '3,4');
  }));

test('a move by hand needs no controller', () =>
  simulate([[1, 2]], 0, async ({ cluster, admin, voters }) => {
    await admin.moveReplicas('t', 0, [2, 1]);
    for (const id of [3, 4, 5]) cluster.sim(id).kill();
    await admin.moveReplicas('t', 0, [1]);
    expect(voters()).toBe('1');
  }));

const HEALING = { healAfterMs: 2000, repairBytesPerSecond: MIB };

test('a repair goes ahead of a move that would keep the lost replica', () => {
  const scenario = async ({ cluster, voters, events, beginMove }) => {
    await beginMove([1, 2, 4]);
    cluster.sim(2).kill();
    await cluster.until(() => events('healing-finished').length > 0);
    expect(voters()).toMatch(/^1,[45],3$/);
    expect(events('reassignment-dropped')).toMatchObject([{ message: 'node 2 is gone' }]);
  };
  return simulate([[1, 2, 3]], 9, scenario, HEALING);
});

test("a repair yields to an operator's move that replaces the lost replica", () => {
  const scenario = async ({ cluster, admin, voters, learners, events }) => {
    cluster.sim(3).kill();
    await cluster.until(learners);
    const other = learners() === '4' ? 5 : 4;
    await admin.moveReplicas('t', 0, [1, 2, other], { throttle: MIB });
    expect([voters(), events('healing-finished')]).toEqual([`1,2,${other}`, []]);
    expect(events('healing-abandoned')).toMatchObject([{ message: 'another move has taken over' }]);
  };
  return simulate([[1, 2, 3]], 4, scenario, HEALING);
});
