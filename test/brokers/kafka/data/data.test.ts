import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { topicOptionsFor } from '../../../../src/brokers/kafka/configs/topic-configs.js';
import { Metadata } from '../../../../src/brokers/kafka/protocol/apis/cluster.js';
import { Fetch, ListOffsets, OffsetForLeaderEpoch, Produce } from '../../../../src/brokers/kafka/protocol/apis/data.js';
import { Errors, KafkaError } from '../../../../src/brokers/kafka/protocol/errors.js';
import { LocalPartition } from '../../../../src/cluster/partition/local-partition.js';
import { BatchBuilder, COMPRESSIONS, decodeRead, readBatchHeader } from '../../../../src/main.js';
import type { RawClient } from '../support/client.js';
import { until, useKafka } from '../support/cluster.js';
import { batchOf, fetchFrom, produce, recordsOf } from '../support/records.js';

const idle = { apply() {}, snapshot: () => 0, restore() {} };
const kafka = useKafka({
  kafka: { autoCreateTopics: true, defaultPartitions: 2 },
  node: { machines: { idle: () => idle } },
});

async function setUp(options = {}) {
  return { ...(await kafka.createTopic(options)), client: await kafka.connect() };
}

/** Replaces a hook of the broker for the current test. */
function hook(name, replacement) {
  const spy = vi.spyOn(kafka.broker().hooks, name).mockImplementation(replacement);
  onTestFinished(() => spy.mockRestore());
  return spy;
}

async function offsetAt(client: RawClient, name: string, timestamp: number, { version = 11, isolationLevel = 0 } = {}) {
  const { topics } = await client.send(ListOffsets, version, {
    isolationLevel,
    topics: [{ name, partitions: [{ timestamp }] }],
  });
  return topics[0].partitions[0];
}

describe('Metadata', () => {
  test('every version names the broker and the leader', async () => {
    const { name, client } = await setUp();
    for (let version = 0; version <= 13; version++) {
      expect(await client.send(Metadata, version, { topics: [{ name }] })).toMatchObject({
        brokers: [{ nodeId: 1, host: '127.0.0.1', port: kafka.port() }],
        topics: [{ name, errorCode: 0, partitions: [{ leaderId: 1, replicaNodes: [1], isrNodes: [1] }] }],
      });
    }
  });

  test('an empty list means all topics only in version 0, and topics can be named by id', async () => {
    const { name, topicId, client } = await setUp();
    const names = async (version, topics) =>
      (await client.send(Metadata, version, { topics })).topics.map((topic) => topic.name);
    expect(await names(0, [])).toContain(name);
    expect(await names(1, [])).toEqual([]);
    expect(await names(1, null)).toContain(name);
    expect(await names(12, [{ topicId, name: null }])).toEqual([name]);
    const { topics } = await client.send(Metadata, 12, { topics: [{ topicId: 'f'.repeat(32), name: null }] });
    expect(topics).toMatchObject([{ name: null, errorCode: Errors.UNKNOWN_TOPIC_ID }]);
  });

  test('an unknown topic is auto-created if the client asks for it, has the right, and gives a valid name', async () => {
    const client = await kafka.connect();
    const ask = async (name, allowAutoTopicCreation = true) =>
      (await client.send(Metadata, 12, { topics: [{ name }], allowAutoTopicCreation })).topics[0];
    expect((await ask('auto', false)).errorCode).toBe(Errors.UNKNOWN_TOPIC_OR_PARTITION);
    for (const name of ['', '..', 'a b', 'x'.repeat(250)])
      expect((await ask(name)).errorCode).toBe(Errors.INVALID_TOPIC_EXCEPTION);
    expect(await ask('auto')).toMatchObject({
      errorCode: 0,
      partitions: [{ partitionIndex: 0 }, { partitionIndex: 1 }],
    });
    await ask('__consumer_offsets');
    expect(kafka.node().cluster.view.topic('__consumer_offsets')).toBeUndefined();
    hook('allowed', (_, operation) => operation !== 'create');
    expect((await ask('forbidden')).errorCode).toBe(Errors.TOPIC_AUTHORIZATION_FAILED);
    expect(kafka.node().cluster.view.topic('forbidden')).toBeUndefined();
  });
});

