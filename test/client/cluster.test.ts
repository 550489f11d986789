/** The client against real nodes: three of them in this process, over TCP. */
import { deepStrictEqual } from 'node:assert';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { Consumer } from '../../src/client/consumer/consumer.js';
import type { SendResult } from '../../src/client/options.js';
import { COMPRESSIONS, type Record } from '../../src/record/types.js';
import { TestCluster } from '../cluster/harness.js';
import { sized } from '../size.js';
import { adminOf, consumerOf, producerOf } from './clients.js';

/** The timeouts are so long that a busy machine causes no election. */
let cluster: TestCluster;

beforeAll(async () => {
  const topics = [{ name: 'deleted' }, { name: 'events', partitions: 2 }, { name: 'limited', maxBatchBytes: 16_384 }];
  cluster = await TestCluster.start(3, { topics, heartbeatMs: 300, electionMs: 3000 });
});
afterAll(() => cluster.close());

const reader = (options = {}) => consumerOf(cluster, { topic: 'events', partition: 0, ...options });

async function readUntil(consumer: Consumer, enough: (records: readonly Record[]) => boolean): Promise<Record[]> {
  const records: Record[] = [];
  while (!enough(records)) records.push(...(await consumer.poll()));
  return records;
}

describe('produce and consume', () => {
  it.each(COMPRESSIONS)('acknowledged records are read back unchanged, compression %s', async (compression) => {
    const producer = producerOf(cluster, { clusterId: 'test', compression, batchBytes: 4096 });
    const sent = Array.from({ length: sized(100, 500) }, (_, n) => ({
      topic: 'events',
      partition: n % 2,
      key: n % 3 === 0 ? null : `key ${n}`,
      value: `${n}:${'é'.repeat(n % 97)}`,
      timestamp: 1_700_000_000_000 + n,
      headers: n % 5 === 0 ? [{ key: 'n', value: Buffer.from(String(n)) }] : [],
    }));
    const results = await Promise.all(sent.map((record) => producer.send(record)));
    for (const partition of [0, 1]) {
      const expected = sent.flatMap((record, n) => {
        if (record.partition !== partition) return [];
        const key = record.key === null ? null : Buffer.from(record.key);
        const { offset } = results[n]!;
        const { timestamp, headers } = record;
        return [{ offset, timestamp, key, value: Buffer.from(record.value), headers }];
      });
      const consumer = reader({ partition, from: expected[0]!.offset });
      const records = await readUntil(consumer, ({ length }) => length >= expected.length);
      deepStrictEqual(
        records.map(({ offset, timestamp, key, value, headers }) => ({ offset, timestamp, key, value, headers })),
        expected,
      );
    }
  });

  it.each([0, 1, 'all'] as const)('acks %s: records reach the consumer in order', async (acks) => {
    const producer = producerOf(cluster, { acks });
    const { offset: from } = await adminOf(cluster).listOffsets('events', 0, 'latest');
    const count = sized(25, 100);
    for (let n = 0; n < count; n++) {
      const { offset } = await producer.send({ topic: 'events', partition: 0, value: String(n) });
      expect(offset < 0).toBe(acks === 0);
    }
    const records = await readUntil(reader({ from }), ({ length }) => length >= count);
    expect(records.map(({ value }) => String(value))).toEqual(Array.from({ length: count }, (_, n) => String(n)));
  });

  it('a consumer that waits is woken by the next record', async () => {
    const consumer = reader({ from: 'latest', maxWaitMs: 60_000 });
    const next = consumer[Symbol.asyncIterator]().next();
    const producer = producerOf(cluster);
    // The first poll resolves 'latest', so records sent before then are not delivered.
    while (consumer.position === undefined) await producer.send({ topic: 'events', partition: 0, value: 'tick' });
    await producer.send({ topic: 'events', partition: 0, value: 'tick' });
    expect(String((await next).value!.value)).toBe('tick');
  });
});

