/** The scenarios of suite.mjs with @platformatic/kafka. The first argument is the folder where it is installed. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { brokers, prefix, print, range, span, T0, until } from './scenario.mjs';

const { Admin, Consumer, Producer, stringDeserializers, stringSerializers } = createRequire(join(process.argv[2], '/'))(
  '@platformatic/kafka',
);
const common = { clientId: 'platformatic', bootstrapBrokers: brokers, retries: 50, retryDelay: 200 };
const admin = new Admin(common);
const newProducer = (options) =>
  new Producer({ ...common, serializers: stringSerializers, idempotent: true, ...options });
const newConsumer = (group, options) =>
  new Consumer({
    ...common,
    groupId: prefix + group,
    deserializers: stringDeserializers,
    heartbeatInterval: 200,
    maxWaitTime: 100,
    autocommit: false,
    ...options,
  });

async function createTopic(name, partitions = 1) {
  const topic = prefix + name;
  await admin.createTopics({
    topics: [topic],
    partitions,
    replicas: 3,
    configs: [{ name: 'retention.ms', value: '-1' }],
  });
  return topic;
}

/** Returns an array that fills with the consumer's records. */
async function consume(consumer, topic, options) {
  const records = [];
  const stream = await consumer.consume({ topics: [topic], mode: 'committed', fallbackMode: 'earliest', ...options });
  stream.on('data', (record) => records.push(record));
  return records;
}

/**
 * Returns a function that waits for the fetches that are open when it is called. Under the consumer protocol, this client gives up a
 * partition without dropping its open fetches, and delivers what they bring. It does so on Kafka too.
 */
function watchFetches(consumer) {
  const open = new Set();
  const fetch = consumer.fetch.bind(consumer);
  consumer.fetch = (request, callback) => {
    open.add(request);
    fetch(request, (...result) => {
      open.delete(request);
      callback(...result);
    });
  };
  return () => {
    const earlier = [...open];
    return until('the open fetches', () => !earlier.some((request) => open.has(request)));
  };
}

async function committed(consumer, topic, count) {
  return (await consumer.listCommittedOffsets({ topics: [{ topic, partitions: range(count, (i) => i) }] })).get(topic);
}

async function produce() {
  const topic = await createTopic('produce');
  const producer = newProducer();
  for (const compression of ['none', 'gzip', 'snappy', 'lz4', 'zstd']) {
    const messages = range(3, (i) => ({
      topic,
      key: compression,
      value: i < 2 ? 'x'.repeat(1000 * i) : undefined,
      headers: { h: `${i}` },
      timestamp: BigInt(T0 + i),
    }));
    print(`produce ${compression}`, (await producer.send({ messages, compression })).offsets[0].offset);
  }
  const consumer = newConsumer('produce');
  const records = await consume(consumer, topic);
  await until('the records', () => records.length >= 15);
  for (const { offset, key, value, headers, timestamp } of records) {
    print(`read ${offset}`, key, value?.length ?? 'null', headers.get('h'), Number(timestamp) - T0);
  }
  await Promise.all([producer.close(), consumer.close(true)]);
}

async function group(groupProtocol = 'classic') {
  const name = `group-${groupProtocol}`;
  const topic = await createTopic(name, 4);
  const producer = newProducer();
  const write = () => producer.send({ messages: range(20, (i) => ({ topic, partition: i % 4, value: 'v' })) });
  const owned = ({ assignments }) => assignments?.[0]?.partitions.length;
  const commit = async (records) => {
    for (const record of records) await record.commit();
    return span(records.splice(0).map(({ offset }) => Number(offset)));
  };
  const [a, b] = range(2, () => newConsumer(name, { groupProtocol }));
  const whenFetchesEnd = watchFetches(a);
  const [ofA, ofB] = [await consume(a, topic), await consume(b, topic)];
  await until('two partitions each', () => owned(a) === 2 && owned(b) === 2);
  await whenFetchesEnd();
  await write();
  await until('20 records', () => ofA.length + ofB.length >= 20);
  print(`${name} first member`, await commit(ofA));
  print(`${name} second member`, await commit(ofB));
  await b.close(true);
  await until('the takeover', () => owned(a) === 4);
  await write();
  await until('20 more records', () => ofA.length >= 20);
  print(`${name} after a leave`, await commit(ofA));
  print(`${name} committed`, await committed(a, topic, 4));
  await Promise.all([producer.close(), a.close(true)]);
}

async function seek() {
  const topic = await createTopic('seek');
  const producer = newProducer();
  await producer.send({ messages: range(10, (i) => ({ topic, value: 'v', timestamp: BigInt(T0 + 1000 * i) })) });
  const finder = newConsumer('finder');
  const offsetAt = async (timestamp) => (await finder.listOffsets({ topics: [topic], timestamp })).get(topic)[0];
  const at = (offset) => ({ mode: 'manual', offsets: [{ topic, partition: 0, offset }] });
  const starts = { offset: at(7n), beginning: { mode: 'earliest' }, time: at(await offsetAt(BigInt(T0 + 4500))) };
  for (const [name, start] of Object.entries(starts)) {
    const consumer = newConsumer(`seek-${name}`);
    const records = await consume(consumer, topic, start);
    await until('a record', () => records.length > 0);
    print(`seek ${name}`, records[0].offset);
    await consumer.close(true);
  }
  print('seek ends', await offsetAt(-2n), await offsetAt(-1n));
  await Promise.all([producer.close(), finder.close(true)]);
}

async function transactions() {
  const topic = await createTopic('transactions');
  const begin = async (producer, ...values) => {
    const transaction = await producer.beginTransaction();
    await transaction.send({ messages: values.map((value) => ({ topic, value })) });
    return transaction;
  };
  // Pass producer id -1: by default the library sends 0, which is refused if the transactional id has another.
  const [first, second] = range(2, () =>
    newProducer({ transactionalId: `${prefix}id`, producerId: -1n, producerEpoch: -1 }),
  );
  const source = newConsumer('offsets');
  const input = await consume(source, topic, { isolationLevel: 0 });
  const transaction = await begin(first, 'a', 'b');
  await until('the input', () => input.length >= 2);
  await transaction.addConsumer(source);
  await transaction.addOffset(input[1]);
  await transaction.commit();
  await (await begin(first, 'aborted')).abort();
  const open = await begin(first, 'fenced');
  await (await begin(second, 'z')).commit();
  print(
    'transactions fenced',
    await open.commit().then(
      () => 'committed',
      (error) => error.findBy?.('code', 'PLT_KFK_PROTOCOL')?.apiId ?? error.message,
    ),
  );
  for (const [isolationLevel, level] of ['uncommitted', 'committed'].entries()) {
    const consumer = newConsumer(level);
    const records = await consume(consumer, topic, { isolationLevel });
    await until('the last record', () => records.at(-1)?.value === 'z');
    print(
      `transactions read ${level}`,
      records.map(({ offset, value }) => `${offset}=${value}`),
    );
    await consumer.close(true);
  }
  print('transactions offsets', await committed(source, topic, 1));
  await Promise.all([first.close(true), second.close(true), source.close(true)]);
}

for (const scenario of [produce, group, () => group('consumer'), seek, transactions]) await scenario();
await admin.close();
