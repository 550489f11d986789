import { expect, test } from 'vitest';
import { ClusterClock } from '../../../src/cluster/clock/cluster-clock.js';
import { BatchBuilder } from '../../../src/main.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const HOUR = 3_600_000;
const MINUTES_30 = HOUR / 2;
const OPTIONS = {
  heartbeatMs: 500,
  electionMs: 2500,
  queueShards: 1,
  topics: [{ name: 'events', partitions: 1, retentionMs: MINUTES_30 }],
};

/** Sets up expiries and delays that are due in half an hour. @returns a function that tells which are still pending */
async function timers(cluster: SimulatedCluster) {
  const engine = cluster.engine(1);
  const { queue } = await engine.declare('timers');
  await engine.declare('unused', { expiresMs: MINUTES_30 });
  await engine.publish([queue], { body: Buffer.from('expires'), ttlMs: MINUTES_30 });
  await engine.publish([queue], { body: Buffer.from('delayed'), delayMs: MINUTES_30 });
  const { node } = cluster.sim(1);
  await cluster.until(() => node.replica('events', 0).highWatermark > 0);
  const batch = new BatchBuilder();
  batch.append(node.environment.now(), null, Buffer.from('kept'));
  await node.partition('events', 0, { forward: true }).append(batch.finish());
  return async (id: number) => {
    // A command fires the timers that are due.
    await cluster.engine(id).touch(queue);
    await cluster.sleep(100);
    const messages = [];
    for await (const { message } of cluster.engine(id).browse(queue)) messages.push(`${message.body}`);
    const { offset } = await cluster.sim(id).node.partition('events', 0, { forward: true }).offsetFor('start');
    return { messages, hasQueue: cluster.engine(id).topology.queue('unused') !== undefined, hasRecord: offset === 0 };
  };
}
const WAITING = { messages: ['expires'], hasQueue: true, hasRecord: true };

async function leadAll(cluster: SimulatedCluster, id: number) {
  const { cluster: ofNode } = cluster.sim(id).node;
  for (const { name, partitions } of ofNode.view.topics) {
    for (const index of partitions.keys()) await ofNode.transferLeadership(name, index, id);
  }
}

const clockEvents = (cluster: SimulatedCluster) =>
  cluster.events.filter(({ event }) => event.startsWith('clock-')).map(({ node, event }) => `${node} ${event}`);

async function skewOf(cluster: SimulatedCluster, id: number) {
  const metrics = await cluster.sim(id).node.addedMetrics();
  return Math.round(metrics.find(({ name }) => name === 'varve_clock_skew_seconds').samples[0][0]);
}

test.each([HOUR, -HOUR])("a jump of the leader's clock by %i ms expires nothing, and is reported", (jumpMs) =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      await leadAll(cluster, 1);
      cluster.sim(1).machine.wallOffsetMs = Math.min(jumpMs, 0);
      const state = await timers(cluster);
      cluster.sim(1).machine.wallOffsetMs = jumpMs;
      await cluster.sleep(12_000);
      expect(await state(1)).toEqual(WAITING);
      expect(await skewOf(cluster, 1)).toBe(jumpMs / 1000);
      expect(Math.round(cluster.sim(1).node.status().clockSkewMs / 1000)).toBe(jumpMs / 1000);
      expect(Math.abs(await skewOf(cluster, 2))).toBe(0);

      cluster.sim(1).machine.wallOffsetMs = 0;
      await cluster.sleep(12_000);
      expect(await state(1)).toEqual(WAITING);
      expect(clockEvents(cluster)).toEqual(['1 clock-skewed', '1 clock-in-sync']);
    },
    OPTIONS,
  ),
);

test('a node that starts an hour ahead while one peer is down adopts the time of the other peer', () =>
  SimulatedCluster.run(
    2,
    async (cluster) => {
      const state = await timers(cluster);
      cluster.sim(3).kill();
      cluster.sim(1).kill();
      cluster.sim(1).machine.wallOffsetMs = HOUR;
      cluster.sim(1).start();
      await cluster.until(() => cluster.engine(1));
      await leadAll(cluster, 1);
      await cluster.sleep(12_000);
      expect(await state(1)).toEqual(WAITING);
    },
    OPTIONS,
  ));

