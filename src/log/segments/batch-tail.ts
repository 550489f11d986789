/**
 * Where the last batches of a log lie: a ring of (base offset, place). Replication and tailing consumers ask for what
 * was just appended; this answers them without touching an index or a header.
 *
 * A *place* is a position in the log as a whole: the bytes of all segments counted as one run, so that a boundary is one
 * number whichever segment it lies in.
 */
import { unboxed } from '../../record/unboxed.js';

const MAX_CAPACITY = 4096;
/** Thousands of logs hold a batch or two: the ring begins with what V8 keeps on its own heap, and grows as it fills. */
const INITIAL_CAPACITY = 8;

export class BatchTail {
  #mask = INITIAL_CAPACITY - 1;
  /** Base offset and place of each slot, side by side. */
  #ring = new Float64Array(2 * INITIAL_CAPACITY);
  /** Slots [first, next) count up for ever; slot & mask is where one lies. */
  #first = 0;
  #next = 0;

  push(baseOffset: number, place: number): void {
    if (this.#next - this.#first > this.#mask) {
      if (this.#mask + 1 < MAX_CAPACITY) this.#grow();
      else this.#first++;
    }
    const at = 2 * (this.#next++ & this.#mask);
    this.#ring[at] = baseOffset;
    this.#ring[at + 1] = place;
  }

  /** Slot of the batch that holds `offset` (below the log end); −1 if that batch is no longer in the ring. */
  slotOf(offset: number): number {
    let low = this.#first;
    let high = this.#next - 1;
    if (high < low) return -1;
    // The newest batch is asked for most.
    if (offset >= this.offsetAt(high)) return high;
    if (offset < this.offsetAt(low)) return -1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (this.offsetAt(middle) <= offset) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** The slot that the next batch will get. */
  get nextSlot(): number {
    return this.#next;
  }

  offsetAt(slot: number): number {
    return unboxed(this.#ring[2 * (slot & this.#mask)]!);
  }

  placeAt(slot: number): number {
    return unboxed(this.#ring[2 * (slot & this.#mask) + 1]!);
  }

  /** The last slot after `from` whose place is ≤ `place`; `from` if there is none. */
  lastSlotUpTo(place: number, from: number): number {
    let low = from;
    let high = this.#next - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (this.placeAt(middle) <= place) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** Forgets the batches at `offset` and above. */
  truncate(offset: number): void {
    while (this.#next > this.#first && this.offsetAt(this.#next - 1) >= offset) this.#next--;
  }

  /** The batches below `offset` lie elsewhere now, and those behind them moved by `shift`. */
  moved(offset: number, shift: number): void {
    while (this.#first < this.#next && this.offsetAt(this.#first) < offset) this.#first++;
    for (let slot = this.#first; slot < this.#next; slot++) this.#ring[2 * (slot & this.#mask) + 1]! += shift;
  }

  #grow(): void {
    const capacity = 2 * (this.#mask + 1);
    const ring = new Float64Array(2 * capacity);
    for (let slot = this.#first; slot < this.#next; slot++) {
      ring[2 * (slot & (capacity - 1))] = this.offsetAt(slot);
      ring[2 * (slot & (capacity - 1)) + 1] = this.placeAt(slot);
    }
    this.#mask = capacity - 1;
    this.#ring = ring;
  }
}
