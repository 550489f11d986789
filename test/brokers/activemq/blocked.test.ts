/** Producers while the disks are full. test/queue/full-disk.test.ts tests when the engine raises that alarm. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { routerOf } from '../../../src/brokers/activemq/jms/router.js';
import { until } from '../../cluster/harness.js';
import { queue, textOf } from './openwire-client.js';
import { sharedBroker } from './shared-broker.js';

const broker = sharedBroker();
const { stats, contents } = broker;

/** Simulates a full disk. @returns a function that frees it */
function fillDisk(): () => void {
  let resolve!: () => void;
  const unblocked = new Promise<void>((done) => (resolve = done));
  const spies = [
    vi.spyOn(broker.engine, 'blocked', 'get').mockReturnValue('the disk is nearly full'),
    vi.spyOn(broker.engine, 'whenUnblocked').mockReturnValue(unblocked),
  ];
  const free = (): void => {
    for (const spy of spies) spy.mockRestore();
    resolve();
  };
  onTestFinished(free);
  return free;
}

test('on a full disk, sends and commits wait in order, while their OpenWire connection still consumes and acknowledges', async () => {
  const client = await broker.openWire();
  for (const text of 'ab') await client.send(queue('backlog'), text);
  const free = fillDisk();
  const [sending, acknowledging] = [await client.begin(), await client.begin()];
  await client.send(queue('held'), '2', { transactionId: sending.transactionId });
  const held = [client.send(queue('held'), '1'), sending.commit(), client.send(queue('held'), '3')];
  const consumer = await client.consume(queue('backlog'));
  const [a, b] = await consumer.take(2);
  await consumer.ack([a]);
  await consumer.ack([b], { transactionId: acknowledging.transactionId });
  await acknowledging.commit();
  expect([await stats('backlog'), await stats('held')]).toMatchObject([{ ready: 0, unacknowledged: 0 }, { ready: 0 }]);
  free();
  await Promise.all(held);
  expect(await contents('held')).toEqual([...'123']);
});

test('on a full disk, a STOMP client gets its other responses before the receipts of its blocked sends', async () => {
  const client = await broker.stomp();
  await client.ask('SEND', { destination: 'work' }, 'job');
  const free = fillDisk();
  for (const receipt of 'ab') client.send('SEND', { destination: 'results', receipt }, receipt);
  expect((await client.ask('SUBSCRIBE', { id: 1, destination: 'work', ack: 'client' })).headers['receipt-id']).toBe(
    'r',
  );
  const { headers } = await client.next();
  expect((await client.ask('ACK', { id: headers.ack })).headers['receipt-id']).toBe('r');
  client.send('DISCONNECT', { receipt: 'bye' });
  expect(await contents('results')).toEqual([]);
  free();
  const answers = [await client.next(), await client.next(), await client.next()];
  expect(answers.map((frame) => frame.headers['receipt-id'])).toEqual(['a', 'b', 'bye']);
  expect(await contents('results')).toEqual([...'ab']);
});

test('beyond the limit of blocked bytes, the broker stops reading a producer, and refuses sends of one that also consumes', async () => {
  const [producer, worker] = [await broker.openWire(), await broker.openWire()];
  await producer.send(queue('input'), 'job');
  const consumer = await worker.consume(queue('input'));
  const router = await routerOf(broker.node);
  const large = 'x'.repeat(1.5 * 2 ** 20);
  const free = fillDisk();
  const held = Array.from({ length: 4 }, () => producer.send(queue('large'), large));
  await until('two are held', () => router.heldBytes > 2 * large.length);
  held.push(worker.send(queue('large'), large));
  await expect(worker.send(queue('large'), large)).rejects.toThrow(/ResourceAllocation.*nearly full/);
  const jobs = await consumer.take(1);
  await consumer.ack(jobs);
  expect([jobs.map(textOf), Math.floor(router.heldBytes / large.length)]).toEqual([['job'], 3]);
  free();
  await Promise.all(held);
  expect([(await stats('large')).ready, router.heldBytes]).toEqual([5, 0]);
});
