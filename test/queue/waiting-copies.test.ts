import { expect, onTestFinished, test, vi } from 'vitest';
import { openQueues, queueMachines } from '../../src/queue/main.js';
import { ShardReader } from '../../src/queue/sessions/shard-reader.js';
import { eventually, simulateCluster } from '../cluster/harness.js';

test('paused consumers keep only 64 MiB of messages from other nodes, and get the rest in order when they resume', async () => {
  const cluster = await simulateCluster(1, { machines: queueMachines(), topics: [] });
  const spy = vi.spyOn(ShardReader.prototype, 'areCopies').mockReturnValue(true);
  onTestFinished(() => spy.mockRestore());
  const engine = await openQueues(cluster.node(1), { shards: 1 });
  const queues = await Promise.all(Array.from({ length: 9 }, async (_, i) => (await engine.declare(`q${i}`)).queue));
  const sent = Array.from({ length: 16 }, (_, i) => i);
  await Promise.all(sent.map((i) => engine.publish(queues, { body: Buffer.alloc(500_000, i) })));
  const [received, consumers] = [queues.map(() => []), []];
  for (const [i, queue] of queues.entries()) {
    const onDelivery = ({ message, redeliveries }) => received[i].push([message.body[0], redeliveries]);
    consumers.push(await engine.consume(queue, { onDelivery }));
    consumers[i].pause();
  }
  const holders = async () =>
    (await Promise.all(queues.map((queue) => engine.stats(queue)))).filter(({ unacknowledged }) => unacknowledged > 0)
      .length;
  await eventually(async () => expect(await holders()).toBe(8));
  for (const consumer of consumers) consumer.resume();
  await eventually(() => expect(received).toEqual(queues.map(() => sent.map((i) => [i, 0]))));
});
