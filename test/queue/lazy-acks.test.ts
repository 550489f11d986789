/** Acknowledgements that wait to share a commit, on simulated time. */
import { expect, test } from 'vitest';
import type { Engine } from '../../src/queue/engine/engine.js';
import type { Delivery } from '../../src/queue/main.js';
import { ALONE, simulate } from './simulate.js';

test('a lazy acknowledgement waits for the next command or a timeout, unless the prefetch window runs low', () =>
  simulate(ALONE, async (cluster) => {
    const engine = cluster.engine(1) as Engine;
    const { queue } = await engine.declare('jobs');
    const { session } = engine.shards.of(queue);
    const received: Delivery[] = [];
    await engine.consume(queue, { prefetch: 4, lazyAcks: true, onDelivery: (delivery) => received.push(delivery) });
    /** @returns how many acknowledgements still wait after this turn, and the promise of the last */
    const acknowledge = async (count: number) => {
      await Promise.all(Array.from({ length: count }, () => engine.publish([queue], { body: Buffer.from('x') })));
      await cluster.until(() => received.length === count);
      const [done] = received.splice(0).map((delivery) => delivery.ack());
      await Promise.resolve();
      return { waiting: session.unsentCount, done };
    };

    const alone = await acknowledge(1);
    expect([alone.waiting, await alone.done]).toEqual([1, true]);
    await acknowledge(1);
    const touched = engine.touch(queue);
    expect([session.unsentCount, (await touched).unacknowledged]).toEqual([0, 0]);
    expect((await acknowledge(3)).waiting).toBe(0);
  }));
