/**
 * The accumulator: records in, produce requests out, one completion per record. It knows no sockets: a `ProduceTransport` says
 * who leads a partition and carries requests, so the Producer, the benchmark's baseline and the tests all run this same code.
 *
 *   append → open batch → closed batches → one request per node → answer → callbacks
 *            (per partition)               (≤ maxInFlight, ≤ 1 MiB)
 *
 * A batch closes when it is full; an open one is due when it has waited lingerMs, and with lingerMs 0 at the end of the
 * event-loop tick. Whatever is due for one node goes out in one request. While maxInFlight requests to a node are unanswered
 * nothing more is sent to it and its batches keep filling, so load makes batches larger by itself. A node that is slow under many
 * small batches gets fewer requests at a time (request-window.ts). On a distant link, open batches also wait for their turn, so that the
 * windows of their partition and their node do not fill at once (send-pace.ts).
 *
 * Order, retries and their guarantees: partition-queue.ts. A batch that could not be sent within deliveryTimeoutMs fails with
 * TIMEOUT and was not appended; one that was sent and got no answer fails with OUTCOME_UNKNOWN; an idempotent producer first
 * retries until that timeout.
 */
import { AttemptLimit } from '../../concurrency/backoff.js';
import { type Environment, systemEnvironment, type Timer } from '../../system/environment.js';
import { invariant, VarveError } from '../../errors/errors.js';
import { BatchBuffers } from '../../record/batch-buffers.js';
import type { RecordInput } from '../../record/types.js';
import { DATA_FRAME_BYTES } from '../../rpc/protocol.js';
import type { ProducerIdentity } from './batch-numbers.js';
import type { SendCallback } from '../options.js';
import { type BatchSettings, PartitionQueue, type SentPart } from './partition-queue.js';
import type { ProducerBatch } from './producer-batch.js';
import { RequestWindow } from './request-window.js';
import type { BatchingOptions } from '../resolved-options.js';

/** Consecutive batches of one partition in a Produce frame. An idempotent producer sends one batch per part. */
export interface ProducePart {
  readonly topic: string;
  /** If set, only the topic with this id may accept the part. */
  readonly topicId: string | undefined;
  readonly partition: number;
  readonly byteLength: number;
  readonly records: number;
  /** One buffer per batch. The buffers are reused once the request is answered, so a transport must not keep them. */
  readonly buffers: readonly Buffer[];
}

export interface PartResult {
  readonly error: VarveError | undefined;
  /** Offset of the part's first record; −1 when unknown (acks 0). */
  readonly baseOffset: number;
}

export interface ProduceTransport {
  /** The node id of a partition's leader; 0 if unknown. Called once per partition and tick, so it must be cheap. */
  leaderOf(topic: string, partition: number): number;
  /** Explains why a partition has no leader, for the error message of its records. */
  whyNoLeader?(topic: string, partition: number): string;
  /** The cached topic id. Must be cheap. */
  topicIdOf?(topic: string): string | undefined;
  /** The topic's cached batch size limit. Must be cheap. */
  maxBatchBytesOf?(topic: string): number | undefined;
  /**
   * Allocates a producer id (KIP-98). If present, batches are idempotent and retried until answered; otherwise one that may have
   * been appended is never resent.
   */
  readonly initProducerId?: (() => Promise<number>) | undefined;
  /**
   * Resolves when the partition may be retried: after a back-off and a metadata refresh. `attempt` counts from 0 since
   * the last success. A rejection fails all of the partition's batches that are not in flight.
   */
  recover(topic: string, partition: number, attempt: number): Promise<void>;
  /** Why the latest request for metadata or a producer id failed. */
  readonly lastError?: VarveError | undefined;
  /**
   * Sends one request; requests to one node are sent in the order of these calls. Resolves with one result per part, in
   * their order. Rejects for the request as a whole: CONNECTION_LOST when surely nothing was sent, OUTCOME_UNKNOWN
   * otherwise.
   */
  send(node: number, parts: readonly ProducePart[], timeoutMs: number): Promise<readonly PartResult[]>;
}

