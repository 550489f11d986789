/**
 * This node's appends to one partition, as an idempotent producer. After a leader change, a batch is retried on the new leader, which
 * stores it once and in order. A retry by the client instead could not be told from a new message.
 */
import { attemptMsWithin } from '../concurrency/backoff.js';
import { SendPace } from '../concurrency/send-pace.js';
import {
  BatchBuilder,
  invariant,
  isTransient,
  type Node,
  type Partition,
  type RecordInput,
  sleep,
  unlessAborted,
  VarveError,
} from '../main.js';

const TIMEOUT_MS = 30_000;
/** Append calls share a batch up to this size. */
const SHARED_BATCH_BYTES = 256 * 1024;
const RETRY_PAUSE_MS = 20;
/** The limit on in-flight batches: a partition remembers only this many of a producer's batches for deduplication. */
const WINDOW = 5;
/** For this long after a producer's last batch, a partition is assumed to know the producer. */
const KNOWN_MS = 10_000;
const SEQUENCES = 2 ** 31;

/** Appends to one partition from any node, in call order and exactly once, also through elections. */
export interface Appender {
  /**
   * Stores the records next to each other, all or none, and resolves when they are committed. They are copied at once. Do not await
   * one call before the next: calls that wait together share a batch.
   * @param options `expectedOffset`: as in `AppendOptions`. Later calls wait for the outcome of a call that has one. `signal`: as in
   *   `AbortOptions`.
   * @throws VarveError OUTCOME_UNKNOWN, usually after 30 s without a majority: the records may be stored. After TIMEOUT, or any other
   *   error of `Partition.append`, they are not. Later calls go on in either case.
   */
  append(
    records: readonly RecordInput[],
    options?: { readonly expectedOffset?: number; readonly signal?: AbortSignal | undefined },
  ): Promise<{ readonly baseOffset: number }>;
}

const appenders = new WeakMap<Partition, Appender>();

/** The node's appender for a partition. It is cached, and bound to the topic id. @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION */
export function appenderOf(node: Node, topic: string, index: number): Appender {
  const partition = node.partition(topic, index, { forward: true });
  let appender = appenders.get(partition);
  if (appender === undefined) {
    appender = new IdempotentAppender(partition, node, TIMEOUT_MS);
    appenders.set(partition, appender);
  }
  return appender;
}

interface Batch {
  readonly builder: BatchBuilder;
  readonly acks: 1 | 'all';
  readonly expectedOffset: number | undefined;
  readonly deadline: number;
  readonly onSeal: () => void;
  readonly resolve: (baseOffset: number) => void;
  readonly reject: (error: unknown) => void;
  /** Attempts that are not known to have failed. Any of them may have stored the batch. */
  openAttempts: number;
  /** The encoded batch, set at the first attempt. */
  bytes?: Buffer;
  producerId?: number;
  baseSequence?: number;
}

/** @internal */
export class IdempotentAppender implements Appender {
  readonly #partition: Partition;
  readonly #node: Node;
  readonly #timeoutMs: number;
  /** The unanswered batches, oldest first. */
  readonly #queue: Batch[] = [];
  /** The outcomes (base offset or error) of the batches that were sent, which are the first ones in `#queue`. */
  #inFlight: Promise<number | VarveError>[] = [];
  #producer: { readonly id: number; sequence: number; appendedAt: number } | undefined;
  #isPumping = false;
  #progressAt = Number.NEGATIVE_INFINITY;
  readonly #pace = new SendPace();
  #isAwaitingTurn = false;
  /** The last batch of the queue, while `append` may add to it. */
  #open: { readonly builder: BatchBuilder; readonly stored: Promise<number> } | undefined;

  /** @param timeoutMs how long a batch is retried */
  constructor(partition: Partition, node: Node, timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#partition = partition;
    this.#node = node;
  }

