/**
 * Assigns sequence numbers to one partition's batches, so that the log stores each once despite retries (KIP-98).
 *
 * The log accepts only the next sequence, and answers retries of the last five batches with their original offsets. Hence:
 *
 *   - At most five batches are sent, counting from the oldest unanswered one, so that it can still be deduplicated. A retry keeps
 *     its sequence.
 *   - A log that does not know the producer accepts any sequence (KIP-360). While that is possible, only one batch is in flight,
 *     or a later batch could overtake a refused one.
 *   - If the oldest unanswered batch is refused as out of order, an earlier one expired or was rejected, or the log lost
 *     acknowledged records. This batch and all later ones are renumbered in a higher epoch, which fences the old one. The
 *     exception is a batch with an unanswered request: it may still arrive after the missing one, so its outcome stays unknown.
 *   - The pieces of a split batch share its sequence range. If an unanswered request did store the original, they are out of
 *     order, so nothing is stored twice.
 */
import type { Environment } from '../../system/environment.js';
import { sequenceAfter } from '../../record/batch-producer.js';
import type { ProducerBatch } from './producer-batch.js';

const REMEMBERED_BATCHES = 5;
/** A partition that acknowledged a batch this recently still knows the producer, whose expiry takes at least a minute. */
const KNOWN_MS = 30_000;
const EPOCHS = 2 ** 15;

/** The producer id, shared by all partitions of a producer. */
export interface ProducerIdentity {
  /** The producer id; −1 until it is known. */
  id: number;
}

export class BatchNumbers {
  readonly #environment: Environment;
  readonly #producer: ProducerIdentity;
  /** The producer id that these sequences belong to. The producer may have a newer one. */
  #id = -1;
  #epoch = 0;
  #nextSequence = 0;
  #nextOrdinal = 0;
  #answeredMs = Number.NEGATIVE_INFINITY;

  constructor(producer: ProducerIdentity, environment: Environment) {
    this.#environment = environment;
    this.#producer = producer;
  }

  /** How many batches may be in flight, counted from the oldest unanswered one. */
  get window(): number {
    const isKnown = this.#id === this.#producer.id && this.#environment.monotonic() - this.#answeredMs < KNOWN_MS;
    return isKnown ? REMEMBERED_BATCHES : 1;
  }

  /** The index that the partition's next idempotent batch will get. Unlike sequence numbers, it counts batches, not records. */
  get nextOrdinal(): number {
    return this.#nextOrdinal;
  }

  /** Assigns sequence numbers to a batch that is about to be sent, unless it already has them. */
  number(batch: ProducerBatch): void {
    if (batch.producer !== undefined) return;
    if (this.#id !== this.#producer.id) {
      this.#id = this.#producer.id;
      this.#epoch = 0;
      this.#nextSequence = 0;
      this.unknown();
    }
    const baseSequence = this.#nextSequence;
    this.#nextSequence = sequenceAfter(baseSequence, batch.records);
    batch.producer = { producerId: this.#producer.id, producerEpoch: this.#epoch, baseSequence };
    batch.ordinal = this.#nextOrdinal++;
  }

  /** Distributes a split batch's sequence numbers over its pieces. `behind` are the later batches, whose ordinals shift. */
  renumber(divided: ProducerBatch, parts: readonly ProducerBatch[], behind: readonly ProducerBatch[]): void {
    const { producer, ordinal } = divided;
    if (producer === undefined) return;
    let { baseSequence } = producer;
    parts.forEach((part, i) => {
      part.producer = { ...producer, baseSequence };
      part.ordinal = ordinal + i;
      baseSequence = sequenceAfter(baseSequence, part.records);
    });
    const more = parts.length - 1;
    for (const batch of behind) if (batch.producer !== undefined) batch.ordinal += more;
    this.#nextOrdinal += more;
  }

  /** Called when the log acknowledges a batch. */
  answered(): void {
    this.#answeredMs = this.#environment.monotonic();
  }

  /** Called when the topic was recreated, so the log no longer knows the producer. */
  unknown(): void {
    this.#answeredMs = Number.NEGATIVE_INFINITY;
  }

  /** Bumps the producer epoch. If epochs are exhausted, the producer needs a new id. */
  restart(): void {
    if (this.#id !== this.#producer.id) return;
    if (this.#epoch + 1 === EPOCHS) {
      this.#producer.id = -1;
      return;
    }
    this.#epoch++;
    this.#nextSequence = 0;
  }
}
