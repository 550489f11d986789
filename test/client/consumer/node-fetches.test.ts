/** The consumer against real nodes: one fetch for many partitions, and read-committed. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { Consumer } from '../../../src/main.js';
import { Connection } from '../../../src/rpc/connection.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { batchOf, until } from '../../cluster/harness.js';
import { code, denseCluster, marker, onLeader, transactional } from '../../cluster/partition/partitions.js';

function consumerOf(cluster, options = {}) {
  const consumer = new Consumer(
    { brokers: [`127.0.0.1:${cluster.node(1).port}`], topic: 'events', ...options },
    cluster.runtime,
  );
  onTestFinished(() => consumer.close());
  return consumer;
}

const values = (records) => records.map(({ value }) => String(value));

test('one fetch waits on all partitions of a node, and the next lists only those that returned data', async () => {
  const cluster = await denseCluster(1, { partitions: 50 });
  const partitions = await Promise.all(Array.from({ length: 50 }, (_, i) => onLeader(cluster, 'events', i)));
  const requests = vi.spyOn(Connection.prototype, 'requestWith');
  onTestFinished(() => requests.mockRestore());
  const reads = () =>
    requests.mock.calls.filter(([type]) => type === FrameType.FetchMany).map(([, header]) => header[4].length);
  const consumer = consumerOf(cluster, { from: 0, maxWaitMs: 60_000 });
  for (const index of [7, 31]) {
    const polled = consumer.poll();
    await until('it waits for all', () => cluster.node(1).replica('events', 7).status().waitingFetches === 1);
    await partitions[index].append(batchOf(`${index}`));
    expect(values(await polled)).toEqual([`${index}`]);
  }
  expect(reads().slice(0, 2)).toEqual([50, 1]);
  await consumer.close();
  await until('nothing is left', () => cluster.node(1).replica('events', 0).status().waitingFetches === 0);
});

test('a partition that fails does not disturb the others, and an idle poll ends after maxWaitMs', async () => {
  const cluster = await denseCluster(1, { partitions: 2 });
  await (await onLeader(cluster, 'events', 1)).append(batchOf('a'));
  const consumer = consumerOf(cluster, { maxWaitMs: 20 });
  expect(values(await consumer.poll())).toEqual(['a']);
  expect(await consumer.poll()).toEqual([]);
  consumer.seek(5, { topic: 'events', partition: 0 });
  await expect(async () => {
    for (;;) await consumer.poll();
  }).rejects.toMatchObject(code('OFFSET_OUT_OF_RANGE'));
  consumer.assign([{ topic: 'events', partition: 1 }]);
  await (await onLeader(cluster, 'events', 1)).append(batchOf('b'));
  for await (const { value } of consumer) return expect(String(value)).toBe('b');
});

test('by default a consumer waits for an open transaction, says so, and skips an aborted one', async () => {
  const cluster = await denseCluster(1);
  const partition = await onLeader(cluster);
  await partition.append(
    Buffer.concat([transactional(1, 0, 'aborted'), transactional(2, 0, 'committed'), batchOf('plain')]),
  );
  const options = { maxWaitMs: 20 };
  const consumers = [consumerOf(cluster, options), consumerOf(cluster, { ...options, from: 'latest' })];
  for (const consumer of consumers) expect(await consumer.poll()).toEqual([]);
  const held = { topic: 'events', partition: 0, lastStableOffset: 0, highWatermark: 3 };
  for (const consumer of consumers) expect(consumer.heldBack).toEqual([held]);
  const uncommitted = consumerOf(cluster, { isolation: 'read_uncommitted' });
  expect(values(await uncommitted.poll())).toEqual(['aborted', 'committed', 'plain']);
  expect(uncommitted.heldBack).toEqual([]);
  await Promise.all([partition.endTransaction(marker(2, 'commit')), partition.endTransaction(marker(1, 'abort'))]);
  for (const consumer of consumers) expect(values(await consumer.poll())).toEqual(['committed', 'plain']);
  for (const consumer of consumers) expect(consumer.heldBack).toEqual([]);
  expect(await consumerOf(cluster, options).fetchBatches()).toMatchObject({
    lastStableOffset: 5,
    abortedTransactions: [{ producerId: 1, firstOffset: 0 }],
  });
});
