// What Kafka's clients see of a topic in which Raft's control batches take offsets.
import { expect, test } from 'vitest';
import { Fetch, ListOffsets } from '../../../../src/brokers/kafka/protocol/apis/data.js';
import { OffsetFetch } from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { readBatchHeader } from '../../../../src/main.js';
import { membersOf } from '../groups/members.js';
import { simulateKafka, until } from '../support/cluster.js';
import { batchOf, fetchFrom, produce } from '../support/records.js';

const kafka = simulateKafka({ nodes: 2 });

async function sparseTopic() {
  const { name } = await kafka.createTopic({ offsets: 'sparse' });
  const client = async () => kafka.connect(await kafka.leaderOf(name));
  const native = async () => kafka.node(await kafka.leaderOf(name)).partition(name, 0);
  const offsetAt = async (timestamp: number, isolationLevel = 0) => {
    const request = { isolationLevel, topics: [{ name, partitions: [{ timestamp }] }] };
    return (await (await client()).send(ListOffsets, 7, request)).topics[0].partitions[0].offset;
  };
  return {
    name,
    client,
    native,
    bounds: async (isolationLevel = 0) => [await offsetAt(-2), await offsetAt(-1, isolationLevel)],
    write: async (value: string) => (await produce(await client(), name, batchOf([value]))).baseOffset,
    fetch: async (offset: number, options = {}) => fetchFrom(await client(), name, offset, options),
    async elect() {
      const partition = await native();
      await until('all are in sync', () => partition.inSyncReplicas.length === 2);
      await kafka.node().cluster.transferLeadership(name, 0, (partition.leader % 2) + 1);
    },
  };
}

function baseOffsetsOf(records: Buffer): number[] {
  const offsets = [];
  for (let at = 0; at < records.length; at += readBatchHeader(records, at).size)
    offsets.push(readBatchHeader(records, at).baseOffset);
  return offsets;
}

test('a fetch returns no Raft control batches, and elections do not move the end offset', async () => {
  const topic = await sparseTopic();
  expect(await topic.bounds()).toEqual([0, 0]);
  const a = await topic.write('a');
  await topic.elect();
  const b = await topic.write('b');
  await topic.elect();
  expect(b).toBeGreaterThan(a + 1);
  const { offset: nativeEnd } = await (await topic.native()).offsetFor('end');
  expect(nativeEnd).toBeGreaterThan(b + 1);

  expect(await topic.bounds()).toEqual([0, b + 1]);
  const all = await topic.fetch(0);
  expect(all).toMatchObject({ highWatermark: b + 1, lastStableOffset: b + 1 });
  expect(baseOffsetsOf(all.records)).toEqual([a, b]);
  const topics = [{ topic: topic.name, partitions: [{ fetchOffset: a + 1, partitionMaxBytes: 1 }] }];
  const { responses } = await (await topic.client()).send(Fetch, 12, { topics });
  expect(baseOffsetsOf(responses[0].partitions[0].records)).toEqual([b]);

  // An offset that an older release gave to a client stays valid.
  for (const position of [b + 1, nativeEnd]) {
    const { errorCode, records, highWatermark } = await topic.fetch(position);
    expect([errorCode, records.length, highWatermark]).toEqual([0, 0, position]);
  }
  const member = new (membersOf(kafka).Classic)('group');
  expect(await member.commit(topic, nativeEnd, { memberId: '', generationIdOrMemberEpoch: -1 })).toBe(0);
  await until('all know the end', () =>
    kafka.nodes.every((node) => node.partition(topic.name, 0).highWatermark >= nativeEnd),
  );
  const committed = await member.send(OffsetFetch, 7, { topics: null });
  expect(committed.topics[0].partitions[0].committedOffset).toBe(b + 1);

  const waiting = topic.fetch(b + 1, { maxWaitMs: 60_000 });
  await topic.write('c');
  expect((await waiting).values).toEqual(['c']);
});

test('a consumer that has read everything stays in range when control batches are deleted', async () => {
  const topic = await sparseTopic();
  const end = (await topic.write('a')) + 1;
  for (let round = 0; round < 2; round++) {
    await topic.elect();
    const partition = await topic.native();
    await partition.deleteBefore(partition.highWatermark);
    expect(await topic.bounds()).toEqual([end, end]);
    expect(await topic.fetch(end)).toMatchObject({ errorCode: 0, highWatermark: end, logStartOffset: end });
  }
  expect((await topic.fetch(end - 1)).errorCode).toBe(Errors.OFFSET_OUT_OF_RANGE);
  await topic.write('b');
  expect((await topic.fetch(end)).values).toEqual(['b']);
});

test('a read-committed consumer reaches the last stable offset, and markers count as in Kafka', async () => {
  const topic = await sparseTopic();
  const a = await topic.write('a');
  await topic.elect();
  const partition = await topic.native();
  const producer = { producerId: 9, producerEpoch: 0 };
  await partition.append(batchOf(['b'], { ...producer, baseSequence: 0, transactional: true }));
  expect(await topic.bounds(1)).toEqual([0, a + 1]);
  const { baseOffset } = await partition.endTransaction({ ...producer, coordinatorEpoch: 0, result: 'commit' });
  await topic.elect();
  expect(await topic.bounds(1)).toEqual([0, baseOffset + 1]);
  const { records } = await topic.fetch(a + 1, { isolationLevel: 1 });
  expect(baseOffsetsOf(records)).toEqual([baseOffset - 1, baseOffset]);
});
