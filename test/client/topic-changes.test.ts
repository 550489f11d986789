// Clients of topics that are deleted, created again or given more partitions.
import { randomUUID } from 'node:crypto';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { Accumulator } from '../../src/client/producer/accumulator.js';
import { resolveBatchingOptions } from '../../src/client/resolved-options.js';
import { VarveError } from '../../src/errors/errors.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { batchOf, eventually, simulateCluster, type TestCluster, until } from '../cluster/harness.js';
import { adminOf, consumerOf, producerOf, read } from './clients.js';
import { FakePartition, simulateFake, startFake } from './fake-cluster.js';
import { refused, ScriptedTransport } from './scripted-transport.js';

/**
 * Regression: a consumer that sought the start of a deleted topic continued in the recreated one, but still committed under the
 * old topic id. The commits succeeded and were discarded, so the group's next consumer read everything again.
 */
test('a consumer that seeks to the start of a deleted topic commits in the recreated one', async () => {
  const cluster = await simulateCluster(1, { topics: [], heartbeatMs: 200, electionMs: 1000 });
  const [admin, producer] = [cluster.admin(), producerOf(cluster)];
  const consumer = consumerOf(cluster, { topic: 'orders', partition: 0, name: 'billing' });
  await admin.createTopic('orders');
  await producer.send({ topic: 'orders', value: 'old' });
  expect(await read(consumer, 1)).toEqual(['old']);
  await consumer.commit();

  await admin.deleteTopic('orders');
  await expect(read(consumer, 1)).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
  consumer.seek('earliest');
  await admin.createTopic('orders');
  await eventually(() => producer.send({ topic: 'orders', value: 'new' }));
  expect(await read(consumer, 1)).toEqual(['new']);
  await consumer.commit();
  expect(await admin.committedPositions('billing')).toMatchObject([{ topic: 'orders', partition: 0 }]);
});

/**
 * Regression: requests identified a topic only by name, so produce, fetch and delete requests meant for a deleted topic were
 * applied to a recreated one.
 */
describe('a delayed request for a deleted topic', () => {
  async function create(cluster: TestCluster): Promise<string> {
    const topicId = randomUUID().replaceAll('-', '');
    await cluster.command({ type: 'create-topic', name: 'orders', topicId, partitions: 1, replicas: 0, settings: {} });
    return topicId;
  }

  test('does not reach a recreated topic of the same name', async () => {
    const cluster = await simulateCluster(1, { topics: [] });
    const before = await create(cluster);
    const producer = producerOf(cluster);
    const consumer = consumerOf(cluster, { topic: 'orders', partition: 0, from: 'earliest', maxWaitMs: 10 });
    await producer.send({ topic: 'orders', value: 'old' });
    expect(await read(consumer, 1)).toEqual(['old']);

    await cluster.command({ type: 'delete-topic', topicId: before });
    const topicId = await create(cluster);
    // A request without a topic id refers to the topic that has the name now.
    await producer.send({ topic: 'orders', value: 'new' });
    const { connection } = await cluster.client(1);
    const late = batchOf('late');
    const produce = async (id: string): Promise<unknown> => {
      const parts = [['orders', 0, late.length, id]];
      const { header } = await connection.request(FrameType.Produce, [-1, 30_000, parts], [late]);
      return (header as [[string][]])[0][0]![0];
    };
    expect(await produce(before)).toBe('NOT_LEADER');
    await expect(connection.request(FrameType.Fetch, ['orders', 0, 0, 1000, 0, 0, before])).rejects.toMatchObject({
      code: 'NOT_LEADER',
    });
    for (const [type, value] of [
      [FrameType.DeleteRecords, 1],
      [FrameType.ListOffsets, -1],
      [FrameType.EndOfEpoch, 1],
    ] as const) {
      await expect(connection.request(type, ['orders', 0, value, before])).rejects.toMatchObject({
        code: 'NOT_LEADER',
      });
    }

    await expect(read(consumer, 1)).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
    consumer.seek('earliest');
    expect(await read(consumer, 1)).toEqual(['new']);
    expect(await produce(topicId)).toBe('');
  });

  test('records that a deleted topic may have stored are not resent to the recreated topic', async () => {
    const transport = new ScriptedTransport();
    let topicId = 'first';
    const ids = { topicIdOf: () => topicId, initProducerId: async () => 7 };
    const accumulator = new Accumulator(
      { ...resolveBatchingOptions({}), requestTimeoutMs: 60_000 },
      Object.assign(transport, ids),
    );
    const send = (value: string): Promise<string> =>
      new Promise((resolve) => {
        accumulator.append(accumulator.queue('t', 0), { value }, (error) =>
          resolve(error === null ? 'stored' : (error as VarveError).code),
        );
      });
    const outcome = send('perhaps there');
    const first = await transport.nextRequest();
    expect(first.parts[0]!.topicId).toBe('first');
    first.resolve([refused('OUTCOME_UNKNOWN')]);
    const recovery = await transport.nextRecovery();
    topicId = 'second';
    recovery.resolve();
    expect(await outcome).toBe('OUTCOME_UNKNOWN');
    void send('new');
    const second = await transport.nextRequest();
    expect(second.parts[0]!.topicId).toBe('second');
    expect(await second.values).toEqual([[['new']]]);
  });
});

