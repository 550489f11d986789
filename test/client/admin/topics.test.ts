/** Creating and altering topics in a running cluster, while clients produce and consume. */
import { expect, test } from 'vitest';
import { simulateCluster, until } from '../../cluster/harness.js';
import { consumerOf, producerOf, read } from '../clients.js';

const FEW_HEARTBEATS = { heartbeatMs: 200, electionMs: 1000 };

test('a producer that started before its topic was created can write to it', async () => {
  const cluster = await simulateCluster(3, { topics: [], ...FEW_HEARTBEATS });
  const [admin, producer] = [cluster.admin(), producerOf(cluster)];
  await expect(producer.send({ topic: 'orders', value: 'too early' })).rejects.toMatchObject({
    code: 'UNKNOWN_TOPIC',
    message: expect.stringContaining('varve topic create orders'),
  });
  await admin.createTopic('orders', { partitions: 2, flush: 'async' });
  const sent = producer.send({ topic: 'orders', partition: 1, value: 'a' });
  await expect(sent).resolves.toMatchObject({ partition: 1 });
  expect(await read(consumerOf(cluster, { topic: 'orders', partition: 1 }), 1)).toEqual(['a']);
  expect(await admin.listTopics()).toMatchObject([{ name: 'orders', partitions: 2, settings: { flush: 'async' } }]);
});

test('ensureTopic creates a topic once, whoever calls it, and refuses a setting that is not in force', async () => {
  const cluster = await simulateCluster(1);
  const [admin, other] = [cluster.admin(), cluster.admin()];
  const [first, second] = await Promise.all(
    [admin, other].map((each) => each.ensureTopic('orders', { partitions: 2 })),
  );
  expect(first).toMatchObject({ name: 'orders', partitions: 2 });
  expect(second).toEqual(first);
  expect(await admin.ensureTopic('orders', { partitions: 5, replicas: 9, flush: 'sync' })).toEqual(first);
  await expect(admin.ensureTopic('orders', { flush: 'none' })).rejects.toMatchObject({
    code: 'INVALID_ARGUMENT',
    message: expect.stringMatching(/flush "sync", not "none".*alterTopic/),
  });
  await admin.alterTopic('orders', { retentionMs: 60_000 });
  expect(await admin.ensureTopic('orders', { flush: 'none' })).toMatchObject({ settings: { retentionMs: 60_000 } });
  await expect(admin.ensureTopic('x', { replicas: 2 })).rejects.toMatchObject({ code: 'NOT_ENOUGH_NODES' });
  await expect(admin.ensureTopic('x', { segmentBytes: 1 })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
});

test('invalid and outdated requests are refused with an error code', async () => {
  const cluster = await simulateCluster(1);
  const admin = cluster.admin();
  expect(() => admin.createTopic('../../x')).toThrow(/\.\.\/x/);
  await expect(admin.createTopic('events')).rejects.toMatchObject({ code: 'TOPIC_EXISTS' });
  await expect(admin.createTopic('x', { replicas: 2 })).rejects.toMatchObject({ code: 'NOT_ENOUGH_NODES' });
  await expect(admin.createTopic('x', { segmentBytes: 1 })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  await expect(admin.createTopic('x', { partition: 3 } as object)).rejects.toMatchObject({
    code: 'INVALID_ARGUMENT',
    message: 'unknown topic setting "partition"; did you mean "partitions"?',
  });
  await expect(admin.deleteTopic('x')).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
  await expect(admin.alterTopic('x', {})).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
  await expect(admin.describeTopics(['x'])).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
  await admin.createTopic('x', { segmentMs: 1000 });
  await expect(admin.alterTopic('x', { segmentJitterMs: 2000 })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  await expect(admin.addPartitions('x', 0)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
});

test('settings change on every node while records are written, and none is lost', async () => {
  const cluster = await simulateCluster(2, { topics: [], ...FEW_HEARTBEATS });
  const [admin, producer] = [cluster.admin(), producerOf(cluster)];
  await admin.createTopic('orders');
  const sent: Promise<unknown>[] = [];
  let isOver = false;
  const write = async (): Promise<void> => {
    while (!isOver) await sent[sent.push(producer.send({ topic: 'orders', value: `${sent.length}` })) - 1];
  };
  const writing = write();
  await until('some are written', () => sent.length > 5);
  await admin.alterTopic('orders', { flush: 'async', retentionMs: 3_600_000 });
  await until('all nodes have the new settings', () =>
    cluster.nodes.every((node) => node.status().partitions.some(({ flush }) => flush === 'async')),
  );
  const before = sent.length;
  await until('more are written', () => sent.length > before + 5);
  isOver = true;
  await writing;
  const client = await cluster.client(await cluster.leader('orders'));
  expect(await client.readAll('orders')).toEqual(sent.map((_, i) => `${i}`));
});

test('a configured topic can gain partitions, and stays deleted even if the configuration still lists it', async () => {
  const cluster = await simulateCluster(3, FEW_HEARTBEATS);
  const [admin, producer] = [cluster.admin(), producerOf(cluster)];
  await until('it is registered', async () => (await admin.listTopics()).length > 0);
  await admin.addPartitions('events', 3);
  await until('it can be written', async () => {
    const known = await admin.describeTopics(['events']);
    return known[0]!.partitions.every(({ leader }) => leader !== 0);
  });
  await producer.send({ topic: 'events', partition: 2, value: 'x' });
  await admin.deleteTopic('events');
  for (const node of [1, 2, 3]) {
    await cluster.stopNode(node);
    await cluster.startNode(node);
  }
  expect(await admin.listTopics()).toEqual([]);
  await until('no node has it', () => cluster.nodes.every((node) => node.status().partitions.length === 0));
});