  async append(
    records: readonly RecordInput[],
    options?: { readonly expectedOffset?: number; readonly signal?: AbortSignal | undefined },
  ): Promise<{ readonly baseOffset: number }> {
    const expectedOffset = options === undefined ? undefined : expectedOffsetOf(options);
    if (options?.signal !== undefined)
      return unlessAborted(options, () => this.append(records, { ...options, signal: undefined }));
    const maxBytes = this.#maxBytesFor(records);
    const now = this.#node.environment.now();
    if (this.#open !== undefined && expectedOffset === undefined) {
      const { builder, stored } = this.#open;
      const { count } = builder;
      if (builder.appendAll(records, now, Math.min(SHARED_BATCH_BYTES, maxBytes)))
        return { baseOffset: (await stored) + count };
    }
    const builder = new BatchBuilder();
    if (!builder.appendAll(records, now, maxBytes))
      throw new VarveError('BATCH_TOO_LARGE', `${this.#name}: the records exceed maxBatchBytes, which is ${maxBytes}`);
    const onSeal = (): void => {
      if (this.#open?.builder === builder) this.#open = undefined;
    };
    const stored = this.appendBatch(builder, 'all', onSeal, expectedOffset);
    this.#open = expectedOffset === undefined ? { builder, stored } : undefined;
    return { baseOffset: await stored };
  }

  /**
   * For a caller that fills its own batches, instead of calling `append`.
   * @param onSeal called in a later microtask at the earliest, when the builder takes no more records
   * @returns the offset of the first record
   */
  appendBatch(builder: BatchBuilder, acks: 1 | 'all', onSeal: () => void, expectedOffset?: number): Promise<number> {
    return new Promise((resolve, reject) => {
      const deadline = this.#node.environment.monotonic() + this.#timeoutMs;
      this.#queue.push({ builder, acks, expectedOffset, deadline, onSeal, resolve, reject, openAttempts: 0 });
      const isIdle = !this.#isPumping;
      this.#isPumping = true;
      // If `#pump` is running with nothing in flight, it will send this batch itself, at once or after its retry delay.
      void Promise.resolve().then(() => (isIdle ? this.#pump() : this.#inFlight.length > 0 && this.#send()));
    });
  }

  get #name(): string {
    return `${this.#partition.topic}-${this.#partition.index}`;
  }

  /**
   * Refuses records that the leader would refuse, since its refusal would also fail the other calls in the batch.
   * @returns the topic's batch size limit
   */
  #maxBytesFor(records: readonly RecordInput[]): number {
    if (!Array.isArray(records) || records.length === 0)
      throw new VarveError('INVALID_ARGUMENT', 'append takes an array of one or more records: [{ key, value }, …]');
    const topic = this.#node.cluster.view.topic(this.#partition.topic);
    if (topic === undefined) throw new VarveError('UNKNOWN_TOPIC', `${this.#name}: the topic was deleted`);
    if (topic.settings.cleanup !== 'delete' && records.some((record) => record?.key == null))
      throw new VarveError('INVALID_BATCH', `${this.#name}: the topic is compacted, so every record needs a key`);
    return topic.settings.maxBatchBytes;
  }

  async #pump(): Promise<void> {
    while (this.#queue.length > 0) {
      try {
        if (this.#producer === undefined) {
          const id = await this.#node.cluster.newProducerId({ timeoutMs: this.#attemptMs(this.#queue[0]!) });
          this.#producer = { id, sequence: 0, appendedAt: Number.NEGATIVE_INFINITY };
        }
        this.#send();
        const result = await this.#inFlight[0]!;
        if (typeof result === 'number') this.#completeFirst(result);
        else if (this.#hasFailedCondition(result)) this.#refuseFirst(result);
        else await this.#beforeRetry(result);
      } catch (error) {
        this.#giveUp(error);
      }
    }
    invariant(this.#inFlight.length === 0, 'no append is in flight without a batch');
    this.#isPumping = false;
  }

  #send(): void {
    const producer = this.#producer!;
    // A partition takes any sequence from a producer that it does not know, so a second batch could overtake the first.
    const window = this.#node.environment.monotonic() - producer.appendedAt < KNOWN_MS ? WINDOW : 1;
    while (this.#inFlight.length < Math.min(window, this.#queue.length)) {
      // If a conditional append fails, the next batch takes over its sequence number.
      if (this.#inFlight.length > 0 && this.#queue[this.#inFlight.length - 1]!.expectedOffset !== undefined) return;
      const batch = this.#queue[this.#inFlight.length]!;
      if (batch.bytes === undefined) {
        if (this.#awaitsTurn(batch)) return;
        batch.onSeal();
        batch.producerId = producer.id;
        const baseSequence = producer.sequence;
        batch.baseSequence = baseSequence;
        producer.sequence = (baseSequence + batch.builder.count) % SEQUENCES;
        batch.bytes = batch.builder.finishInPlace({ producerId: producer.id, producerEpoch: 0, baseSequence });
      }
      invariant(batch.producerId === producer.id, 'a batch is repeated only by the producer that sealed it');
      this.#inFlight.push(this.#attempt(batch));
    }
  }

  /** Whether the batch can still take records, and would leave too soon after the last one. It is then sent later. */
  #awaitsTurn(batch: Batch): boolean {
    const isOpen = batch === this.#queue.at(-1) && batch.expectedOffset === undefined;
    if (!isOpen || batch.builder.sizeBytes >= SHARED_BATCH_BYTES) return false;
    const { environment } = this.#node;
    const waitMs = this.#pace.waitMs(environment.monotonic(), this.#inFlight.length, WINDOW);
    if (waitMs === 0) return false;
    if (this.#isAwaitingTurn) return true;
    this.#isAwaitingTurn = true;
    environment.after(waitMs, () => {
      this.#isAwaitingTurn = false;
      if (this.#inFlight.length > 0) this.#send();
    });
    return true;
  }

  #attempt(batch: Batch): Promise<number | VarveError> {
    const { acks, expectedOffset } = batch;
    const { environment } = this.#node;
    const sentAtMs = environment.monotonic();
    this.#pace.noteSent(sentAtMs);
    const timeoutMs = this.#attemptMs(batch);
    batch.openAttempts++;
    return this.#partition
      .append(batch.bytes!, expectedOffset === undefined ? { acks, timeoutMs } : { acks, timeoutMs, expectedOffset })
      .then(
        ({ baseOffset }) => {
          this.#pace.noteCommit(environment.monotonic() - sentAtMs);
          return baseOffset;
        },
        (error: VarveError) => {
          if (error.code !== 'OUTCOME_UNKNOWN') batch.openAttempts--;
          return error;
        },
      );
  }

  /** The limit of a batch's next attempt. A backlog that is being stored does not time out, however long it has waited. */
  #attemptMs({ deadline }: Batch): number {
    return attemptMsWithin(Math.max(deadline, this.#progressAt + this.#timeoutMs) - this.#node.environment.monotonic());
  }

  /**
   * Whether the first batch's `expectedOffset` can no longer be met. An offset beyond the log's end is final only if no earlier attempt can
   * still store the batch.
   */
  #hasFailedCondition({ code }: VarveError): boolean {
    return code === 'OFFSET_TAKEN' || (code === 'OFFSET_OUT_OF_RANGE' && this.#queue[0]!.openAttempts === 0);
  }

  #refuseFirst(error: VarveError): void {
    const batch = this.#queue.shift()!;
    invariant(this.#queue[0]?.bytes === undefined, 'no batch is sealed behind a conditional one');
    this.#producer!.sequence = batch.baseSequence!;
    this.#inFlight = [];
    batch.reject(error);
  }

  #completeFirst(baseOffset: number): void {
    invariant(this.#queue[0]?.bytes !== undefined, 'an offset belongs to the oldest batch, which has been sent');
    this.#progressAt = this.#node.environment.monotonic();
    this.#producer!.appendedAt = this.#progressAt;
    void this.#inFlight.shift();
    this.#queue.shift()!.resolve(baseOffset);
  }

  async #beforeRetry(error: Error): Promise<void> {
    this.#inFlight = [];
    if (!isTransient(error)) throw error;
    await sleep(this.#node.environment, RETRY_PAUSE_MS, this.#node.cluster.closing);
    if (this.#node.environment.monotonic() > this.#queue[0]!.deadline) throw error;
  }

  /**
   * Fails the batches that were sent or have waited too long. Their sequence numbers are lost, so the remaining batches need a new
   * producer id.
   */
  #giveUp(error: unknown): void {
    const now = this.#node.environment.monotonic();
    const message = `${this.#name}: the records may or may not be stored; last error: ${(error as Error).message}`;
    const unknown = new VarveError('OUTCOME_UNKNOWN', message, { cause: error });
    // The unknown outcome of one batch says nothing about those that were never sent.
    const unstored =
      (error as VarveError).code === 'OUTCOME_UNKNOWN'
        ? new VarveError('TIMEOUT', `${this.#name}: the records were not stored within ${this.#timeoutMs} ms`, {
            cause: error,
          })
        : error;
    const kept = this.#queue.findIndex((batch, i) => i > 0 && batch.bytes === undefined && batch.deadline > now);
    for (const batch of this.#queue.splice(0, kept < 0 ? this.#queue.length : kept)) {
      if (batch.bytes === undefined) batch.onSeal();
      batch.reject(batch.openAttempts === 0 ? unstored : unknown);
    }
    invariant(this.#queue[0]?.bytes === undefined, 'a new producer inherits no sequence');
    this.#inFlight = [];
    this.#producer = undefined;
  }
}

/** Reads `expectedOffset`, and refuses other options: a typo would make the append unconditional. @throws VarveError INVALID_ARGUMENT */
function expectedOffsetOf(options: { readonly expectedOffset?: number }): number | undefined {
  const isKnown =
    typeof options === 'object' &&
    options !== null &&
    Object.keys(options).every((name) => name === 'expectedOffset' || name === 'signal');
  const offset = options?.expectedOffset;
  if (isKnown && (offset === undefined || (Number.isSafeInteger(offset) && offset >= 0))) return offset;
  throw new VarveError(
    'INVALID_ARGUMENT',
    'the only options of append are signal and expectedOffset, an integer of at least 0',
  );
}
