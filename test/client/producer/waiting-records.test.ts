/** Records that are not in a batch yet time out like others, and a flush waits only for those sent before it. */
import { expect, test } from 'vitest';
import { FrameType } from '../../../src/rpc/protocol.js';
import { producerOf } from '../clients.js';
import { simulateFake, startFake } from '../fake-cluster.js';

const OVER = /deliveryTimeoutMs/;
const TIMEOUTS = { deliveryTimeoutMs: 300, requestTimeoutMs: 60_000 };

async function strandedProducer(options = {}) {
  const cluster = await simulateFake();
  await cluster.kill(1);
  return producerOf(cluster, { ...TIMEOUTS, ...options });
}

test('each record that waits for topic metadata has its own delivery timeout', async () => {
  const producer = await strandedProducer();
  await expect(producer.send({ topic: 't', value: '0' })).rejects.toThrow(OVER);
});

test('a producer that reaches no node closes once its records have timed out', async () => {
  const producer = await strandedProducer();
  const sent = expect(producer.send({ topic: 't', value: '0' })).rejects.toThrow(OVER);
  const began = Date.now();
  await producer.close();
  expect(Date.now() - began).toBeLessThan(30_000);
  await sent;
});

test('sends that wait for buffer space time out together', async () => {
  const producer = await strandedProducer({ batchBytes: 1, bufferBytes: 1 });
  const sent = Array.from({ length: 8 }, () => producer.send({ topic: 't', value: '0' }).catch(String));
  await producer.close();
  for (const outcome of await Promise.all(sent)) expect(outcome).toMatch(OVER);
});

test('a send that waits for a producer id times out', async () => {
  const cluster = await simulateFake();
  cluster.intercept = ({ type }) => type === FrameType.InitProducerId;
  await expect(producerOf(cluster, TIMEOUTS).send({ topic: 't', value: '0' })).rejects.toThrow(OVER);
});

test('a flush finishes while other callers keep sending into a full buffer', async () => {
  const cluster = await startFake();
  const producer = producerOf(cluster, { batchBytes: 4000, bufferBytes: 4000 });
  let isOver = false;
  let count = 0;
  const workers = Array.from({ length: 100 }, async () => {
    for (; !isOver; count++) await producer.send({ topic: 't', value: 'x'.repeat(200) });
  });
  await expect.poll(() => count, { timeout: 60_000 }).toBeGreaterThan(1000);
  await producer.flush();
  isOver = true;
  await Promise.all(workers);
});
