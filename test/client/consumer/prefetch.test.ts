import { expect, onTestFinished, test, vi } from 'vitest';
import { Consumer, Producer } from '../../../src/main.js';
import { Connection } from '../../../src/rpc/connection.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { FakeCluster } from '../fake-cluster.js';

const RECORD_BYTES = 300_000;

/** A consumer with a backlog of three responses. `onFetch` runs whenever it sends a fetch. */
async function withBacklog(onFetch: () => void): Promise<Consumer> {
  const cluster = await FakeCluster.open(1, { t: 1 });
  onTestFinished(() => cluster.close());
  const producer = new Producer({ brokers: cluster.brokers });
  for (let i = 0; i < 3; i++) await producer.send({ topic: 't', value: Buffer.alloc(RECORD_BYTES) });
  await producer.close();
  const { requestWith } = Connection.prototype;
  const spy = vi.spyOn(Connection.prototype, 'requestWith').mockImplementation(function (this: Connection, ...args) {
    if (args[0] === FrameType.Fetch || args[0] === FrameType.FetchMany) onFetch();
    return requestWith.apply(this, args);
  });
  onTestFinished(() => spy.mockRestore());
  const consumer = new Consumer({ brokers: cluster.brokers, topic: 't', maxBytes: RECORD_BYTES });
  onTestFinished(() => consumer.close());
  return consumer;
}

test('the next fetch is sent before a large response is returned', async () => {
  let fetches = 0;
  const consumer = await withBacklog(() => fetches++);
  expect(await consumer.poll()).toHaveLength(1);
  expect(fetches).toBe(2);
});

test.each([
  ['assign', 0, (consumer: Consumer) => consumer.assign(consumer.assignment)],
  ['seek', 2, (consumer: Consumer) => consumer.seek(2)],
])('after %s while a prefetch is in flight, reading continues at offset %i', async (_, offset, interrupt) => {
  let fetches = 0;
  const consumer: Consumer = await withBacklog(() => ++fetches === 2 && interrupt(consumer));
  expect(await consumer.poll()).toHaveLength(0);
  expect((await consumer.poll()).map((record) => record.offset)).toEqual([offset]);
});
