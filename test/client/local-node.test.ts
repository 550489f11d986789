/** Clients of a node in the same process: the same API, without a socket to it. */
import { Socket } from 'node:net';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Admin, Consumer, Producer } from '../../src/main.js';
import { startCluster, until } from '../cluster/harness.js';
import { sized } from '../size.js';

test('in-process clients produce to and read from a single node without a connection', async () => {
  const connect = vi.spyOn(Socket.prototype, 'connect');
  const cluster = await startCluster(1);
  const node = cluster.node(1);
  const admin = new Admin({ node });
  const producer = new Producer({ node, compression: 'lz4' });
  const consumer = new Consumer({ node, topic: 'events', name: 'billing' });
  for (const client of [admin, producer, consumer]) onTestFinished(() => client.close());
  expect(await admin.waitForLeader('events', 0)).toBe(1);
  const values = Array.from({ length: sized(600, 2000) }, (_, n) => `${n} ${'x'.repeat(n)}`);
  const sent = await Promise.all(values.map((value) => producer.send({ topic: 'events', value })));
  const read: string[] = [];
  for await (const { value } of consumer) if (read.push(String(value)) === values.length) break;
  expect(read).toEqual(values);
  await consumer.commit();
  expect(consumer.position).toBe(sent.at(-1)!.offset + 1);
  expect(connect).not.toHaveBeenCalled();
});

test('an in-process client also reaches the other nodes, and fails over when its node stops', async () => {
  const cluster = await startCluster(3);
  const leader = await cluster.leader();
  const other = cluster.peers.find(({ id }) => id !== leader)!.id;
  for (const id of [leader, other]) {
    const producer = new Producer({ node: cluster.node(id) });
    const { offset } = await producer.send({ topic: 'events', value: `by way of ${id}` });
    const consumer = new Consumer({ node: cluster.node(id), topic: 'events', from: offset });
    const [record] = await consumer.poll();
    expect(String(record!.value)).toBe(`by way of ${id}`);
    await consumer.close();
    await producer.close();
  }
  const producer = new Producer({ node: cluster.node(leader) });
  await producer.send({ topic: 'events', value: 'before' });
  await cluster.stopNode(leader);
  await producer.send({ topic: 'events', value: 'after' });
  await producer.close();
});

test('in-process clients get the same back-pressure as remote ones', async () => {
  const cluster = await startCluster(1, { clientMaxInflightBytes: 4 * 2 ** 20 });
  const producer = new Producer({ node: cluster.node(1), bufferBytes: 2 ** 20 });
  onTestFinished(() => producer.close());
  const value = Buffer.alloc(64 * 1024);
  const count = sized(150, 500);
  let acknowledged = 0;
  for (let n = 0; n < count; n++) {
    while (!producer.enqueue({ topic: 'events', value }, (error) => void (error ?? acknowledged++))) {
      expect(producer.bufferedBytes).toBeLessThan(2 * 2 ** 20);
      await producer.whenWritable();
    }
  }
  await until('all are acknowledged', () => acknowledged === count);
});
