// Consumers on nodes that have no replica of their shard, on simulated time.
import { expect, test, vi } from 'vitest';
import { SHARD_TOPIC } from '../../src/queue/sessions/shard-reader.js';
import { simulate } from './simulate.js';

test('a delivery costs its node one request, and other nodes none', () =>
  simulate(5, async (cluster) => {
    const { replicas, leader } = cluster.sim(1).node.cluster.view.topic(SHARD_TOPIC).partitions[0];
    const consumers = [1, 2, 3, 4, 5]
      .filter((id) => !replicas.includes(id))
      .map(async (id) => {
        const engine = cluster.engine(id);
        const { queue } = await engine.declare(`of-${id}`);
        const bodies: Buffer[] = [];
        await engine.consume(queue, {
          prefetch: 100,
          onDelivery: ({ message }) => bodies.push(Buffer.from(message.body)),
        });
        return { engine, queue, bodies, request: vi.spyOn(cluster.sim(id).node.channel('queue-shard-0'), 'request') };
      });
    const [busy, idle] = await Promise.all(consumers);
    const deliver = async (body: Buffer) => {
      await cluster.engine(leader).publish([busy.queue], { body });
      await cluster.until(() => busy.bodies.length > 0);
      expect(busy.bodies.pop().equals(body)).toBe(true);
    };
    for (let i = 0; i < 10; i++) await deliver(Buffer.of(i));
    expect([busy, idle].map(({ request }) => request.mock.calls.length)).toEqual([10, 0]);
    // A consumer that resumes must not wait for its poll to time out.
    expect(await cluster.time(() => idle.engine.shards.all[0].session.whenPassed(10))).toBeLessThan(50);
    // The first pieces of a large message come with the page, and the others are asked for.
    await deliver(Buffer.alloc(5_000_000, 'pattern'));
  }));
