/** The producer. Batching is in accumulator.ts, sending in produce-transport.ts. */
import { copyOfRecord } from '../../record/record-input.js';
import { Closing } from '../../concurrency/closing.js';
import { callSafely } from '../../diagnostics/callback-errors.js';
import { type AbortOptions, unlessAborted } from '../../concurrency/abort.js';
import type { Timer } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { didYouMean } from '../../errors/suggestion.js';
import { Accumulator } from './accumulator.js';
import { type ClientRuntime, ClusterClient } from '../cluster-client.js';
import type { TopicMetadata } from '../metadata-cache.js';
import type { ProducerInterceptor, ProducerOptions, ProducerRecord, SendCallback, SendResult } from '../options.js';
import type { PartitionQueue } from './partition-queue.js';
import { partitionOfKey } from './partitioner.js';
import { ClusterProduceTransport } from './produce-transport.js';
import { recordBytesMax } from './record-size.js';
import {
  checkPartition,
  checkTopic,
  type ResolvedProducerOptions,
  resolveProducerOptions,
} from '../resolved-options.js';

/** How often a producer asks whether partitions were added to its topics. */
const LOOK_AGAIN_MS = 5000;

/** A placeholder callback for `send`, which is replaced by a promise once the record is in a batch. */
const REPLACED: SendCallback = () => {};

/** A record that is not in a batch yet. Its delivery timeout is already running. */
interface WaitingRecord {
  readonly record: ProducerRecord;
  readonly callback: SendCallback;
  readonly sinceMs: number;
  readonly reservedBytes: number;
  onPlaced?: () => void;
}

interface TopicState {
  /** One queue per partition; empty until the metadata has arrived. */
  queues: readonly PartitionQueue[];
  /** Records waiting for the metadata of their topic or partition, in order. */
  waiting: WaitingRecord[];
  /** The metadata lookup. It resolves once the `waiting` records are in batches or have failed, and never rejects. */
  loading: Promise<void> | undefined;
  /** The partition of the last record without a key. */
  lastPartition: number;
}

/**
 * Writes records to a replicated topic.
 *
 * Guarantees:
 *   - A successful send is as durable as `acks` and the topic's flush mode say (docs/reference/durability.md).
 *   - A partition's acknowledged records are stored in send order, even across leader changes. Only records with an unknown
 *     outcome may appear later.
 *   - With `idempotence` (the default under acks 'all'), an unanswered request is retried and the log drops duplicates, so each
 *     record is stored once (KIP-98, KIP-360).
 *   - OUTCOME_UNKNOWN means that a request got no response and was not retried, because time ran out or idempotence is off. The
 *     record may be in the log, and sending it again can duplicate it. After any other error it was not appended.
 *   - Records for a former or unreachable leader are retried at the next one until deliveryTimeoutMs, and then fail with TIMEOUT.
 *   - Memory is bounded by bufferBytes plus one record. Beyond that, `send` waits and `enqueue` returns false.
 */
export class Producer {
  /** The validated options, with defaults filled in; frozen. */
  readonly options: ResolvedProducerOptions;
  readonly #cluster: ClusterClient;
  readonly #accumulator: Accumulator;
  readonly #topics = new Map<string, TopicState>();
  readonly #interceptors: readonly ProducerInterceptor[];
  /** Sends that wait for room, in order. */
  #blocked: WaitingRecord[] = [];
  #expiry: Timer | undefined;
  #unblocking: Promise<void> | undefined;
  #watch: Timer | undefined;
  readonly #closing = new Closing('the producer is closed');

