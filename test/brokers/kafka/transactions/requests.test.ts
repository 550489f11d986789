/** Transactions through the listeners of three nodes. */
import { Kafka, logLevel } from 'kafkajs';
import { expect, onTestFinished, test, vi } from 'vitest';
import { TRANSACTION_TOPIC } from '../../../../src/brokers/kafka/coordinator/coordinator-topic.js';
import { partitionOf } from '../../../../src/brokers/kafka/coordinator/homes.js';
import { FindCoordinator } from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import {
  AddOffsetsToTxn,
  AddPartitionsToTxn,
  DescribeProducers,
  DescribeTransactions,
  EndTxn,
  InitProducerId,
  ListTransactions,
  WriteTxnMarkers,
} from '../../../../src/brokers/kafka/protocol/apis/transactions.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import type { Family } from '../../../../src/brokers/kafka/server/contract.js';
import { MarkerWriter } from '../../../../src/brokers/kafka/transactions/marker-writer.js';
import { decodeRead } from '../../../../src/main.js';
import { until, useKafka } from '../support/cluster.js';
import { batchOf, produce } from '../support/records.js';

/** Resources that nobody may use, as "type:name". */
const denied = new Set<string>();
/** A callback that runs once, between a batch's verification and its append. */
let afterCheck: (() => Promise<unknown>) | undefined;

const interference: Family = {
  start({ hooks }) {
    const { verifyBatch } = hooks;
    hooks.allowed = (_context, _operation, type, name) => !denied.has(`${type}:${name}`);
    hooks.verifyBatch = (...args) =>
      verifyBatch(...args)?.then(async (checkAgain) => {
        const action = afterCheck;
        afterCheck = undefined;
        await action?.();
        return checkAgain;
      });
  },
};

const kafka = useKafka({
  nodes: 3,
  node: { electionMs: 5000 },
  kafka: { transactionMaxTimeoutMs: 600_000 },
  families: [interference],
});
let ids = 0;

async function coordinatorOf(key: string) {
  const client = await kafka.connect(kafka.nodes[0]!.options.nodeId);
  await until(
    'the topic exists',
    async () => (await client.send(FindCoordinator, 3, { key, keyType: 1 })).errorCode === 0,
  );
  const id = await kafka.leaderOf(TRANSACTION_TOPIC.name, partitionOf(key));
  await kafka.node(id).machine(TRANSACTION_TOPIC.name, partitionOf(key)).local!.whenLeading();
  return { id, client: await kafka.connect(id) };
}

/** Creates a topic and an initialized transactional producer. */
async function setUp({ transactionTimeoutMs = 600_000, transactionalId = `txn-${++ids}`, replicas = 1 } = {}) {
  const { name } = await kafka.createTopic({ replicas });
  const coordinator = await coordinatorOf(transactionalId);
  const { client } = coordinator;
  const leader = await kafka.connect(await kafka.leaderOf(name));
  const init = () => client.send(InitProducerId, 4, { transactionalId, transactionTimeoutMs });
  const { producerId, producerEpoch } = await init();
  const producer = { transactionalId, producerId, producerEpoch };
  const describe = async () =>
    (await client.send(DescribeTransactions, 0, { transactionalIds: [transactionalId] })).transactionStates[0]!;
  return {
    name,
    coordinator,
    leader,
    producer,
    init,
    describe,
    completed: () => until('the markers are written', async () => /Complete/.test((await describe()).transactionState)),
    async add(names = [name], version = 3) {
      const { resultsByTopicV3AndBelow } = await client.send(AddPartitionsToTxn, version, {
        v3AndBelowTransactionalId: transactionalId,
        v3AndBelowProducerId: producerId,
        v3AndBelowProducerEpoch: producerEpoch,
        v3AndBelowTopics: names.map((name) => ({ name, partitions: [0] })),
      });
      return resultsByTopicV3AndBelow.map(({ resultsByPartition }) => resultsByPartition[0]!.partitionErrorCode);
    },
    async write(value: string, baseSequence: number, version = 9, epoch = producerEpoch) {
      const batch = batchOf([value], { producerId, producerEpoch: epoch, baseSequence, transactional: true });
      return (await produce(leader, name, batch, { transactionalId, version })).errorCode;
    },
    end: (committed: boolean, version = 3, epoch = producerEpoch) =>
      client.send(EndTxn, version, { ...producer, producerEpoch: epoch, committed }),
  };
}

