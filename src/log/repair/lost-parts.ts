/**
 * Restores the corrupted parts of a segment: either byte for byte, as their leader wrote them (`OriginalParts`), or in compacted form
 * from another replica (compacted-parts.ts).
 */
import type { DamagedRange } from '../../segment/segment.js';
import type { StoredBatch } from '../segments/segment-batches.js';
import { baseOffsetAt, batchSizeAt, epochAt, lastOffsetAt } from '../../record/record-batch.js';
import type { CompactedFile } from '../compaction/compacted-file.js';
import type { BatchSource, Refusal } from '../log.js';
import { VarveError } from '../../errors/errors.js';
import { isEmptyAt } from '../../record/empty-batch.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';
import { validateStoredBatch } from '../../record/validate-batch.js';

/** A corrupted range with known offsets. */
export interface LostRange extends DamagedRange {
  readonly startOffset: number;
  readonly endOffset: number;
  /** A truncation may have ended the segment inside this range, so its byte length is unknown. */
  readonly mayBeCut: boolean;
}

/** Assembles a segment in offset order from intact batches and fetched ranges. */
export interface LostParts {
  keep(batch: StoredBatch): void;
  /** @throws VarveError CORRUPT_LOG: no replica has the range in this form */
  fetch(range: LostRange): Promise<void>;
  finish(): void;
  /** Batches fetched from other replicas. */
  readonly batches: number;
  readonly bytes: number;
}

/**
 * Restores the lost parts of a segment byte for byte. A leader's batches are identical on every replica that has not
 * compacted them.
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
  /** Total size of the lost batches, if known. */
  readonly bytes: number | undefined;
  /** The leader epoch at an offset; undefined below the log start. */
  readonly epochAt: (offset: number) => number | undefined;
  /** If set, compacted batches are accepted, beginning as early as this offset. Otherwise only the originals are. */
  readonly from?: number;
}

/**
 * Checks batches offered for a lost range. They must be whole, have valid CRCs, be contiguous from `offset`, stay within `end`
 * and match the log's epochs. One leader writes each offset of an epoch once, so such batches are the lost ones
 * (docs/internals/raft.md, "Damage and repair").
 *
 * The same holds for the records of compacted batches. A run of removed batches may extend beyond the range on either side, and
 * the batch that holds the log start may begin before it.
 *
 * @returns why the offer is not a prefix of the lost batches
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
    // Epochs below the log start are unknown, but cannot exceed those of later records.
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
