/**
 * The segments of one log in offset order. A segment holds the offsets from its base to the next one's base; only the
 * last one is appended to.
 */
import { invariant } from '../errors/errors.js';
import type { Segment } from './segment.js';

export class SegmentList {
  /** The base offset of the segment that was active at the log's last read; −1 before the first. */
  activeAtLastRead = -1;
  readonly #segments: Segment[];
  /** The last segment, cached for appends. */
  #active: Segment | undefined;
  #version = 0;

  constructor(segments: Segment[]) {
    this.#segments = segments;
    this.#active = segments.at(-1);
  }

  get all(): readonly Segment[] {
    return this.#segments;
  }

  /** Whether the log has been read since the segment before the active one began. */
  get hasReader(): boolean {
    return this.activeAtLastRead >= (this.all.at(-2) ?? this.active).base;
  }

  get active(): Segment {
    invariant(this.#active !== undefined, 'a log has at least one segment');
    return this.#active;
  }

  /** Index of the segment that holds `offset`: the last one whose base is ≤ it. */
  indexOf(offset: number): number {
    const segments = this.#segments;
    let high = segments.length - 1;
    if (offset >= segments[high]!.base) return high;
    let low = 0;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (segments[middle]!.base <= offset) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** The index of the segment that holds byte `place` of the whole log: the last that starts at or before it. */
  indexOfPlace(place: number): number {
    const segments = this.#segments;
    let high = segments.length - 1;
    if (place >= segments[high]!.place) return high;
    let low = 0;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (segments[middle]!.place <= place) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** Incremented whenever a segment is added or removed. */
  get version(): number {
    return this.#version;
  }

  add(segment: Segment): void {
    const last = this.#segments.at(-1);
    invariant(
      last === undefined || (segment.base === last.end && segment.base > last.base),
      'segments join end to end',
    );
    this.#segments.push(segment);
    this.#active = segment;
    this.#version++;
  }

  /** Whether these are consecutive segments of the list, none of them the active one. */
  holds(segments: readonly Segment[]): boolean {
    const first = this.#segments.indexOf(segments[0]!);
    const isThere = segments.every((segment, i) => this.#segments[first + i] === segment);
    return first >= 0 && isThere && first + segments.length < this.#segments.length;
  }

  /**
   * Replaces consecutive segments by one with the same offsets, and shifts the byte positions of later segments.
   * @returns the shift in bytes
   */
  replace(segments: readonly Segment[], by: Segment): number {
    invariant(this.holds(segments), `segments from ${segments[0]?.base} on are replaced, which are not there`);
    const last = segments.at(-1)!;
    invariant(
      by.base === segments[0]!.base && by.end === last.end,
      `segment ${by.base} is replaced by one of other offsets`,
    );
    by.place = segments[0]!.place;
    const shift = by.place + by.length - (last.place + last.length);
    const first = this.#segments.indexOf(segments[0]!);
    this.#segments.splice(first, segments.length, by);
    this.#version++;
    for (const segment of this.#segments.slice(first + 1)) segment.place += shift;
    return shift;
  }

  /** Takes out the segments whose base is ≥ `offset`. */
  removeFrom(offset: number): Segment[] {
    const first = this.#segments.findIndex((segment) => segment.base >= offset);
    this.#version++;
    const removed = first < 0 ? [] : this.#segments.splice(first);
    this.#active = this.#segments.at(-1);
    return removed;
  }

  /** Takes out the segments that lie wholly below `offset`; the last segment always stays. */
  removeBelow(offset: number): Segment[] {
    let count = 0;
    while (count + 1 < this.#segments.length && this.#segments[count + 1]!.base <= offset) count++;
    this.#version++;
    return this.#segments.splice(0, count);
  }
}
