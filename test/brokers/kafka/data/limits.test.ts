// Large batches, and requests that would cost far more than their size.
import { expect, onTestFinished, test, vi } from 'vitest';
import { CreateTopics, DescribeConfigs } from '../../../../src/brokers/kafka/protocol/apis/admin.js';
import { Fetch, ListOffsets, Produce } from '../../../../src/brokers/kafka/protocol/apis/data.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { BatchBuilder, withoutRaftBatches } from '../../../../src/main.js';
import { budgetUse } from '../../shared/extremes.js';
import { until, useKafka } from '../support/cluster.js';
import { batchOf, fetchFrom, produce } from '../support/records.js';

const MIB = 2 ** 20;
const kafka = useKafka();

function compressed(count: number, value: Buffer | null, timestamp = Date.now()): Promise<Buffer> {
  const builder = new BatchBuilder();
  for (let i = 0; i < count; i++) builder.append(timestamp, null, value);
  return builder.finishCompressed('gzip');
}

async function produceMany(name: string, records: Buffer, count: number) {
  const topicData = [{ name, partitionData: new Array(count).fill({ index: 0, records }) }];
  const { responses } = await (await kafka.connect()).send(Produce, 9, { acks: -1, timeoutMs: 60_000, topicData });
  return responses[0].partitionResponses;
}

test('a Produce response has a limited number of record errors', async () => {
  const { name } = await kafka.createTopic();
  const results = await produceMany(name, await compressed(1000, null, Date.now() + 7_200_000), 20);
  expect(new Set(results.map(({ errorCode }) => errorCode))).toEqual(new Set([Errors.INVALID_TIMESTAMP]));
  expect(results.flatMap(({ recordErrors }) => recordErrors)).toHaveLength(1000 + 19);
});

test('searches by time, which decompress, run one at a time', async () => {
  const { name } = await kafka.createTopic({ partitions: 3 });
  const bomb = await compressed(1, Buffer.alloc(MIB));
  let [running, most] = [0, 0];
  for (const index of [0, 1, 2]) {
    const partition = withoutRaftBatches(kafka.node().partition(name, index));
    await partition.append(Buffer.from(bomb));
    const search = partition.offsetFor.bind(partition);
    const spy = vi.spyOn(partition, 'offsetFor').mockImplementation((at) => {
      most = Math.max(most, ++running);
      return search(at).finally(() => running--);
    });
    onTestFinished(() => spy.mockRestore());
  }
  const topics = [{ name, partitions: [0, 1, 2].map((partitionIndex) => ({ partitionIndex, timestamp: 0 })) }];
  const answers = await Promise.all([1, 2].map(async () => (await kafka.connect()).send(ListOffsets, 7, { topics })));
  expect(answers.flatMap(({ topics }) => topics[0].partitions.map(({ offset }) => offset))).toEqual([0, 0, 0, 0, 0, 0]);
  expect(most).toBe(1);
});

test('a fetch session is charged to its connection until that closes', async () => {
  const client = await kafka.connect();
  const topics = Array.from({ length: 1000 }, (_, i) => ({ topic: `${i}`.padEnd(1000, 'x'), partitions: [{}] }));
  expect((await client.send(Fetch, 12, { sessionEpoch: 0, topics })).sessionId).not.toBe(0);
  expect((await budgetUse(kafka.node(), 'kafka')).heldBytes).toBeGreaterThan(1_000_000);
  client.close();
  await until('all is free', async () => (await budgetUse(kafka.node(), 'kafka')).heldBytes === 0);
});

test('a fetch with a last fetched epoch is told where the log has diverged', async () => {
  const { name } = await kafka.createTopic();
  const client = await kafka.connect();
  await produce(client, name, batchOf(['a']));
  const { epoch } = kafka.node().partition(name, 0);
  const fetch = async (fetchOffset: number, lastFetchedEpoch: number) => {
    const topics = [{ topic: name, partitions: [{ fetchOffset, lastFetchedEpoch }] }];
    return (await client.send(Fetch, 12, { topics })).responses[0].partitions[0];
  };
  expect(await fetch(5, epoch)).toMatchObject({ errorCode: 0, divergingEpoch: { epoch, endOffset: 1 } });
  expect((await fetch(1, epoch + 1)).errorCode).toBe(Errors.OFFSET_OUT_OF_RANGE);
  expect((await fetch(0, epoch)).records.length).toBeGreaterThan(0);
});

test('max.message.bytes is honoured up to 20 MiB, and reads back as it was set', async () => {
  const client = await kafka.connect();
  const configs = [{ name: 'max.message.bytes', value: '104857600' }];
  const topics = [{ name: 'large', numPartitions: 1, replicationFactor: 1, configs }];
  await client.send(CreateTopics, 7, { topics, timeoutMs: 60_000 });
  await kafka.leaderOf('large');
  const resources = [{ resourceType: 2, resourceName: 'large', configurationKeys: ['max.message.bytes'] }];
  expect((await client.send(DescribeConfigs, 4, { resources })).results[0].configs[0].value).toBe('104857600');
  expect(JSON.stringify(kafka.events)).toContain(`the limit of ${20 * MIB} applies instead`);
  // The value is also the key.
  const batch = batchOf(['x'.repeat(9 * MIB)]);
  expect(await produce(client, 'large', batch)).toMatchObject({ errorCode: 0, baseOffset: 0 });
  expect((await fetchFrom(client, 'large', 0)).records.subarray(16).equals(batch.subarray(16))).toBe(true);
  expect((await produce(client, 'large', batchOf(['x'.repeat(10 * MIB)]))).errorCode).toBe(Errors.MESSAGE_TOO_LARGE);
});

test('fetches woken by one append are charged for their reads, so that few read in one event-loop turn', async () => {
  const { name } = await kafka.createTopic();
  const clients = await Promise.all(Array.from({ length: 10 }, () => kafka.connect()));
  const before = await budgetUse(kafka.node(), 'kafka');
  const fetches = clients.map((client) => fetchFrom(client, name, 0, { maxWaitMs: 60_000 }));
  await produce(await kafka.connect(), name, batchOf(['x'.repeat(MIB / 4)]));
  for (const { values } of await Promise.all(fetches)) expect(values).toHaveLength(1);
  expect((await budgetUse(kafka.node(), 'kafka')).steps - before.steps).toBeGreaterThan(10_000);
});