export type AccumulatorOptions = BatchingOptions & {
  readonly requestTimeoutMs: number;
  /** Time from a record's `append` to its outcome. Default: requestTimeoutMs. */
  readonly deliveryTimeoutMs?: number;
  /** Which limits the user left at their defaults, so that they may grow for a high-latency node. */
  readonly mayGrow?: { readonly batchBytes: boolean; readonly maxInFlight: boolean };
};

interface Request {
  readonly parts: readonly SentPart[];
  readonly deadlineMs: number;
  /** The number of batches still being compressed. */
  unsealed: number;
}

/** The send state for one node: its in-flight window and its pending requests. */
interface NodeLane {
  readonly node: number;
  /** Limits the produce requests that were built and not yet answered. */
  readonly window: RequestWindow;
  /** The time that a request to this node may take. */
  readonly attemptLimit: AttemptLimit;
  /** Requests that were built but wait for compression, in order. */
  readonly outbox: Request[];
  /** Partitions with batches ready to send in this run of `#drain`. */
  readonly candidates: PartitionQueue[];
}

interface FlushBarrier {
  batches: number;
  readonly resolve: () => void;
}

/** The most buffer memory that an idle producer keeps for reuse. */
const BUFFER_STOCK_BYTES_MAX = 16 * 1024 * 1024;

/** How often records that wait for the producer id are checked for expiry. */
const EXPIRY_MS = 100;

/** A full batch of at least this size is sent at once, in a request of its own. */
const EARLY_BYTES = 128 * 1024;

/** The most partitions in one request. */
const PARTS_MAX = 1024;

export class Accumulator {
  readonly #options: AccumulatorOptions;
  readonly #environment: Environment;
  readonly #deliveryTimeoutMs: number;
  readonly #transport: ProduceTransport;
  readonly #settings: BatchSettings;
  readonly #topics = new Map<string, PartitionQueue[]>();
  readonly #lanes = new Map<number, NodeLane>();
  /** Partitions with unsent records, those that have waited longest first. */
  #listed: PartitionQueue[] = [];
  #bufferedBytes = 0;
  #writable: { readonly promise: Promise<void>; readonly resolve: () => void } | undefined;
  #drainScheduled = false;
  #lingerTimer: Timer | undefined;
  #closed = false;
  #isAskingForId = false;
  /** True while a failed batch's callbacks run. Nothing is sent early meanwhile, since its queue may fail more batches. */
  #isFailing = false;

  constructor(options: AccumulatorOptions, transport: ProduceTransport, environment: Environment = systemEnvironment) {
    this.#options = options;
    this.#environment = environment;
    this.#deliveryTimeoutMs = options.deliveryTimeoutMs ?? options.requestTimeoutMs;
    this.#transport = transport;
    const { batchBytes, batchRecords, compression, bufferBytes } = options;
    // Pool as many buffers as can be in use at once, up to a bound.
    const buffers = new BatchBuffers(Math.min(bufferBytes, BUFFER_STOCK_BYTES_MAX));
    const producer = transport.initProducerId && { id: -1 };
    const maxBatchBytesOf = (topic: string): number => transport.maxBatchBytesOf?.(topic) ?? Number.POSITIVE_INFINITY;
    this.#settings = { batchBytes, batchRecords, compression, buffers, producer, maxBatchBytesOf, environment };
  }

  /** Bytes of records buffered or in flight. */
  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  /** False while `append` refuses records: bufferBytes are buffered or in flight. */
  get writable(): boolean {
    return this.#bufferedBytes < this.#options.bufferBytes;
  }

