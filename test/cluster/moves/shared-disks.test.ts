// Hosts whose nodes share a disk, on simulated time. The referee fails a run that acknowledges or discards a record on too few disks.
import { expect, onTestFinished, test, vi } from 'vitest';
import { Moves } from '../../../src/controller/moves.js';
import { Producer } from '../../../src/main.js';
import { INTERNAL, leaderOf, votersOf } from '../large-cluster.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const AFTER_MS = 6000;
const hostOf = (id) => `host${((id - 1) % 3) + 1}`;

/** Three hosts with the nodes 1 and 4, 2 and 5, 3 and 6, and a topic "t" of 400 KB on these nodes. */
function simulate(replicas, scenario, options = {}) {
  const run = async (cluster: SimulatedCluster) => {
    const [admin, producer] = [cluster.admin(), new Producer(...cluster.client())];
    await admin.createTopic('t', { assignments: [replicas] });
    await producer.send({ topic: 't', value: Buffer.alloc(400_000) });
    const leaveRoom = (ids, bytes) => {
      for (const { fileSystem } of ids.map((id) => cluster.sim(id).machine))
        fileSystem.foreignBytes += fileSystem.freeSpace().freeBytes - 2 ** 31 - bytes;
    };
    const messages = (id) => cluster.sim(id).node.figures().checked;
    const holds = (id) => cluster.sim(id).node.replicas.some(({ log }) => log.topic === 't' && log.sizeBytes > 400_000);
    await scenario({ cluster, admin, producer, leaveRoom, messages, holds });
  };
  const optionsOf = (id) => ({
    ...NO_QUEUES,
    topics: [],
    heartbeatMs: 200,
    electionMs: 1000,
    rack: hostOf(id),
    ...options,
  });
  return SimulatedCluster.run(1, run, optionsOf, { size: 6, siteOf: (id) => ({ host: hostOf(id), disk: 'a' }) });
}

test("self-healing does not copy a pair to its survivor's disk, and the partner's copy stays", () =>
  simulate(
    [1, 2],
    async ({ cluster, admin, producer, leaveRoom, holds }) => {
      leaveRoom([3, 6], 100_000);
      for (const id of [2, 5]) cluster.sim(id).kill();
      await cluster.sleep(4 * AFTER_MS);
      expect((await admin.describeHealing()).obstacles).toContainEqual(expect.stringMatching(/t-0 .*node 2 is gone/));
      expect(cluster.events.filter(({ event }) => event === 'survivor-continued')).toEqual([]);
      for (const id of [2, 5]) cluster.sim(id).start();
      await producer.send({ topic: 't', value: 'more' });
      await cluster.sleep(AFTER_MS);
      expect([1, 2, 4].map(holds)).toEqual([true, true, false]);
    },
    { healAfterMs: AFTER_MS },
  ));

test("an operator's recovery waits for another disk, says so, and goes on when a host returns", () =>
  simulate([1, 2], async ({ cluster, admin, producer, leaveRoom, messages }) => {
    leaveRoom([3, 6], 100_000);
    for (const id of [2, 5]) cluster.sim(id).kill();
    await cluster.sleep(5000);
    void admin.recoverPartitions({ topic: 't', allow: 'no-loss', without: [2] }).catch(() => {});
    await cluster.until(() => /recovery of t-0 waits/.test(JSON.stringify(messages(1))));
    await cluster.sleep(10_000);
    expect(leaderOf(cluster, 't')).toBeUndefined();
    cluster.sim(5).start();
    await producer.send({ topic: 't', value: 'more' });
    expect(votersOf(cluster, 't')).toEqual([1, 5]);
  }));

test('a former replica is kept while the new ones are on fewer disks, if no operator is known to have chosen that', () =>
  simulate([1, 2], async ({ cluster, admin, holds }) => {
    // A move that was stored at feature level 9 has no record of who chose it.
    const choose = vi.spyOn(Moves.prototype, 'choose').mockReturnValue();
    onTestFinished(() => choose.mockRestore());
    cluster.referee.expectDisks('t', 1);
    await admin.moveReplicas('t', 0, [1, 4]);
    await cluster.sleep(20_000);
    expect(holds(2)).toBe(true);
    expect(JSON.stringify(cluster.sim(2).node.figures())).toContain('on fewer disks than before');
    await admin.moveReplicas('t', 0, [1, 3]);
    await cluster.until(() => !holds(2));
  }));

test('replicas that an operator has put on one disk stay there, and the former one is emptied', () =>
  simulate(
    [1, 2],
    async ({ cluster, admin, holds }) => {
      cluster.referee.expectDisks('t', 1);
      await admin.moveReplicas('t', 0, [1, 4]);
      await admin.createTopic('assigned', { assignments: [[1, 4, 2]] });
      await cluster.sleep(4 * AFTER_MS);
      expect([votersOf(cluster, 't'), votersOf(cluster, 'assigned'), holds(2)]).toEqual([[1, 4], [1, 4, 2], false]);
    },
    { healAfterMs: AFTER_MS },
  ));

/** Nodes on machines of their own, in these racks. */
const inRacks = (racks, scenario, size = racks.length) =>
  SimulatedCluster.run(
    1,
    scenario,
    (id) => ({ ...NO_QUEUES, topics: [], heartbeatMs: 200, electionMs: 1000, rack: racks[id - 1] }),
    { size },
  );

test("an operator's recovery goes on without the lost rack, on two disks", () =>
  inRacks('aaab', async (cluster) => {
    const admin = cluster.admin();
    await admin.createTopic('t', { assignments: [[1, 4]] });
    await new Producer(...cluster.client()).send({ topic: 't', value: 'v' });
    cluster.sim(4).kill();
    await cluster.sleep(5000);
    await admin.recoverPartitions({ topic: 't', allow: 'no-loss', without: [4] });
    await cluster.until(() => votersOf(cluster, 't'));
    expect(votersOf(cluster, 't')).toEqual([1, expect.toBeOneOf([2, 3])]);
  }));

test('a recovery in two racks that had one receiver at first regains its third replica', () =>
  inRacks('aabbb', async (cluster) => {
    const admin = cluster.admin();
    await admin.createTopic('t', { assignments: [[1, 2, 3]] });
    await new Producer(...cluster.client()).send({ topic: 't', value: Buffer.alloc(400_000) });
    await cluster.sleep(2000);
    const { fileSystem } = cluster.sim(5).machine;
    fileSystem.foreignBytes = fileSystem.freeSpace().freeBytes - 2 ** 31;
    for (const id of [2, 3]) cluster.sim(id).kill();
    await cluster.sleep(5000);
    await admin.recoverPartitions({ topic: 't', allow: 'longest-log', without: [2, 3] });
    await cluster.until(() => votersOf(cluster, 't'));
    expect(votersOf(cluster, 't')).toEqual([1, 4]);
    fileSystem.foreignBytes = 0;
    await cluster.until(() => votersOf(cluster, 't')?.length === 3);
  }));

test('the internal logs of two racks grow from two voters to three', () =>
  inRacks(
    'aba',
    async (cluster) => {
      await cluster.grow(cluster.admin());
      await cluster.until(() => INTERNAL.every((log) => votersOf(cluster, log)?.length === 3));
      await cluster.until(() => cluster.sim(3).node.status().health.reasons.length === 0);
    },
    2,
  ));
