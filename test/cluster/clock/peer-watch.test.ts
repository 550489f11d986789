// Nodes watch only their neighbors. The reference is the same cluster with heartbeats between all pairs.
import { afterEach, expect, test, vi } from 'vitest';
import { Neighbors } from '../../../src/cluster/clock/neighbors.js';
import { Controller } from '../../../src/cluster/control/controller.js';
import { Producer, VarveError } from '../../../src/main.js';
import { queueMachines } from '../../../src/queue/main.js';
import { Connection } from '../../../src/rpc/connection.js';
import { SimStream } from '../../../torture/sim/sim-stream.js';
import { sized } from '../../size.js';
import { hostOf, leaderOf, onHosts, settle, votersOf } from '../large-cluster.js';

afterEach(() => void vi.restoreAllMocks());

const seesUp = (cluster, from: number, id: number) => cluster.sim(from).node?.cluster.view.nodes[id - 1].isUp;
const idsOf = (cluster): number[] => cluster.nodes.map(({ id }) => id);
const controllerOf = (cluster): number => leaderOf(cluster, '__controller').leader;
const isWhole = (cluster) => idsOf(cluster).every((a) => idsOf(cluster).every((b) => seesUp(cluster, a, b)));

/** The frames that the busiest node sends in an idle second, apart from the controller's voters. */
function idleFrames(size: number): Promise<number> {
  return onHosts(size, async (cluster) => {
    await settle(cluster);
    const senders = ['send', 'reply', 'requestWith'].map((method) => vi.spyOn(Connection.prototype, method));
    const [hosts, write, { flush }] = [new Map(), vi.spyOn(SimStream.prototype, 'write'), Connection.prototype];
    vi.spyOn(Connection.prototype, 'flush').mockImplementation(function () {
      write.mockClear();
      flush.call(this);
      if (write.mock.calls.length > 0) hosts.set(this, write.mock.contexts[0].process.machine.host);
    });
    await cluster.sleep(6000);
    const frames = senders.flatMap(({ mock }) => mock.contexts.map((connection) => hosts.get(connection)));
    vi.restoreAllMocks();
    const others = idsOf(cluster).filter((id) => !votersOf(cluster, '__controller').includes(id));
    return Math.max(...others.map((id) => frames.filter((host) => host === `n${id}`).length)) / 6;
  });
}

test("an idle node's messages do not grow with the cluster", async () => {
  const [few, many] = [await idleFrames(12), await idleFrames(sized(24, 96))];
  expect(few).toBeGreaterThan(20);
  expect(few).toBeLessThan(45);
  expect(many).toBeLessThan(1.25 * few);
});

test('the topics that brokers create as a cluster is founded divide it into sets of three', () =>
  onHosts(
    9,
    async (cluster) => {
      await settle(cluster);
      const partitions = cluster.sim(1).node.cluster.view.topics.flatMap(({ partitions }) => partitions);
      expect(partitions.length).toBeGreaterThan(12);
      expect(new Set(partitions.map(({ replicas }) => replicas.toSorted().join())).size).toBe(3);
    },
    { machines: queueMachines() },
  ));

test("a new cluster's first topics do not wait for a host whose nodes register late, and are spread when it comes", () => {
  const { submit } = Controller.prototype;
  vi.spyOn(Controller.prototype, 'submit').mockImplementation(function (command, ...rest) {
    const isLate = command.type === 'register-node' && command.node.rack === 'host0' && !isReleased;
    return isLate ? Promise.reject(new VarveError('TIMEOUT', 'lost')) : submit.call(this, command, ...rest);
  });
  let isReleased = false;
  const scenario = async (cluster) => {
    for (const id of [3, 6]) cluster.sim(id).kill();
    await cluster.admin().createTopic('first', { replicas: 3 });
    isReleased = true;
    for (const id of [3, 6]) cluster.sim(id).start();
    const hosts = () => new Set(votersOf(cluster, 'first')?.map(hostOf)).size;
    await cluster.until(hosts);
    expect(hosts()).toBe(2);
    await cluster.until(() => hosts() === 3);
  };
  return onHosts(6, scenario);
});

