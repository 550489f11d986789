// Readers of every protocol have read 200 records, a recovery keeps 100, and 150 new ones arrive before the readers return.
import amqp from 'amqplib';
import { Kafka, logLevel } from 'kafkajs';
import { expect, onTestFinished, test } from 'vitest';
import { partitionOf } from '../../src/brokers/kafka/coordinator/homes.js';
import { amqpMachines, listenAmqp } from '../../src/exports/amqp.js';
import { kafkaMachines, listenKafka } from '../../src/exports/kafka.js';
import { listenRocketmq, rocketmqMachines } from '../../src/exports/rocketmq.js';
import { Producer } from '../../src/main.js';
import { openQueues } from '../../src/queue/main.js';
import { Table } from '../../src/table/main.js';
import { adminOf, brokersOf, consume } from '../backup/clients.js';
import { smallCluster } from '../backup/small-cluster.js';
import { RawClient } from '../brokers/kafka/support/client.js';
import { fetchFrom } from '../brokers/kafka/support/records.js';
import { messagesIn, TestClient } from '../brokers/rocketmq/client.js';
import { until } from '../cluster/harness.js';
import { lead } from '../compatibility/cluster-data.mjs';
import { joinShareGroup } from '../compatibility/level-5-data.js';
import { openStore } from '../store/small-store.js';
import { varve } from './varve.js';

const TOPIC = 'stream-1';
const LOGS = [TOPIC, 'sessions'];
const machines = { ...kafkaMachines, ...amqpMachines, ...rocketmqMachines };
const numbered = (label, count) => Array.from({ length: count }, (_, i) => `${label} ${i}`);

/** Starts the listeners on every running node, and connects to those of node 1. */
async function connect(cluster) {
  const listen = async (node) => {
    await openQueues(node, { shards: 1 });
    return Promise.all([listenKafka(node), listenAmqp(node, { allowAnonymous: true }), listenRocketmq(node)]);
  };
  const listeners = await Promise.all(cluster.nodes.map(listen));
  const node = cluster.node(1);
  const [kafkaPort, amqpPort, rocketmqPort] = listeners[cluster.nodes.indexOf(node)].map(({ port }) => port);
  const connection = (await amqp.connect(`amqp://127.0.0.1:${amqpPort}`)).on('error', () => {});
  const table = new Table({ brokers: brokersOf(node), name: 'sessions' });
  const close = () => Promise.allSettled([table, connection, ...listeners.flat()].map((each) => each.close()));
  onTestFinished(close);
  return { node, kafkaPort, rocketmqPort, table, close, channel: await connection.createChannel() };
}

async function write({ node, table }, values) {
  const producer = new Producer({ brokers: brokersOf(node) });
  await Promise.all(values.flatMap((value) => [producer.send({ topic: TOPIC, value }), table.put(value, 'x')]));
  await producer.close();
}

/** Reads and commits up to the record `last`. kafkajs commits no leader epoch. */
async function readWithKafkajs({ kafkaPort }, last) {
  const retry = { initialRetryTime: 20, retries: 12 };
  const kafka = new Kafka({ brokers: [`127.0.0.1:${kafkaPort}`], logLevel: logLevel.NOTHING, retry });
  const consumer = kafka.consumer({ groupId: 'billing', maxWaitTimeInMs: 50, retry });
  onTestFinished(() => consumer.disconnect());
  const values = [];
  await consumer.subscribe({ topic: TOPIC, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => void values.push(`${message.value}`) });
  await until(`kafkajs has read "${last}"`, () => values.includes(last));
  await consumer.disconnect();
  return values;
}

/** Leaves a stopped node's logs as a power cut would: shorter, and marked as such. */
async function loseTails(directory, ends) {
  const store = await openStore(directory);
  for (const [i, topic] of LOGS.entries()) {
    const log = await store.openLog(topic, 0, { replicated: true });
    const bytesFrom = (offset) => Buffer.concat(log.viewsFrom(offset, 1 << 20, 'end').views);
    const kept = bytesFrom(0).subarray(0, -bytesFrom(ends[i]).length);
    const { term, vote } = log.hardState;
    await log.giveUp();
    log.appendReplicated(kept, 0, kept.length, term);
    await new Promise((resolve) => log.saveHardState({ term, vote, forgot: term }, resolve));
  }
  await store.close();
}

