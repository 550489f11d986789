/** The fixture of the queues and brokers: one node with every listener, from the release or from the current code. */
import amqp from 'amqplib';
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { expect, onTestFinished } from 'vitest';
import { OpenWireClient, queue, topic } from '../brokers/activemq/openwire-client.js';
import { TestClient } from '../brokers/rocketmq/client.js';
import { RawStomp } from '../clients/activemq/raw-stomp.mjs';
import { RawMqtt } from '../clients/mqtt/raw-mqtt.mjs';
import { until } from '../cluster/harness.js';
import { loadPackage } from './release.mjs';
import { STORE_OPTIONS } from './workload.mjs';

/** The delay of scheduled messages and timers. It is below the 15-minute timeout of the open Kafka transaction. */
export const DELAY_MS = 600_000;
/** The fixture is written in two rounds: round 1 ends up in snapshots, and round 2 in the log after them. */
export const ROUNDS = [1, 2];

export type Brokers = Awaited<ReturnType<typeof startBrokers>>;

/** @param root a built checkout */
export async function startBrokers(root: string, dataDirectory: string, options = {}) {
  const [varve, queues, kafka, amqpBroker, rocketmq, activemq, mqtt] = [
    '',
    '/queue',
    '/kafka',
    '/amqp',
    '/rocketmq',
    '/activemq',
    '/mqtt',
  ].map((path) => loadPackage(root, `varve${path}`));
  const errors = [];
  const node = await varve.Node.start({
    ...{ nodeId: 1, clusterId: 'compatibility', dataDirectory, listen: { host: '127.0.0.1', port: 0 } },
    machines: { ...kafka.kafkaMachines, ...rocketmq.rocketmqMachines, ...mqtt.mqttMachines },
    store: STORE_OPTIONS,
    onEvent: (event) => event.level === 'error' && errors.push(event),
    ...options,
  });
  const engine = await queues.openQueues(node, { shards: 2, onError: (error) => errors.push(error) });
  const patient = { authenticationTimeoutMs: 120_000 };
  const listeners = {
    kafka: await kafka.listenKafka(node, patient),
    amqp: await amqpBroker.listenAmqp(node, { ...patient, users: { app: 'secret' } }),
    rocketmq: await rocketmq.listenRocketmq(node, { ...patient, autoCreateTopics: true }),
    openwire: await activemq.listenOpenWire(node, patient),
    stomp: await activemq.listenStomp(node, patient),
  };
  await listeners.rocketmq.ready;
  const kafkaClient = new Kafka({
    brokers: [`127.0.0.1:${listeners.kafka.port}`],
    logLevel: logLevel.NOTHING,
    retry: { initialRetryTime: 10, retries: 12 },
  });
  const connection = await amqp.connect(`amqp://app:secret@127.0.0.1:${listeners.amqp.port}`, { noDelay: true });
  const kafkaAdmin = kafkaClient.admin();
  const closers = [() => kafkaAdmin.disconnect(), () => connection.close()];
  const close = async () => {
    for (const each of closers.splice(0)) await each();
    await Promise.all(Object.values(listeners).map((listener) => listener.close()));
    await node.close();
  };
  onTestFinished(close);
  return {
    ...{ node, engine, errors, close, kafkaAdmin, kafkaPort: listeners.kafka.port },
    channel: await connection.createConfirmChannel(),
    amqpPort: listeners.amqp.port,
    /** Starts the MQTT listener on first use, since it needs feature level 5. */
    async mqtt(fields = {}) {
      listeners.mqtt ??= await mqtt.listenMqtt(node, patient);
      const client = await RawMqtt.open(`127.0.0.1:${listeners.mqtt.port}`, fields);
      closers.push(() => client.socket.destroy());
      return client;
    },
    rocketmq: new TestClient(listeners.rocketmq.port),
    openWire: (info?) => OpenWireClient.connect(listeners.openwire.port, info),
    async stomp(headers = {}) {
      const client = await RawStomp.open(`127.0.0.1:${listeners.stomp.port}`, headers);
      closers.push(() => client.socket.destroy());
      return client;
    },
    async kafkaTransaction(transactionalId: string) {
      const producer = kafkaClient.producer({
        ...{ transactionalId, transactionTimeout: 900_000, idempotent: true, maxInFlightRequests: 1 },
        createPartitioner: Partitioners.DefaultPartitioner,
      });
      closers.push(() => producer.disconnect());
      await producer.connect();
      return producer.transaction();
    },
  };
}

export async function snapshotAll({ node }: Brokers): Promise<void> {
  for (const { name, settings, partitions } of node.cluster.view.topics) {
    if (settings.machine === undefined) continue;
    for (const index of partitions.keys()) {
      await until(`${name}-${index} is led`, () => node.machine(name, index).local?.isLeading);
      await node.machine(name, index).local.snapshot();
    }
  }
}

/** Writes one round of the fixture. @returns the fields that identify its undecided half message */
export async function writeBrokers(brokers: Brokers, n: number) {
  await writeQueues(brokers, n);
  await writeAmqp(brokers, n);
  await writeActiveMq(brokers, n);
  await writeKafka(brokers, n);
  return writeRocketmq(brokers, n);
}

