/** Counts the live values in each stretch of a table's log, to know where the log may start and when copying would free space. */
import { invariant } from '../errors/errors.js';
import { type Location, lengthOf, offsetOf, placesOf } from './table-calls.js';

/** No less than the log bytes of a copied value, besides itself and its key. Otherwise copying would never catch up. */
const VALUE_BYTES = 24;
/** The log bytes of a command besides its body. */
export const COMMAND_BYTES = 128;

/** A stretch of the log. */
interface Extent {
  readonly offset: number;
  /** The bytes of all commands before it. */
  readonly written: number;
  liveValues: number;
}

type StoredExtent = readonly [offset: number, written: number, liveValues: number];
export type SpaceSnapshot = readonly [written: number, liveBytes: number, extents: readonly StoredExtent[]];

export class ValueSpace {
  /** The bytes of all commands so far. */
  written: number;
  liveBytes: number;
  /** Invariant: the first extent has a live value, unless it is the only one. */
  readonly #extents: Extent[];

  constructor([written, liveBytes, extents]: SpaceSnapshot = [0, 0, [[0, 0, 0]]]) {
    this.written = written;
    this.liveBytes = liveBytes;
    this.#extents = extents.map(([offset, written, liveValues]) => ({ offset, written, liveValues }));
  }

  get snapshot(): SpaceSnapshot {
    const extents = this.#extents.map(({ offset, written, liveValues }): StoredExtent => [offset, written, liveValues]);
    return [this.written, this.liveBytes, extents];
  }

  /** No live value is before this offset. */
  get firstOffset(): number {
    return this.liveBytes === 0 ? Infinity : this.#oldest.offset;
  }

  /** The bytes before `firstOffset`. */
  get freedBytes(): number {
    return this.#oldest.written;
  }

  /** The bytes after `firstOffset` that no key refers to. */
  get deadBytes(): number {
    return this.liveBytes === 0 ? 0 : this.written - this.freedBytes - this.liveBytes;
  }

  /** The end of the shortest run of oldest extents that spans these bytes or has this many values. The newest extent is left out. */
  endOfOldest(bytes: number, values: number): number {
    let counted = 0;
    for (const { offset, written, liveValues } of this.#extents) {
      if (counted >= values || written - this.freedBytes >= bytes) return offset;
      counted += liveValues;
    }
    return this.#newest.offset;
  }

  /** The offset at which the newest extent begins. */
  get newestOffset(): number {
    return this.#newest.offset;
  }

  /** The bytes of the commands from `firstOffset` up to an extent's offset. */
  bytesBefore(end: number): number {
    if (this.firstOffset >= end) return 0;
    return (this.#extents.find(({ offset }) => offset >= end)?.written ?? this.written) - this.freedBytes;
  }

  /** Counts a command, before its values are added. */
  record(offset: number, bodyBytes: number, extentBytes: number): void {
    const { written } = this;
    if (written - this.#newest.written >= extentBytes) this.#extents.push({ offset, written, liveValues: 0 });
    this.written += COMMAND_BYTES + bodyBytes;
    this.#dropEmpty();
  }

  /** Counts a value of the latest command. */
  add(key: string, value: Location): void {
    for (const place of placesOf(value)) {
      this.#newest.liveValues++;
      this.liveBytes += VALUE_BYTES + key.length + lengthOf(place);
    }
  }

  remove(key: string, value: Location): void {
    for (const place of placesOf(value)) {
      const extent = this.#extents[countWhile(this.#extents, ({ offset }) => offset <= offsetOf(place)) - 1];
      invariant(extent !== undefined && extent.liveValues > 0, "a table's live value is counted in its extent");
      extent.liveValues--;
      this.liveBytes -= VALUE_BYTES + key.length + lengthOf(place);
    }
    this.#dropEmpty();
  }

  get #oldest(): Extent {
    return this.#extents[0]!;
  }

  get #newest(): Extent {
    return this.#extents[this.#extents.length - 1]!;
  }

  #dropEmpty(): void {
    while (this.#extents.length > 1 && this.#oldest.liveValues === 0) this.#extents.shift();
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
