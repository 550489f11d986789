/**
 * Builds the range of records (`Stretch`) that one acquisition claims: a reader adds what it finds in the log from `from` on, until the
 * offer is full.
 */
import { NO_KEY, type Range, type ShareView, type Stretch } from './share-state.js';

export class Offer implements Stretch {
  readonly from: number;
  to: number;
  readonly records: [first: number, last: number, key: number][] = [];
  /** How many of the offered records were available, as far as this node knows. */
  count = 0;
  readonly #free: readonly Range[];
  /** The last offset that is available for acquisition. */
  readonly #limit: number;
  readonly #maxRecords: number;
  #at = 0;

  private constructor(free: readonly Range[], maxRecords: number) {
    this.from = this.to = free[0]![0];
    this.#free = free;
    this.#limit = free.at(-1)![1];
    this.#maxRecords = maxRecords;
  }

  /**
   * @param room how many new records may be acquired
   * @returns undefined if no record can be acquired, whatever is in the log
   */
  static of({ ready, hasMore, end }: ShareView, room: number, maxRecords: number): Offer | undefined {
    const free = room > 0 && !hasMore ? [...ready, [end, Number.MAX_SAFE_INTEGER - 1] as const] : ready;
    const waiting = ready.reduce((sum, [first, last]) => sum + last - first + 1, 0);
    return free.length === 0 ? undefined : new Offer(free, Math.min(maxRecords, waiting + Math.max(0, room)));
  }

  get isFull(): boolean {
    return this.count >= this.#maxRecords || this.to > this.#limit;
  }

  /**
   * Adds a range of records to deliver. Offsets between the previous range and this one are skipped.
   * @param isWhole whether the records must be taken together, even if that is more than was asked for
   */
  add(first: number, last: number, key = NO_KEY, isWhole = false): void {
    this.skipTo(first);
    let end = Math.min(last, this.#limit);
    if (this.isFull || end < this.to) return;
    for (; this.#at < this.#free.length; this.#at++) {
      const [freeFirst, freeLast] = this.#free[this.#at]!;
      const low = Math.max(freeFirst, this.to);
      if (low > end) break;
      if (!isWhole && freeLast - low + 1 >= this.#maxRecords - this.count)
        end = Math.min(end, low + this.#maxRecords - this.count - 1);
      this.count += Math.max(0, Math.min(freeLast, end) - low + 1);
      if (freeLast >= end) break;
    }
    const previous = this.records.at(-1);
    if (previous?.[1] === this.to - 1 && previous[2] === key) previous[1] = end;
    else this.records.push([this.to, end, key]);
    this.to = end + 1;
  }

  /** Marks the remaining offsets below `offset` as having nothing to deliver. */
  skipTo(offset: number): void {
    if (!this.isFull) this.to = Math.max(this.to, Math.min(offset, this.#limit + 1));
  }
}
