/** Records that are not in a batch yet time out like others, and a flush waits only for those sent before it. */
import { expect, onTestFinished, test } from 'vitest';
import { Producer } from '../../../src/main.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { FakeCluster } from '../fake-cluster.js';

const NOBODY = ['127.0.0.1:1'];
const OVER = /deliveryTimeoutMs/;

test('each record that waits for topic metadata has its own delivery timeout', async () => {
  const producer = new Producer({ brokers: NOBODY, deliveryTimeoutMs: 300, requestTimeoutMs: 60_000 });
  await expect(producer.send({ topic: 't', value: '0' })).rejects.toThrow(OVER);
});

test('a producer that reaches no node closes once its records have timed out', async () => {
  const producer = new Producer({ brokers: NOBODY, deliveryTimeoutMs: 300, requestTimeoutMs: 60_000 });
  const sent = expect(producer.send({ topic: 't', value: '0' })).rejects.toThrow(OVER);
  const began = performance.now();
  await producer.close();
  expect(performance.now() - began).toBeLessThan(30_000);
  await sent;
});

test('sends that wait for buffer space time out together', async () => {
  const options = { deliveryTimeoutMs: 300, requestTimeoutMs: 60_000, batchBytes: 1, bufferBytes: 1 };
  const producer = new Producer({ brokers: NOBODY, ...options });
  const sent = Array.from({ length: 8 }, () => producer.send({ topic: 't', value: '0' }).catch(String));
  await producer.close();
  for (const outcome of await Promise.all(sent)) expect(outcome).toMatch(OVER);
});

test('a send that waits for a producer id times out', async () => {
  const cluster = await FakeCluster.open(1, { t: 1 });
  onTestFinished(() => cluster.close());
  cluster.intercept = ({ type }) => type === FrameType.InitProducerId;
  const options = { deliveryTimeoutMs: 300, requestTimeoutMs: 60_000 };
  const producer = new Producer({ brokers: cluster.brokers, ...options });
  await expect(producer.send({ topic: 't', value: '0' })).rejects.toThrow(OVER);
  await producer.close();
});

test('a flush finishes while other callers keep sending into a full buffer', async () => {
  const cluster = await FakeCluster.open(1, { t: 1 });
  onTestFinished(() => cluster.close());
  const producer = new Producer({ brokers: cluster.brokers, batchBytes: 4000, bufferBytes: 4000 });
  let isOver = false;
  let count = 0;
  const workers = Array.from({ length: 100 }, async () => {
    for (; !isOver; count++) await producer.send({ topic: 't', value: 'x'.repeat(200) });
  });
  await expect.poll(() => count, { timeout: 60_000 }).toBeGreaterThan(1000);
  await producer.flush();
  isOver = true;
  await Promise.all(workers);
  await producer.close();
});