describe('bad requests', () => {
  it('get typed errors', async () => {
    const producer = producerOf(cluster);
    const failures = await Promise.allSettled([
      producer.send({ topic: 'nowhere', value: 'a' }),
      producer.send({ topic: 'events', partition: 9 }),
      producerOf(cluster, { clusterId: 'another' }).send({ topic: 'events', value: 'a' }),
    ]);
    expect(failures.map(({ reason }) => reason?.code)).toEqual(['UNKNOWN_TOPIC', 'UNKNOWN_PARTITION', 'WRONG_CLUSTER']);
    await expect(reader({ from: 1e6 }).poll()).rejects.toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
  });

  it('an oversized record fails without affecting the other records', async () => {
    const producer = producerOf(cluster);
    const [before, large, after] = await Promise.allSettled([
      producer.send({ topic: 'events', partition: 0, value: 'before' }),
      producer.send({ topic: 'events', partition: 0, value: Buffer.alloc(2 * 1024 * 1024) }),
      producer.send({ topic: 'events', partition: 0, value: 'after' }),
    ]);
    expect([before.status, after.status]).toEqual(['fulfilled', 'fulfilled']);
    expect(large).toMatchObject({ reason: { code: 'BATCH_TOO_LARGE' } });
  });

  it('small records are not refused for the size of their batch, nor stored twice when the topic is altered', async () => {
    const producer = producerOf(cluster);
    const sent: Promise<SendResult>[] = [];
    const send = (): unknown =>
      sent.push(producer.send({ topic: 'limited', value: `${sent.length}:${'x'.repeat(100)}` }));
    for (let n = 0; n < sized(400, 1000); n++) send();
    await Promise.all(sent);
    const altered = adminOf(cluster).alterTopic('limited', { maxBatchBytes: 2048 });
    const isInForce = async (): Promise<boolean> => {
      try {
        return cluster.node(await cluster.leader('limited')).replica('limited', 0).log.options.maxBatchBytes === 2048;
      } catch {
        // The log is being reopened.
        return false;
      }
    };
    do {
      for (let n = 0; n < 50; n++) send();
      await new Promise((resolve) => setTimeout(resolve, 5));
    } while (!(await isInForce()));
    for (let n = 0; n < sized(400, 1000); n++) send();
    const offsets = (await Promise.all(sent)).map(({ offset }) => offset);
    await altered;
    const records = await readUntil(reader({ topic: 'limited' }), ({ length }) => length >= sent.length);
    expect(records.map(({ value }) => Number.parseInt(String(value), 10))).toEqual([...sent.keys()]);
    expect(records.map(({ offset }) => offset)).toEqual(offsets);
  });
});

describe('Admin', () => {
  it('describes the cluster, lists offsets, and deletes records', async () => {
    const admin = adminOf(cluster);
    const leader = await admin.waitForLeader('deleted', 0);
    expect(leader).toBe(await cluster.leader('deleted'));
    const metadata = await admin.metadata();
    expect(metadata.nodes.map(({ id }) => id)).toEqual([1, 2, 3]);
    expect(metadata.topics.map(({ name }) => name)).toEqual([
      'deleted',
      'events',
      'limited',
      '__controller',
      '__positions',
    ]);
    expect(await admin.status(leader)).toMatchObject({ nodeId: leader });

    const producer = producerOf(cluster);
    const { offset } = await producer.send({ topic: 'deleted', value: 'a', timestamp: 1000 });
    await producer.send({ topic: 'deleted', value: 'b', timestamp: 2000 });
    expect(await admin.listOffsets('deleted', 0, 'latest')).toMatchObject({ offset: offset + 2 });
    expect(await admin.listOffsets('deleted', 0, 1500)).toEqual({ offset: offset + 1, timestamp: 2000 });
    expect(await admin.listOffsets('deleted', 0, 3000)).toMatchObject({ offset: -1 });

    expect(await admin.deleteRecords('deleted', 0, offset + 1)).toBe(offset + 1);
    expect(await admin.listOffsets('deleted', 0, 'earliest')).toMatchObject({ offset: offset + 1 });
    await expect(reader({ topic: 'deleted', from: 0 }).poll()).rejects.toMatchObject({
      code: 'OFFSET_OUT_OF_RANGE',
    });
    expect(String((await readUntil(reader({ topic: 'deleted' }), ({ length }) => length > 0))[0]!.value)).toBe('b');
  });
});
