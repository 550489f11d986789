/**
 * The map between a log's own (raw) offsets and the dense offsets that clients see.
 *
 * Raft's control batches take one raw offset each. In a topic with dense offsets the leader stamps each of them with the number
 * of stamped batches before it, and stamped batches are hidden from clients:
 *
 *   raw     0    1    2   3   4    5   6
 *   batch   [0]  [1]  a   b   [2]  c   d        [n]: a control batch with stamp n
 *   dense             0   1        2   3        dense = raw - hidden batches below raw
 *
 * The stamps are authoritative: the CRC covers them, and every replica has the same ones. This class caches them. It is stored in the
 * checkpoint, updated by recovery from the journal and the log's tail, and checked against every stamp that is appended. A log
 * without stamps has dense = raw.
 */
import { invariant } from '../errors/errors.js';
import { stampAt } from '../record/control-batch.js';
import { baseOffsetAt } from '../record/record-batch.js';
import { batchesOf } from './configuration-history.js';

/** The hidden batches in a checkpoint row: the number already deleted, then the raw offsets of the remaining ones. */
export type HiddenRow = readonly [deleted: number, ...offsets: number[]];

export function isHiddenRow(value: unknown): value is HiddenRow {
  if (!Array.isArray(value) || value.length === 0) return false;
  return value.every((each, i) => Number.isSafeInteger(each) && each >= 0 && (i < 2 || each > value[i - 1]));
}

/** Translates between raw offsets and dense offsets, which skip hidden control batches. Exact from the log's first stored offset on. */
export interface OffsetTranslation {
  /** The number of hidden batches up to the log end, including deleted ones. */
  readonly count: number;
  /** The number of hidden batches below a raw offset. */
  below(raw: number): number;
  /** The raw offset of the first hidden batch at or after `raw`; Infinity if there is none. */
  nextFrom(raw: number): number;
  /** A hidden batch maps to the dense offset of the next visible record. */
  toDense(raw: number): number;
  /** Converts a dense offset to the raw offset of its record, which need not have been appended yet. */
  toRaw(dense: number): number;
}

export class HiddenBatches implements OffsetTranslation {
  #deleted = 0;
  /** The raw offsets of the hidden batches, ascending. The batch at index i has the stamp `#deleted + i`. */
  #offsets: number[] = [];

  constructor(row?: HiddenRow) {
    this.reset(row);
  }

  /** The checkpoint row's `hidden` field. Left out for a log without hidden batches, so that its row stays as older versions wrote it. */
  row(): { readonly hidden?: HiddenRow } {
    return this.count === 0 ? {} : { hidden: [this.#deleted, ...this.#offsets] };
  }

  get count(): number {
    return this.#deleted + this.#offsets.length;
  }

  below(raw: number): number {
    return this.#deleted + this.#indexFrom(raw);
  }

  nextFrom(raw: number): number {
    return this.#offsets[this.#indexFrom(raw)] ?? Number.POSITIVE_INFINITY;
  }

  toDense(raw: number): number {
    return raw - this.below(raw);
  }

  toRaw(dense: number): number {
    const offsets = this.#offsets;
    let low = 0;
    let high = offsets.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (offsets[middle]! - this.#deleted - middle <= dense) low = middle + 1;
      else high = middle;
    }
    return dense + this.#deleted + low;
  }

  /**
   * Checks the stamps (hidden-batch counts) of batches that are about to be appended.
   * @returns whether any batch has a stamp
   * @throws VarveError INVARIANT_BROKEN if a stamp contradicts this cache
   */
  check(bytes: Buffer, start: number, end: number, name: string): boolean {
    let expected = this.count;
    // A log that lost its tail in recovery may resume after hidden batches that it never saw, so allow one jump.
    let mayJump = this.#offsets.length === 0;
    for (const pos of batchesOf(bytes, start, end)) {
      const stamp = stampAt(bytes, pos);
      if (stamp === undefined) continue;
      invariant(
        stamp === expected || (mayJump && stamp > expected),
        `${name}: the batch at offset ${baseOffsetAt(bytes, pos)} follows ${stamp} hidden batches, but this log has ${expected}`,
      );
      expected = stamp + 1;
      mayJump = false;
    }
    return expected > this.count;
  }

  /** Records the hidden batches in [start, end). Recovery may pass the same batch twice. */
  noteBatches(bytes: Buffer, start: number, end: number): void {
    for (const pos of batchesOf(bytes, start, end)) {
      const stamp = stampAt(bytes, pos);
      if (stamp === undefined || stamp < this.count) continue;
      if (stamp > this.count) this.reset([stamp]);
      this.#offsets.push(baseOffsetAt(bytes, pos));
    }
  }

  truncateTo(end: number): void {
    this.#offsets.length = this.#indexFrom(end);
  }

  /** Forgets the hidden batches below `physicalStart`, which were deleted. */
  trimStart(physicalStart: number): void {
    this.#deleted += this.#offsets.splice(0, this.#indexFrom(physicalStart)).length;
  }

  reset([deleted, ...offsets]: HiddenRow = [0]): void {
    this.#deleted = deleted;
    this.#offsets = offsets;
  }

  /** Index of the first offset at or after `raw`. */
  #indexFrom(raw: number): number {
    const offsets = this.#offsets;
    let high = offsets.length;
    // Most lookups are at the tail of the log.
    if (high === 0 || offsets[high - 1]! < raw) return high;
    let low = 0;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (offsets[middle]! < raw) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
