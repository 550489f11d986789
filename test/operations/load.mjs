// Kafka and AMQP clients that keep writing through failures, and record what was acknowledged and their longest wait.
import { setTimeout as sleep } from 'node:timers/promises';
import amqp from 'amqplib';
import { Kafka, logLevel, Partitioners } from 'kafkajs';

const PARTITIONS = 30;
const QUEUES = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'];
const PADDING = ' '.repeat(1000);
const PAUSE_MS = 20;
/** Reading ends when no message has arrived for this long. */
const SILENCE_MS = 30_000;

export class Load {
  /** The ledger of each kind of writer. */
  ledgers = new Map();
  #kafka;
  #amqpAddresses;
  #writers = [];
  #isOn = true;

  constructor(kafkaAddresses, amqpAddresses) {
    const retry = { initialRetryTime: 20, maxRetryTime: 200, retries: 100 };
    this.#kafka = new Kafka({ brokers: kafkaAddresses, logLevel: logLevel.NOTHING, retry });
    this.#amqpAddresses = amqpAddresses;
  }

  async start() {
    const admin = this.#kafka.admin();
    await admin.createTopics({ topics: [{ topic: 'load', numPartitions: PARTITIONS, replicationFactor: 3 }] });
    await admin.disconnect();
    this.#write('kafka', () => this.#producer({}));
    this.#write('kafka transactions', () => this.#producer({ transactionalId: 'load' }));
    for (const address of this.#amqpAddresses) this.#write('amqp', () => this.#publisher(address));
    await this.progress();
  }

  /** Resolves when each kind of writer has had `count` more messages acknowledged. */
  async progress(count = 30) {
    const goals = Array.from(this.ledgers.values(), ({ acknowledged }) => [acknowledged, acknowledged.size + count]);
    while (goals.some(([acknowledged, goal]) => acknowledged.size < goal)) await sleep(100);
  }

  toString() {
    const each = Array.from(
      this.ledgers,
      ([kind, { acknowledged, lastError }]) => `${kind}: ${acknowledged.size} (${lastError ?? 'no error'})`,
    );
    return each.join(', ');
  }

  resetWaits() {
    for (const ledger of this.ledgers.values()) ledger.longestMs = 0;
  }

  /** Stops writing, and reads everything back. */
  async finish() {
    this.#isOn = false;
    await Promise.all(this.#writers);
    const read = new Map();
    let readAt = performance.now();
    const note = (value) => {
      const id = `${value}`.trim();
      read.set(id, (read.get(id) ?? 0) + 1);
      readAt = performance.now();
    };
    const consumer = this.#kafka.consumer({ groupId: 'load', maxWaitTimeInMs: 200 });
    await consumer.subscribe({ topic: 'load', fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => note(message.value) });
    const { connection, channel } = await this.#channel(this.#amqpAddresses[0]);
    for (const queue of [...QUEUES, 'dead'])
      await channel.consume(queue, ({ content }) => note(content), { noAck: true });
    const results = () =>
      Array.from(this.ledgers, ([writer, { acknowledged, longestMs }]) => ({
        writer,
        acknowledged: acknowledged.size,
        lost: [...acknowledged].filter((id) => !read.has(id)).length,
        duplicated: [...acknowledged].filter((id) => read.get(id) > 1).length,
        longestWaitMs: Math.round(longestMs),
      }));
    while (results().some(({ lost }) => lost > 0) && performance.now() - readAt < SILENCE_MS) await sleep(200);
    await Promise.all([consumer.disconnect(), connection.close()]);
    return results();
  }

  /** A failed write is not retried, but its wait is measured until the next message is acknowledged. */
  #write(kind, connect) {
    if (!this.ledgers.has(kind)) this.ledgers.set(kind, { acknowledged: new Set(), longestMs: 0, count: 0 });
    const ledger = this.ledgers.get(kind);
    const run = async () => {
      let writer;
      for (let since = performance.now(); this.#isOn; await sleep(PAUSE_MS)) {
        const number = ledger.count++;
        try {
          writer ??= await connect();
          await writer.send(`${kind}/${number}${PADDING}`, number);
          ledger.acknowledged.add(`${kind}/${number}`);
          ledger.longestMs = Math.max(ledger.longestMs, performance.now() - since);
          since = performance.now() + PAUSE_MS;
        } catch (error) {
          ledger.lastError = error.message;
          await writer?.close().catch(() => {});
          writer = undefined;
        }
      }
      await writer?.close().catch(() => {});
    };
    this.#writers.push(run());
  }

  async #producer({ transactionalId }) {
    const createPartitioner = Partitioners.DefaultPartitioner;
    const producer = this.#kafka.producer({ idempotent: true, transactionalId, createPartitioner });
    await producer.connect();
    const send = async (value, number) => {
      const transaction = transactionalId && (await producer.transaction());
      await (transaction ?? producer).send({ topic: 'load', messages: [{ value, partition: number % PARTITIONS }] });
      await transaction?.commit();
    };
    return { send, close: () => producer.disconnect() };
  }

  async #publisher(address) {
    const { connection, channel } = await this.#channel(address);
    const send = (value, number) =>
      new Promise((resolve, reject) => {
        // Every third message expires, and moves to another shard as a dead letter.
        const options = { persistent: true, ...(number % 3 === 0 && { expiration: 0 }) };
        const queue = QUEUES[number % QUEUES.length];
        channel.sendToQueue(queue, Buffer.from(value), options, (error) => (error ? reject(error) : resolve()));
      });
    return { send, close: () => connection.close() };
  }

  async #channel(address) {
    const connection = await amqp.connect(`amqp://guest:guest@${address}`);
    connection.on('error', () => {});
    const channel = await connection.createConfirmChannel();
    channel.on('error', () => {});
    await channel.assertQueue('dead');
    for (const queue of QUEUES)
      await channel.assertQueue(queue, { deadLetterExchange: '', deadLetterRoutingKey: 'dead' });
    return { connection, channel };
  }
}
