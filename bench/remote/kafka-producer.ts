/**
 * A producer that batches as Kafka's Java client does: a request has one batch of each partition, five requests are in flight to each
 * broker, and batches keep filling meanwhile, up to a size after compression. It never retries, so every error shows in the result.
 * Idempotence adds a producer id and sequence numbers, and changes no limit.
 */
import { Produce } from '../../src/brokers/kafka/protocol/apis/data.js';
import type { SendCallback } from '../../src/client/options.js';
import { BatchBuffers } from '../../src/record/batch-buffers.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import type { BatchProducer } from '../../src/record/batch-producer.js';
import type { Routing, TargetProducer } from '../load/target.js';
import { BATCHES_IN_FLIGHT, type CellSettings } from '../plan/plan.js';
import type { CompressionEstimate } from './compression-estimate.js';
import { errorOf, type KafkaConnection, TIMEOUT_MS } from '../../src/kafka-client/kafka-connection.js';

/** The first Produce version that allows zstd. */
const VERSION = 7;
/** The Java client's `max.request.size`. A request ends before the batch that would exceed it. */
const REQUEST_BYTES_MAX = 2 ** 20;
const RECORD_OVERHEAD_BYTES = 16;
/**
 * The most compressed bytes that a batch is planned to have. Kafka's Java client splits and resends a batch that exceeds a broker's limit
 * of 1 MiB. This producer never retries, so it leaves room for a wrong compression estimate.
 */
const ESTIMATED_BYTES_MAX = 640 * 1024;

/** What InitProducerId gives an idempotent producer (KIP-98). */
export type ProducerIdentity = Omit<BatchProducer, 'baseSequence'>;

interface Batch {
  readonly index: number;
  readonly builder: BatchBuilder;
  readonly callbacks: SendCallback[];
  readonly dueAtMs: number;
  /** The size before compression at which the batch is full. */
  readonly fullBytes: number;
  isFull: boolean;
}

interface Broker {
  readonly connection: KafkaConnection;
  /** Unsent batches of each partition that this broker leads. */
  readonly queues: Batch[][];
  inFlight: number;
  /** Keeps requests in order while they are compressed. */
  encoded: Promise<unknown>;
}

export class KafkaProducer implements TargetProducer {
  readonly #cell: CellSettings;
  readonly #topic: string;
  readonly #estimate: CompressionEstimate;
  readonly #queues: Batch[][];
  readonly #brokers: Broker[];
  readonly #buffers = new BatchBuffers(16 * 2 ** 20);
  readonly #identity: ProducerIdentity | undefined;
  /** The sequence number of each partition's next batch. */
  readonly #sequences: number[];
  #sent = 0;
  #stickyBytes = 0;
  #lingering: NodeJS.Timeout | undefined;
  #soon: NodeJS.Immediate | undefined;