test('a node that was frozen ignores stale clock samples', () =>
  SimulatedCluster.run(
    3,
    async (cluster) => {
      for (let i = 0; i < 5; i++) {
        await cluster.sleep(200);
        cluster.sim(1).machine.process.pause();
        await cluster.sleep(4000);
        cluster.sim(1).machine.process.resume();
      }
      await cluster.sleep(3000);
      expect(clockEvents(cluster)).toEqual([]);
    },
    { ...NO_QUEUES, heartbeatMs: 200, topics: [] },
  ));

test('timers follow a majority of the node clocks at once, while retention waits', () =>
  SimulatedCluster.run(
    4,
    async (cluster) => {
      await leadAll(cluster, 1);
      const state = await timers(cluster);
      for (const id of [2, 3]) cluster.sim(id).machine.wallOffsetMs = HOUR;
      await cluster.sleep(22_000);
      expect(await state(1)).toEqual({ messages: ['delayed'], hasQueue: false, hasRecord: true });
      expect(await skewOf(cluster, 1)).toBe(-3600);
      expect(clockEvents(cluster)).toContain('1 clock-stepped');
    },
    OPTIONS,
  ));

test("a restarted node's time is not agreed until it has heard a majority", () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      for (const node of cluster.nodes) node.kill();
      cluster.sim(1).start();
      await cluster.sleep(5000);
      const { environment } = cluster.sim(1).node;
      expect(environment.isTimeAgreed()).toBe(false);
      cluster.sim(2).start();
      await cluster.until(environment.isTimeAgreed);
    },
    { ...NO_QUEUES, heartbeatMs: 200, topics: [] },
  ));

test.each([
  [0, []],
  [10_000, ['clock-skewed']],
  [-10_000, ['clock-skewed']],
])('a starting node that is %i ms ahead, and reads the first reply 3 s late, reports %j', async (aheadMs, expected) => {
  let [monotonic, delayMs, refresh] = [0, 3000, () => {}];
  const trueTime = () => HOUR + monotonic;
  const every = (_ms, callback) => (refresh = callback);
  const events = [];
  const machine = { now: () => trueTime() + aheadMs, monotonic: () => monotonic, every };
  const clock = new ClusterClock(machine, ({ event }) => events.push(event));
  const ask = async () => {
    const reply = [trueTime(), trueTime()];
    await null;
    monotonic += delayMs;
    return reply;
  };
  const peer = (id: number) => [id, { id, isUp: () => id === 2, ask }];
  clock.start(new Map([peer(2), peer(3)]));
  await new Promise(setImmediate);
  expect(clock.environment.now()).toBeLessThanOrEqual(trueTime());
  delayMs = 0;
  refresh();
  await new Promise(setImmediate);
  expect(events).toEqual(expected);
  if (aheadMs === 0) expect(clock.environment.now()).toBe(trueTime());
});

test('a node asks one of its 23 peers a second, and all of them once one has jumped', async () => {
  let [monotonic, asked, refresh] = [0, 0, () => {}];
  const events = [];
  let aheadMs = (_id: number) => 0;
  const every = (_ms, callback) => (refresh = callback);
  const clock = new ClusterClock({ now: () => HOUR + monotonic, monotonic: () => monotonic, every }, ({ event }) =>
    events.push(event),
  );
  const peers = Array.from({ length: 23 }, (_, id) => {
    const ask = async () => {
      asked++;
      return [HOUR + monotonic + aheadMs(id), null];
    };
    return [id, { id, isUp: () => true, ask }];
  });
  const askedIn = async (seconds: number) => {
    asked = 0;
    for (let i = 0; i < seconds; i++) {
      monotonic += 1000;
      refresh();
      await new Promise(setImmediate);
    }
    return asked;
  };
  clock.start(new Map(peers));
  await new Promise(setImmediate);
  expect(await askedIn(10)).toBe(10);
  // The three hosts are wrong one after another, so old readings must not add up to a majority.
  for (const host of [0, 1, 2, 0, 1]) {
    aheadMs = (id) => (Math.floor(id / 8) === host ? HOUR : 0);
    await askedIn(18);
    expect([clock.environment.now(), events]).toEqual([HOUR + monotonic, []]);
  }
  aheadMs = (id) => (id % 3 === 0 ? 0 : HOUR);
  await askedIn(4);
  expect(clock.environment.now()).toBe(2 * HOUR + monotonic);
});