const RECOVERIES = {
  async 'cluster recover'(cluster) {
    const command = ['cluster', 'recover', '--data', cluster.directoryOf(1)];
    const outputs = [await varve(...command), await varve(...command, '--accept-data-loss')];
    expect(outputs[0].stdout).toContain('"varve partition recover"');
    await cluster.startNode(1);
    return { outputs, after: await connect(cluster) };
  },

  async 'partition recover'(cluster) {
    await Promise.all([1, 2, 3].map((id) => cluster.startNode(id)));
    const after = await connect(cluster);
    await until('the other partitions have leaders', () =>
      after.node.replicas.every(({ leader, log }) => leader !== 0 || LOGS.includes(log.topic)),
    );
    const command = ['partition', 'recover', '--all', '--broker', cluster.brokers.join()];
    return { outputs: [await varve(...command), await varve(...command, '--allow', 'longest-log')], after };
  },
};

test.each(Object.keys(RECOVERIES))('%s names the affected readers, and none skips a new record', async (how) => {
  const cluster = await smallCluster(3, { machines });
  const admin = adminOf(...cluster.nodes);
  const before = await connect(cluster);
  await before.channel.assertQueue(TOPIC, { arguments: { 'x-queue-type': 'stream' } });
  await write(before, numbered('kept', 100));
  for (const topic of LOGS) await cluster.settled(topic);
  const ends = LOGS.map((topic) => before.node.replica(topic, 0).log.end);
  await write(before, numbered('lost', 100));
  const lostRevision = await before.table.revision();
  expect(await readWithKafkajs(before, 'lost 99')).toHaveLength(200);
  expect(await consume(cluster.node(2), TOPIC, 'audit')).toHaveLength(200);
  await admin.resetGroup('share-1', { protocol: 'kafka-share', topic: TOPIC, to: 200 });
  await admin.resetGroup('readers', { protocol: 'rocketmq', topic: TOPIC, to: 200 });
  await admin.resetGroup('slow', { protocol: 'kafka', topic: TOPIC, to: 100 });
  await before.close();
  for (const { log } of before.node.replicas) await cluster.settled(log.topic, log.partition);
  await cluster.stopAll();
  for (const id of [1, 2, 3]) await loseTails(cluster.directoryOf(id), ends);

  const { outputs, after } = await RECOVERIES[how](cluster);
  for (const { stdout } of outputs) {
    expect.soft(stdout).toMatch(/stream-1-0.* from offset 100 on/);
    for (const group of [
      'kafka group "billing"',
      'varve group "audit"',
      'kafka-share group "share-1"',
      'rocketmq group "readers"',
    ])
      expect.soft(stdout).toContain(`${TOPIC}-0: ${group} at offset 200 has read past`);
    expect.soft(stdout).toContain('group "slow" at offset 100\n');
    expect.soft(stdout).toContain('sessions-0: the watches of this table');
  }

  // kafkajs does not advance past an empty batch, so it would fetch in a busy loop until the first new record.
  await lead(admin, TOPIC, 0, 1);
  const client = await RawClient.connect(after.kafkaPort);
  onTestFinished(() => client.close());
  expect.soft(await fetchFrom(client, TOPIC, 200)).toMatchObject({ errorCode: 0, records: Buffer.alloc(0) });
  expect.soft(await admin.describeGroups(['billing'])).toMatchObject([{ lag: 0 }]);

  const fresh = numbered('new', 150);
  await write(after, fresh);
  expect.soft(await readWithKafkajs(after, 'new 149'), 'Kafka').toEqual(fresh);
  await expect.soft(consume(after.node, TOPIC, 'audit')).rejects.toMatchObject({ code: 'LOG_TRUNCATED' });

  const streamed = [];
  await after.channel.prefetch(1000);
  await after.channel.consume(TOPIC, (each) => streamed.push(each), { arguments: { 'x-stream-offset': 200 } });
  await until('the stream is read', () => `${streamed.at(-1)?.content}` === 'new 149');
  expect
    .soft(
      streamed.map(({ content }) => `${content}`),
      'stream',
    )
    .toEqual(fresh);

  await lead(admin, '__consumer_offsets', partitionOf('share-1'), 1);
  const [acquired] = await (await joinShareGroup(after, 1))({ maxWaitMs: 30_000, minBytes: 1 });
  const { offset: end } = await admin.listOffsets(TOPIC, 0, 'latest');
  expect.soft(acquired.firstOffset, 'share group').toBe(end - fresh.length);

  const { body } = await new TestClient(after.rocketmqPort).pull(TOPIC, 200);
  expect.soft(`${messagesIn(body)[0].body}`, 'RocketMQ').toBe('new 0');

  const { table } = after;
  await expect.soft(table.watch({ after: lostRevision }).next()).rejects.toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
  expect.soft(await table.batchIf([{ key: 'new 99', revision: lostRevision }], [])).toBe(false);
  expect(await table.batchIf([{ key: 'kept 99', revision: 100 }], [])).toBeGreaterThan(lostRevision);
});
