/**
 * One batch of a producer: the callbacks of its records and, once it is closed, its bytes. The records themselves are
 * encoded on arrival and not kept.
 */
import { invariant, VarveError } from '../../errors/errors.js';
import type { BatchBuilder } from '../../record/batch-builder.js';
import { stampProducer } from '../../record/batch-header.js';
import type { BatchProducer } from '../../record/batch-producer.js';
import { hasProducerAt } from '../../record/record-batch.js';
import type { Compression, Record } from '../../record/types.js';
import type { SendCallback, SendResult } from '../options.js';
import { recordBytesMax } from './record-size.js';
import { callbackOf, fulfillAll, promiseInto, type Resolve } from './send-promises.js';

export class ProducerBatch {
  readonly partition: number;
  /** The monotonic time of the batch's first record. */
  readonly createdAtMs: number;
  /** Bytes of the batch before compression; final once it is closed. */
  bytes = 0;
  /** Bytes of the batch's records, as counted against bufferBytes. */
  recordBytes = 0;
  /** The batch holds one record larger than batchBytes. It is sent alone, so that its refusal for size affects no other record. */
  isOversized = false;
  /** The batch's index among its partition's idempotent batches (batch-numbers.ts). */
  ordinal = -1;
  /** The batch's request was refused as too large, so the batch is split before the retry. */
  isTooLarge = false;
  /** A request with this batch got no response: the log may have the batch, and a socket may still hold its bytes. */
  mayHaveLanded = false;
  /** Why the batch could not be encoded (its compression failed). */
  sealError: VarveError | undefined;

  /** One callback per record. Invariant: the first `#sends` entries are the `resolve` of a promise, and the rest are ordinary callbacks. */
  readonly #callbacks: (SendCallback | Resolve)[] = [];
  #sends = 0;
  #topic = '';
  #encoded: Buffer | undefined;
  #sealing: Promise<void> | undefined;
  #whenFinished: (() => void)[] | undefined;
  #producer: BatchProducer | undefined;
  #isStamped = true;

  constructor(partition: number, createdAtMs: number) {
    this.partition = partition;
    this.createdAtMs = createdAtMs;
  }

  get records(): number {
    return this.#callbacks.length;
  }

