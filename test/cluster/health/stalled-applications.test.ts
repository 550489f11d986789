// What the console and the alert rules say about consumers that have stopped, and while nobody can know.
import { expect, test } from 'vitest';
import { judgeCluster } from '../../../src/cli/setup/cluster-checks.js';
import { ClusterData } from '../../../src/http/api/cluster-data.js';
import { clusterRoutes } from '../../../src/http/api/cluster-routes.js';
import { Producer } from '../../../src/main.js';
import { readinessOf } from '../../../src/metrics/readiness.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const SLOW_TICKS = { heartbeatMs: 1000, electionMs: 5000 };
const limitMs = 1_000_000;

function overviewOf(node) {
  const data = new ClusterData(node, node.cluster.closing, undefined);
  return clusterRoutes['GET /v1/overview'].handle({}, { caller: { requireMonitor() {}, monitors: () => true }, data });
}

async function stalledSeries(node) {
  const metrics = (await node.addedMetrics()).filter(({ name }) => name.endsWith('_stalled_seconds'));
  return metrics.flatMap(({ samples }) => samples.map(([, labels]) => labels));
}

test('a group that stands still in one partition is stalled, unlike a slow one and one that has read everything', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      const [{ node }, admin, producer] = [cluster.sim(1), cluster.admin(), new Producer(...cluster.client())];
      await admin.createTopic('orders', { partitions: 2, offsets: 'sparse' });
      const ends = [0, 0];
      for (let i = 0; i < 40; i++)
        ends[i % 2] = (await producer.send({ topic: 'orders', partition: i % 2, value: 'x' })).offset + 1;
      // The election adds a control batch, which is no lag.
      await node.cluster.transferLeadership('orders', 0, (node.replica('orders', 0).leader % 3) + 1);
      let step = 0;
      const positions = { stuck: () => [step, 5], slow: () => [step, step], done: () => ends };
      const led = () =>
        Object.entries(positions).map(([group, of]) => [
          group,
          of().map((offset, partition) => ({ topic: 'orders', partition, offset })),
        ]);
      node.addGroupStore({ protocol: 'own', names: async () => [], led });
      for (; step < 4; step++) await cluster.sleep(60_000);
      expect(await overviewOf(node)).toMatchObject({ health: 'ok', unknown: [] });
      for (; step < 6; step++) await cluster.sleep(60_000);
      expect((await overviewOf(node)).advice).toMatchObject([
        { subject: { type: 'group', name: 'stuck', protocol: 'own' } },
      ]);
      expect(await stalledSeries(node)).toEqual([{ group: 'stuck', protocol: 'own', topic: 'orders' }]);

      expect(readinessOf(node.figures())).toEqual({ ready: true, reasons: [] });
      const checks = judgeCluster({ cluster: await admin.describeCluster(), endpoints: [], statuses: [node.status()] });
      expect(checks.filter(({ level }) => level !== 'ok')).toEqual([]);
      positions.stuck = positions.slow;
      await cluster.sleep(31_000);
      expect(await stalledSeries(node)).toEqual([]);
    },
    { ...NO_QUEUES, ...SLOW_TICKS },
    { limitMs },
  ));

test('a queue whose consumer holds its messages is stalled, unlike one whose consumer works off a backlog', () =>
  SimulatedCluster.run(
    2,
    async (cluster) => {
      const [{ node }, engine] = [cluster.sim(1), cluster.engine(1)];
      const [{ queue: held }, { queue: busy }] = [await engine.declare('held'), await engine.declare('busy')];
      for (let i = 0; i < 20; i++) await engine.publish([held, busy], { body: Buffer.from('x') });
      const deliveries = [];
      await engine.consume(held, { prefetch: 20, onDelivery: (delivery) => deliveries.push(delivery) });
      await engine.consume(busy, {
        prefetch: 1,
        onDelivery: (delivery) => cluster.sleep(25_000).then(() => delivery.ack()),
      });
      await cluster.sleep(360_000);
      expect(await overviewOf(node)).toMatchObject({
        health: 'warning',
        advice: [{ subject: { type: 'queue', name: 'held' } }],
      });
      expect(await stalledSeries(node)).toEqual([{ queue: 'held' }]);
      expect(readinessOf(node.figures())).toEqual({ ready: true, reasons: [] });
      for (const delivery of deliveries) delivery.ack();
      await cluster.sleep(31_000);
      expect((await overviewOf(node)).health).toBe('ok');
    },
    SLOW_TICKS,
    { size: 1, limitMs },
  ));

test('the overview lists a running move, and without a quorum says that groups and queues are unknown', () =>
  SimulatedCluster.run(3, async (cluster) => {
    const { node } = cluster.sim(1);
    await cluster.engine(1).declare('jobs');
    await cluster.until(() => node.status().health.findings === undefined);
    await node.cluster.createTopic('pair', { assignments: [[1, 2]] });
    await new Producer(...cluster.client()).send({ topic: 'pair', value: Buffer.alloc(500_000) });
    for (const id of [1, 2]) cluster.link(id, 3).narrowBytesPerMs = 20;
    await node.cluster.reassign('pair', 0, [1, 3]);
    const moves = { total: 1, items: [{ topic: 'pair', from: [1, 2], to: [1, 3] }] };
    expect(await overviewOf(node)).toMatchObject({ moves, unknown: [] });
    for (const id of [2, 3]) cluster.sim(id).kill();
    await cluster.sleep(5000);
    expect(await overviewOf(node)).toMatchObject({ health: 'critical', unknown: ['groups', 'queues'] });
  }));