  /**
   * Connects on first use.
   * @param runtime for Varve's simulator only
   * @throws VarveError INVALID_ARGUMENT
   */
  constructor(options: ProducerOptions, runtime?: ClientRuntime) {
    this.options = resolveProducerOptions(options);
    this.#cluster = new ClusterClient(this.options, runtime);
    const { acks, idempotence, interceptors } = this.options;
    this.#interceptors = interceptors;
    const transport = new ClusterProduceTransport(this.#cluster, acks, idempotence);
    const mayGrow = { batchBytes: options.batchBytes === undefined, maxInFlight: options.maxInFlight === undefined };
    this.#accumulator = new Accumulator({ ...this.options, mayGrow }, transport, this.#cluster.environment);
  }

  /** Bytes of records that are buffered or in flight. */
  get bufferedBytes(): number {
    return this.#accumulator.bufferedBytes;
  }

  /**
   * Sends one record and resolves when it is acknowledged. Waits first while the buffer is full. The record and its buffers may be reused
   * at once.
   * @throws VarveError CLOSED, INVALID_ARGUMENT, INVALID_TOPIC, UNKNOWN_TOPIC, UNKNOWN_PARTITION, BATCH_TOO_LARGE,
   * TIMEOUT,
   *   OUTCOME_UNKNOWN, DISK_FULL … (see the class)
   */
  send(record: ProducerRecord, options?: AbortOptions): Promise<SendResult> {
    if (options?.signal !== undefined) return this.#sendAbortably(record, options);
    try {
      this.#checkRecord(record);
      const topic = this.#topics.get(record.topic);
      if (topic === undefined || !this.#canPlace(topic, record) || !this.#writable || this.#interceptors.length > 0) {
        return this.#sendWithCallback(record);
      }
      const { open, closed } = this.#place(topic, record, REPLACED);
      return (open ?? closed.at(-1)!).promiseLast(record.topic);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Apart from `send`, which would otherwise allocate a closure context for every record. */
  #sendAbortably(record: ProducerRecord, options: AbortOptions): Promise<SendResult> {
    return unlessAborted(options, () => this.send(record));
  }

  #sendWithCallback(record: ProducerRecord): Promise<SendResult> {
    return new Promise((resolve, reject) => {
      const intercepted = this.#intercepted(record);
      const sent = this.#keptIfWaiting(intercepted);
      const { topic } = sent;
      const callback = this.#reporting(intercepted, (error, offset, partition) => {
        if (error === null) resolve({ topic, partition, offset });
        else reject(error);
      });
      if (this.#writable) {
        this.#takeOrTell(sent, callback);
      } else {
        this.#blocked.push({
          record: sent,
          callback,
          sinceMs: this.#cluster.environment.monotonic(),
          reservedBytes: 0,
        });
        this.#expireLater(this.options.deliveryTimeoutMs);
        this.#unblocking ??= this.#unblock();
      }
    });
  }

  /**
   * Like `send`, without a promise per record: the callback is called once, later, with an error or the offset (−1 under acks 0). Key,
   * value and headers must not change until then.
   * @returns false when the buffer is full: the record was not taken, the callback will not be called; see `whenWritable`
   * @throws VarveError CLOSED, INVALID_ARGUMENT, INVALID_TOPIC, BATCH_TOO_LARGE: the record was not taken
   */
  enqueue(record: ProducerRecord, callback: SendCallback): boolean {
    if (typeof callback !== 'function') {
      throw new VarveError(
        'INVALID_ARGUMENT',
        'enqueue needs a callback (error, offset, partition) as its second argument; use send() for a promise',
      );
    }
    this.#checkRecord(record);
    if (!this.#writable) return false;
    // Fast path: the general one allocates an iterator and a closure context, even without interceptors.
    if (this.#interceptors.length === 0) {
      this.#take(record, callback);
    } else {
      const sent = this.#intercepted(record);
      this.#takeOrTell(sent, this.#reporting(sent, callback));
    }
    return true;
  }

  /** Resolves when `enqueue` may take records again. */
  async whenWritable(options?: AbortOptions): Promise<void> {
    if (options?.signal !== undefined) return unlessAborted(options, () => this.whenWritable());
    while (!this.#writable && !this.#closing.hasBegun) {
      await (this.#unblocking ?? this.#accumulator.whenWritable());
    }
  }

  /**
   * Sends what is buffered at once, whatever lingerMs says; resolves when all records sent so far are acknowledged or
   * failed.
   */
  async flush(options?: AbortOptions): Promise<void> {
    if (options?.signal !== undefined) return unlessAborted(options, () => this.flush());
    await this.#allPlaced();
    await this.#accumulator.flush();
    // The promises of `send` settle one microtask after their batch.
    await undefined;
  }

  /** Flushes, then disconnects. Takes at most about deliveryTimeoutMs, after which unsent records have failed. */
  close(): Promise<void> {
    return this.#closing.close(
      () => this.flush(),
      () => this.#release(),
    );
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #release(): void {
    this.#cluster.environment.cancel(this.#watch);
    this.#cluster.environment.cancel(this.#expiry);
    this.#accumulator.close();
    this.#cluster.close();
  }

  get #writable(): boolean {
    return this.#accumulator.writable && this.#blocked.length === 0;
  }

  #checkRecord(record: ProducerRecord): void {
    this.#closing.check();
    if (typeof record !== 'object' || record === null) {
      throw new VarveError('INVALID_ARGUMENT', 'invalid record: expected an object { topic, value, … }');
    }
    if (record.value === undefined) checkFields(record);
  }

  /** Copies a record that cannot be encoded at once. */
  #keptIfWaiting(record: ProducerRecord): ProducerRecord {
    const topic = this.#topics.get(record.topic);
    if (topic !== undefined && this.#canPlace(topic, record) && this.#writable) return record;
    const copy = copyOfRecord(record);
    return Object.assign(copy, { topic: record.topic, partition: record.partition });
  }

  #intercepted(record: ProducerRecord): ProducerRecord {
    let sent = record;
    for (const { onSend } of this.#interceptors) {
      if (onSend === undefined) continue;
      sent = onSend(sent);
      this.#checkRecord(sent);
    }
    return sent;
  }

  #reporting(record: ProducerRecord, callback: SendCallback): SendCallback {
    if (this.#interceptors.length === 0) return callback;
    return (error, offset, partition) => {
      this.#tellInterceptors(record, error, offset, partition);
      callback(error, offset, partition);
    };
  }

  /** Like `#take`, but also notifies the interceptors if the record is refused, since they have seen it. */
  #takeOrTell(record: ProducerRecord, callback: SendCallback): void {
    try {
      this.#take(record, callback);
    } catch (error) {
      this.#tellInterceptors(record, error as Error, -1, record.partition ?? -1);
      throw error;
    }
  }

  /** An interceptor's exception must not keep the outcome from the sender. */
  #tellInterceptors(record: ProducerRecord, error: Error | null, offset: number, partition: number): void {
    for (const { onAcknowledged } of this.#interceptors)
      callSafely(() => onAcknowledged?.(record, error, offset, partition));
  }

  /** Adds the record to the accumulator, or to the list that waits for its topic's metadata. */
  #take(record: ProducerRecord, callback: SendCallback, sinceMs?: number): void {
    const topic = this.#topics.get(record.topic) ?? this.#newTopic(record.topic);
    if (this.#canPlace(topic, record)) {
      this.#place(topic, record, callback, sinceMs);
      return;
    }
    if (record.partition !== undefined) checkPartition(record.partition);
    const reservedBytes = recordBytesMax(record);
    this.#accumulator.reserve(reservedBytes);
    topic.waiting.push({ record, callback, sinceMs: sinceMs ?? this.#cluster.environment.monotonic(), reservedBytes });
    this.#expireLater(this.options.deliveryTimeoutMs);
    topic.loading ??= this.#load(record.topic, topic);
  }

  #canPlace(topic: TopicState, record: ProducerRecord): boolean {
    return topic.queues.length > 0 && !this.#mayBeNew(topic, record);
  }

  /** Whether the record must wait for metadata: its partition has no queue yet, and is unknown or being looked up. */
  #mayBeNew({ queues, loading }: TopicState, { topic, partition = 0 }: ProducerRecord): boolean {
    return partition >= queues.length && (loading !== undefined || !this.#cluster.hasPartition(topic, partition));
  }

  #place(topic: TopicState, record: ProducerRecord, callback: SendCallback, sinceMs?: number): PartitionQueue {
    const partition = this.#partitionFor(topic, record);
    let queue = topic.queues[partition];
    if (queue === undefined) {
      checkPartition(partition);
      this.#cluster.requirePartition(record.topic, partition);
      // The partition was added, and another metadata refresh has already found it.
      queue = this.#accumulator.queue(record.topic, partition);
    }
    this.#accumulator.append(queue, record, callback, sinceMs);
    return queue;
  }

  #partitionFor(topic: TopicState, record: ProducerRecord): number {
    const { partition, key } = record;
    if (partition !== undefined) return partition;
    const { partitioner } = this.options;
    const { queues, lastPartition } = topic;
    if (typeof partitioner === 'function') return partitioner(record, queues.length);
    if (key !== undefined && key !== null) return partitionOfKey(key, queues.length);
    if (partitioner === 'sticky' && queues[lastPartition]?.hasRoomFor(record)) return lastPartition;
    topic.lastPartition = this.#nextPartition(record.topic, queues.length, lastPartition);
    return topic.lastPartition;
  }

  /** Picks the next partition for records without a key. Skips partitions without a leader, unless none has one. */
  #nextPartition(topic: string, count: number, last: number): number {
    for (let i = 1; i <= count; i++) {
      const next = (last + i) % count;
      if (this.#cluster.leaderOf(topic, next) !== 0) return next;
    }
    return (last + 1) % count;
  }

  #newTopic(name: string): TopicState {
    const state: TopicState = { queues: [], waiting: [], loading: undefined, lastPartition: -1 };
    this.#topics.set(checkTopic(name), state);
    return state;
  }

  /** Loads the topic's partition count, then adds the waiting records to their partitions. */
  async #load(name: string, topic: TopicState): Promise<void> {
    let failure: Error | undefined;
    try {
      const { partitions } = await this.#metadataFor(name, topic);
      topic.queues = partitions.map((_, partition) => this.#accumulator.queue(name, partition));
      this.#watch ??= this.#cluster.environment.every(LOOK_AGAIN_MS, () => void this.#addPartitions());
      this.#watch.unref();
    } catch (error) {
      failure = error as Error;
      this.#topics.delete(name);
    }
    topic.loading = undefined;
    const waiting = topic.waiting;
    topic.waiting = [];
    for (const { record, callback, sinceMs, reservedBytes, onPlaced } of waiting) {
      this.#accumulator.unreserve(reservedBytes);
      if (failure === undefined) this.#placeLate(topic, record, callback, sinceMs);
      else failLater(callback, failure);
      onPlaced?.();
    }
  }

  /** Fetches metadata, waiting for any new partitions that records name. Those still missing fail when the records are placed. */
  async #metadataFor(name: string, topic: TopicState): Promise<TopicMetadata> {
    // On the first load, one record's invalid partition must not delay the others.
    if (topic.queues.length === 0) return this.#cluster.topic(name);
    for (;;) {
      const last = topic.waiting.reduce((max, { record }) => Math.max(max, record.partition ?? 0), 0);
      try {
        const found = await this.#cluster.topic(name, last);
        if (topic.waiting.every(({ record }) => (record.partition ?? 0) < found.partitions.length)) return found;
      } catch (error) {
        if (!(error instanceof VarveError) || error.code !== 'UNKNOWN_PARTITION') throw error;
        return this.#cluster.topic(name);
      }
    }
  }

  /** Discovers added partitions. As in Kafka, some keys then map to a different partition. */
  async #addPartitions(): Promise<void> {
    const look = async ([name, topic]: [string, TopicState]): Promise<void> => {
      if (topic.queues.length === 0) return;
      try {
        await this.#cluster.refresh(name);
        const { partitions } = await this.#cluster.topic(name);
        // A recreated topic may have fewer partitions, so any difference counts. Leave the queues alone during `#load`.
        if (partitions.length === topic.queues.length || topic.loading !== undefined) return;
        topic.queues = partitions.map((_, partition) => this.#accumulator.queue(name, partition));
      } catch (error) {
        // The next send looks the topic up again and reports the error.
        const isGone = error instanceof VarveError && error.code === 'UNKNOWN_TOPIC';
        if (isGone && this.#topics.get(name) === topic) this.#topics.delete(name);
      }
    };
    // Concurrent refreshes share one request.
    await Promise.all(Array.from(this.#topics, look));
  }

  /** Adds a record that had to wait to the accumulator. Errors go to its callback, since its caller has returned. */
  #placeLate(topic: TopicState | undefined, record: ProducerRecord, callback: SendCallback, sinceMs: number): void {
    try {
      if (topic === undefined) this.#take(record, callback, sinceMs);
      else this.#place(topic, record, callback, sinceMs);
    } catch (error) {
      failLater(callback, error as Error);
    }
  }

  #expireLater(waitMs: number): void {
    this.#expiry ??= this.#cluster.environment.after(waitMs, () => {
      this.#expiry = undefined;
      this.#expire();
    });
  }

  /** Applies the delivery timeout to records that wait for buffer space or metadata. */
  #expire(): void {
    const { deliveryTimeoutMs } = this.options;
    const overMs = this.#cluster.environment.monotonic() - deliveryTimeoutMs;
    let oldestMs = Number.POSITIVE_INFINITY;
    const stays = ({ callback, sinceMs, reservedBytes, onPlaced }: WaitingRecord): boolean => {
      if (sinceMs > overMs) {
        oldestMs = Math.min(oldestMs, sinceMs);
        return true;
      }
      this.#accumulator.unreserve(reservedBytes);
      const message = `this record was not sent within ${deliveryTimeoutMs} ms (deliveryTimeoutMs); it was not appended`;
      const cause = this.#cluster.lastError;
      failLater(
        callback,
        new VarveError('TIMEOUT', cause ? `${message}; last error: ${cause.message}` : message, cause && { cause }),
      );
      onPlaced?.();
      return false;
    };
    for (const topic of this.#topics.values()) topic.waiting = topic.waiting.filter(stays);
    this.#blocked = this.#blocked.filter(stays);
    if (oldestMs < Number.POSITIVE_INFINITY) this.#expireLater(Math.max(1, oldestMs - overMs));
  }

  /** Admits blocked sends in order, as buffer space becomes free. */
  async #unblock(): Promise<void> {
    while (this.#blocked.length > 0) {
      await this.#accumulator.whenWritable();
      let taken = 0;
      while (taken < this.#blocked.length && this.#accumulator.writable) {
        const { record, callback, sinceMs, onPlaced } = this.#blocked[taken++]!;
        this.#placeLate(undefined, record, callback, sinceMs);
        onPlaced?.();
      }
      this.#blocked.splice(0, taken);
    }
    this.#unblocking = undefined;
  }

  /** Resolves when every record taken so far lies in the accumulator, or has failed. */
  async #allPlaced(): Promise<void> {
    await lastPlaced(this.#blocked);
    // Wait for the records, not the metadata: it may never arrive, and they expire first.
    await Promise.all([...this.#topics.values()].map(({ waiting }) => lastPlaced(waiting)));
  }
}

function lastPlaced(records: readonly WaitingRecord[]): Promise<void> | undefined {
  const last = records.at(-1);
  return (
    last &&
    new Promise((resolve) => {
      const before = last.onPlaced;
      last.onPlaced = () => {
        before?.();
        resolve();
      };
    })
  );
}

/** Fails a record asynchronously. A callback may send more, so it must not run inside the producer's own loops. */
function failLater(callback: SendCallback, error: Error): void {
  queueMicrotask(() => callback(error, -1, -1));
}

const RECORD_FIELDS = ['topic', 'partition', 'key', 'value', 'headers', 'timestamp'];

/**
 * Rejects unknown fields in a record without `value`: a misspelled `value` would be stored as null, deleting the key in
 * a compacted topic. An explicit null is allowed.
 */
function checkFields(record: ProducerRecord): void {
  const other = Object.keys(record).find((name) => !RECORD_FIELDS.includes(name));
  if (other === undefined) return;
  const meant = didYouMean(other, RECORD_FIELDS);
  throw new VarveError('INVALID_ARGUMENT', `invalid record: no value, and an unknown field "${other}"${meant}`);
}