async function writeQueues({ engine }: Brokers, n: number): Promise<void> {
  const declare = async (name: string, settings = {}) => (await engine.declare(`${name}-${n}`, settings)).queue;
  const message = (text: string, fields = {}) => ({ body: Buffer.from(text), ...fields });
  const dead = await declare('dead');
  const work = await declare('work', { maxPriority: 5, deduplicationMs: DELAY_MS, deadLetter: { queue: dead.name } });
  for (const text of ['acknowledged', 'rejected', 'released']) await engine.publish([work], message(text));
  for (const outcome of ['ack', 'reject', 'release']) await (await engine.get(work)).delivery[outcome]();
  await engine.publish([work], message('urgent', { id: 'once', priority: 5, properties: { a: 1n, b: 'é', c: true } }));
  await engine.publish([work], message('numbered', { producer: 'p', sequence: 7, group: 'g' }));
  await engine.publish([work], message('delayed', { delayMs: DELAY_MS }));
  await engine.publish([work], message('expiring', { ttlMs: DELAY_MS, priority: 5 }));
  const [large, tickets] = [await declare('large'), await declare('tickets', { tickets: true })];
  await engine.commit({ publish: [{ queues: [large, dead], message: message('committed') }] });
  await engine.publish([large], message('chunks'.repeat(200_000)));
  await engine.deposit(tickets, message('deposited'));
  await until('the dead letter has moved', async () => (await engine.stats(dead)).ready === 2);
}

async function writeAmqp({ channel }: Brokers, n: number): Promise<void> {
  await channel.assertExchange(`orders-${n}`, 'topic');
  await channel.assertQueue(`amqp-dead-${n}`);
  await channel.assertQueue(`amqp-${n}`, { deadLetterExchange: '', deadLetterRoutingKey: `amqp-dead-${n}` });
  await channel.bindQueue(`amqp-${n}`, `orders-${n}`, 'eu.#');
  channel.publish(`orders-${n}`, 'eu.fr', Buffer.from('order'), { persistent: true, headers: { list: [1, 'a'] } });
  await channel.waitForConfirms();
}

async function writeActiveMq(brokers: Brokers, n: number): Promise<void> {
  const client = await brokers.openWire({ clientId: `app-${n}` });
  await client.consume(topic(`news-${n}.>`), { subscriptionName: 's', selector: 'n > 1', prefetchSize: 0 });
  await client.send(topic(`news-${n}.a`), 'filtered', { properties: { n: 1 } });
  await client.send(topic(`news-${n}.a`), 'kept', { properties: { n: 2 } });
  await client.send(topic(`news-${n}.a`), 'scheduled', { properties: { n: 2, AMQ_SCHEDULED_DELAY: BigInt(DELAY_MS) } });
  await client.send(queue(`jms-${n}`), 'from OpenWire');
  await client.close();
  const stomp = await brokers.stomp();
  const headers = { destination: `/queue/jms-${n}`, persistent: true, colour: 'red' };
  expect((await stomp.ask('SEND', headers, 'from STOMP')).command).toBe('RECEIPT');
}

async function writeKafka({ kafkaAdmin, kafkaTransaction }: Brokers, n: number): Promise<void> {
  const topic = `kafka-${n}`;
  const configEntries = [{ name: 'message.timestamp.type', value: 'LogAppendTime' }];
  await kafkaAdmin.createTopics({ topics: [{ topic, configEntries }] });
  for (const [offset, value] of ['committed', 'aborted', 'open'].entries()) {
    const transaction = await kafkaTransaction(`${value}-${n}`);
    await transaction.send({ topic, messages: [{ value }] });
    const topics = [{ topic, partitions: [{ partition: 0, offset: `${offset + 1}` }] }];
    await transaction.sendOffsets({ consumerGroupId: `${value === 'open' ? 'pending' : 'group'}-${n}`, topics });
    if (value !== 'open') await (value === 'committed' ? transaction.commit() : transaction.abort());
  }
}

async function writeRocketmq({ rocketmq }: Brokers, n: number) {
  const topic = `rocketmq-${n}`;
  await rocketmq.send(topic, 'sent', { TAGS: 'tag' });
  await rocketmq.send(topic, 'timer', { TIMER_DELAY_SEC: DELAY_MS / 1000 });
  await rocketmq.call(15, { consumerGroup: `readers-${n}`, topic, queueId: 0, commitOffset: 1 });
  return rocketmq.prepare(topic, 'half', `producers-${n}`);
}

/** Returns the queue engine's whole visible state, and the topics, as JSON. */
export async function readBrokers({ node, engine }: Brokers) {
  const queues = {};
  for (const queue of engine.topology.queues()) {
    const messages = [];
    for await (const message of engine.browse(queue)) messages.push(message);
    queues[queue.name] = { queue, stats: await engine.stats(queue), messages };
  }
  const topics = node.cluster.view.topics.map(({ name, topicId, settings, properties }) => {
    return { name, topicId, settings, properties };
  });
  return JSON.parse(JSON.stringify(plain({ queues, entries: [...engine.topology.entries()], topics })));
}

/** Turns buffers and big integers into strings. A replacer would get each buffer as an array of numbers, which is slow. */
function plain(value) {
  if (Buffer.isBuffer(value)) return value.toString('latin1');
  if (typeof value === 'bigint') return `${value}n`;
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, plain(item)]));
}
