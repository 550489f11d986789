/**
 * A producer's batches for one partition, oldest first:
 *
 *   sent parts (in flight, or refused and waiting for the rest)  →  closed batches  →  the open batch
 *
 * Order is the contract. Several parts of one partition may be in flight, and a leader that steps down and comes back may refuse
 * one and take the next. So a refused part is sent again only once every part sent with it has been answered, and only if nothing
 * sent after it may have been appended; otherwise it fails with the error it met, which says that it had no effect. A part whose
 * outcome is unknown is never sent again.
 *
 * With idempotence (batch-numbers.ts) a part is one batch, the log itself keeps the order and detects duplicates, and so every
 * part without a final answer is sent again, in order, until its time runs out.
 *
 * Batches respect the topic's known size limit. If the limit was lowered meanwhile, a refused batch is split and sent again.
 */
import { REPEATED_BATCH, REPEATED_IDEMPOTENT_BATCH } from '../../concurrency/repeated-errors.js';
import type { Environment } from '../../system/environment.js';
import { SendPace } from '../../concurrency/send-pace.js';
import { invariant, VarveError } from '../../errors/errors.js';
import type { BatchBuffers } from '../../record/batch-buffers.js';
import { BatchBuilder } from '../../record/batch-builder.js';
import { decodeBatchAsync } from '../../record/decode.js';
import { BATCH_HEADER_BYTES } from '../../record/record-batch.js';
import type { Compression, RecordInput } from '../../record/types.js';
import { DATA_FRAME_BYTES, MAX_BATCH_BYTES } from '../../rpc/protocol.js';
import { divideRecords, ProducerBatch } from './producer-batch.js';
import { BatchNumbers, type ProducerIdentity } from './batch-numbers.js';
import type { SendCallback } from '../options.js';
import { recordBytesMax } from './record-size.js';

/** One partition's share of a request: consecutive batches that are appended together or not at all. */
export interface SentPart {
  readonly queue: PartitionQueue;
  readonly topicId: string | undefined;
  readonly batches: readonly ProducerBatch[];
  /** The part's number, which grows with every part sent to the partition. */
  readonly sequence: number;
  /** The error with which the part was refused without effect. Set while the part waits for the responses to the parts sent after it. */
  refusal: VarveError | undefined;
}

/** Completes a batch: runs its callbacks and frees its buffer. Called once per batch. */
export type FinishBatch = (batch: ProducerBatch, error: VarveError | undefined, baseOffset: number) => void;

export interface BatchSettings {
  readonly environment: Environment;
  readonly batchBytes: number;
  readonly batchRecords: number;
  readonly compression: Compression;
  readonly buffers: BatchBuffers;
  /** The producer's id; set only for an idempotent producer. */
  readonly producer: ProducerIdentity | undefined;
  /** The largest batch that a topic accepts; Infinity if unknown. */
  readonly maxBatchBytesOf: (topic: string) => number;
}

/** The smallest initial size of a batch's buffer. Above this, a buffer starts at the power of two that fits the previous batch. */
const INITIAL_BYTES_MIN = 1024;
/** Extra room in a batch's buffer. The builder reserves more than a record needs, so a full batch would otherwise double its buffer. */
const BUILDER_SLACK_BYTES = 256;

export class PartitionQueue {
  open: ProducerBatch | undefined;
  /** Batches that are closed and not sent yet, oldest first. */
  readonly closed: ProducerBatch[] = [];
  /** Whether the partition waits for metadata or for responses; nothing is sent meanwhile. */
  paused = false;
  /** Whether the partition is in the accumulator's list of partitions with something to send. */
  listed = false;
  /** Whether the accumulator is waiting for `ProduceTransport.recover` before it retries the partition. */
  recovering = false;
  /** Whether batches may exceed the default size: the leader has high latency, and the user has not set `batchBytes`. */
  mayGrowBatches = false;
  /** Send attempts since the last success. */
  attempts = 0;
  /** Why the partition has no known leader; undefined if it has one. */
  whyNoLeader: string | undefined;
  /** The error with which the last attempt was refused, reported as the cause of a TIMEOUT. */
  lastRefusal: VarveError | undefined;

  readonly pace = new SendPace();

  #topicId: string | undefined;
  /** The size at which the open batch is closed. */
  #batchBytes: number;
  readonly #settings: BatchSettings;
  readonly #finish: FinishBatch;
  readonly #numbers: BatchNumbers | undefined;
  #builder: BatchBuilder;
  #builderInitialBytes = INITIAL_BYTES_MIN;
  #sent: SentPart[] = [];
  #nextSequence = 0;
  /** The highest `SentPart.sequence` that was, or may have been, appended. */
  #landedSequence = -1;

