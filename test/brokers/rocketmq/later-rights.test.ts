/** Writes that the broker makes later on a client's behalf need the client's rights at that time. */
import { expect, onTestFinished, test } from 'vitest';
import { listenRocketmq, rocketmqMachines } from '../../../src/exports/rocketmq.js';
import { openQueues } from '../../../src/queue/main.js';
import { until } from '../../cluster/harness.js';
import { hurriedClock } from '../amqp/hurried.js';
import { TestClient } from './client.js';

test('delayed and half messages are set aside if their sender has lost its right, and a retry topic gives no right on dead letters', async () => {
  /** How many more times each topic may be produced to. */
  const left = { timers: 1, halves: 1, kept: 2, 'rocketmq.retry.g': 1 };
  const authorize = ({ operation, topic, resource }) =>
    operation === 'produce' && topic !== undefined ? left[topic]-- > 0 : resource?.name !== 'g';
  const topics = ['timers', 'halves', 'kept'].map((name) => ({ name }));
  const { start, hurry } = hurriedClock();
  const cluster = await start(1, { topics, machines: rocketmqMachines, authorize });
  const listener = await listenRocketmq(cluster.nodes[0], { allowAnonymous: true });
  onTestFinished(() => listener.close().then(() => cluster.close()));
  await listener.ready;
  await until('feature level 6', () => cluster.nodes[0].cluster.view.featureLevel >= 6);
  const client = new TestClient(listener.port);
  for (const topic of ['timers', 'kept']) expect((await client.send(topic, 'x', { TIMER_DELAY_MS: 1 })).code).toBe(0);
  await client.call(37, { ...(await client.prepare('halves', 'x', 'p')), commitOrRollback: 8 });

  const { topology } = await openQueues(cluster.nodes[0]);
  const areSetAside = () => ['delayed:timers', 'half:p'].every((name) => topology.queue(`@rocketmq:${name}/refused`));
  await hurry(2500, until('both are set aside', areSetAside));
  for (const topic of ['timers', 'halves']) expect((await client.pull(topic, 0)).body).toHaveLength(0);
  await client.read('kept', 1);
  expect(await client.send('%RETRY%g', 'x', {}, { j: 17 })).toMatchObject({
    code: 16,
    remark: expect.stringContaining('rocketmq.dlq.g'),
  });
});
