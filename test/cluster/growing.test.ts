// Growing, balancing and losing a rack, on simulated time. SCALE_NODES=30 SCALE_PARTITIONS=10000 is the size in docs/internals/scale.md.
import { expect, test, vi } from 'vitest';
import { type Admin, type BalancePlan, Consumer, Producer } from '../../src/main.js';
import { sized } from '../size.js';
import { NO_QUEUES, SimulatedCluster } from './simulated-cluster.js';

const NODES = Number(process.env.SCALE_NODES ?? 6);
const PARTITIONS = Number(process.env.SCALE_PARTITIONS ?? sized(6, 12));
const PARTITIONS_PER_TOPIC = Math.min(50, PARTITIONS);
const SEED = Number(process.env.SCALE_SEED ?? 1);
const MIB = 2 ** 20;

/** Writers that send one message at a time, and record the acknowledged messages and the longest wait. */
class Load {
  readonly acknowledged = new Set<string>();
  longestMs = 0;
  readonly #cluster: SimulatedCluster;
  readonly #writers: Promise<void>[] = [];
  #isOn = true;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  add(name: string, pauseMs: number, send: (value: string) => Promise<unknown>): void {
    const write = async (): Promise<void> => {
      for (let i = 0; this.#isOn; i++) {
        const waitedMs = await this.#cluster.time(() => send(`${name}/${i}`));
        this.longestMs = Math.max(this.longestMs, waitedMs);
        this.acknowledged.add(`${name}/${i}`);
        await this.#cluster.sleep(pauseMs);
      }
    };
    this.#writers.push(write());
  }

  async addTopic(topic: string, partitions: number, pauseMs: number): Promise<void> {
    const producer = new Producer(...this.#cluster.client());
    for (let partition = 0; partition < partitions; partition++) {
      await this.#cluster.admin().waitForLeader(topic, partition);
      this.add(`${topic}-${partition}`, pauseMs, (value) => producer.send({ topic, partition, value }));
    }
  }

  async stop(): Promise<void> {
    this.#isOn = false;
    await Promise.all(this.#writers);
  }
}

async function valuesOf(cluster: SimulatedCluster, topic: string): Promise<string[]> {
  const consumer = new Consumer(...cluster.client({ topic, maxWaitMs: 500 }));
  const values: string[] = [];
  for (let empty = 0; empty < 3; ) {
    const records = await consumer.poll();
    empty = records.length === 0 ? empty + 1 : 0;
    for (const { value } of records) values.push(`${value}`);
  }
  await consumer.close();
  return values;
}

function expectEven({ nodes, moves, atRisk, skipped }: BalancePlan): void {
  expect({ moves, skipped, atRisk: atRisk.before }).toEqual({ moves: [], skipped: [], atRisk: 0 });
  for (const name of ['replicas', 'leaders']) {
    const counts = nodes.map(({ before }) => before[name]);
    expect(Math.max(...counts) - Math.min(...counts), name).toBeLessThanOrEqual(1);
  }
}

async function balanceAll(admin: Admin, options = {}): Promise<number> {
  const moved = await admin.balance(options);
  expect(moved.filter(({ error }) => error !== undefined)).toEqual([]);
  return moved.length;
}

test('three nodes grow to five under load and end up balanced, with no loss and no write delayed by a second', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const admin = cluster.admin();
    const partitions = sized(4, 14);
    await admin.createTopic('orders', { partitions });
    const load = new Load(cluster);
    await load.addTopic('orders', partitions, 200);
    const engine = cluster.engine(1);
    const queues = await Promise.all(
      [...sized('ab', 'abcdef')].map(async (name) => (await engine.declare(name)).queue),
    );
    for (const queue of queues)
      load.add(queue.name, 200, (body) => engine.publish([queue], { body: Buffer.from(body) }));
    for (const _ of [4, 5]) await cluster.grow(admin);

    const interrupt = new AbortController();
    const { signal } = interrupt;
    const onDone = vi.fn(() => interrupt.abort('enough'));
    await expect(admin.balance({ signal, onDone })).rejects.toBe('enough');
    await cluster.sleep(1000);
    // Only the moves that had begun finish: one for every two nodes.
    expect(onDone).toHaveBeenCalledTimes(2);
    expect(await balanceAll(admin)).toBeGreaterThan(0);
    // Balancing also set the preferred leaders, so a restarted node regains its partitions.
    await load.stop();
    await cluster.sim(4).stop();
    cluster.sim(4).start();
    await cluster.sleep(3000);

    expectEven(await admin.planBalance());
    const stored = await valuesOf(cluster, 'orders');
    for (const queue of queues)
      for await (const { message } of cluster.engine(5).browse(queue)) stored.push(`${message.body}`);
    expect(stored.sort()).toEqual([...load.acknowledged].sort());
    return load.longestMs;
  };
  const longestMs = await SimulatedCluster.run(SEED, scenario, { balanceAfterMs: 1000, queueShards: sized(2, 4) });
  if (process.env.SCALE_SEED) console.log({ longestMs });
  expect(longestMs).toBeLessThan(1000);
});

