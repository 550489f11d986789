/**
 * The probes of `varve torture kafka`. A Kafka client talks to the leaders on all nodes, so it cannot avoid a frozen one. A probe
 * gives up on a request after a second, and starts again with the metadata of its own node.
 */
import type { EachMessageHandler, Kafka, KafkaConfig, Producer } from 'kafkajs';
import { PROBE_TOPIC } from '../cluster/topics.js';
import { identityOf } from '../../../harness/identified-value.js';
import { LONG_MS, type Probes } from '../load/probes.js';
import type { BackupContents } from '../load/restore-checker.js';
import { connected, consumeUntil, type Run } from './clients.js';
import { IDEMPOTENT, PRODUCER } from './writers.js';

const TIMEOUT_MS = 1000;
const IMPATIENT = { connectionTimeout: TIMEOUT_MS, requestTimeout: TIMEOUT_MS, retry: { retries: 0 } };
const ONE_RETRY = { retries: 1, initialRetryTime: 20 };
/** Errors that a commit gets after the coordinator has aborted the transaction. */
const ABORTED: ReadonlySet<unknown> = new Set(['INVALID_PRODUCER_EPOCH', 'PRODUCER_FENCED', 'INVALID_TXN_STATE']);
const END = 'end';

export class KafkaProbes implements Probes {
  readonly #run: Run;
  readonly #clientOf: (config: KafkaConfig) => Kafka;
  readonly #transactionalIds: readonly string[];
  readonly #producers = new Map<string, Producer>();
  #reads = 0;

  /** @param transactionalIds the workload's transactional ids, which are also the names of their groups */
  constructor(run: Run, clientOf: (config: KafkaConfig) => Kafka, transactionalIds: readonly string[]) {
    this.#run = run;
    this.#clientOf = clientOf;
    this.#transactionalIds = transactionalIds;
  }

  /** Commits a transaction with an offset, which needs both coordinators and the previous transaction's markers. */
  async roundTrip(listener: string): Promise<void> {
    const id = `probe-${listener.split(':')[1]}`;
    let producer = this.#producers.get(listener);
    try {
      if (producer === undefined) {
        const kafka = this.#clientOf({ brokers: [listener], ...IMPATIENT });
        producer = kafka.producer({ ...IDEMPOTENT, transactionalId: id, retry: ONE_RETRY });
        this.#producers.set(listener, producer);
        await producer.connect();
      }
      const transaction = await producer.transaction();
      const messages = this.#run.cluster.nodeIds.map((_, partition) => ({ partition, value: id }));
      await transaction.send({ topic: PROBE_TOPIC, messages, acks: -1 });
      const topics = [{ topic: PROBE_TOPIC, partitions: [{ partition: 0, offset: '0' }] }];
      await transaction.sendOffsets({ consumerGroupId: id, topics });
      await transaction.commit();
    } catch (error) {
      await this.disconnect(listener);
      throw error;
    }
  }

  async plant(listener: string, transactionalId: string): Promise<() => Promise<string[]>> {
    const settings = { ...IDEMPOTENT, transactionalId, transactionTimeout: LONG_MS };
    const producer = this.#clientOf({ brokers: [listener] }).producer(settings);
    this.#producers.set(`${listener} ${transactionalId}`, producer);
    await producer.connect();
    const transaction = await producer.transaction();
    await transaction.send({ topic: PROBE_TOPIC, messages: [{ partition: 0, value: transactionalId }], acks: -1 });
    return () =>
      transaction.commit().then(
        () => [],
        (error: Error & { type?: string; cause?: { type?: string } }) =>
          ABORTED.has(error.type ?? error.cause?.type)
            ? [`a transaction with a long timeout was aborted: ${error.message}`]
            : Promise.reject(error),
      );
  }

  async beginBackup(): Promise<() => Promise<BackupContents>> {
    const end = this.#run.ledger.beginBackup();
    return async () => end();
  }

  async read(listener: string, onFound: (identity: string) => void): Promise<void> {
    const { cluster, ledger } = this.#run;
    const kafka = this.#clientOf({ brokers: [listener] });
    // Restart the producers on the restored cluster, which ends the transactions that were open in the backup.
    for (const transactionalId of this.#transactionalIds) {
      const producer = kafka.producer({ ...IDEMPOTENT, transactionalId });
      await connected(producer, async () => void (await producer.transaction()));
    }
    const values = await this.#readToEnd(kafka, `${END}-${this.#reads++}`);
    const visible = new Set(values);
    const admin = kafka.admin();
    await connected(admin, async () => {
      for (const groupId of this.#transactionalIds) {
        const topics = await admin.fetchOffsets({ groupId, topics: [...cluster.topics] });
        const offsets = topics.flatMap(({ partitions }) => partitions.map(({ offset }) => Number(offset)));
        values.push(...ledger.offsetsOf(groupId, Math.max(...offsets), visible));
      }
    });
    for (const value of values) onFound(value);
  }

  async disconnect(listener: string): Promise<void> {
    for (const [key, producer] of this.#producers) {
      if (key.split(' ')[0] !== listener) continue;
      this.#producers.delete(key);
      producer.disconnect().catch(() => {});
    }
  }

  /** Appends `end` to each partition, and reads the committed values before it. */
  async #readToEnd(kafka: Kafka, end: string): Promise<string[]> {
    const { cluster } = this.#run;
    const producer = kafka.producer(PRODUCER);
    await connected(producer, async () => {
      for (const { topic, partition } of cluster.partitions)
        await producer.send({ topic, messages: [{ partition, value: end }] });
    });
    const values: string[] = [];
    const ended = new Set<string>();
    const consumer = kafka.consumer({
      groupId: end,
      maxWaitTimeInMs: 200,
      retry: { restartOnFailure: async () => false },
    });
    await connected(consumer, async () => {
      await consumer.subscribe({ topics: [...cluster.topics], fromBeginning: true });
      const eachMessage: EachMessageHandler = async ({ topic, partition, message: { value } }) => {
        const start = value?.toString('latin1', 0, end.length + 1) ?? '';
        if (start === end) ended.add(`${topic}-${partition}`);
        else if (!start.startsWith(END)) values.push(identityOf(value));
      };
      let isDone = false;
      const arrival = cluster
        .until('the end of the restored partitions', async () => ended.size === cluster.partitions.length)
        .finally(() => (isDone = true));
      await Promise.all([arrival, consumeUntil(consumer, { autoCommit: false, eachMessage }, () => isDone)]);
    });
    return values;
  }
}