describe('Produce', () => {
  test('every version is read back by every version of Fetch, at the offsets that native readers see', async () => {
    const { name, topicId, client } = await setUp();
    const values: string[] = [];
    for (let version = 3; version <= 13; version++) {
      const topicData = [{ name, topicId, partitionData: [{ records: batchOf([`v${version}`]) }] }];
      const { responses } = await client.send(Produce, version, { acks: -1, timeoutMs: 60_000, topicData });
      expect(responses[0].partitionResponses).toMatchObject([{ errorCode: 0, baseOffset: values.length }]);
      values.push(`${values.length} v${version}`);
    }
    const shown = (records) => records.map(({ offset, value }) => `${offset} ${value}`);
    for (let version = 4; version <= 18; version++) {
      const topics = [{ topic: name, topicId, partitions: [{ partitionMaxBytes: 10_000 }] }];
      const { responses } = await client.send(Fetch, version, { topics });
      expect(shown(recordsOf(responses[0].partitions[0].records))).toEqual(values);
    }
    expect(shown(await decodeRead(await kafka.node().partition(name, 0).read(0)))).toEqual(values);
  });

  test('each batch of a request gets its own outcome, whether the listener or the log refuses its neighbours', async () => {
    const { name, client } = await setUp({ partitions: 3 });
    const corrupted = batchOf(['x']);
    corrupted[corrupted.length - 2] ^= 1;
    const send = async (topicData) => {
      const { responses } = await client.send(Produce, 9, { acks: -1, timeoutMs: 60_000, topicData });
      return responses.map((topic) => topic.partitionResponses.map((part) => [part.errorCode, part.baseOffset]));
    };
    const parts = (...entries) => entries.map(([index, records]) => ({ index, records }));
    const outcomes = await send([
      {
        name,
        partitionData: parts([0, batchOf(['a', 'b'])], [1, corrupted], [7, batchOf(['c'])], [2, batchOf(['d'])]),
      },
      { name: 'missing', partitionData: parts([0, batchOf(['e'])], [1, batchOf(['f'])]) },
      { name, partitionData: parts([0, batchOf(['g'])]) },
    ]);
    const unknown = [Errors.UNKNOWN_TOPIC_OR_PARTITION, -1];
    expect(outcomes).toEqual([[[0, 0], [Errors.CORRUPT_MESSAGE, -1], unknown, [0, 0]], [unknown, unknown], [[0, 2]]]);
    expect((await fetchFrom(client, name, 0)).values).toEqual(['a', 'b', 'g']);
    expect(await send([])).toEqual([]);
  });

  test.each(COMPRESSIONS)('a batch with compression %s is stored unchanged', async (compression) => {
    const { name, client } = await setUp();
    const builder = new BatchBuilder();
    builder.append(Date.now(), null, 'a'.repeat(5000));
    const batch = await builder.finishCompressed(compression);
    expect((await produce(client, name, batch, { version: 6 })).errorCode).toBe(
      compression === 'zstd' ? Errors.UNSUPPORTED_COMPRESSION_TYPE : 0,
    );
    const { baseOffset } = await produce(client, name, batch);
    expect((await fetchFrom(client, name, baseOffset)).records.subarray(16)).toEqual(batch.subarray(16));
  });

  test("bad input gets Kafka's error, and nothing is written", async () => {
    const { name, client } = await setUp({ maxBatchBytes: 2000 });
    const good = batchOf(['a']);
    const changed = (at: number, value: number) => Buffer.from(good).fill(value, at, at + 1);
    const cases = [
      [name, changed(7, 5), {}, Errors.INVALID_RECORD],
      [name, good, { acks: 2 }, Errors.INVALID_REQUIRED_ACKS],
      [name, good, { index: 1 }, Errors.UNKNOWN_TOPIC_OR_PARTITION],
      [name, good, { index: -1 }, Errors.UNKNOWN_TOPIC_OR_PARTITION],
      ['missing', good, {}, Errors.UNKNOWN_TOPIC_OR_PARTITION],
      [name, null, {}, Errors.INVALID_RECORD],
      [name, Buffer.alloc(0), {}, Errors.INVALID_RECORD],
      [name, Buffer.concat([good, good]), {}, Errors.INVALID_RECORD],
      [name, good.subarray(0, 30), {}, Errors.INVALID_RECORD],
      [name, good.subarray(0, -1), {}, Errors.INVALID_RECORD],
      [name, changed(11, 10), {}, Errors.CORRUPT_MESSAGE],
      [name, batchOf(['a'], undefined, Date.now() + 7_200_000), {}, Errors.INVALID_TIMESTAMP],
      [name, changed(16, 1), {}, Errors.INVALID_RECORD],
      [name, changed(good.length - 2, 0), {}, Errors.CORRUPT_MESSAGE],
      [name, batchOf(['x'.repeat(2000)]), {}, Errors.MESSAGE_TOO_LARGE],
    ] as const;
    for (const [i, [topic, records, options, errorCode]] of cases.entries()) {
      expect(await produce(client, topic, records, options), `case ${i}`).toMatchObject({ errorCode, baseOffset: -1 });
    }
    await expect(produce(await kafka.connect(), name, good, { version: 2 })).rejects.toThrow('connection closed');
    expect((await offsetAt(client, name, -1)).offset).toBe(0);
  });

  test("the topic's configs limit size and age, and an error names the records that cause it", async () => {
    const configs = {
      'max.message.bytes': '100',
      'message.timestamp.before.max.ms': '3600000',
      'cleanup.policy': 'compact',
    };
    const { name, client } = await setUp(topicOptionsFor(new Map(Object.entries(configs))));
    const send = (...records: [age: number, key: string | null][]) => {
      const builder = new BatchBuilder();
      for (const [age, key] of records) builder.append(Date.now() - age, key, null);
      return produce(client, name, builder.finish());
    };
    const second = { recordErrors: [{ batchIndex: 1 }] };
    expect(await send([0, 'a'], [7_200_000, 'b'])).toMatchObject({ errorCode: Errors.INVALID_TIMESTAMP, ...second });
    expect(await send([0, 'a'], [0, null])).toMatchObject({ errorCode: Errors.INVALID_RECORD, ...second });
    // The batch takes 61 bytes of header, and 7 bytes of record overhead besides the key.
    expect((await send([0, 'k'.repeat(33)])).errorCode).toBe(Errors.MESSAGE_TOO_LARGE);
    expect(await send([1000, 'k'.repeat(32)])).toMatchObject({ errorCode: 0, baseOffset: 0 });
  });

  test("with LogAppendTime, records get the node's time, and the producer is told it", async () => {
    const { name, client } = await setUp(topicOptionsFor(new Map([['message.timestamp.type', 'LogAppendTime']])));
    const before = Date.now();
    const { logAppendTimeMs } = await produce(client, name, batchOf(['a', 'b'], undefined, before + 7_200_000));
    expect(logAppendTimeMs).toBeGreaterThanOrEqual(before);
    expect(logAppendTimeMs).toBeLessThanOrEqual(Date.now());
    const { records } = await fetchFrom(client, name, 0);
    expect(recordsOf(records).map(({ timestamp }) => timestamp)).toEqual([logAppendTimeMs, logAppendTimeMs]);
  });

  test('an error under acks=0 closes the connection', async () => {
    const client = await kafka.connect();
    client.sendOnly(Produce, 9, { topicData: [{ name: 'missing', partitionData: [{ records: batchOf(['a']) }] }] });
    await client.closed;
  });

  test('any first sequence is accepted, sequences wrap, five duplicates are recognized, and a gap or a lower epoch is refused', async () => {
    const { name, client } = await setUp();
    const send = async (baseSequence: number, producerEpoch = 0) => {
      const { errorCode, baseOffset } = await produce(
        client,
        name,
        batchOf(['a'], { producerId: 7, producerEpoch, baseSequence }),
      );
      return errorCode === 0 ? baseOffset : -errorCode;
    };
    const sequences = [2 ** 31 - 2, 2 ** 31 - 1, 0, 1, 2];
    for (const _ of ['new', 'again'])
      expect(await Promise.all(sequences.map((each) => send(each)))).toEqual([0, 1, 2, 3, 4]);
    expect(await send(4)).toBe(-Errors.OUT_OF_ORDER_SEQUENCE_NUMBER);
    expect(await send(0, 1)).toBe(5);
    expect(await send(3)).toBe(-Errors.INVALID_PRODUCER_EPOCH);
  });

  test('a batch that waits for verification keeps its order, and can still be refused just before its append', async () => {
    const { name, client } = await setUp();
    const refuse = () => {
      throw new KafkaError('INVALID_TXN_STATE');
    };
    hook('verifyBatch', (_context, _id, _partition, { producerId }) =>
      producerId === 3
        ? undefined
        : new Promise((resolve) => setTimeout(resolve, 10, producerId === 1 ? () => {} : refuse)),
    );
    const batches = [1, 2, 3].map((producerId) => batchOf(['a'], { producerId, producerEpoch: 0, baseSequence: 0 }));
    expect(await Promise.all(batches.map((batch) => produce(client, name, batch)))).toMatchObject([
      { baseOffset: 0 },
      { errorCode: Errors.INVALID_TXN_STATE },
      { baseOffset: 1 },
    ]);
  });

  test("a request's appends share one completion, whose timeout begins after verification", async () => {
    const { name, client } = await setUp({ partitions: 2 });
    let verifiedAt = Infinity;
    hook('verifyBatch', async ({ node }) => {
      await new Promise((resolve) => setTimeout(resolve, 20));
      verifiedAt = node.environment.monotonic();
      return () => {};
    });
    const appends = vi.spyOn(LocalPartition.prototype, 'produce');
    onTestFinished(() => appends.mockRestore());
    const records = batchOf(['a'], { producerId: 1, producerEpoch: 0, baseSequence: 0 });
    const topicData = [{ name, partitionData: [0, 1].map((index) => ({ index, records })) }];
    const { responses } = await client.send(Produce, 9, {
      transactionalId: null,
      acks: -1,
      timeoutMs: 60_000,
      topicData,
    });
    expect(responses[0].partitionResponses).toMatchObject([{ errorCode: 0 }, { errorCode: 0 }]);
    const requests = appends.mock.calls
      .filter((_, i) => appends.mock.contexts[i].topic === name)
      .map(([request]) => request);
    expect(requests).toHaveLength(2);
    expect(requests[1]).toBe(requests[0]);
    expect(requests[0].deadline).toBeGreaterThanOrEqual(verifiedAt + 60_000);
  });
});

