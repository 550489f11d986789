/**
 * Keeps the offsets of a compacted segment contiguous: a run of removed batches becomes one empty batch per leader epoch.
 *
 * Invariant: the emitted batches and the pending run cover [base, next) without gaps.
 */
import { invariant } from '../../errors/errors.js';
import { encodeEmptyBatch, MAX_LAST_OFFSET_DELTA } from '../../record/empty-batch.js';

export type BatchSink = (bytes: Buffer, baseOffset: number, lastOffset: number, epoch: number) => void;

export class ChainWriter {
  readonly #sink: BatchSink;
  #next: number;
  #runBase: number;
  #runEpoch = -1;
  #runHadMarkers = false;

  constructor(base: number, sink: BatchSink) {
    this.#sink = sink;
    this.#next = base;
    this.#runBase = base;
  }

  /** The offset after the last added batch. */
  get next(): number {
    return this.#next;
  }

  /**
   * Adds an input batch; `bytes` is undefined if it was removed.
   * @param hadMarkers whether the removed batch stood for transaction markers
   */
  add(bytes: Buffer | undefined, baseOffset: number, lastOffset: number, epoch: number, hadMarkers = false): void {
    invariant(baseOffset === this.#next, `compaction: a batch at offset ${baseOffset} follows offset ${this.#next}`);
    const fits = lastOffset - this.#runBase <= MAX_LAST_OFFSET_DELTA;
    if (bytes !== undefined || epoch !== this.#runEpoch || !fits) this.finish();
    this.#next = lastOffset + 1;
    if (bytes === undefined) {
      this.#runEpoch = epoch;
      this.#runHadMarkers ||= hadMarkers;
    } else {
      this.#sink(bytes, baseOffset, lastOffset, epoch);
      this.#runBase = this.#next;
    }
  }

  /** Emits the pending run of removed batches. */
  finish(): void {
    if (this.#runBase === this.#next) return;
    const lastOffset = this.#next - 1;
    const batch = encodeEmptyBatch(this.#runBase, lastOffset, this.#runEpoch, this.#runHadMarkers);
    this.#sink(batch, this.#runBase, lastOffset, this.#runEpoch);
    this.#runHadMarkers = false;
    this.#runBase = this.#next;
  }
}
