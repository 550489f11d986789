/**
 * Turns what a partition returns into a sample of its producers' batches, for `tune` and for the survey. They choose where to read.
 *
 * A stored batch is not always one that was sent. Compaction thins batches, and leaves each remaining record with a whole header and
 * little to be compressed with. Transaction markers take offsets and bytes, but no producer setting changes them.
 */
import { VarveError } from '../../src/errors/errors.js';
import { type BatchHeader, batchSizeAt, MAGIC, MAGIC_AT, readBatchHeader } from '../../src/record/record-batch.js';

/** Fewer records say nothing about a producer. */
export const RECORDS_MIN = 20;
export const DAY_MS = 86_400_000;

export interface StoredBatch {
  /** A view of the response. */
  readonly bytes: Buffer;
  readonly header: BatchHeader;
  /** Whether compaction has removed records from this batch, or just before it. */
  readonly isThinned: boolean;
}

export class BatchSampler {
  readonly #end: number;
  #next: number;

  /** Samples one run of offsets, which may take several responses. */
  constructor(from: number, end: number) {
    this.#next = from;
    this.#end = end;
  }

  /** The batches that have records, and the markers. @throws VarveError UNSUPPORTED_VERSION */
  *take(buffers: readonly Buffer[]): Generator<StoredBatch> {
    for (const buffer of buffers) {
      for (let at = 0; at < buffer.length && this.#next < this.#end; at += batchSizeAt(buffer, at)) {
        if (buffer[at + MAGIC_AT] !== MAGIC)
          throw new VarveError('UNSUPPORTED_VERSION', 'the message format is older than Kafka 0.11');
        const header = readBatchHeader(buffer, at);
        // An emptied batch does not advance the next offset, so the batch after it counts as thinned.
        if (header.recordCount === 0) continue;
        const isThinned = header.baseOffset > this.#next || hasLostRecords(header);
        this.#next = header.lastOffset + 1;
        yield { bytes: buffer.subarray(at, at + header.size), header, isThinned };
      }
    }
  }
}

export function hasLostRecords({ recordCount, lastOffsetDelta }: BatchHeader): boolean {
  return recordCount <= lastOffsetDelta;
}