const freeze = (cluster, ids) => ids.map((id) => cluster.sim(id).machine.process.pause());
const cutPower = (cluster, ids) => ids.map((id) => cluster.sim(id).cutPower(() => 0, false));
const cut = (directions) => (cluster, ids) => {
  for (const other of idsOf(cluster).filter((id) => !ids.includes(id))) {
    for (const id of ids) {
      if (directions !== 'in') cluster.link(id, other).isCut = true;
      if (directions !== 'out') cluster.link(other, id).isCut = true;
    }
  }
};
const FAULTS = { 'a freeze': freeze, 'a power cut': cutPower, isolation: cut('both'), 'lost output': cut('out') };
const VICTIMS = {
  'a node': () => [9],
  "the controller's leader": (cluster) => [controllerOf(cluster)],
  "the controller's host": (cluster) => idsOf(cluster).filter((id) => hostOf(id) === hostOf(controllerOf(cluster))),
  'all replicas of a partition': () => [7, 8, 9],
};
const CASES = Object.keys(FAULTS).flatMap((fault) => Object.keys(VICTIMS).map((victim) => [fault, victim]));

test.each(CASES)('all nodes notice %s of %s as soon as with heartbeats between all pairs', async (fault, victim) => {
  const noticeMs = () =>
    onHosts(9, async (cluster) => {
      await settle(cluster);
      const ids = VICTIMS[victim](cluster);
      const others = idsOf(cluster).filter((id) => !ids.includes(id));
      cluster.events.length = 0;
      FAULTS[fault](cluster, ids);
      const isSeen = (a, b) => seesUp(cluster, a, b) || (fault === 'isolation' && seesUp(cluster, b, a));
      const ms = await cluster.time(() => cluster.until(() => !others.some((a) => ids.some((b) => isSeen(a, b)))));
      await cluster.sleep(2000);
      const lost = cluster.events.filter(({ event, node }) => event === 'peer-down' && others.includes(node));
      expect(lost.filter(({ details }) => !ids.includes(details.peer))).toEqual([]);
      return ms;
    });
  const ms = await noticeMs();
  vi.spyOn(Neighbors.prototype, 'of').mockReturnValue('close');
  // The two runs' last heartbeats are up to one interval apart.
  expect(ms).toBeLessThanOrEqual((await noticeMs()) + 100);
});

test('a path that fails between two neighbors costs no other connection', () =>
  onHosts(9, async (cluster) => {
    await settle(cluster);
    cluster.events.length = 0;
    cluster.link(8, 9).isCut = cluster.link(9, 8).isCut = true;
    await cluster.sleep(6000);
    const lost = cluster.events.filter(({ event }) => event === 'peer-down');
    expect(new Set(lost.map(({ node, details }) => `${node} ${details.peer}`))).toEqual(new Set(['8 9', '9 8']));
  }));

test('a request to a distant node fails within two election timeouts if only their path has failed, and may wait long if not', () =>
  onHosts(9, async (cluster) => {
    await settle(cluster);
    const [from, to] = [4, 9].map((id) => cluster.sim(id).node.channel('slow'));
    to.serve(() => cluster.sleep(5000).then(() => 'done'));
    expect(from.silentMs(9)).toBeLessThan(100);
    expect(await from.request(9, null)).toBe('done');
    cluster.link(4, 9).isCut = cluster.link(9, 4).isCut = true;
    const ms = await cluster.time(() => expect(from.request(9, null)).rejects.toThrow());
    expect(ms).toBeLessThanOrEqual(2100);
    expect(from.silentMs(9)).toBeGreaterThan(1900);
    cluster.heal();
    await cluster.until(() => isWhole(cluster));
  }));

test('a node that reboots before anybody has missed it is soon connected to all others', () =>
  onHosts(sized(15, 48), async (cluster) => {
    await settle(cluster);
    cutPower(cluster, [8]);
    cluster.sim(8).powerOn();
    cluster.sim(8).start();
    expect(await cluster.time(() => cluster.until(() => isWhole(cluster)))).toBeLessThan(2000);
  }));

test.each([
  ['a slow', { syncMinMs: 300, syncSpreadMs: 0, bytesPerMs: 1000, stall: 0, stallMs: 0 }, 7000],
  ['a hung', { syncMinMs: 1e6, syncSpreadMs: 0, bytesPerMs: 1000, stall: 0, stallMs: 0 }, 23_000],
])("the nodes on %s disk of the controller's host hand over their partitions", (_, disk, withinMs) =>
  onHosts(9, async (cluster) => {
    await settle(cluster);
    const producer = new Producer(...cluster.client());
    const ids = VICTIMS["the controller's host"](cluster);
    const leads = (id) => cluster.sim(id).node.replicas.some(({ isLeader }) => isLeader);
    for (const id of ids) cluster.sim(id).machine.disk = disk;
    const began = cluster.now;
    while (ids.some(leads)) {
      await Promise.all(idsOf(cluster).map((id) => producer.send({ topic: 'events', partition: id - 1, value: 'v' })));
      await cluster.sleep(100);
    }
    expect(cluster.now - began).toBeLessThan(withinMs);
  }),
);
