/** Transactions that are open at a participant without their coordinator knowing, as after restoring a backup that is no consistent cut. */
import { expect, test } from 'vitest';
import { GROUP_TOPIC, TRANSACTION_TOPIC } from '../../../../src/brokers/kafka/coordinator/coordinator-topic.js';
import { partitionOf } from '../../../../src/brokers/kafka/coordinator/homes.js';
import { FindCoordinator } from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import { EndTxn, InitProducerId } from '../../../../src/brokers/kafka/protocol/apis/transactions.js';
import { hangingTransactions } from '../../../../src/brokers/kafka/transactions/hanging-transactions.js';
import { decodeRead } from '../../../../src/main.js';
import { until, useKafka } from '../support/cluster.js';
import { batchOf, produce } from '../support/records.js';

const kafka = useKafka();

async function coordinatorOf({ name }, key: string) {
  const client = await kafka.connect();
  const keyType = name === GROUP_TOPIC.name ? 0 : 1;
  await until(
    'the topic exists',
    async () => (await client.send(FindCoordinator, 3, { key, keyType })).errorCode === 0,
  );
  const handle = kafka.nodes[0].machine(name, partitionOf(key));
  await until('it is loaded', () => handle.local?.isLeading);
  return handle;
}

async function initialized(transactionalId: string) {
  await coordinatorOf(TRANSACTION_TOPIC, transactionalId);
  const client = await kafka.connect();
  const request = { transactionalId, transactionTimeoutMs: 600_000 };
  const { producerId, producerEpoch } = await client.send(InitProducerId, 4, request);
  const batch = batchOf([transactionalId], { producerId, producerEpoch, baseSequence: 0, transactional: true });
  return { client, batch, producer: { transactionalId, producerId, producerEpoch } };
}

async function sweepTwice() {
  const sweeper = kafka.broker().service(hangingTransactions);
  await sweeper.sweep();
  await sweeper.sweep();
}

test('a hanging transaction in a partition is aborted, while a live one and one of another coordinator stay open', async () => {
  const { name } = await kafka.createTopic();
  const partition = kafka.nodes[0].partition(name, 0);
  const [hanging, live] = [await initialized('hanging'), await initialized('live')];
  const foreign = { producerId: await kafka.nodes[0].cluster.newProducerId(), producerEpoch: 0 };
  await partition.append(hanging.batch);
  await partition.append(batchOf(['foreign'], { ...foreign, baseSequence: 0, transactional: true }));
  expect(await produce(live.client, name, live.batch, { transactionalId: 'live', version: 12 })).toMatchObject({
    errorCode: 0,
  });

  await sweepTwice();
  await until('it is aborted', () => partition.lastStableOffset === 1);
  expect(await live.client.send(EndTxn, 5, { ...live.producer, committed: true })).toMatchObject({ errorCode: 0 });
  await partition.endTransaction({ ...foreign, coordinatorEpoch: 0, result: 'commit' });
  await until('none is open', () => partition.lastStableOffset === partition.highWatermark);
  const records = await decodeRead(await partition.read(0, { isolation: 'read_committed' }));
  expect(records.map(({ value }) => String(value))).toEqual(['foreign', 'live']);
});

test('offsets that a hanging transaction left pending in a group are dropped', async () => {
  const { name: topic, topicId } = await kafka.createTopic();
  const { producer } = await initialized('offsets');
  const group = await coordinatorOf(GROUP_TOPIC, 'billing');
  const topics = [{ topic, topicId, partitions: [[0, 7, -1, '']] }];
  const transaction = { producerId: producer.producerId, coordinatorEpoch: 0 };
  expect(
    await group.submit({
      type: 'commit',
      group: 'billing',
      member: '',
      instance: null,
      epoch: -1,
      topics,
      transaction,
    }),
  ).toBe(0);
  const { offsets } = group.local.machine.groups.get('billing');
  expect(offsets.pending.size).toBe(1);

  await sweepTwice();
  await until('they are decided', () => offsets.pending.size === 0);
  expect(offsets.committed.size).toBe(0);
});
