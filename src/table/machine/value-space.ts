/** Counts the live values in each stretch of a table's log, to know where the log may start and when copying would free space. */
import { invariant } from '../../errors.js';
import { type Location, placesOf } from './table-calls.js';

/** No less than the log bytes of a copied value, besides itself and its key. Otherwise copying would never catch up. */
const VALUE_BYTES = 24;
/** The log bytes of a command besides its body. */
export const COMMAND_BYTES = 128;

/** A stretch of the log: its first offset, the bytes written before it, and its number of live values. */
type Extent = [offset: number, written: number, values: number];
export type SpaceSnapshot = readonly [written: number, liveBytes: number, extents: Extent[]];

export class ValueSpace {
  /** The bytes of all commands so far. */
  written: number;
  liveBytes: number;
  /** Invariant: the first extent has a live value, unless it is the only one. */
  readonly #extents: Extent[];

  constructor([written, liveBytes, extents]: SpaceSnapshot = [0, 0, [[0, 0, 0]]]) {
    this.written = written;
    this.liveBytes = liveBytes;
    this.#extents = extents;
  }

  get snapshot(): SpaceSnapshot {
    return [this.written, this.liveBytes, this.#extents];
  }

  /** No live value is before this offset. */
  get firstOffset(): number {
    return this.liveBytes === 0 ? Infinity : this.#extents[0]![0];
  }

  /** The bytes before `firstOffset`. */
  get freedBytes(): number {
    return this.#extents[0]![1];
  }

  /** The bytes after `firstOffset` that no key refers to. */
  get deadBytes(): number {
    return this.liveBytes === 0 ? 0 : this.written - this.freedBytes - this.liveBytes;
  }

  /** The end of the shortest run of oldest extents that spans these bytes or has this many values. The newest extent is left out. */
  endOfOldest(bytes: number, values: number): number {
    let counted = 0;
    for (const [offset, written, count] of this.#extents) {
      if (counted >= values || written - this.#extents[0]![1] >= bytes) return offset;
      counted += count;
    }
    return this.#extents.at(-1)![0];
  }

  /** Counts a command, before its values are added. */
  record(offset: number, bodyBytes: number, extentBytes: number): void {
    if (this.written - this.#extents.at(-1)![1] >= extentBytes) this.#extents.push([offset, this.written, 0]);
    this.written += COMMAND_BYTES + bodyBytes;
    this.#dropEmpty();
  }

  /** Counts a value of the latest command. */
  add(key: string, value: Location): void {
    for (const [, , length] of placesOf(value)) {
      this.#extents.at(-1)![2]++;
      this.liveBytes += VALUE_BYTES + key.length + length;
    }
  }

  remove(key: string, value: Location): void {
    for (const [offset, , length] of placesOf(value)) {
      const extent = this.#extents[countWhile(this.#extents, (each) => each[0] <= offset) - 1];
      invariant(extent !== undefined && extent[2] > 0, "a table's live value is counted in its extent");
      extent[2]--;
      this.liveBytes -= VALUE_BYTES + key.length + length;
    }
    this.#dropEmpty();
  }

  #dropEmpty(): void {
    while (this.#extents.length > 1 && this.#extents[0]![2] === 0) this.#extents.shift();
  }
}

/** Finds by bisection how many leading items pass a test that no later item passes. */
export function countWhile<T>(items: readonly T[], test: (item: T) => boolean): number {
  let low = 0;
  for (let high = items.length; low < high; ) {
    const middle = (low + high) >>> 1;
    if (test(items[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}
