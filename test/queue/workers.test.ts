/** What a worker in a node's process needs of its consumer: outages, deadlines, reasons and a graceful stop. */
import { expect, test } from 'vitest';
import { Admin } from '../../src/main.js';
import { type Delivery, openQueues, queueMachines } from '../../src/queue/main.js';
import { simulate } from './simulate.js';

const job = (body: unknown) => ({ body: Buffer.from(`${body}`) });

async function collect(engine, queue, options = {}) {
  const got: Delivery[] = [];
  const consumer = await engine.consume(queue, { onDelivery: (delivery) => got.push(delivery), ...options });
  return { got, consumer };
}

test('consumers outlast an outage of a minute with their prefetch and pause, and one that restarts itself runs once', () =>
  simulate(3, async (cluster) => {
    const [engine, other] = [cluster.engine(1), cluster.engine(2)];
    const names = ['plain', 'paused', 'restarted', 'deleted', 'stopped'];
    const queues = await Promise.all(names.map(async (name) => (await engine.declare(name)).queue));
    const ends: string[] = [];
    const reconnecting = { reconnect: true, onCancel: (reason) => ends.push(reason) };
    const plain = await collect(engine, queues[0], { prefetch: 1, exclusive: true });
    const paused = await collect(engine, queues[1], reconnecting);
    const restart = () =>
      engine
        .consume(queues[2], { onDelivery() {}, onCancel: restart })
        .catch(({ code }) => code !== 'CLOSED' && restart());
    await restart();
    await collect(engine, queues[3], reconnecting);
    const stopped = await collect(engine, queues[4], reconnecting);
    await engine.publish([queues[0]], job('held'));
    await cluster.until(() => plain.got.length === 1);

    cluster.isolate(1);
    await cluster.sleep(60_000);
    await other.delete(queues[3]);
    for (const body of ['second', 'third']) await other.publish(queues.slice(0, 2), job(body));
    plain.consumer.setPrefetch(2);
    paused.consumer.pause();
    const drained = stopped.consumer.drain();
    cluster.heal();
    await drained;
    await cluster.sleep(40_000);

    expect(plain.got.map(({ message }) => `${message.body}`)).toEqual(['held', 'held', 'second']);
    expect(await Promise.all(plain.got.map((delivery) => delivery.ack()))).toEqual([false, true, true]);
    const counts = await Promise.all([0, 1, 2, 4].map(async (i) => (await engine.stats(queues[i])).consumers));
    expect([counts, ends, paused.got.length]).toEqual([[1, 1, 1, 0], ['deleted'], 0]);
    paused.consumer.resume();
    await cluster.until(() => paused.got.length === 2);
    await engine.close();
    await cluster.until(() => ends.includes('lost'));
  }));

test('a draining consumer gets nothing new, and ends once its deliveries are settled, committed or timed out', () =>
  simulate(1, async (cluster) => {
    const engine = cluster.engine(1);
    const { queue } = await engine.declare('jobs', { ackTimeoutMs: 10_000, autoDelete: true });
    const { got, consumer } = await collect(engine, queue, { prefetch: 3 });
    for (const body of [1, 2, 3, 4]) await engine.publish([queue], job(body));
    await cluster.until(() => got.length === 3);
    let isDrained = false;
    const drained = consumer.drain().then(() => (isDrained = true));
    expect(await got[0].ack()).toBe(true);
    await engine.commit({ ack: [got[1]] });
    await cluster.sleep(5000);
    expect([isDrained, got.length]).toEqual([false, 3]);
    expect(await engine.stats(queue)).toMatchObject({ ready: 1, unacknowledged: 1 });
    await drained;
    expect([got.length, engine.topology.queue('jobs')]).toEqual([3, undefined]);
  }));

test('an extended deadline and the reason for a rejection survive snapshots, relocation and a restart of the leader', () =>
  simulate(
    3,
    async (cluster) => {
      const shard = (id: number) => cluster.sim(id).node.machine('__queue_shards', 0);
      const { leader } = shard(1);
      const engine = cluster.engine((leader % 3) + 1);
      const { queue } = await engine.declare('jobs', { ackTimeoutMs: 2000, deadLetter: { router: 'late' } });
      const [{ queue: failed }, { queue: noise }] = [await engine.declare('failed'), await engine.declare('noise')];
      const large = Buffer.alloc(700_000, 'large');
      for (const body of ['slow', large]) await engine.publish([queue], { body: Buffer.from(body) });
      const [slow, bad] = [(await engine.get(queue)).delivery, (await engine.get(queue)).delivery];
      expect([await slow.extend(60_000), await bad.reject(new Error('é'.repeat(2000)))]).toEqual([true, true]);
      const oldest = shard(leader).local.machine.releaseTo();
      for (let i = 0; shard(leader).local.machine.releaseTo() < oldest + 10; i++) {
        expect(i).toBeLessThan(100);
        await engine.publish([noise], { body: large });
        await engine.purge(noise);
      }
      await shard(leader).local.snapshot();
      cluster.sim(leader).kill();
      cluster.sim(leader).start();
      await cluster.until(() => cluster.engine(leader) && shard(leader).local);
      await cluster.sleep(3000);
      await cluster.sim(leader).node.cluster.transferLeadership('__queue_shards', 0, leader);
      for (const id of [1, 2, 3]) cluster.engine(id).route('late', ({ message }) => ({ queues: [failed], message }));
      await cluster.sleep(5000);
      expect(await slow.ack()).toBe(true);
      const [{ message }] = await engine.peek(failed, 1);
      expect([message.body.equals(large), message.deadLetterDetail]).toEqual([true, 'é'.repeat(1024)]);
    },
    { machines: queueMachines({ reclaimBytes: 1 << 20, sessionTimeoutMs: 30_000 }) },
  ));

test('openQueues names its three forms when it is given something else', async () => {
  const admin = new Admin({ brokers: ['127.0.0.1:1'] });
  for (const given of [undefined, {}, './jobs', admin])
    await expect(openQueues(given)).rejects.toMatchObject({
      code: 'INVALID_ARGUMENT',
      message: expect.stringContaining('{ directory }, { brokers }, or a Node'),
    });
  await admin.close();
});