test('a throttled replica copy keeps to its rate, and finishes even if balancing is interrupted', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const admin = cluster.admin();
    await admin.createTopic('large');
    const producer = new Producer(...cluster.client());
    for (let i = 0; i < 8; i++) await producer.send({ topic: 'large', value: Buffer.alloc(MIB / 2) });
    await cluster.grow(admin);
    const interrupt = new AbortController();
    const onProgress = ({ topic }) => topic === 'large' && interrupt.abort('enough');
    const beganAt = cluster.now;
    await expect(admin.balance({ throttle: MIB, signal: interrupt.signal, onProgress })).rejects.toBe('enough');
    const replicas = () => cluster.sim(3).node.cluster.view.topic('large').partitions[0].replicas;
    expect(replicas()).toHaveLength(4);
    await cluster.until(() => replicas().length === 3);
    expect(replicas()).toContain(4);
    expect(cluster.now - beganAt).toBeGreaterThan(2500);
  };
  await SimulatedCluster.run(SEED, scenario, (id) => ({ ...NO_QUEUES, heartbeatMs: 200, rack: 'aabc'[id - 1] }));
});

test('balancing skips a partition that is gaining replicas', async () => {
  await SimulatedCluster.run(
    SEED,
    async (cluster) => {
      const admin = cluster.admin();
      await admin.createTopic('single', { partitions: 3, replicas: 1 });
      const { node } = cluster.sim(1);
      const partitions = () => node.cluster.view.topic('single')?.partitions ?? [];
      await cluster.until(() => partitions().filter(({ leader }) => leader > 0).length === 3);
      expect((await admin.planBalance()).skipped).toEqual([]);

      await admin.alterTopic('single', { targetReplicas: 3 });
      await cluster.until(() => partitions().some(({ replicas }) => replicas.length > 1));
      const plans: BalancePlan[] = [];
      await balanceAll(admin, { onPlan: (plan: BalancePlan) => plans.push(plan) });
      expect(plans[0].skipped.map(({ reason }) => reason)).toContainEqual(expect.stringContaining('gaining replicas'));
      await cluster.until(() => node.status().replication.lackingReplicas === 0);
      expect(partitions().map(({ replicas }) => replicas.length)).toEqual([3, 3, 3]);
    },
    NO_QUEUES,
  );
});