describe('Fetch', () => {
  test('an empty partition and an error both have records of length 0, and an error ends the long poll', async () => {
    const { name, client } = await setUp();
    const none = Buffer.alloc(0);
    expect(await fetchFrom(client, name, 0)).toMatchObject({ errorCode: 0, highWatermark: 0, records: none });
    const wait = { maxWaitMs: 600_000 };
    for (const offset of [-1, 1, 2 ** 63]) {
      expect(await fetchFrom(client, name, offset, wait)).toMatchObject({
        errorCode: Errors.OFFSET_OUT_OF_RANGE,
        records: none,
      });
    }
    expect(await fetchFrom(client, 'missing', 0, wait)).toMatchObject({
      errorCode: Errors.UNKNOWN_TOPIC_OR_PARTITION,
      records: none,
    });
  });

  test('a long poll ends when there are minBytes, or at its deadline', async () => {
    const { name, client } = await setUp();
    const producer = await kafka.connect();
    const polling = fetchFrom(client, name, 0, { maxWaitMs: 600_000, minBytes: 500 });
    await produce(producer, name, batchOf(['small']));
    await produce(producer, name, batchOf(['x'.repeat(500)]));
    expect((await polling).values).toHaveLength(2);
    expect((await fetchFrom(client, name, 2, { maxWaitMs: 20 })).values).toEqual([]);
  });

  test('the first batch ignores the limits; a full response lists all partitions in the order of the request', async () => {
    const { name, client } = await setUp({ partitions: 3 });
    for (const index of [0, 0, 1, 1]) await produce(client, name, batchOf(['a']), { index });
    const counts = async (maxBytes: number, partitionMaxBytes: number) => {
      const partitions = [2, 1, 0].map((partition) => ({ partition, partitionMaxBytes }));
      const { responses } = await client.send(Fetch, 12, { maxBytes, topics: [{ topic: name, partitions }] });
      return responses[0].partitions.map(
        (each) => `${each.partitionIndex}: ${recordsOf(each.records).length} of ${each.highWatermark}`,
      );
    };
    const { length } = batchOf(['a']);
    expect(await counts(0, 1000)).toEqual(['2: 0 of 0', '1: 1 of 2', '0: 0 of 2']);
    expect(await counts(3 * length, 1000)).toEqual(['2: 0 of 0', '1: 2 of 2', '0: 1 of 2']);
    expect(await counts(1000, length)).toEqual(['2: 0 of 0', '1: 1 of 2', '0: 1 of 2']);
  });

  test('a fetch session reports only changes, rotates and forgets partitions, and checks its id and epoch', async () => {
    const { name, topicId, client } = await setUp({ partitions: 3 });
    // Write first: a new partition still commits Raft control batches, which would affect the session's rotation.
    for (const index of [0, 1, 2]) await produce(client, name, batchOf(['first']), { index });
    const at = (...positions: number[][]) => [
      {
        topicId,
        partitions: positions.map(([partition, fetchOffset]) => ({ partition, fetchOffset, partitionMaxBytes: 1 })),
      },
    ];
    const { sessionId, responses } = await client.send(Fetch, 16, {
      sessionEpoch: 0,
      topics: at([0, 1], [1, 1], [2, 1]),
    });
    expect(responses[0].partitions).toHaveLength(3);
    let sessionEpoch = 1;
    const round = async (body = {}) => {
      const response = await client.send(Fetch, 16, { sessionId, sessionEpoch: sessionEpoch++, ...body });
      expect(response).toMatchObject({ errorCode: 0, sessionId });
      const partitions = response.responses.flatMap((topic) => topic.partitions);
      return partitions.map(
        (each) => `${each.partitionIndex}: ${each.errorCode || recordsOf(each.records).map(({ value }) => value)}`,
      );
    };
    expect(await round()).toEqual([]);
    await produce(client, name, batchOf(['a']), { index: 1 });
    await produce(client, name, batchOf(['b']), { index: 1 });
    await produce(client, name, batchOf(['c']), { index: 2 });
    expect(await round({ maxBytes: 1 })).toEqual(['1: a']);
    expect(await round({ maxBytes: 1, topics: at([1, 2]) })).toEqual(['2: c']);
    expect(await round({ forgottenTopicsData: [{ topicId, partitions: [2] }] })).toEqual(['1: b']);
    expect(await round({ topics: at([1, 3]) })).toEqual([]);

    const errorOf = async (version, body) =>
      (await client.send(Fetch, version, { sessionId, sessionEpoch, ...body })).errorCode;
    expect(await errorOf(16, { sessionEpoch: 1 })).toBe(Errors.INVALID_FETCH_SESSION_EPOCH);
    expect(await errorOf(16, { sessionId: sessionId ^ 1 })).toBe(Errors.FETCH_SESSION_ID_NOT_FOUND);
    expect(await errorOf(12, {})).toBe(Errors.FETCH_SESSION_TOPIC_ID_ERROR);

    await produce(client, name, batchOf(['secret']), { index: 0 });
    const denial = hook('allowed', () => false);
    expect(await round()).toContain(`0: ${Errors.TOPIC_AUTHORIZATION_FAILED}`);
    denial.mockRestore();
    expect(await round()).toContain('0: secret');

    await kafka.node().cluster.deleteTopic(name);
    const gone = `0: ${Errors.UNKNOWN_TOPIC_ID},1: ${Errors.UNKNOWN_TOPIC_ID}`;
    await until('both partitions are reported gone', async () => `${(await round()).sort()}` === gone);
    await client.send(Fetch, 16, { sessionId, sessionEpoch: -1 });
    expect(await errorOf(16, {})).toBe(Errors.FETCH_SESSION_ID_NOT_FOUND);
  });

  test('read-committed stops at an open transaction, and lists it once it is aborted', async () => {
    const { name, client } = await setUp();
    const partition = kafka.node().partition(name, 0);
    const producer = { producerId: 9, producerEpoch: 0 };
    await partition.append(batchOf(['plain']));
    await partition.append(batchOf(['aborted'], { ...producer, baseSequence: 0, transactional: true }));
    const committed = { isolationLevel: 1 };
    expect(await fetchFrom(client, name, 0, committed)).toMatchObject({
      values: ['plain'],
      lastStableOffset: 1,
      highWatermark: 2,
    });
    expect((await offsetAt(client, name, -1, committed)).offset).toBe(1);
    await partition.endTransaction({ ...producer, coordinatorEpoch: 0, result: 'abort' });
    expect((await fetchFrom(client, name, 0, committed)).abortedTransactions).toEqual([
      { producerId: 9, firstOffset: 1 },
    ]);
    expect((await fetchFrom(client, name, 0)).abortedTransactions).toBeNull();
  });

  test.each(['dense', 'sparse'])(
    'with %s offsets, a reader reaches the end of a log that ends in a control batch',
    async (offsets) => {
      const { name, client } = await setUp({ offsets });
      await produce(client, name, batchOf(['a']));
      const { baseOffset } = await produce(client, name, batchOf(['b']));
      await kafka.node().partition(name, 0).deleteBefore(baseOffset);
      const { records, highWatermark, logStartOffset } = await fetchFrom(client, name, baseOffset);
      let position = baseOffset;
      for (let at = 0; at < records.length; at += readBatchHeader(records, at).size)
        position = readBatchHeader(records, at).lastOffset + 1;
      expect([logStartOffset, position]).toEqual([baseOffset, highWatermark]);
    },
  );
});