/**
 * Regression: a leader that restarted without knowing a topic (it was killed just after the creation, or lost its disk) reported
 * an unknown topic. Clients took that as final, so records were refused and consumers stopped.
 */
test('a leader\'s "unknown topic" is not final while other nodes know the topic', async () => {
  const cluster = await startFake(2);
  const forgotten = new VarveError('UNKNOWN_TOPIC', 'there is no topic "t"');
  cluster.intercept = ({ type, node, connection, correlationId }) => {
    if (type === FrameType.Produce && node.id === 1) {
      connection.reply(FrameType.ProduceReply, correlationId, [[[forgotten.code, forgotten.message, -1, -1]]]);
      cluster.partition().moveTo(2);
      return true;
    }
    if (type !== FrameType.Fetch || node.id !== 2) return false;
    connection.replyError(correlationId, forgotten);
    cluster.partition().moveTo(1);
    return true;
  };
  const producer = producerOf(cluster);
  expect(await producer.send({ topic: 't', value: 'a' })).toMatchObject({ offset: 0 });
  const consumer = consumerOf(cluster, { topic: 't', partition: 0 });
  expect(await consumer.poll()).toMatchObject([{ offset: 0 }]);

  cluster.topics.delete('t');
  await expect(producer.send({ topic: 't', value: 'b' })).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
});

test.each([
  ['listOffsets', (client) => adminOf(client).listOffsets('t', 0, 'latest')],
  ['send', (client) => producerOf(client).send({ topic: 't', value: 'a' })],
])("a client's first %s finds a topic that its only bootstrap node does not know yet", async (_name, call) => {
  const cluster = await simulateFake(2);
  cluster.intercept = ({ type, node, header, connection, correlationId }) => {
    if (type !== FrameType.Metadata || node.id !== 2 || !(header[0] as string[]).includes('t')) return false;
    connection.replyError(correlationId, new VarveError('UNKNOWN_TOPIC', 'there is no topic "t"'));
    return true;
  };
  const client = { brokers: [cluster.node(2).address], runtime: cluster.runtime };
  expect(await call(client)).toMatchObject({ offset: 0 });

  cluster.topics.delete('t');
  await expect(call(client)).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
});

/**
 * Regression: a producer kept requesting metadata every five seconds for every topic that it had ever used, including deleted
 * ones.
 */
