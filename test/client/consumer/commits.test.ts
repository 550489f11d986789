/** Committed offsets on real nodes: durability, fencing, and the automatic commits of `run`. */
import { expect, test, vi } from 'vitest';
import { Consumer, Producer, VarveError } from '../../../src/main.js';
import { POSITIONS_TOPIC } from '../../../src/conventions/topic-name.js';
import { simulateCluster, sleep, type TestCluster } from '../../cluster/harness.js';
import { consumerOf, read } from '../clients.js';

const consumer = (cluster: TestCluster, options = {}) =>
  consumerOf(cluster, { topic: 'events', name: 'billing', ...options });

async function send(cluster: TestCluster, values: readonly string[], partition = 0): Promise<void> {
  const producer = new Producer({ brokers: cluster.brokers }, cluster.runtime);
  await Promise.all(values.map((value) => producer.send({ topic: 'events', partition, value })));
  await producer.close();
}

const numbers = (from: number, to: number): string[] => Array.from({ length: to - from }, (_, n) => `${from + n}`);

test("a group's next consumer resumes at the committed offset, whichever nodes are stopped meanwhile", async () => {
  const cluster = await simulateCluster(3, { heartbeatMs: 200, electionMs: 1000 });
  await send(cluster, numbers(0, 30));
  const first = consumer(cluster);
  expect(await read(first, 10)).toEqual(numbers(0, 10));
  await first.commit();
  expect(await read(first, 5)).toEqual(numbers(10, 15));
  await first.close();

  const leader = await cluster.leader(POSITIONS_TOPIC);
  await cluster.stopNode(leader);
  const second = consumer(cluster);
  expect(await read(second, 10)).toEqual(numbers(10, 20));
  await second.commit();
  await second.close();

  await cluster.startNode(leader);
  await cluster.stopAll();
  for (const { id } of cluster.peers) await cluster.startNode(id);
  expect(await read(consumer(cluster), 10)).toEqual(numbers(20, 30));
  expect(await read(consumer(cluster, { name: 'shipping' }), 30)).toEqual(numbers(0, 30));
});

test('a commit goes to the next leader when the disk of the present one has failed', async () => {
  const cluster = await simulateCluster(3, { heartbeatMs: 200, electionMs: 1000 });
  await send(cluster, numbers(0, 10));
  const first = consumer(cluster);
  await read(first, 4);
  const leader = await cluster.leader(POSITIONS_TOPIC);
  const { log } = cluster.node(leader).replica(POSITIONS_TOPIC, 0);
  vi.spyOn(log, 'appendProduced').mockImplementation(() => {
    void cluster.stopNode(leader);
    throw new VarveError('DISK_FAILED', 'EIO');
  });
  await first.commit();
  expect(await cluster.leader(POSITIONS_TOPIC)).not.toBe(leader);
});

test('a consumer that was replaced can no longer commit', async () => {
  const cluster = await simulateCluster(1);
  await send(cluster, numbers(0, 10));
  const first = consumer(cluster);
  await read(first, 3);
  await first.commit();
  const second = consumer(cluster);
  expect(await read(second, 1)).toEqual(['3']);
  await read(first, 3);
  await expect(first.commit()).rejects.toMatchObject({
    code: 'CONSUMER_FENCED',
    message: expect.stringMatching(/"billing" .* events-0/),
  });
  await second.commit();
  expect(await read(consumer(cluster), 1)).toEqual(['4']);
});

test('a consumer that starts with a seek can still commit', async () => {
  const cluster = await simulateCluster(1);
  await send(cluster, numbers(0, 10));
  const first = consumer(cluster);
  expect(await read(first, 5)).toEqual(numbers(0, 5));
  await first.commit();
  const second = consumer(cluster, { partition: 0 });
  second.seek('earliest');
  expect(await read(second, 2)).toEqual(['0', '1']);
  await second.commit();
  await read(first, 1);
  await expect(first.commit()).rejects.toMatchObject({ code: 'CONSUMER_FENCED' });
  expect(await read(consumer(cluster), 1)).toEqual(['2']);
});

test("an administrator can read and delete a group's committed offsets", async () => {
  const cluster = await simulateCluster(1);
  const admin = cluster.admin();
  await send(cluster, numbers(0, 10));
  const first = consumer(cluster);
  await read(first, 3);
  expect(await admin.committedPositions('billing')).toEqual([]);
  await first.commit();
  expect(await admin.consumerNames()).toEqual(['billing']);
  const [position] = await admin.committedPositions('billing');
  const end = await admin.listOffsets('events', 0, 'latest');
  expect(end.offset - position!.offset).toBe(7);
  expect(position).toEqual(first.positions[0]);
  await admin.forgetPositions('billing');
  expect(await admin.consumerNames()).toEqual([]);
  expect(await read(consumer(cluster), 1)).toEqual(['0']);
});

test('consumers of one group that read different partitions keep separate committed offsets', async () => {
  const cluster = await simulateCluster(1, { topics: [{ name: 'events', partitions: 2 }] });
  for (const partition of [0, 1]) await send(cluster, numbers(0, 4), partition);
  const both = [0, 1].map((partition) => consumer(cluster, { partition }));
  for (const each of both) await read(each, 2);
  for (const each of both) await each.commit();
  const next = consumer(cluster);
  expect((await read(next, 4)).sort()).toEqual(['2', '2', '3', '3']);
});

test('run() commits each processed batch, and redelivers one that failed', async () => {
  const cluster = await simulateCluster(1);
  await send(cluster, numbers(0, 3));
  const done: string[] = [];
  const first = consumer(cluster, { maxBytes: 1 });
  const broken = new Error('no');
  const eachBatch = ({ records }: { readonly records: readonly { readonly value: Buffer | null }[] }): void => {
    if (done.length === 3) throw broken;
    done.push(...records.map(({ value }) => String(value)));
  };
  const running = first.run({ eachBatch });
  const failed = expect(running).rejects.toBe(broken);
  while (done.length < 3) await sleep(1);
  await send(cluster, numbers(3, 5));
  await failed;
  expect(await read(first, 2)).toEqual(['3', '4']);
  await first.close();

  const stop = new AbortController();
  const again: string[] = [];
  await consumer(cluster).run({
    signal: stop.signal,
    eachBatch: ({ topic, partition, records }) => {
      expect([topic, partition]).toEqual(['events', 0]);
      again.push(...records.map(({ value }) => String(value)));
      stop.abort();
    },
  });
  expect(again).toEqual(['3', '4']);
  await send(cluster, ['5']);
  expect(await read(consumer(cluster), 1)).toEqual(['5']);
});

test('run() ends when the consumer is closed, also from inside its handler', async () => {
  const cluster = await simulateCluster(1);
  await send(cluster, ['0']);
  const closing = consumer(cluster);
  await closing.run({ eachBatch: () => closing.close() });
  expect(await read(consumer(cluster), 1)).toEqual(['0']);
});

test('a consumer without a group cannot commit', async () => {
  const unnamed = new Consumer({ brokers: ['127.0.0.1:1'], topic: 'events', partition: 0 });
  await expect(unnamed.commit()).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  await unnamed.close();
});
