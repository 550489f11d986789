/** AMQP on three nodes in this process. */
import { once } from 'node:events';
import { expect, onTestFinished, test } from 'vitest';
import { listenAmqp } from '../../../src/exports/amqp.js';
import { openQueues, queueMachines } from '../../../src/queue/main.js';
import { declare, publish, Session, subscribe, text } from '../../clients/amqp/amqplib/session.mjs';
import { until } from '../../cluster/harness.js';
import { hurriedClock } from './hurried.js';

test('any node serves any queue, and nothing is confirmed without a majority', async () => {
  const machines = queueMachines({ sessionTimeoutMs: 120_000 });
  const { environment, start, hurry } = hurriedClock();
  const cluster = await start(3, { machines, heartbeatMs: 400, electionMs: 2000 });
  onTestFinished(() => cluster.close());
  const [{ topology }] = await hurry(4000, Promise.all(cluster.nodes.map((node) => openQueues(node))));
  const listeners = await Promise.all(cluster.nodes.map((node) => listenAmqp(node, { guest: true })));
  const session = new Session(
    listeners.map(({ port }) => `127.0.0.1:${port}`),
    '',
  );
  const connection = await session.connect();
  const [first, second, third] = [
    await session.channel({ connection }),
    await session.channel(),
    await session.channel(),
  ];
  await second.bindQueue(await declare(third, 'jobs'), 'amq.topic', 'job.*');
  const { take } = await subscribe(third, 'jobs');
  expect(await publish(first, 'amq.topic', 'job.a', 'a')).toBe('ack');
  expect((await take(1)).map(text)).toEqual(['a']);

  await listeners[2].close();
  const [again] = await (await subscribe(first, 'jobs')).take(1);
  expect([text(again), again.fields.redelivered]).toEqual(['a', true]);

  // Close the consumer first: it would make the broker close the connection if the node's session ended.
  await first.close();
  const publisher = await session.channel({ connection });
  await Promise.all([cluster.stopNode(2), cluster.stopNode(3)]);
  await hurry(
    6000,
    until('the lease has lapsed', () => !topology.isCurrent),
  );
  const blocked = once(connection, 'blocked');
  const confirm = publish(publisher, 'amq.topic', 'job.b', 'b');
  expect(await hurry(1000, Promise.race([confirm, blocked]))).toEqual(['the node has no quorum']);

  const unblocked = once(connection, 'unblocked');
  const restarted = await cluster.startNode(2, {}, { environment });
  await hurry(8000, Promise.all([listenAmqp(restarted, { guest: true }), unblocked]));
  expect(await confirm).toBe('ack');
});
