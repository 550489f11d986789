/** The scenarios of suite.mjs with kafkajs. */
import kafkajs from 'kafkajs';
import { brokers, prefix, print, range, span, T0, until } from './scenario.mjs';

const { CompressionTypes, Kafka, logLevel, Partitioners } = kafkajs;
const kafka = new Kafka({
  brokers,
  connectionTimeout: 30_000,
  retry: { retries: 20, maxRetryTime: 1000 },
  logLevel: logLevel.WARN,
  logCreator: () => (entry) => console.error(JSON.stringify(entry.log)),
});
const admin = kafka.admin();

async function createTopic(name, numPartitions = 1) {
  const topic = prefix + name;
  const configEntries = [{ name: 'retention.ms', value: '-1' }];
  await admin.createTopics({
    topics: [{ topic, numPartitions, replicationFactor: 3, configEntries }],
    waitForLeaders: false,
    timeout: 30_000,
  });
  return topic;
}

async function startProducer(options) {
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner, ...options });
  await producer.connect();
  return producer;
}

/** A running member, with the `records` that it has received and its `partitions`. */
async function startConsumer(topic, group, options) {
  const consumer = kafka.consumer({
    groupId: prefix + group,
    heartbeatInterval: 200,
    maxWaitTimeInMs: 100,
    ...options,
  });
  const member = { consumer, records: [], partitions: [] };
  consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => (member.partitions = payload.memberAssignment[topic] ?? []));
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => void member.records.push(message) });
  return member;
}

async function committed(group, topic) {
  const [{ partitions }] = await admin.fetchOffsets({ groupId: prefix + group, topics: [topic] });
  return partitions.map(({ offset }) => offset);
}

async function produce() {
  const topic = await createTopic('produce');
  const producer = await startProducer({ idempotent: true });
  const codecs = { none: CompressionTypes.None, gzip: CompressionTypes.GZIP };
  for (const [codec, compression] of Object.entries(codecs)) {
    const messages = range(3, (i) => ({
      key: codec,
      value: i < 2 ? 'x'.repeat(1000 * i) : null,
      headers: { h: `${i}` },
      timestamp: `${T0 + i}`,
    }));
    const [{ baseOffset }] = await producer.send({ topic, compression, messages });
    print(`produce ${codec}`, baseOffset);
  }
  const { consumer, records } = await startConsumer(topic, 'produce');
  await until('the records', () => records.length >= 6);
  for (const { offset, key, value, headers, timestamp } of records) {
    print(`read ${offset}`, key, value?.length ?? 'null', headers.h, timestamp - T0);
  }
  await Promise.all([producer.disconnect(), consumer.disconnect()]);
}

async function group() {
  const topic = await createTopic('group', 4);
  const producer = await startProducer({ idempotent: true });
  const write = () => producer.send({ topic, messages: range(20, (i) => ({ partition: i % 4, value: 'v' })) });
  const offsetsOf = ({ records }) => span(records.splice(0).map(({ offset }) => Number(offset)));
  const [a, b] = await Promise.all([startConsumer(topic, 'group'), startConsumer(topic, 'group')]);
  await until('two partitions each', () => a.partitions.length === 2 && b.partitions.length === 2);
  await write();
  await until('20 records', () => a.records.length + b.records.length >= 20);
  print('group first member', offsetsOf(a));
  print('group second member', offsetsOf(b));
  await b.consumer.disconnect();
  await until('the takeover', () => a.partitions.length === 4);
  await write();
  await until('20 more records', () => a.records.length >= 20);
  print('group after a leave', offsetsOf(a));
  await Promise.all([producer.disconnect(), a.consumer.disconnect()]);
  print('group committed', await committed('group', topic));
}

async function seek() {
  const topic = await createTopic('seek');
  const producer = await startProducer({ idempotent: true });
  await producer.send({ topic, messages: range(10, (i) => ({ value: 'v', timestamp: `${T0 + 1000 * i}` })) });
  const { consumer, records } = await startConsumer(topic, 'seek');
  const [{ offset: atTime }] = await admin.fetchTopicOffsetsByTimestamp(topic, T0 + 4500);
  for (const [name, offset] of [
    ['offset', '7'],
    ['beginning', '-2'],
    ['time', atTime],
    ['out of range', '99'],
  ]) {
    await until('the last record', () => records.at(-1)?.offset === '9');
    records.length = 0;
    consumer.seek({ topic, partition: 0, offset });
    await until('a record', () => records.length > 0);
    print(`seek ${name}`, records[0].offset);
  }
  const [{ low, high }] = await admin.fetchTopicOffsets(topic);
  print('seek ends', low, high);
  await Promise.all([producer.disconnect(), consumer.disconnect()]);
}

async function transactions() {
  const topic = await createTopic('transactions');
  const options = { transactionalId: `${prefix}id`, idempotent: true, maxInFlightRequests: 1 };
  const begin = async (producer, ...values) => {
    const transaction = await producer.transaction();
    await transaction.send({ topic, messages: values.map((value) => ({ value })) });
    return transaction;
  };
  const first = await startProducer(options);
  const transaction = await begin(first, 'a', 'b');
  await transaction.sendOffsets({
    consumerGroupId: `${prefix}offsets`,
    topics: [{ topic, partitions: [{ partition: 0, offset: '2' }] }],
  });
  await transaction.commit();
  await (await begin(first, 'aborted')).abort();
  const open = await begin(first, 'fenced');
  const second = await startProducer(options);
  await (await begin(second, 'z')).commit();
  print(
    'transactions fenced',
    await open.commit().then(
      () => 'committed',
      ({ type }) => type,
    ),
  );
  for (const level of ['committed', 'uncommitted']) {
    const { consumer, records } = await startConsumer(topic, level, { readUncommitted: level === 'uncommitted' });
    await until('the last record', () => `${records.at(-1)?.value}` === 'z');
    print(
      `transactions read ${level}`,
      records.map(({ offset, value }) => `${offset}=${value}`),
    );
    await consumer.disconnect();
  }
  print('transactions offsets', await committed('offsets', topic));
  await Promise.all([first.disconnect(), second.disconnect()]);
}

await admin.connect();
for (const scenario of [produce, group, seek, transactions]) await scenario();
await admin.disconnect();
