/** The queue engine under the memory alarm, and calls that write nothing, on simulated nodes. */
import { expect, test, vi } from 'vitest';
import { NO_CLIENT } from '../../src/concurrency/change-origin.js';
import { Exchanges } from '../../src/exchange/routing/exchanges.js';
import type { Delivery } from '../../src/queue/main.js';
import type { SimulatedCluster } from '../cluster/simulated-cluster.js';
import { sized } from '../size.js';
import { ALONE, simulate } from './simulate.js';

const MIB = 2 ** 20;
const body = Buffer.from('x');
const PAIR = sized(2, 3);
const times = <T>(length: number, make: (i: number) => T) => Promise.all(Array.from({ length }, (_, i) => make(i)));

/** Runs a scenario on nodes with a memory limit of `mib` MiB. */
const run = (size: number, mib: number, scenario: (cluster: SimulatedCluster) => Promise<unknown>, queueShards = 1) =>
  simulate(size, scenario, { memoryLimitBytes: mib * MIB, queueShards });

test('a signal ends the waits for the alarm, for room and for a current topology', () =>
  run(1, 16, async (cluster) => {
    const engine = cluster.engine(1);
    cluster.sim(1).node.memory.track('test', () => 16 * MIB);
    await cluster.until(() => engine.blocked !== undefined);
    using _throttled = vi.spyOn(engine.publisher, 'throttled', 'get').mockReturnValue(true);
    using _stale = vi.spyOn(engine.topology, 'isCurrent', 'get').mockReturnValue(false);
    const aborter = new AbortController();
    const options = { signal: aborter.signal };
    const reasons: unknown[] = [];
    for (const wait of [
      engine.whenUnblocked(options),
      engine.whenWritable(options),
      engine.topology.whenCurrent(options),
    ])
      wait.catch((reason) => reasons.push(reason));
    await cluster.sleep(20);
    aborter.abort('enough');
    await cluster.sleep(1);
    expect(reasons).toEqual(['enough', 'enough', 'enough']);
  }));

test("a backlog in one replica's memory blocks publishers on other nodes, until it is consumed", () =>
  simulate(
    PAIR,
    async (cluster) => {
      const engine = cluster.engine(1);
      const queues = await times(20, async (i) => (await engine.declare(`q${i}`)).queue);
      let [sent, received] = [0, 0];
      while (engine.blocked === undefined) {
        await times(10, () => engine.publish(queues, { body, ttlMs: 1e9 + (sent++ % 2) * 1e9 }));
        await cluster.sleep(150);
      }
      expect(sent).toBeGreaterThan(10);
      expect(engine.blocked).toMatch(/^node 2 is low on memory .*queue-shard/);
      const onDelivery = (delivery: Delivery) => void delivery.ack().then(() => received++);
      const unblocked = engine.whenUnblocked();
      for (const queue of queues) await engine.consume(queue, { onDelivery, prefetch: 50 });
      await unblocked;
      await cluster.until(() => received >= 20 * sent);
      expect(received).toBe(20 * sent);
    },
    (id) => ({ memoryLimitBytes: (id === 2 ? sized(0.1875, 0.3125) : 16) * MIB }),
  ));

test('a node at its memory limit refuses operations that add state, and serves those that remove it', () =>
  run(PAIR, 16, async (cluster) => {
    const engine = cluster.engine(1);
    const { queue } = await engine.declare('old');
    const entry = { key: 'old', value: 1 };
    await Promise.all([engine.topology.add(entry), times(2, () => engine.publish([queue], { body }))]);
    cluster.sim(2).node.memory.track('test', () => 16 * MIB);
    await cluster.until(() => engine.blocked);
    const refusals = await Promise.allSettled([
      engine.publish([queue], { body }),
      engine.commit({ publish: [{ queues: [queue], message: { body } }] }),
      engine.declare('new'),
      engine.topology.add({ key: 'new', value: 1 }),
    ]);
    expect(refusals.map((each) => each.status === 'rejected' && each.reason.code)).toEqual(Array(4).fill('OVERLOADED'));
    expect((await engine.declare('client-id', {}, engine.owner())).isNew).toBe(true);
    expect(await engine.topology.add(entry)).toEqual(entry);
    expect((await engine.declare('old')).stats.ready).toBe(2);
    await engine.commit({ ack: [(await engine.get(queue)).delivery] });
    expect([await engine.purge(queue), await engine.delete(queue)]).toEqual([1, 0]);
  }));