/** Returns the values that a read-committed consumer gets, once no transaction is open. */
async function committed(topic: string): Promise<string[]> {
  const partition = kafka.node(await kafka.leaderOf(topic)).partition(topic, 0);
  await until('no transaction is open', () => partition.lastStableOffset === partition.highWatermark);
  const records = await decodeRead(await partition.read(0, { isolation: 'read_committed' }));
  return records.map(({ value }) => String(value));
}

test('idempotent producers get distinct ids from any node', async () => {
  const request = { transactionalId: null };
  const answers = await Promise.all(
    kafka.ids.map(async (id) => (await kafka.connect(id)).send(InitProducerId, 0, request)),
  );
  expect(answers).toMatchObject(kafka.ids.map(() => ({ errorCode: 0, producerEpoch: 0 })));
  expect(new Set(answers.map(({ producerId }) => producerId)).size).toBe(3);
});

test.each([
  [{ transactionalId: '' }, Errors.INVALID_REQUEST],
  [{ transactionTimeoutMs: 0 }, Errors.INVALID_TRANSACTION_TIMEOUT],
  [{ transactionTimeoutMs: 600_001 }, Errors.INVALID_TRANSACTION_TIMEOUT],
  [{ producerId: 5 }, Errors.INVALID_REQUEST],
])('InitProducerId refuses %o', async (fields, errorCode) => {
  const request = { transactionalId: 'invalid', transactionTimeoutMs: 1000, ...fields };
  const { client } = await coordinatorOf('invalid');
  expect(await client.send(InitProducerId, 4, request)).toMatchObject({ errorCode, producerId: -1, producerEpoch: -1 });
});

test('only the coordinator answers for a transactional id', async () => {
  const { coordinator, producer } = await setUp();
  const other = await kafka.connect((coordinator.id % 3) + 1);
  expect((await other.send(EndTxn, 3, producer)).errorCode).toBe(Errors.NOT_COORDINATOR);
});

test('a transactional write is refused before its transaction begins and after it ends', async () => {
  const it = await setUp({ replicas: 3 });
  expect([await it.write('early', 0), await it.write('early', 0, 11)]).toEqual([
    Errors.INVALID_TXN_STATE,
    Errors.TRANSACTION_ABORTABLE,
  ]);
  await it.add();
  expect(await Promise.all([0, 1, 2].map((i) => it.write(`pipelined ${i}`, i)))).toEqual([0, 0, 0]);
  const plain = batchOf(['plain'], { producerId: it.producer.producerId, producerEpoch: 0, baseSequence: 3 });
  expect((await produce(it.leader, it.name, plain)).errorCode).toBe(Errors.INVALID_TXN_STATE);
  expect((await it.end(true)).errorCode).toBe(0);
  await it.completed();
  expect(await it.write('late', 3)).toBe(Errors.INVALID_TXN_STATE);
  expect(await committed(it.name)).toEqual(['pipelined 0', 'pipelined 1', 'pipelined 2']);
});

test('batches pipelined after the first of a transaction wait until the broker has compressed that one', async () => {
  const it = await setUp();
  await kafka.node(await kafka.leaderOf(it.name)).cluster.alterTopic(it.name, { compression: 'gzip' });
  const values = [0, 1, 2].map((i) => `${i}`.repeat(8000));
  expect(await Promise.all(values.map((value, i) => it.write(value, i, 12)))).toEqual([0, 0, 0]);
  await it.end(true, 5).then(it.completed);
  expect(await committed(it.name)).toEqual(values);
});

test('a write is refused if a transaction marker arrives between its verification and its append', async () => {
  const it = await setUp();
  await it.add();
  afterCheck = () => it.end(false).then(it.completed);
  expect(await it.write('overtaken', 0)).toBe(Errors.INVALID_TXN_STATE);
  expect(await committed(it.name)).toEqual([]);
});

test('a later batch of a producer is not stored in place of its refused first batch', async () => {
  const it = await setUp();
  await it.write('first', 0);
  await it.add();
  expect(await it.write('second', 1)).toBe(Errors.OUT_OF_ORDER_SEQUENCE_NUMBER);
  expect([await it.write('first', 0), await it.write('second', 1)]).toEqual([0, 0]);
});

