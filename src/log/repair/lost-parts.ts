/**
 * How the lost parts of a segment come back: byte for byte, as their leader wrote them (`OriginalParts`), or in the form in
 * which compaction left them at another replica (compacted-parts.ts).
 */
import type { DamagedRange } from '../../segment/segment.js';
import type { StoredBatch } from '../segments/segment-batches.js';
import { baseOffsetAt, batchSizeAt, epochAt, lastOffsetAt } from '../../record/record-batch.js';
import type { CompactedFile } from '../compaction/compacted-file.js';
import type { BatchSource, Refusal } from '../log.js';
import { VarveError } from '../../errors.js';
import { isEmptyAt } from '../../record/empty-batch.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';
import { validateStoredBatch } from '../../record/validate-batch.js';

/** A damaged range of which everything is known. */
export interface LostRange extends DamagedRange {
  readonly startOffset: number;
  readonly endOffset: number;
  /** A truncation may have ended the segment in it: it is as long as what the source gives. */
  readonly mayBeCut: boolean;
}

/** Takes a segment in the order of its offsets: what reads back right, and in between what is to be asked for. */
export interface LostParts {
  keep(batch: StoredBatch): void;
  /** @throws VarveError CORRUPT_LOG: nobody has it in this form */
  fetch(range: LostRange): Promise<void>;
  /** All of it was taken. */
  finish(): void;
  /** Taken from others. */
  readonly batches: number;
  readonly bytes: number;
}

/**
 * The lost parts of a segment as they were, byte for byte: what a leader wrote is the same on every replica that has not
 * compacted it.
 */
export class OriginalParts implements LostParts {
  readonly #output: CompactedFile;
  readonly #source: BatchSource;
  readonly #epochAt: (offset: number) => number | undefined;
  batches = 0;
  bytes = 0;

  constructor(output: CompactedFile, source: BatchSource, epochAt: (offset: number) => number | undefined) {
    this.#output = output;
    this.#source = source;
    this.#epochAt = epochAt;
  }

  keep({ bytes, position, end, lastOffset }: StoredBatch): void {
    this.#output.add(Buffer.from(bytes.subarray(position, end)), lastOffset);
  }

  async fetch({ startOffset, endOffset: end, from, to, mayBeCut }: LostRange): Promise<void> {
    let left = to - from;
    for (let offset = startOffset; offset < end; ) {
      const lost = { offset, end, bytes: mayBeCut ? undefined : left, epochAt: this.#epochAt };
      const wanted = { offset, end, form: 'original' } as const;
      const { bytes } = await this.#source.batches(wanted, (offered) => refuseBatches(offered.bytes, lost));
      for (let at = 0; at < bytes.length; at += batchSizeAt(bytes, at)) {
        const last = lastOffsetAt(bytes, at);
        this.#output.add(bytes.subarray(at, at + batchSizeAt(bytes, at)), last);
        offset = last + 1;
        this.batches++;
      }
      left -= bytes.length;
      this.bytes += bytes.length;
      await this.#output.writeSome();
    }
  }

  finish(): void {}
}

export interface LostBatches {
  readonly offset: number;
  readonly end: number;
  /** How long they were together; undefined when that is not known. */
  readonly bytes: number | undefined;
  /** Epoch of the record at an offset; undefined where the log start has passed it. */
  readonly epochAt: (offset: number) => number | undefined;
  /** Compacted batches will do, and the first one may begin as early as this. Undefined: only the lost ones themselves. */
  readonly from?: number;
}

/**
 * Judges batches that somebody offers in the place of lost ones. Right are whole batches with a good CRC that join on to
 * each other from `offset` on, do not go beyond `end`, and have the epochs that the log had there: one leader wrote all
 * batches of an epoch, each offset once, so they are the lost ones (docs/internals/raft.md, "Damage and repair").
 *
 * Of batches that compaction has changed the same is true of their records. A run of removed ones may reach out of the lost
 * part on either side, and the batch that holds the log start may begin before it.
 *
 * @returns why they are not the lost ones, or the first of them
 */
export function refuseBatches(bytes: Buffer, lost: LostBatches): Refusal | undefined {
  let { offset } = lost;
  let position = 0;
  while (position < bytes.length) {
    let size: number;
    try {
      size = validateStoredBatch(bytes, position, bytes.length, MAX_STORED_BATCH_BYTES);
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      return { fault: 'bytes', why: error.message };
    }
    const base = baseOffsetAt(bytes, position);
    const last = lastOffsetAt(bytes, position);
    if (!isInPlace(bytes, position, offset, lost)) {
      return {
        fault: 'history',
        why: `a batch holds [${base}, ${last}], but the lost range is [${offset}, ${lost.end})`,
      };
    }
    const epoch = epochAt(bytes, position);
    const expected = lost.epochAt(base) ?? lost.epochAt(Math.min(last, lost.end - 1));
    // Below the log start no epoch is known, but none there is later than that of what follows.
    if (expected === undefined ? epoch > (lost.epochAt(lost.end) ?? epoch) : epoch !== expected) {
      const had = expected === undefined ? 'an earlier one' : `epoch ${expected}`;
      return { fault: 'history', why: `the batch at offset ${base} has epoch ${epoch}, the lost one had ${had}` };
    }
    offset = last + 1;
    position += size;
  }
  if (offset === lost.offset) return { fault: 'history', why: 'no batch was returned' };
  if (lost.bytes === undefined) return undefined;
  const isRightLength = offset === lost.end ? position === lost.bytes : position < lost.bytes;
  if (isRightLength) return undefined;
  return {
    fault: 'history',
    why: `batches up to offset ${offset} take ${position} bytes, but ${lost.bytes} were lost`,
  };
}

function isInPlace(bytes: Buffer, position: number, offset: number, lost: LostBatches): boolean {
  const base = baseOffsetAt(bytes, position);
  const last = lastOffsetAt(bytes, position);
  const reachesOut = lost.from !== undefined && isEmptyAt(bytes, position);
  const isFirst = offset === lost.offset && lost.from !== undefined;
  const begins = base === offset || (isFirst && base < offset && last >= offset && (reachesOut || base >= lost.from));
  return begins && (last < lost.end || reachesOut);
}