test('a node at its memory limit fans out dead letters only as their target queues are drained', () =>
  run(PAIR, 16, async (cluster) => {
    const engine = cluster.engine(1);
    const queues = await times(2, async (i) => (await engine.declare(`target${i}`)).queue);
    for (const { id } of cluster.nodes) cluster.engine(id).route('all', ({ message }) => ({ queues, message }));
    const { queue } = await engine.declare('timers', { ttlMs: 1000, deadLetter: { router: 'all' } });
    await engine.publish([queue, queues[0]], { body });
    cluster.sim(2).node.memory.track('test', () => 16 * MIB);
    await cluster.sleep(3000);
    expect(await engine.purge(queues[0])).toBe(1);
    await cluster.sleep(1000);
    expect(await times(2, (i) => engine.purge(queues[i]))).toEqual([1, 1]);
  }));

test('a consumer without a prefetch holds a bounded number of deliveries, and leaves room for the next', () =>
  run(ALONE, 4, async (cluster) => {
    const engine = cluster.engine(1);
    const { queue } = await engine.declare('jobs');
    await times(2500, () => engine.publish([queue], { body }));
    const held: Delivery[][] = [[], []];
    for (const list of held) {
      await engine.consume(queue, { onDelivery: (delivery) => void list.push(delivery) });
      await cluster.sleep(3000);
    }
    expect(held[1].length).toBeGreaterThan(100);
    expect(held.flat().length).toBeLessThan(2200);
    expect(engine.blocked).toBeUndefined();
    await Promise.all(held[0].map((delivery) => delivery.ack()));
    await cluster.until(() => held.flat().length === 2500);
  }));

test("a consumer that acknowledges in batches may use the node's free memory, and a warning is logged once deliveries are held back", () =>
  run(
    ALONE,
    2,
    async (cluster) => {
      const engine = cluster.engine(1);
      const { queue } = await engine.declare('jobs');
      const held: Delivery[] = [];
      await engine.consume(queue, { onDelivery: (delivery) => void held.push(delivery) });
      const deliver = async (count: number) => {
        await times(count, () => engine.publish([queue], { body }));
        await cluster.sleep(4000);
        return [held.length, engine.blocked, cluster.events.some(({ event }) => event === 'deliveries-held-back')];
      };
      expect(await deliver(850)).toEqual([850, undefined, false]);
      await Promise.all(held.splice(0).map((delivery) => delivery.ack()));
      expect(await deliver(850)).toEqual([850, undefined, false]);
      expect((await deliver(300)).slice(1)).toEqual([undefined, true]);
    },
    4,
  ));

test('a node without a replica is charged for the bodies that its consumers hold', () =>
  run(4, 1, async (cluster) => {
    const { replicas } = cluster.sim(1).node.cluster.view.topic('__queue_shards').partitions[0];
    const { id, node } = cluster.nodes.find((each) => !replicas.includes(each.id));
    const engine = cluster.engine(id);
    const { queue } = await engine.declare('jobs');
    await times(20, () => engine.publish([queue], { body: Buffer.alloc(50_000) }));
    const held: Delivery[] = [];
    await engine.consume(queue, { onDelivery: (delivery) => void held.push(delivery) });
    const charged = () => Math.floor(node.memory.usage().usedBytes / 50_000);
    await cluster.sleep(2500);
    expect([held.length, charged()]).toEqual([13, 13]);
    await Promise.all(held.map((delivery) => delivery.ack()));
    await cluster.sleep(2500);
    expect([held.length, charged()]).toEqual([20, 7]);
  }));

test('a consumer that waits for a whole batch gets it when another queue frees the quota', () =>
  run(ALONE, 1, async (cluster) => {
    const engine = cluster.engine(1);
    const queues = await times(2, async (i) => (await engine.declare(`q${i}`)).queue);
    await times(300, () => engine.publish(queues, { body }));
    const held: Delivery[][] = [[], []];
    for (const i of [0, 1]) await engine.consume(queues[i], { onDelivery: (each) => void held[i].push(each) });
    await cluster.sleep(1000);
    expect(held[1].length).toBeLessThan(300);
    await Promise.all(held[0].map((delivery) => delivery.ack()));
    await cluster.sleep(2000);
    expect(held[1].length).toBe(300);
  }));