test('a producer does not look for partitions of topics that were deleted', async () => {
  const cluster = await startFake(1, { kept: 1, gone: 1 });
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  onTestFinished(() => void vi.useRealTimers());
  const producer = producerOf(cluster);
  for (const topic of ['kept', 'gone']) await producer.send({ topic, value: 'a' });
  cluster.topics.delete('gone');
  await expect(producer.send({ topic: 'gone', value: 'b' })).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });

  const asked = (topic: string): number =>
    cluster.seen.filter(({ type, header }) => type === FrameType.Metadata && (header[0] as string[]).includes(topic))
      .length;
  const lookups = [vi.spyOn(ClusterClient.prototype, 'refresh'), vi.spyOn(ClusterClient.prototype, 'topic')];
  onTestFinished(() => void vi.restoreAllMocks());
  const look = async (): Promise<void> => {
    const before = asked('kept');
    vi.advanceTimersByTime(5000);
    await until('it has the answers', () =>
      lookups.every(({ mock }) => mock.settledResults.every(({ type }) => type !== 'incomplete')),
    );
    expect(asked('kept')).toBeGreaterThan(before);
  };
  await look();
  const before = asked('gone');
  for (let i = 0; i < 3; i++) await look();
  expect(asked('gone')).toBe(before);
  cluster.topics.set('gone', cluster.topics.get('kept')!);
  expect(await producer.send({ topic: 'gone', value: 'c' })).toMatchObject({ topic: 'gone' });
});

/**
 * Regression: a producer learned of new partitions during a leader lookup, but a record for one of them failed with a TypeError
 * until the next periodic refresh.
 */
describe('records for a newly added partition', () => {
  test('a record for a new partition is accepted as soon as the producer knows the partition', async () => {
    const cluster = await startFake(2);
    const producer = producerOf(cluster);
    await producer.send({ topic: 't', value: 'a' });
    cluster.topics.get('t')!.push(new FakePartition());
    cluster.partition().moveTo(2);
    await producer.send({ topic: 't', partition: 0, value: 'b' });
    expect(await producer.send({ topic: 't', partition: 1, value: 'c' })).toMatchObject({ partition: 1, offset: 0 });
  });

  // Regression: records for a new partition were refused for up to five seconds, and consumers trusted the first node that did
  // not know it yet.
  test('clients that use a partition that was just added wait until the nodes know it', async () => {
    const cluster = await startFake(1);
    const producer = producerOf(cluster);
    await producer.send({ topic: 't', value: 'a' });
    const addAtSecondQuestion = (): void => {
      const before = cluster.count(FrameType.Metadata);
      cluster.intercept = ({ type }) => {
        if (type !== FrameType.Metadata || cluster.count(type) < before + 2) return false;
        cluster.intercept = undefined;
        cluster.topics.get('t')!.push(new FakePartition());
        return false;
      };
    };
    addAtSecondQuestion();
    const sent = ['b', 'c'].map((value) => producer.send({ topic: 't', partition: 1, value }));
    expect(await Promise.all(sent)).toMatchObject([{ offset: 0 }, { offset: 1 }]);

    addAtSecondQuestion();
    const admin = adminOf(cluster);
    expect(await admin.listOffsets('t', 2, 'latest')).toMatchObject({ offset: 0 });
  });

  test('a record does not overtake an earlier one that waits for the same new partition', async () => {
    const cluster = await simulateFake(1);
    const producer = producerOf(cluster);
    await producer.send({ topic: 't', value: 'a' });
    cluster.topics.get('t')!.push(new FakePartition());
    const before = cluster.count(FrameType.Metadata);
    const later = new Promise<{ readonly offset: number }>((resolve, reject) => {
      cluster.intercept = ({ type }) => {
        // The first response has announced one partition, so the second request is for the other.
        if (type !== FrameType.Metadata || cluster.count(type) < before + 2) return false;
        cluster.intercept = undefined;
        producer.send({ topic: 't', partition: 1, value: 'c' }).then(resolve, reject);
        return false;
      };
    });
    const sent = producer.send({ topic: 't', partition: 1, value: 'b' });
    await expect(producer.send({ topic: 't', partition: 99, value: 'x' })).rejects.toMatchObject({
      code: 'UNKNOWN_PARTITION',
    });
    expect([(await sent).offset, (await later).offset]).toEqual([0, 1]);
  });
});