  constructor(
    readonly topic: string,
    readonly partition: number,
    settings: BatchSettings,
    finish: FinishBatch,
  ) {
    this.#settings = settings;
    this.#batchBytes = settings.batchBytes;
    this.#finish = finish;
    this.#numbers = settings.producer && new BatchNumbers(settings.producer, settings.environment);
    this.#builder = this.#newBuilder();
  }

  /** True with idempotence, where each batch is sent as its own part. */
  get isNumbered(): boolean {
    return this.#numbers !== undefined;
  }

  /** Whether the in-flight window of idempotent batches is full. */
  get isFull(): boolean {
    const oldest = this.#sent[0]?.batches[0];
    if (this.#numbers === undefined || oldest === undefined) return false;
    const next = this.closed[0]?.producer === undefined ? this.#numbers.nextOrdinal : this.closed[0].ordinal;
    // Count from the oldest unanswered batch: later ones, even if answered, push it out of the five that the log
    // remembers.
    return next - oldest.ordinal >= this.#numbers.window;
  }

  /** @see SendPace.waitMs */
  paceMs(nowMs: number): number {
    return this.#numbers === undefined ? 0 : this.pace.waitMs(nowMs, this.#sent.length, this.#numbers.window);
  }

  get hasUnsent(): boolean {
    return this.open !== undefined || this.closed.length > 0;
  }

  /** Whether the record would go into a batch that is open already. */
  hasRoomFor(record: RecordInput): boolean {
    return this.open !== undefined && this.#builder.sizeBytes + recordBytesMax(record) <= this.#batchBytes;
  }

  /**
   * Encodes a record into the open batch, and closes the batches that this fills.
   * @returns the record's encoded size
   * @throws VarveError BATCH_TOO_LARGE, INVALID_ARGUMENT: the record was not taken
   */
  append(record: RecordInput, callback: SendCallback, sinceMs?: number): number {
    const { batchRecords, environment } = this.#settings;
    const builder = this.#builder;
    const bytesMax = recordBytesMax(record);
    if (bytesMax + BATCH_HEADER_BYTES > MAX_BATCH_BYTES) this.#checkLarge(bytesMax);
    if (this.open !== undefined && builder.sizeBytes + bytesMax > this.#batchBytes) this.closeOpenBatch();
    if (this.open === undefined) this.#batchBytes = this.#nextBatchBytes();
    const before = this.#builder.sizeBytes;
    this.#builder.append(record.timestamp ?? environment.now(), record.key, record.value, record.headers);
    this.open ??= new ProducerBatch(this.partition, sinceMs ?? environment.monotonic());
    const batch = this.open;
    const after = this.#builder.sizeBytes;
    batch.add(callback);
    batch.bytes = after;
    batch.recordBytes += after - before;
    if (after >= this.#batchBytes || batch.records >= batchRecords) this.closeOpenBatch();
    return after - before;
  }

  /** The size limit of the next batch. With at most five idempotent batches in flight, a high-latency link needs larger ones. */
  #nextBatchBytes(): number {
    const { batchBytes, maxBatchBytesOf } = this.#settings;
    const limit = maxBatchBytesOf(this.topic);
    const grows = this.mayGrowBatches && this.isNumbered && this.closed.length + this.#sent.length > 0;
    // Leave a 1 % margin, since compression may make a batch slightly larger.
    const grown = grows ? Math.floor(0.99 * Math.min(DATA_FRAME_BYTES, limit)) : 0;
    return Math.max(Math.min(batchBytes, limit), grown);
  }

  closeOpenBatch(): void {
    const batch = this.open;
    if (batch === undefined) return;
    const { compression } = this.#settings;
    invariant(batch.records === this.#builder.count, `a batch of ${this.topic}-${this.partition} lost count`);
    batch.isOversized = batch.bytes > this.#batchBytes;
    batch.seal(compression === 'none' ? this.#builder.finish() : this.#builder.finishCompressed(compression));
    this.open = undefined;
    this.closed.push(batch);
    this.#expectBytes(batch.bytes);
  }

  /**
   * Sets the id of the topic to send to. If the topic was recreated, batches that the deleted topic may have stored are failed, since a
   * retry would bring their records back.
   */
  sendTo(topicId: string | undefined): void {
    const before = this.#topicId;
    if (topicId === before) return;
    this.#topicId = topicId;
    if (before === undefined) return;
    this.#numbers?.unknown();
    this.#failLanded(new VarveError('UNKNOWN_TOPIC', `topic "${this.topic}" was deleted and created again`));
  }

  /** Whether `sendTo` would change nothing. */
  isFor(topicId: string | undefined): boolean {
    return topicId === this.#topicId;
  }

  markSent(batches: readonly ProducerBatch[]): SentPart {
    for (const batch of batches) this.#numbers?.number(batch);
    const part: SentPart = {
      queue: this,
      topicId: this.#topicId,
      batches,
      sequence: this.#nextSequence++,
      refusal: undefined,
    };
    this.#sent.push(part);
    return part;
  }

  /** Handles the response to a part. Returns true if the queue now waits for `resume`. */
  settle(part: SentPart, error: VarveError | undefined, baseOffset: number): boolean {
    invariant(this.#sent.includes(part), `an answer for ${this.topic}-${this.partition} came twice`);
    if (error?.code === 'OUTCOME_UNKNOWN') for (const batch of part.batches) batch.mayHaveLanded = true;
    if (error === undefined && part.topicId === this.#topicId) this.#numbers?.answered();
    if (error !== undefined && this.#isSentAgain(part, error)) {
      part.refusal = error;
      this.lastRefusal = error;
      if (error.code === 'BATCH_TOO_LARGE') for (const batch of part.batches) batch.isTooLarge = true;
      this.paused = true;
      return this.#requeueRefused();
    }
    this.#sent.splice(this.#sent.indexOf(part), 1);
    if (!this.isNumbered && (error === undefined || error.code === 'OUTCOME_UNKNOWN')) this.#land(part);
    let offset = baseOffset;
    for (const batch of part.batches) {
      // The record count is read first: a finished batch may be reused at once.
      const { records } = batch;
      if (error === undefined) this.#finish(batch, undefined, offset);
      else this.#fail(batch, error);
      if (offset >= 0) offset += records;
    }
    return this.#requeueRefused();
  }

  /** Splits the batches that were refused as too large. Nothing is sent meanwhile. */
  async divideTooLarge(): Promise<void> {
    const refused = this.closed.filter(({ isTooLarge }) => isTooLarge);
    if (refused.length === 0) return;
    const refusedBytes = Math.max(...refused.map(({ encodedBytes }) => encodedBytes));
    const known = this.#settings.maxBatchBytesOf(this.topic);
    // Stale metadata may still report the old limit.
    const bytesMax = known < refusedBytes ? known : Math.floor(refusedBytes / 2);
    for (const batch of [...this.closed]) {
      batch.isTooLarge = false;
      if (batch.encodedBytes <= bytesMax) continue;
      if (batch.records === 1) batch.isOversized = true;
      else await this.#divide(batch, bytesMax);
    }
  }

  /** Resumes sending, unless refused parts still wait for other responses. In that case `settle` returns true again later. */
  resume(): void {
    this.paused = this.#sent.some((part) => part.refusal !== undefined);
  }

  /** Fails every batch that is not in flight. */
  failUnsent(error: VarveError): void {
    this.closeOpenBatch();
    for (const batch of this.closed.splice(0)) this.#fail(batch, error);
  }

  /** Fails the batches that are not in flight and were begun before `createdBeforeMs`. */
  expire(createdBeforeMs: number, deliveryTimeoutMs: number, lastError?: VarveError): void {
    const cause = this.lastRefusal ?? lastError;
    if (this.open !== undefined && this.open.createdAtMs <= createdBeforeMs) this.closeOpenBatch();
    while (this.closed.length > 0 && this.closed[0]!.createdAtMs <= createdBeforeMs) {
      const error = new VarveError(
        'TIMEOUT',
        `no leader of ${this.topic}-${this.partition} accepted these records within ${deliveryTimeoutMs} ms (deliveryTimeoutMs); ` +
          `they were not appended${cause === undefined ? '' : `; last error: ${cause.message}`}` +
          (this.whyNoLeader === undefined ? '' : `. ${this.whyNoLeader}`),
        { cause },
      );
      this.#fail(this.closed.shift()!, error);
    }
  }

  *unfinished(): Generator<ProducerBatch> {
    for (const part of this.#sent) yield* part.batches;
    yield* this.closed;
    if (this.open !== undefined) yield this.open;
  }

  #isSentAgain(part: SentPart, { code }: VarveError): boolean {
    // If the topic was recreated, do not resend batches that the deleted topic may have stored.
    if (part.topicId !== this.#topicId && part.batches.some((batch) => batch.mayHaveLanded)) return false;
    if (!this.isNumbered && part.sequence <= this.#landedSequence) return false;
    // A single record cannot be split.
    if (code === 'BATCH_TOO_LARGE') return part.batches.length > 1 || part.batches[0]!.records > 1;
    return (this.isNumbered ? REPEATED_IDEMPOTENT_BATCH : REPEATED_BATCH).has(code);
  }

  async #divide(batch: ProducerBatch, bytesMax: number): Promise<void> {
    // Take the bytes out of the batch, so that they are not reused during decoding.
    const records = await decodeBatchAsync(batch.takeEncoded()!);
    const at = this.closed.indexOf(batch);
    // The batch expired meanwhile, or the producer was closed.
    if (at === -1) return;
    const parts = batch.divide(divideRecords(records, bytesMax, this.#newBuilder(), this.#settings.compression));
    this.#numbers?.renumber(batch, parts, this.closed.slice(at + 1));
    this.closed.splice(at, 1, ...parts);
  }

  /** Fails a batch for good, with OUTCOME_UNKNOWN if an earlier request may have stored it. */
  #fail(batch: ProducerBatch, error: VarveError): void {
    let reason = error;
    if (batch.mayHaveLanded && error.code !== 'OUTCOME_UNKNOWN') {
      const message = `a request with these records got no response; they may or may not be in the log. Last error: ${error.message}`;
      reason = new VarveError('OUTCOME_UNKNOWN', message, { cause: error });
    }
    this.#finish(batch, reason, -1);
  }

  #newBuilder(): BatchBuilder {
    return new BatchBuilder({ initialBytes: this.#builderInitialBytes, buffers: this.#settings.buffers });
  }

  /** Sizes the next batch's buffer to fit this many bytes, since a partition's batches tend to be alike. */
  #expectBytes(bytes: number): void {
    const likely = 2 ** Math.ceil(Math.log2(Math.min(bytes, this.#batchBytes)));
    const initialBytes = Math.max(INITIAL_BYTES_MIN, likely + BUILDER_SLACK_BYTES);
    if (initialBytes === this.#builderInitialBytes) return;
    this.#builderInitialBytes = initialBytes;
    this.#builder = this.#newBuilder();
  }

  /** A record may exceed MAX_BATCH_BYTES only if the topic is known to allow it. */
  #checkLarge(bytes: number): void {
    const known = this.#settings.maxBatchBytesOf(this.topic);
    const limit = Number.isFinite(known) ? Math.max(known, MAX_BATCH_BYTES) : MAX_BATCH_BYTES;
    if (bytes + BATCH_HEADER_BYTES <= limit) return;
    throw new VarveError(
      'BATCH_TOO_LARGE',
      `a record for ${this.topic}-${this.partition} needs up to ${bytes} bytes; the batch size limit is ${limit}`,
    );
  }

  /** Marks a part as possibly appended. Earlier refused parts then fail, since retrying them would break the order. */
  #land(part: SentPart): void {
    this.lastRefusal = undefined;
    if (part.sequence > this.#landedSequence) this.#landedSequence = part.sequence;
    const overtaken = this.#sent.filter((other) => other.refusal !== undefined && other.sequence < part.sequence);
    if (overtaken.length === 0) return;
    this.#sent = this.#sent.filter((other) => !overtaken.includes(other));
    for (const { batches, refusal } of overtaken) {
      for (const batch of batches) this.#finish(batch, refusal, -1);
    }
  }

  /** Moves the refused batches back to the head of the queue, once no other part is in flight. */
  #requeueRefused(): boolean {
    if (!this.paused || this.#sent.some((part) => part.refusal === undefined)) return false;
    const [oldest] = this.#sent;
    const isOutOfOrder = oldest?.refusal?.code === 'OUT_OF_ORDER_SEQUENCE';
    this.closed.unshift(...this.#sent.flatMap((part) => part.batches));
    this.#sent = [];
    if (isOutOfOrder) this.#numberAnew(oldest.refusal!);
    return true;
  }

  /** Renumbers the batches in a new epoch after an out-of-order refusal: see batch-numbers.ts. */
  #numberAnew(refusal: VarveError): void {
    this.#numbers!.restart();
    for (const batch of this.closed) batch.producer = undefined;
    this.#failLanded(refusal);
  }

  /** Fails the batches that may have been stored. Records sent by their callbacks queue after the remaining ones. */
  #failLanded(error: VarveError): void {
    const all = this.closed.splice(0);
    this.closed.push(...all.filter(({ mayHaveLanded }) => !mayHaveLanded));
    for (const batch of all) if (batch.mayHaveLanded) this.#fail(batch, error);
  }
}