test('with transaction version 2, writes add their partitions and every transaction has its own epoch', async () => {
  const it = await setUp();
  expect(await it.write('aborted', 0, 12)).toBe(0);
  expect(await it.end(false, 5)).toMatchObject({ errorCode: 0, producerEpoch: 1 });
  await it.completed();
  expect(await it.write('late', 1, 12)).toBe(Errors.INVALID_PRODUCER_EPOCH);
  expect(await it.write('committed', 0, 12, 1)).toBe(0);
  expect(await it.end(true, 5, 1)).toMatchObject({ errorCode: 0, producerEpoch: 2 });
  expect(await committed(it.name)).toEqual(['committed']);
});

test('a new producer instance aborts the open transaction, and the old one gets the fencing error of its request version', async () => {
  const it = await setUp();
  await it.add();
  await it.write('zombie', 0);
  await until('the new instance is initialized', async () => (await it.init()).errorCode === 0);
  expect(await it.write('zombie', 1)).toBe(Errors.INVALID_PRODUCER_EPOCH);
  expect([await it.add([it.name], 1), await it.add()]).toEqual([
    [Errors.INVALID_PRODUCER_EPOCH],
    [Errors.PRODUCER_FENCED],
  ]);
  expect((await it.end(true)).errorCode).toBe(Errors.PRODUCER_FENCED);
  expect(await committed(it.name)).toEqual([]);
});

test('an abandoned transaction is aborted at its timeout', async () => {
  const it = await setUp({ transactionTimeoutMs: 1 });
  await it.add();
  await it.completed();
  expect(await it.describe()).toMatchObject({ transactionState: 'CompleteAbort', producerEpoch: 1 });
});

test('a transaction completes although its topic was deleted, and leaves a new topic of that name alone', async () => {
  const it = await setUp();
  await it.add();
  await kafka.node().cluster.deleteTopic(it.name);
  await kafka.createTopic({ name: it.name, replicas: 1 });
  await it.end(true);
  await it.completed();
  expect(kafka.node(await kafka.leaderOf(it.name)).partition(it.name, 0).highWatermark).toBe(0);
});

test('partitions are added all or none, and every request needs its rights', async () => {
  const it = await setUp();
  const { client } = it.coordinator;
  const { transactionalId } = it.producer;
  onTestFinished(() => denied.clear());
  denied.add('topic:secret').add('group:secret').add('cluster:');
  expect(await it.add([it.name, 'missing', 'secret', TRANSACTION_TOPIC.name])).toEqual([
    Errors.OPERATION_NOT_ATTEMPTED,
    Errors.UNKNOWN_TOPIC_OR_PARTITION,
    Errors.TOPIC_AUTHORIZATION_FAILED,
    Errors.TOPIC_AUTHORIZATION_FAILED,
  ]);
  const addOffsets = () => client.send(AddOffsetsToTxn, 3, { ...it.producer, groupId: 'secret' });
  expect((await addOffsets()).errorCode).toBe(Errors.GROUP_AUTHORIZATION_FAILED);
  expect((await it.describe()).transactionState).toBe('Empty');
  const topics = [{ name: 'secret', partitionIndexes: [0] }];
  const described = await client.send(DescribeProducers, 0, { topics });
  expect(described.topics[0]!.partitions[0]!.errorCode).toBe(Errors.TOPIC_AUTHORIZATION_FAILED);
  const { markers } = await client.send(WriteTxnMarkers, 1, { markers: [{ topics }] });
  expect(markers[0]!.topics[0]!.partitions[0]!.errorCode).toBe(Errors.CLUSTER_AUTHORIZATION_FAILED);
  const idempotent = await client.send(InitProducerId, 4, { transactionalId: null });
  expect(idempotent.errorCode).toBe(Errors.CLUSTER_AUTHORIZATION_FAILED);

  denied.add(`transactionalId:${transactionalId}`);
  const answers = [await it.init(), await addOffsets(), await it.end(true), await it.describe()];
  const codes = [...answers.map(({ errorCode }) => errorCode), ...(await it.add()), await it.write('refused', 0)];
  expect(new Set(codes)).toEqual(new Set([Errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED]));
  const listed = await client.send(ListTransactions, 0, { producerIdFilters: [it.producer.producerId] });
  expect(listed).toMatchObject({ errorCode: 0, transactionStates: [] });
});