test(`${NODES} nodes with ${PARTITIONS} partitions elect, balance and survive the loss of a rack`, async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const admin = cluster.admin();
    const step = async (name: string, work: () => Promise<unknown>): Promise<void> => {
      const tookMs = await cluster.time(work);
      if (process.env.SCALE_NODES)
        console.log(
          `${name}: ${Math.round(tookMs)} simulated ms after ${Math.round(process.cpuUsage().user / 1e6)} s of CPU`,
        );
    };
    const allLed = async (): Promise<void> => {
      while (cluster.sim(2).node.status().replication.offline > 0) await cluster.sleep(100);
    };
    await step('create and elect', async () => {
      for (let i = 0; i < PARTITIONS / PARTITIONS_PER_TOPIC; i++)
        await admin.createTopic(`t${i}`, { partitions: PARTITIONS_PER_TOPIC, segmentBytes: MIB });
      await allLed();
    });
    const load = new Load(cluster);
    await load.addTopic('t0', PARTITIONS_PER_TOPIC, 2000);
    while (cluster.nodes.length < NODES) await cluster.grow(admin);
    await step('balance', async () => {
      const moved = await balanceAll(admin, { parallel: 64 });
      if (process.env.SCALE_NODES) console.log({ moved, longestMs: load.longestMs });
    });
    expectEven(await admin.planBalance());
    expect(load.longestMs).toBeLessThan(1000);

    const lost = cluster.nodes.filter(({ id }) => id % 3 === 1);
    await step('elect without a rack', async () => {
      for (const node of lost) node.cutPower(() => 0, false);
      await cluster.until(() =>
        cluster.sim(2).node.cluster.view.nodes.every(({ id, isUp }) => isUp === (id % 3 !== 1)),
      );
      await allLed();
    });
    const producer = new Producer(...cluster.client());
    const { topics } = await admin.metadata();
    for (const { name: topic, partitions } of topics.filter(({ name }) => /^t\d/.test(name))) {
      await Promise.all(partitions.map((_, partition) => producer.send({ topic, partition, value: 'after' })));
    }
    await load.stop();
    const stored = (await valuesOf(cluster, 't0')).filter((value) => value !== 'after');
    expect(stored.sort()).toEqual([...load.acknowledged].sort());
    expect(cluster.events.filter(({ level }) => level === 'error')).toEqual([]);
  };
  const size = Math.min(NODES - 3, 3 * Math.floor((0.8 * NODES) / 3));
  const queues = process.env.SCALE_NODES ? {} : NO_QUEUES;
  await SimulatedCluster.run(SEED, scenario, (id) => ({ ...queues, rack: `r${id % 3}`, topics: [] }), {
    size,
    limitMs: 3_600_000,
  });
}, 3_600_000);

test('balancing measures the traffic, moves a busy partition to three other nodes without loss, and then moves nothing', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const admin = cluster.admin();
    const assignments = [
      [1, 2, 3],
      [2, 3, 1],
      [4, 5, 6],
      [5, 6, 4],
    ];
    await cluster.sim(1).node.cluster.createTopic('orders', { assignments });
    await balanceAll(admin);
    const load = new Load(cluster);
    const producer = new Producer(...cluster.client());
    const key = Buffer.alloc(50_000);
    for (const partition of [0, 1])
      load.add(`${partition}`, 500, (value) => producer.send({ topic: 'orders', partition, key, value }));
    const onPlan = vi.fn();
    expect(await balanceAll(admin, { onPlan })).toBe(2);
    const busiest = ({ nodes }: BalancePlan) => Math.max(...nodes.map(({ before }) => before.traffic));
    expect(busiest(onPlan.mock.calls[0][0]) / 300_000).toBeCloseTo(1, 1);
    const plan = await admin.planBalance();
    expectEven(plan);
    expect(busiest(plan) / 200_000).toBeCloseTo(1, 1);
    expect(plan.nodes.map(({ before }) => before.partners)).toEqual(Array(6).fill(2));
    await load.stop();
    expect((await valuesOf(cluster, 'orders')).sort()).toEqual([...load.acknowledged].sort());
  };
  const options = { ...NO_QUEUES, topics: [], heartbeatMs: 200 };
  await SimulatedCluster.run(SEED, scenario, (id) => ({ ...options, rack: 'abc'[id % 3] }), { size: 6 });
});

test("a drained node's few replicas go to one of the equally loaded nodes, so that its partners gain one partner", async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const { node } = cluster.sim(1);
    const assignments = Array.from({ length: 12 }, (_, i) => [1, 2, 3].map((id) => id + 3 * (i % 3)));
    await node.cluster.createTopic('orders', { assignments });
    await cluster.sleep(5000);
    expect((await cluster.admin().drainNode(9)).filter(({ error }) => error)).toEqual([]);
    const { nodes } = await cluster.admin().planBalance();
    expect(nodes.slice(6).map(({ before }) => before.partners)).toEqual([2, 2, 0]);
  };
  const options = { ...NO_QUEUES, topics: [], heartbeatMs: 200 };
  await SimulatedCluster.run(SEED, scenario, (id) => ({ ...options, rack: 'abc'[id % 3] }), { size: 9 });
});