  /**
   * @param leaders the connection to each partition's leader; the producer closes them
   * @param identity makes the producer idempotent
   */
  constructor(
    cell: CellSettings,
    topic: string,
    leaders: readonly KafkaConnection[],
    estimate: CompressionEstimate,
    identity?: ProducerIdentity,
  ) {
    this.#identity = identity;
    this.#sequences = leaders.map(() => 0);
    this.#estimate = estimate;
    this.#cell = cell;
    this.#topic = topic;
    this.#queues = leaders.map(() => []);
    this.#brokers = [...new Set(leaders)].map((connection) => {
      const queues = this.#queues.filter((_, partition) => leaders[partition] === connection);
      return { connection, queues, inFlight: 0, encoded: Promise.resolve() };
    });
  }

  send(value: Buffer, done: SendCallback, routing?: Routing): void {
    const { batch: size, lingerMs = 0 } = this.#cell;
    const index = routing ? (routing.partition ?? this.#stickyPartition(value)) : this.#sent++ % this.#queues.length;
    let batch = this.#queues[index]!.at(-1);
    if (batch === undefined || batch.builder.sizeBytes + value.length + RECORD_OVERHEAD_BYTES > batch.fullBytes) {
      if (batch !== undefined) batch.isFull = true;
      const builder = new BatchBuilder({ buffers: this.#buffers });
      const dueAtMs = size === 'record' ? 0 : performance.now() + lingerMs;
      batch = { index, builder, callbacks: [], dueAtMs, fullBytes: this.#fullBytes(value), isFull: false };
      this.#queues[index]!.push(batch);
      this.#soon ??= setImmediate(this.#drain);
    }
    batch.builder.append(Date.now(), routing?.key, value);
    batch.callbacks.push(done);
  }

  /**
   * The uncompressed size at which a batch is full. Kafka's Java client counts the record that it is adding at its uncompressed size, so a
   * batch keeps room for one such record.
   */
  #fullBytes({ length }: Pick<Buffer, 'length'>): number {
    const { batch, compression } = this.#cell;
    if (batch === 'record') return 0;
    if (compression === 'none') return batch;
    return Math.max(batch, this.#estimate.plainBytesIn(Math.min(batch, ESTIMATED_BYTES_MAX) - length) + length);
  }

  /** Records without a key stay with one partition until they have filled a batch (KIP-794). */
  #stickyPartition({ length }: Buffer): number {
    this.#stickyBytes += length + RECORD_OVERHEAD_BYTES;
    if (this.#stickyBytes > this.#fullBytes({ length })) {
      this.#stickyBytes = length + RECORD_OVERHEAD_BYTES;
      this.#sent += 1;
    }
    return this.#sent % this.#queues.length;
  }

  async close(): Promise<void> {
    for (const queue of this.#queues) queue.length = 0;
    for (const { connection } of this.#brokers) connection.close();
  }

  readonly #drain = (): void => {
    this.#soon = undefined;
    clearTimeout(this.#lingering);
    const nowMs = performance.now();
    let nextMs = Infinity;
    for (const broker of this.#brokers) {
      while (broker.inFlight < BATCHES_IN_FLIGHT) {
        const dueAtMs = Math.min(
          ...broker.queues.map((queue) => (queue.length > 1 ? 0 : (queue[0]?.dueAtMs ?? Infinity))),
        );
        if (dueAtMs > nowMs) {
          nextMs = Math.min(nextMs, dueAtMs);
          break;
        }
        void this.#produce(broker, this.#nextBatches(broker));
      }
    }
    if (nextMs < Infinity) this.#lingering = setTimeout(this.#drain, Math.ceil(nextMs - nowMs));
  };

  /** Takes the oldest batch of each partition, as far as a request has room. Partitions that are left out go first next time. */
  #nextBatches({ queues }: Broker): Batch[] {
    const { batch: size, compression } = this.#cell;
    const batches: Batch[] = [];
    let bytes = 0;
    for (const [i, queue] of queues.entries()) {
      const plainBytes = queue[0]?.builder.sizeBytes;
      if (plainBytes === undefined) continue;
      // A compressed batch is planned to end within the batch size.
      bytes += compression === 'none' || size === 'record' ? plainBytes : Math.min(plainBytes, size);
      if (bytes > REQUEST_BYTES_MAX && batches.length > 0) {
        queues.push(...queues.splice(0, i));
        break;
      }
      batches.push(queue.shift()!);
    }
    return batches;
  }

  async #produce(broker: Broker, batches: readonly Batch[]): Promise<void> {
    broker.inFlight += 1;
    const outcomeOf = await this.#request(broker, batches).catch((error: Error) => () => [error, -1] as const);
    broker.inFlight -= 1;
    for (const { index, callbacks } of batches) {
      const [error, offset] = outcomeOf(index);
      for (const [i, done] of callbacks.entries()) done(error, offset < 0 ? -1 : offset + i, index);
    }
    this.#soon ??= setImmediate(this.#drain);
  }

  async #request(
    broker: Broker,
    batches: readonly Batch[],
  ): Promise<(partition: number) => [Error | null, baseOffset: number]> {
    const { acks, compression } = this.#cell;
    const parts = batches.map(async ({ index, builder, isFull, callbacks }) => {
      const plainBytes = builder.sizeBytes;
      const baseSequence = this.#sequences[index]!;
      this.#sequences[index] = baseSequence + callbacks.length;
      const records = await builder.finishCompressed(
        compression,
        this.#identity && { ...this.#identity, baseSequence },
      );
      // Only full batches update the estimate. The last batches of a load are small and compress badly, so counting them would shrink the
      // batches of the next measurement.
      if (isFull) this.#estimate.observe(plainBytes, records.length);
      return { index, records };
    });
    const encoded = Promise.all([Promise.all(parts), broker.encoded]).then(([data]) => data);
    broker.encoded = encoded;
    const partitionData = await encoded;
    const body = {
      acks: acks === 'all' ? -1 : acks,
      timeoutMs: TIMEOUT_MS,
      topicData: [{ name: this.#topic, partitionData }],
    };
    if (acks === 0) {
      const error = await new Promise<Error | null | undefined>((done) =>
        broker.connection.write(Produce, VERSION, body, done),
      );
      return () => [error ?? null, -1];
    }
    const { responses } = await broker.connection.request(Produce, VERSION, body);
    if (compression === 'none') for (const { records } of partitionData) this.#buffers.give(records);
    const outcomes = new Map(responses[0]?.partitionResponses.map((outcome) => [outcome.index, outcome]));
    return (partition) => {
      const outcome = outcomes.get(partition) ?? { errorCode: -1, baseOffset: -1 };
      return [errorOf(`write to topic ${this.#topic}`, outcome), outcome.baseOffset];
    };
  }
}
