/**
 * A ring of (base offset, place) for a log's latest batches. Replication and tailing consumers read what was just
 * appended, and the ring locates it without touching an index or a header.
 *
 * A *place* is a byte position in the log as a whole, with all segments counted end to end.
 */
import { unboxed } from '../../record/unboxed.js';

const MAX_CAPACITY = 4096;
/**
 * The ring's initial capacity, small enough for V8 to keep on its own heap, since thousands of logs hold only a batch or two. The ring
 * grows as it fills.
 */
const INITIAL_CAPACITY = 8;
/** Beyond this capacity, the ring grows only if it fills within LAP_MS, and shrinks again when the log slows down. */
const SLOW_CAPACITY = 64;
const LAP_MS = 2000;

export class BatchTail {
  #mask = INITIAL_CAPACITY - 1;
  /** Two numbers per batch: its base offset, and its byte position in the log as a whole. */
  #ring = new Float64Array(2 * INITIAL_CAPACITY);
  /** The ring holds the slots [#first, #next). Slot numbers are never wrapped; `slot & #mask` is the index in the ring. */
  #first = 0;
  #next = 0;
  /** The slot at which the ring next wraps around, and the time of the previous wrap. */
  #lapEnd = INITIAL_CAPACITY;
  #lapBeganMs = 0;

  push(baseOffset: number, place: number, timeMs = 0): void {
    if (this.#next >= this.#lapEnd || timeMs - this.#lapBeganMs > 4 * LAP_MS) this.#endLap(timeMs);
    if (this.#next - this.#first > this.#mask) this.#first++;
    const at = 2 * (this.#next++ & this.#mask);
    this.#ring[at] = baseOffset;
    this.#ring[at + 1] = place;
  }

  /** Slot of the batch that holds `offset` (below the log end); −1 if that batch is no longer in the ring. */
  slotOf(offset: number): number {
    let low = this.#first;
    let high = this.#next - 1;
    if (high < low) return -1;
    // Check the newest batch first, since most reads ask for it.
    if (offset >= this.offsetAt(high)) return high;
    if (offset < this.offsetAt(low)) return -1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (this.offsetAt(middle) <= offset) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  get nextSlot(): number {
    return this.#next;
  }

  offsetAt(slot: number): number {
    return unboxed(this.#ring[2 * (slot & this.#mask)]!);
  }

  placeAt(slot: number): number {
    return unboxed(this.#ring[2 * (slot & this.#mask) + 1]!);
  }

  /** The last slot after `from` whose batch starts at or before byte `place` of the log; `from` if there is none. */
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

  /** After a segment swap: forgets the batches below `offset`, and moves later ones by `shift`. */
  moved(offset: number, shift: number): void {
    while (this.#first < this.#next && this.offsetAt(this.#first) < offset) this.#first++;
    for (let slot = this.#first; slot < this.#next; slot++) this.#ring[2 * (slot & this.#mask) + 1]! += shift;
  }

  #endLap(timeMs: number): void {
    const capacity = this.#mask + 1;
    const lapMs = timeMs - this.#lapBeganMs;
    if (capacity < SLOW_CAPACITY || (capacity < MAX_CAPACITY && lapMs < LAP_MS)) this.#resize(2 * capacity);
    else if (capacity > SLOW_CAPACITY && lapMs > 4 * LAP_MS) this.#resize(SLOW_CAPACITY);
    const free = this.#mask + 1 - (this.#next - this.#first);
    this.#lapEnd = this.#next + (free > 0 ? free : this.#mask + 1);
    this.#lapBeganMs = timeMs;
  }

  #resize(capacity: number): void {
    this.#first = Math.max(this.#first, this.#next - capacity);
    const ring = new Float64Array(2 * capacity);
    for (let slot = this.#first; slot < this.#next; slot++) {
      ring[2 * (slot & (capacity - 1))] = this.offsetAt(slot);
      ring[2 * (slot & (capacity - 1)) + 1] = this.placeAt(slot);
    }
    this.#mask = capacity - 1;
    this.#ring = ring;
  }
}