  /** Returns a partition's queue, creating it on first use. Callers may keep it to save the lookup. */
  queue(topic: string, partition: number): PartitionQueue {
    let queues = this.#topics.get(topic);
    if (queues === undefined) {
      queues = [];
      this.#topics.set(topic, queues);
    }
    let queue = queues[partition];
    if (queue === undefined) {
      queue = new PartitionQueue(topic, partition, this.#settings, this.#finishBatch);
      queues[partition] = queue;
    }
    return queue;
  }

  /**
   * Encodes the record into the partition's open batch; its key and value may be reused when this returns.
   * @returns false when the buffer is full: the record was not taken, the callback will not be called; see
   * `whenWritable`
   * @throws VarveError CLOSED, BATCH_TOO_LARGE, INVALID_ARGUMENT: the record was not taken
   */
  tryAppend(queue: PartitionQueue, record: RecordInput, callback: SendCallback): boolean {
    if (this.#bufferedBytes >= this.#options.bufferBytes) return false;
    this.append(queue, record, callback);
    return true;
  }

  /** Like `tryAppend`, for a record whose room was reserved before, so it is never refused for a full buffer. */
  append(queue: PartitionQueue, record: RecordInput, callback: SendCallback, sinceMs?: number): void {
    if (this.#closed) throw new VarveError('CLOSED', 'the producer is closed');
    if (queue.closed.length === 1 && !this.#isFailing) this.#sendFull(queue);
    this.#bufferedBytes += queue.append(record, callback, sinceMs);
    if (!queue.listed) this.#list(queue);
    const { lingerMs } = this.#options;
    if (lingerMs === 0 || queue.closed.length > 0) this.#scheduleDrain();
    if (lingerMs > 0 && this.#lingerTimer === undefined) this.#startLingerTimer(lingerMs);
  }

  /** Counts bytes against the buffer limit for records that wait outside the accumulator, for example for their topic's metadata. */
  reserve(bytes: number): void {
    this.#bufferedBytes += bytes;
  }

  unreserve(bytes: number): void {
    this.#bufferedBytes -= bytes;
    this.#wakeIfWritable();
  }

  /** Resolves when `append` may take records again; at once if it does now. */
  whenWritable(): Promise<void> {
    if (this.writable) return Promise.resolve();
    if (this.#writable === undefined) {
      let resolve!: () => void;
      const promise = new Promise<void>((done) => {
        resolve = done;
      });
      this.#writable = { promise, resolve };
    }
    return this.#writable.promise;
  }

  /**
   * Sends what is buffered without waiting for linger; resolves when every record appended before has been completed.
   */
  flush(): Promise<void> {
    return new Promise((resolve) => {
      const barrier: FlushBarrier = { batches: 0, resolve };
      for (const queues of this.#topics.values()) {
        // Partition numbers index the array, which may have holes.
        for (const queue of queues) {
          if (queue === undefined) continue;
          queue.closeOpenBatch();
          for (const batch of queue.unfinished()) {
            batch.onFinished(() => {
              if (--barrier.batches === 0) barrier.resolve();
            });
            barrier.batches++;
          }
        }
      }
      if (barrier.batches === 0) resolve();
      else this.#scheduleDrain();
    });
  }

  /** Refuses further records and fails those that are not in flight with CLOSED. Flush first to lose none. */
  close(): void {
    this.#closed = true;
    this.#environment.cancel(this.#lingerTimer);
    const error = new VarveError(
      'CLOSED',
      'the producer was closed before these records were sent; they were not appended',
    );
    for (const queues of this.#topics.values()) for (const queue of queues) queue?.failUnsent(error);
    this.#listed = [];
    this.#writable?.resolve();
  }

  #list(queue: PartitionQueue): void {
    queue.listed = true;
    this.#listed.push(queue);
  }

  #scheduleDrain(): void {
    if (this.#drainScheduled) return;
    this.#drainScheduled = true;
    this.#environment.nextTurn(this.#drain);
  }

  #startLingerTimer(waitMs: number): void {
    this.#environment.cancel(this.#lingerTimer);
    this.#lingerTimer = this.#environment.after(waitMs, () => {
      this.#lingerTimer = undefined;
      this.#drain();
    });
  }

  /** Forms and sends every request that may go out now. */
  readonly #drain = (): void => {
    this.#drainScheduled = false;
    if (this.#closed) return;
    if (this.#settings.producer?.id === -1) {
      this.#askForId(this.#settings.producer);
      this.#expireListed();
      return;
    }
    const nowMs = this.#environment.monotonic();
    const expiredMs = nowMs - this.#deliveryTimeoutMs;
    const touched: NodeLane[] = [];
    let nextLingerMs = Number.POSITIVE_INFINITY;
    const listed = this.#listed;
    this.#listed = [];
    for (const queue of listed) {
      queue.listed = false;
      // A skipped partition is scheduled again when its responses arrive.
      if (queue.paused || queue.isFull) continue;
      queue.expire(expiredMs, this.#deliveryTimeoutMs, this.#transport.lastError);
      const waitMs = this.#waitMs(queue, nowMs);
      if (waitMs > 0) {
        nextLingerMs = Math.min(nextLingerMs, waitMs);
        if (queue.hasUnsent && !queue.listed) this.#list(queue);
        continue;
      }
      const node = this.#transport.leaderOf(queue.topic, queue.partition);
      queue.whyNoLeader = node === 0 ? this.#transport.whyNoLeader?.(queue.topic, queue.partition) : undefined;
      if (node === 0) {
        this.#recover(queue);
        continue;
      }
      queue.sendTo(this.#transport.topicIdOf?.(queue.topic));
      const lane = this.#lane(node);
      // Under a long linger, large open batches could fill the buffer before any of them is due.
      queue.mayGrowBatches =
        lane.window.distanceMs > this.#options.lingerMs && this.#options.mayGrow?.batchBytes === true;
      if (lane.candidates.length === 0) touched.push(lane);
      lane.candidates.push(queue);
    }
    for (const lane of touched) nextLingerMs = Math.min(nextLingerMs, this.#fillLane(lane, nowMs));
    if (nextLingerMs !== Number.POSITIVE_INFINITY) this.#startLingerTimer(nextLingerMs);
  };

  /**
   * Sends a full batch from within `append`, so that the node works on it while a long application loop fills the next.
   * No callback may run here, so a batch that cannot go at once is left to `#drain`.
   */
  #sendFull(queue: PartitionQueue): void {
    if (queue.paused || queue.isFull || this.#settings.producer?.id === -1) return;
    const lane = this.#lanes.get(this.#transport.leaderOf(queue.topic, queue.partition));
    if (lane === undefined || !lane.window.hasRoom || lane.candidates.length > 0 || lane.outbox.length > 0) return;
    const batch = queue.closed[0]!;
    if (batch.bytes < EARLY_BYTES || batch.encodedBytes === 0) return;
    const nowMs = this.#environment.monotonic();
    const deadlineMs = Math.min(batch.createdAtMs + this.#deliveryTimeoutMs, nowMs + lane.attemptLimit.ms);
    if (deadlineMs <= nowMs || !queue.isFor(this.#transport.topicIdOf?.(queue.topic))) return;
    this.#dispatch(lane, [queue.markSent(queue.closed.splice(0))], deadlineMs);
  }

  /** Fails the records whose delivery timeout passes while they wait for the producer id. */
  #expireListed(): void {
    const expiredMs = this.#environment.monotonic() - this.#deliveryTimeoutMs;
    for (const queue of this.#listed) queue.expire(expiredMs, this.#deliveryTimeoutMs, this.#transport.lastError);
    if (this.#listed.some((queue) => queue.hasUnsent))
      this.#startLingerTimer(Math.min(EXPIRY_MS, this.#deliveryTimeoutMs));
  }

  /** Requests the producer id. Nothing is sent until it arrives. */
  #askForId(producer: ProducerIdentity): void {
    if (this.#isAskingForId) return;
    this.#isAskingForId = true;
    const done = (error: unknown): void => {
      this.#isAskingForId = false;
      // A timeout here fails no record: each has its own delivery deadline.
      if (error !== undefined && !(error instanceof VarveError && error.code === 'TIMEOUT')) {
        const reason = error instanceof VarveError ? error : unknownOutcome(error);
        for (const queue of this.#listed.splice(0)) {
          queue.listed = false;
          queue.failUnsent(reason);
        }
      }
      // Schedule a drain only if records are waiting, since it may request a producer id again.
      if (this.#listed.some((queue) => queue.hasUnsent)) this.#scheduleDrain();
    };
    this.#transport.initProducerId!().then((id) => {
      producer.id = id;
      done(undefined);
    }, done);
  }

  /** Milliseconds until the queue has a batch to send: 0 if it has one now, Infinity if it is empty. */
  #waitMs(queue: PartitionQueue, nowMs: number): number {
    if (queue.closed.length > 0) return 0;
    if (queue.open === undefined) return Number.POSITIVE_INFINITY;
    return Math.max(0, queue.open.createdAtMs + this.#options.lingerMs - nowMs);
  }

  /** Like `#waitMs`, but an open batch also waits for its turn. */
  #pacedWaitMs(lane: NodeLane, queue: PartitionQueue, nowMs: number): number {
    if (queue.closed.length > 0) return 0;
    return Math.max(this.#waitMs(queue, nowMs), queue.paceMs(nowMs), lane.window.paceMs(nowMs));
  }

  #lane(node: number): NodeLane {
    let lane = this.#lanes.get(node);
    if (lane === undefined) {
      lane = {
        node,
        window: new RequestWindow(this.#options.maxInFlight, this.#options.mayGrow?.maxInFlight),
        attemptLimit: new AttemptLimit(this.#environment, this.#options.requestTimeoutMs),
        outbox: [],
        candidates: [],
      };
      this.#lanes.set(node, lane);
    }
    return lane;
  }

  /**
   * Sends requests while the node's window has room. Partitions that were not served go first next time.
   * @returns the time until an open batch that was left is due
   */
  #fillLane(lane: NodeLane, nowMs: number): number {
    const { candidates } = lane;
    const served: PartitionQueue[] = [];
    while (candidates.length > 0 && lane.window.hasRoom) {
      this.#formRequest(lane, served, nowMs);
    }
    for (const queue of candidates) if (!queue.listed) this.#list(queue);
    candidates.length = 0;
    let nextMs = Number.POSITIVE_INFINITY;
    for (const queue of served) {
      if (!queue.hasUnsent) continue;
      if (!queue.listed) this.#list(queue);
      if (!queue.isFull) nextMs = Math.min(nextMs, this.#pacedWaitMs(lane, queue, nowMs));
    }
    return nextMs;
  }

  /** Builds a request from the due batches of a node's partitions, up to the size of one frame. */
  #formRequest(lane: NodeLane, served: PartitionQueue[], nowMs: number): void {
    const { candidates } = lane;
    const parts: SentPart[] = [];
    let room = DATA_FRAME_BYTES;
    let oldestMs = nowMs;
    while (candidates.length > 0 && room > 0 && parts.length < PARTS_MAX) {
      const queue = candidates[0]!;
      const batches: ProducerBatch[] = [];
      while (!queue.isFull) {
        if (queue.closed.length === 0 && this.#pacedWaitMs(lane, queue, nowMs) <= 0) queue.closeOpenBatch();
        const batch = queue.closed[0];
        if (batch === undefined) break;
        const isFirst = parts.length === 0 && batches.length === 0;
        // An oversized batch is sent alone, so that its refusal for size affects no other record.
        if (!isFirst && (batch.bytes > room || batch.isOversized)) {
          room = 0;
          break;
        }
        queue.closed.shift();
        oldestMs = Math.min(oldestMs, batch.createdAtMs);
        room = batch.isOversized ? 0 : room - batch.bytes;
        if (queue.isNumbered) parts.push(queue.markSent([batch]));
        else batches.push(batch);
      }
      if (batches.length > 0) parts.push(queue.markSent(batches));
      if (room > 0 || queue.isFull || this.#pacedWaitMs(lane, queue, nowMs) > 0) {
        candidates.shift();
        served.push(queue);
      }
    }
    const deadlineMs = Math.min(oldestMs + this.#deliveryTimeoutMs, nowMs + lane.attemptLimit.ms);
    if (parts.length > 0) this.#dispatch(lane, parts, deadlineMs);
  }

  #dispatch(lane: NodeLane, parts: readonly SentPart[], deadlineMs: number): void {
    const request: Request = { parts, deadlineMs, unsealed: 0 };
    lane.window.add(parts.length);
    lane.outbox.push(request);
    const nowMs = this.#environment.monotonic();
    lane.window.pace.noteSent(nowMs);
    for (const part of parts) {
      part.queue.pace.noteSent(nowMs);
      for (const batch of part.batches) {
        const { sealing } = batch;
        if (sealing === undefined) continue;
        request.unsealed++;
        sealing.then(() => {
          request.unsealed--;
          this.#sendSealed(lane);
        });
      }
    }
    this.#sendSealed(lane);
  }

  #sendSealed(lane: NodeLane): void {
    while (lane.outbox.length > 0 && lane.outbox[0]!.unsealed === 0) this.#send(lane, lane.outbox.shift()!);
  }

  #send(lane: NodeLane, request: Request): void {
    const failed = request.parts.filter((part) => part.batches.some((batch) => batch.sealError !== undefined));
    const sent = failed.length === 0 ? request.parts : request.parts.filter((part) => !failed.includes(part));
    for (const part of failed) {
      const broken = part.batches.find((batch) => batch.sealError !== undefined);
      this.#settle(part, broken!.sealError, -1);
    }
    if (sent.length === 0) {
      this.#answered(lane, request);
      return;
    }
    const sentAtMs = this.#environment.monotonic();
    const timeoutMs = Math.max(1, Math.ceil(request.deadlineMs - sentAtMs));
    this.#transport.send(lane.node, sent.map(producePart), timeoutMs).then(
      (results) => {
        invariant(results.length === sent.length, 'a produce reply has another number of parts than its request');
        const latencyMs = this.#environment.monotonic() - sentAtMs;
        lane.window.noteLatency(latencyMs);
        lane.attemptLimit.noteAnswer(latencyMs);
        for (const [i, { error, baseOffset }] of results.entries()) {
          if (error === undefined) sent[i]!.queue.pace.noteCommit(latencyMs);
          this.#settle(sent[i]!, error, baseOffset);
        }
        this.#answered(lane, request);
      },
      (error: unknown) => {
        const reason = error instanceof VarveError ? error : unknownOutcome(error);
        lane.attemptLimit.noteFailure(reason, this.#environment.monotonic() - sentAtMs);
        for (const part of sent) this.#settle(part, reason, -1);
        this.#answered(lane, request);
      },
    );
  }

  #answered(lane: NodeLane, { parts }: Request): void {
    lane.window.remove(parts.length);
    if (this.#listed.length > 0) this.#scheduleDrain();
  }

  #settle(part: SentPart, error: VarveError | undefined, baseOffset: number): void {
    const { queue } = part;
    if (error === undefined) queue.attempts = 0;
    if (queue.settle(part, error, baseOffset)) this.#recover(queue);
    else if (queue.hasUnsent && !queue.listed) this.#list(queue);
  }

  /** Pauses the partition until the transport has backed off and refreshed its metadata. */
  #recover(queue: PartitionQueue): void {
    queue.paused = true;
    if (queue.recovering) return;
    queue.recovering = true;
    this.#transport
      .recover(queue.topic, queue.partition, queue.attempts++)
      .then(() => queue.divideTooLarge())
      .then(
        () => this.#recovered(queue, undefined),
        (error: unknown) => this.#recovered(queue, error instanceof VarveError ? error : unknownOutcome(error)),
      );
  }

  #recovered(queue: PartitionQueue, error: VarveError | undefined): void {
    queue.recovering = false;
    if (error !== undefined) queue.failUnsent(error);
    queue.resume();
    if (queue.hasUnsent && !queue.listed) this.#list(queue);
    this.#scheduleDrain();
  }

  readonly #finishBatch = (batch: ProducerBatch, error: VarveError | undefined, baseOffset: number): void => {
    this.#bufferedBytes -= batch.recordBytes;
    this.#isFailing = error !== undefined;
    batch.finish(error, baseOffset);
    this.#isFailing = false;
    const encoded = batch.takeEncoded();
    // After an unknown outcome the socket may still hold the batch's bytes, so they are left to the garbage collector instead of being
    // reused.
    if (encoded !== undefined && !batch.mayHaveLanded) this.#settings.buffers.give(encoded);
    this.#wakeIfWritable();
  };

  #wakeIfWritable(): void {
    if (this.#writable === undefined || !this.writable) return;
    const { resolve } = this.#writable;
    this.#writable = undefined;
    resolve();
  }
}

function producePart({ queue, topicId, batches }: SentPart): ProducePart {
  let byteLength = 0;
  let records = 0;
  const buffers = batches.map((batch) => {
    batch.stamp();
    byteLength += batch.encoded.length;
    records += batch.records;
    return batch.encoded;
  });
  return { topic: queue.topic, topicId, partition: queue.partition, byteLength, records, buffers };
}

function unknownOutcome(cause: unknown): VarveError {
  return new VarveError('OUTCOME_UNKNOWN', `the transport failed: ${cause instanceof Error ? cause.message : cause}`, {
    cause,
  });
}