test('ListOffsets finds the start, the end, a time and the newest record', async () => {
  const { name, client } = await setUp();
  expect(await offsetAt(client, name, -3)).toMatchObject({ errorCode: 0, offset: -1 });
  const now = Date.now();
  for (const age of [300, 100, 200, 100]) await produce(client, name, batchOf(['a'], undefined, now - age));
  const found = [-2, -4, -1, -3, -5, 0, now - 250, now - 99, 2 ** 63].map((timestamp) =>
    offsetAt(client, name, timestamp),
  );
  expect((await Promise.all(found)).map(({ offset }) => offset)).toEqual([0, 0, 4, 1, -1, 0, 1, -1, -1]);
  expect((await found[3]).timestamp).toBe(now - 100);
  expect((await offsetAt(client, name, -3, { version: 6 })).errorCode).toBe(Errors.UNSUPPORTED_VERSION);
  const twice = await client.send(ListOffsets, 7, { topics: [{ name, partitions: [{}, {}] }] });
  expect(twice.topics[0].partitions).toMatchObject([{ errorCode: Errors.INVALID_REQUEST }]);
});

test('a client without rights cannot tell whether a topic exists', async () => {
  const { name, client } = await setUp();
  hook('allowed', () => false);
  for (const topic of [name, 'missing']) {
    const epochs = await client.send(OffsetForLeaderEpoch, 4, { topics: [{ topic, partitions: [{}] }] });
    const results = [
      (await client.send(Metadata, 12, { topics: [{ name: topic }] })).topics[0],
      await produce(client, topic, batchOf(['a'])),
      await fetchFrom(client, topic, 0),
      await offsetAt(client, topic, -1),
      epochs.topics[0].partitions[0],
    ];
    for (const { errorCode } of results) expect(errorCode).toBe(Errors.TOPIC_AUTHORIZATION_FAILED);
  }
  expect((await client.send(Metadata, 12, { topics: null })).topics).toEqual([]);
});

test("a state machine's topic is internal: it cannot be written or read", async () => {
  const { name, client } = await setUp({ machine: 'idle' });
  expect((await client.send(Metadata, 12, { topics: [{ name }] })).topics[0].isInternal).toBe(true);
  expect((await produce(client, name, batchOf(['a']))).errorCode).toBe(Errors.INVALID_TOPIC_EXCEPTION);
  expect((await fetchFrom(client, name, 0)).errorCode).toBe(Errors.TOPIC_AUTHORIZATION_FAILED);
});