test('an operator lists, describes and aborts an open transaction', async () => {
  const it = await setUp({ transactionalId: 'inspected' });
  const { producerId } = it.producer;
  await it.add();
  await it.write('aborted by hand', 0);
  expect(await it.describe()).toMatchObject({
    transactionState: 'Ongoing',
    transactionTimeoutMs: 600_000,
    topics: [{ topic: it.name, partitions: [0] }],
  });
  const list = (filter: object) =>
    it.coordinator.client.send(ListTransactions, 2, { producerIdFilters: [producerId], ...filter });
  expect(await list({ stateFilters: ['Ongoing', 'Odd'], transactionalIdPattern: 'insp.*' })).toMatchObject({
    unknownStateFilters: ['Odd'],
    transactionStates: [{ transactionalId: 'inspected', producerId, transactionState: 'Ongoing' }],
  });
  for (const filter of [{ stateFilters: ['Empty'] }, { durationFilter: 600_000 }, { transactionalIdPattern: 'insp' }]) {
    expect((await list(filter)).transactionStates).toEqual([]);
  }
  expect((await list({ transactionalIdPattern: '(' })).errorCode).toBe(Errors.INVALID_REGULAR_EXPRESSION);

  const topics = [{ name: it.name, partitionIndexes: [0] }];
  const described = await it.leader.send(DescribeProducers, 0, { topics });
  expect(described.topics[0]!.partitions[0]!.activeProducers).toMatchObject([{ producerId, currentTxnStartOffset: 0 }]);
  const mark = async (transactionResult: boolean) => {
    const markers = [{ producerId, topics, transactionResult, coordinatorEpoch: 1000 }];
    return (await it.leader.send(WriteTxnMarkers, 1, { markers })).markers[0]!.topics[0]!.partitions[0]!.errorCode;
  };
  expect([await mark(true), await mark(false)]).toEqual([Errors.INVALID_REQUEST, 0]);
  expect(await committed(it.name)).toEqual([]);
  await it.end(false);
  await it.completed();
});

test('kafkajs commits and aborts records together with offsets', async () => {
  const { name: topic } = await kafka.createTopic();
  const client = new Kafka({
    brokers: kafka.bootstrap,
    logLevel: logLevel.NOTHING,
    retry: { initialRetryTime: 20, retries: 20 },
  });
  const producer = client.producer({ transactionalId: 'kafkajs', idempotent: true, retry: { initialRetryTime: 20 } });
  const admin = client.admin();
  onTestFinished(async () => void (await Promise.all([producer.disconnect(), admin.disconnect()])));
  await Promise.all([producer.connect(), admin.connect()]);
  for (const [offset, result] of [
    ['1', 'commit'],
    ['2', 'abort'],
  ] as const) {
    const transaction = await producer.transaction();
    await transaction.send({ topic, messages: [{ value: result, partition: 0 }] });
    await transaction.sendOffsets({
      consumerGroupId: 'group',
      topics: [{ topic, partitions: [{ partition: 0, offset }] }],
    });
    await transaction[result]();
  }
  expect(await committed(topic)).toEqual(['commit']);
  expect(await admin.fetchOffsets({ groupId: 'group', topics: [topic] })).toMatchObject([
    { partitions: [{ offset: '1' }] },
  ]);
});

test('a new coordinator writes the markers that the old one could not', async () => {
  const it = await setUp({ replicas: 3 });
  await it.add();
  await it.write('decided', 0);
  const { id } = it.coordinator;
  const node = kafka.node(id);
  vi.spyOn(MarkerWriter.of(node), 'writeMarkers').mockReturnValue();
  const index = partitionOf(it.producer.transactionalId);
  const command = { type: 'end', ...it.producer, result: 'commit', bumpsEpoch: false, unusedProducerId: -1 };
  await node.machine(TRANSACTION_TOPIC.name, index).submit(command);
  await kafka.stop(id);
  expect(await committed(it.name)).toEqual(['decided']);
});