  /** The batch as it goes over the wire. */
  get encoded(): Buffer {
    invariant(this.#encoded !== undefined, 'a batch is sent after it was sealed');
    return this.#encoded;
  }

  /** Size on the wire; 0 until sealed. */
  get encodedBytes(): number {
    return this.#encoded?.length ?? 0;
  }

  /** The producer id, epoch and sequence. */
  get producer(): BatchProducer | undefined {
    return this.#producer;
  }

  /** Setting the producer to undefined makes the next send assign a new sequence. */
  set producer(producer: BatchProducer | undefined) {
    this.#producer = producer;
    this.#isStamped = false;
  }

  /** Writes the producer id, epoch and sequence into the encoded batch. */
  stamp(): void {
    if (this.#isStamped || this.#producer === undefined) return;
    // If the batch was numbered before, write to a copy, since a socket may still hold the bytes with the old sequence.
    const bytes = hasProducerAt(this.encoded, 0) ? Buffer.from(this.encoded) : this.encoded;
    this.#encoded = stampProducer(bytes, this.#producer);
    this.#isStamped = true;
  }

  /** Resolves once the bytes or `sealError` are set; undefined if they already are. Never rejects. */
  get sealing(): Promise<void> | undefined {
    return this.#sealing;
  }

  add(callback: SendCallback): void {
    // Assigning by index is faster than `push`, which V8 does not inline here.
    this.#callbacks[this.#callbacks.length] = callback;
  }

  /** Replaces the callback of the last record by a promise. */
  promiseLast(topic: string): Promise<SendResult> {
    const callbacks = this.#callbacks;
    const last = callbacks.length - 1;
    const promise = promiseInto(callbacks);
    this.#topic = topic;
    if (last === this.#sends) this.#sends++;
    else callbacks[last] = callbackOf(callbacks[last] as Resolve, topic);
    return promise;
  }

  /** Wraps each promise's `resolve` in a callback, so that every record has an ordinary callback. */
  #asCallbacks(): SendCallback[] {
    const callbacks = this.#callbacks;
    for (let i = 0; i < this.#sends; i++) callbacks[i] = callbackOf(callbacks[i] as Resolve, this.#topic);
    this.#sends = 0;
    return callbacks as SendCallback[];
  }

  /** Sets the batch's encoded bytes: a Buffer at once, or a promise of one while they are being compressed. */
  seal(bytes: Buffer | Promise<Buffer>): void {
    if (Buffer.isBuffer(bytes)) {
      this.#encoded = bytes;
      return;
    }
    this.#sealing = bytes.then(
      (encoded) => {
        this.#encoded = encoded;
        this.#sealing = undefined;
      },
      (cause: unknown) => {
        this.sealError =
          cause instanceof VarveError
            ? cause
            : new VarveError('INVALID_BATCH', `the batch could not be compressed: ${String(cause)}`, { cause });
        this.#sealing = undefined;
      },
    );
  }

  /** Gives up the encoded bytes for reuse; undefined if they were never built or are still being built. */
  takeEncoded(): Buffer | undefined {
    const encoded = this.#encoded;
    this.#encoded = undefined;
    return encoded;
  }

  /** Splits the batch. It counts as finished when all its pieces are. */
  divide(pieces: readonly BatchPiece[]): ProducerBatch[] {
    const callbacks = this.#asCallbacks();
    let first = 0;
    let recordBytes = this.recordBytes;
    let unfinished = pieces.length;
    return pieces.map(({ records, bytes, encoded }) => {
      const part = new ProducerBatch(this.partition, this.createdAtMs);
      part.bytes = bytes;
      part.mayHaveLanded = this.mayHaveLanded;
      part.seal(encoded);
      for (const callback of callbacks.slice(first, first + records)) part.add(callback);
      first += records;
      // The last piece takes the remainder, so that all counted bytes are released.
      part.recordBytes = first === this.records ? recordBytes : Math.min(bytes, recordBytes);
      recordBytes -= part.recordBytes;
      part.onFinished(() => {
        if (--unfinished === 0) for (const done of this.#whenFinished ?? []) done();
      });
      return part;
    });
  }

  onFinished(callback: () => void): void {
    this.#whenFinished ??= [];
    this.#whenFinished.push(callback);
  }

  /** Runs the callbacks in order. One that throws does not keep the others from running: its error is thrown later. */
  finish(error: VarveError | undefined, baseOffset: number): void {
    const { partition } = this;
    const callbacks = error === undefined ? (this.#callbacks as SendCallback[]) : this.#asCallbacks();
    if (this.#sends > 0) {
      fulfillAll(this.#callbacks as Resolve[], this.#sends, { topic: this.#topic, partition, offset: baseOffset });
    }
    for (let i = this.#sends; i < callbacks.length; i++) {
      try {
        if (error === undefined) callbacks[i]!(null, baseOffset < 0 ? -1 : baseOffset + i, partition);
        else callbacks[i]!(error, -1, partition);
      } catch (thrown) {
        queueMicrotask(() => {
          throw thrown;
        });
      }
    }
    for (const done of this.#whenFinished ?? []) done();
  }
}

/** One piece of a split batch. */
interface BatchPiece {
  readonly records: number;
  /** Size before compression. */
  readonly bytes: number;
  readonly encoded: Buffer | Promise<Buffer>;
}

/**
 * Splits a batch whose topic's `maxBatchBytes` was lowered after it was built (KIP-126).
 *
 * @returns batches of at most `bytesMax` bytes, except for single records that are larger
 */
export function divideRecords(
  records: readonly Record[],
  bytesMax: number,
  builder: BatchBuilder,
  compression: Compression,
): BatchPiece[] {
  const pieces: BatchPiece[] = [];
  const finish = (): void => {
    const { count, sizeBytes } = builder;
    const encoded = compression === 'none' ? builder.finish() : builder.finishCompressed(compression);
    pieces.push({ records: count, bytes: sizeBytes, encoded });
  };
  for (const record of records) {
    if (builder.count > 0 && builder.sizeBytes + recordBytesMax(record) > bytesMax) finish();
    builder.append(record.timestamp, record.key, record.value, record.headers);
  }
  finish();
  return pieces;
}