test("a consumer gets its full prefetch even beyond its shard's share of memory, except during the memory alarm", () =>
  run(ALONE, 1, async (cluster) => {
    const engine = cluster.engine(1);
    const { queue } = await engine.declare('jobs');
    await times(800, () => engine.publish([queue], { body }));
    const held: Delivery[] = [];
    await engine.consume(queue, { prefetch: 400, onDelivery: (each) => void held.push(each) });
    await cluster.sleep(2000);
    expect([held.length, engine.blocked]).toEqual([400, undefined]);
    const endAlarm = cluster.sim(1).node.memory.track('test', () => MIB);
    await cluster.until(() => engine.blocked);
    await Promise.all(held.splice(0).map((delivery) => delivery.ack()));
    await cluster.sleep(2000);
    expect(held.length).toBeLessThan(256);
    endAlarm();
    await cluster.sleep(2000);
    expect(held.length).toBe(400);
  }));

test('a purge that frees much memory is followed by a snapshot, so that a restart does not replay the peak', () =>
  run(ALONE, 64, async (cluster) => {
    const engine = cluster.engine(1);
    const queues = await times(250, async (i) => (await engine.declare(`q${i}`)).queue);
    await times(120, () => engine.publish(queues, { body }));
    const { log } = cluster.sim(1).node.replica('__queue_shards', 0);
    const { end } = log;
    await Promise.all(queues.map((queue) => engine.purge(queue)));
    await cluster.sleep(3000);
    expect(log.start).toBeGreaterThanOrEqual(end);
  }));

test('no command removes more than 1,000 bindings of a deleted exchange', () =>
  run(ALONE, 16, async (cluster) => {
    const engine = cluster.engine(1);
    const exchanges = new Exchanges(engine.topology, cluster.sim(1).node.access);
    const { queue: destination } = await engine.declare('q');
    await exchanges.declare({ vhost: '/', name: 'x', type: 'direct', arguments: new Map() });
    const source = exchanges.get('/', 'x');
    await times(1100, (i) => exchanges.bind({ source, destination, routingKey: `${i}`, arguments: new Map() }));
    expect(await exchanges.delete(source, true, NO_CLIENT)).toBe(false);
    const { machine } = engine.topology.handle.local;
    const [before, apply] = [machine.changeCount, vi.spyOn(machine, 'apply')];
    await exchanges.delete(source, false, NO_CLIENT);
    await cluster.until(() => machine.catalog.entries.size === 0);
    expect(apply.mock.results.slice(-2).map(({ value }) => value.version - before)).toEqual([1000, 1101]);
  }));

test('a call that changes nothing writes nothing, and calls still take effect in order', () =>
  run(PAIR, 16, async (cluster) => {
    const engine = cluster.engine(2);
    const { topology } = engine;
    const { queue } = await engine.declare('q');
    const entry = { key: 'binding', value: 1 };
    await Promise.all([topology.add(entry), engine.get(queue), engine.declare('expiring', { expiresMs: 3000 })]);
    await cluster.sleep(1500);
    const ends = () =>
      ['__queue_shards', '__queue_topology'].map((name) => cluster.sim(2).node.replica(name, 0).log.end);
    const before = ends();
    const answers = await Promise.all([
      ...[engine.declare('q'), engine.touch(queue), engine.get(queue), engine.purge(queue)],
      ...[topology.add({ ...entry, value: 2 }), topology.remove('other')],
    ]);
    expect(answers).toMatchObject([{ queue, isNew: false }, { ready: 0 }, undefined, 0, entry, 'missing']);
    await cluster.sleep(100);
    expect(ends()).toEqual(before);

    await engine.declare('expiring');
    await cluster.sleep(2000);
    expect(topology.queue('expiring')).toBeDefined();
    const ordered = await Promise.all([
      ...[engine.get(queue), engine.publish([queue], { body }), engine.purge(queue)],
      ...[engine.declare('q'), engine.delete(queue), engine.declare('q')],
      ...[topology.add(entry), topology.remove('binding'), topology.add({ ...entry, value: 3 })],
    ]);
    expect(ordered).toMatchObject([
      undefined,
      true,
      1,
      { isNew: false },
      0,
      { isNew: true },
      entry,
      'removed',
      { value: 3 },
    ]);
  }));
