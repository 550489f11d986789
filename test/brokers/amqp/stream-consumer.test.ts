import { expect, test } from 'vitest';
import { StreamConsumer } from '../../../src/exchange/streams/consumer.js';
import { systemEnvironment as environment } from '../../../src/system/environment.js';
import { Pacer } from '../../../src/main.js';
import { until } from '../../cluster/harness.js';

test("a stream's consumer holds only a share of the node's deliveries, and gets more when another settles", async () => {
  const readers = {
    environment,
    pacer: new Pacer(environment),
    keptBytes: 0,
    delivered: 0,
    freeDeliveries: 90,
    starved: new Set(),
  };
  const entries = Array.from({ length: 500 }, (_, offset) => ({ offset, message: { body: Buffer.alloc(0) } }));
  const consume = async () => {
    const [held, { keptBytes }] = [[], readers];
    const options = { prefetch: 400, onDelivery: (delivery) => held.push(delivery) };
    const consumer = new StreamConsumer({}, { start: 0, wants: () => true }, options, readers);
    consumer.follow({ read: async () => ({ entries, nextOffset: 500, bytes: 1 }) }, 0);
    await until('it waits', () => readers.keptBytes > keptBytes);
    return { held, end: () => consumer.cancel().then(() => held.map((delivery) => delivery.release())) };
  };
  const [first, second] = [await consume(), await consume()];
  expect([first.held.length, second.held.length]).toEqual([80, 16]);
  await first.end();
  await until('the second has the share of the first', () => second.held.length === 80);
  await second.end();
  expect(readers.starved.size).toBe(0);
  expect(readers.freeDeliveries).toBe(90);
});
