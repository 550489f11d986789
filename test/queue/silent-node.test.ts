/** One of three nodes stops responding with its connections open. Time is simulated, so every run is the same. */
import { expect, test } from 'vitest';
import { SimulatedCluster } from '../cluster/simulated-cluster.js';
import { seedsOf } from '../size.js';

const SEEDS = seedsOf(process.env.SEEDS ?? 1);
const body = (text: unknown) => ({ body: Buffer.from(`${text}`) });
const topologyLeader = (cluster: SimulatedCluster) => cluster.sim(1).node.machine('__queue_topology', 0).leader;

test.each(SEEDS)('the other nodes go on within 3 s of a freeze, and nothing is lost or doubled (seed %i)', (seed) =>
  SimulatedCluster.run(
    seed,
    async (cluster) => {
      const frozen = ((topologyLeader(cluster) - 1 + Number(seed % 3 === 0)) % 3) + 1;
      const [holder, other] = [cluster.engine(frozen), cluster.engine((frozen % 3) + 1)];
      const declare = async (name: string) => (await other.declare(name)).queue;
      const work = await declare('work');
      // One queue in each shard.
      const queues = await Promise.all(['a', 'c', 'f'].map(declare));
      const received = queues.map(() => []);
      for (const [i, queue] of queues.entries()) {
        await other.consume(queue, { onDelivery: (each) => received[i].push(+each.message.body) && each.ack() });
      }
      const [held, again] = [[], []];
      await holder.publish([work], body('job'));
      await holder.consume(work, { onDelivery: (delivery) => held.push(delivery) });
      await cluster.until(() => held.length === 1);
      await other.consume(work, { onDelivery: () => again.push(cluster.now) });

      const frozenAt = cluster.now;
      cluster.sim(frozen).machine.process.pause();
      const declared = cluster.time(() => declare('new'));
      const waits = [];
      while (cluster.now < frozenAt + 8000) {
        const round = async (queue, i) => {
          await other.topology.whenCurrent();
          await other.publish([queue], body(waits.length));
          await cluster.until(() => received[i].length > waits.length);
        };
        waits.push(await cluster.time(() => Promise.all(queues.map(round))));
        await cluster.sleep(400);
      }
      cluster.sim(frozen).machine.process.resume();
      await cluster.sleep(3000);

      expect(Math.max(...waits, await declared)).toBeLessThanOrEqual(3000);
      expect(again.map((at) => at - frozenAt > 5000 && at - frozenAt <= 8000)).toEqual([true]);
      expect(received).toEqual(queues.map(() => waits.map((_, i) => i)));
    },
    { queueShards: 3, topics: [] },
  ),
);

test.each(SEEDS)('a declaration waits out the lease of an isolated topology leader (seed %i)', (seed) =>
  SimulatedCluster.run(
    seed,
    async (cluster) => {
      await cluster.sleep((seed % 50) * 170);
      const isolated = topologyLeader(cluster);
      cluster.isolate(isolated);
      await cluster.engine((isolated % 3) + 1).declare('new');
      expect(cluster.engine(isolated).topology.isCurrent).toBe(false);
    },
    { queueShards: 1, topics: [] },
  ),
);
