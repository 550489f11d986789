/**
 * Maps offsets to the byte ranges of batches, for replication, consumers and Raft's view of the log.
 *
 * A *place* is a byte position in the log as a whole. Recent batches are located by `BatchTail`, without reading
 * headers; older ones by the sparse index and a walk over batch headers. Offsets must lie in [log start, log end].
 */
import type { SegmentFile } from '../../disk/disk.js';
import type { Segment } from '../../segment/segment.js';
import type { SegmentList } from '../../segment/segment-list.js';
import type { BatchTail } from './batch-tail.js';

/** Extra bytes to prefetch beyond a read, to cover an index interval and batch headers. */
const WARM_EXTRA_BYTES = 64 * 1024;
/** The most segments that one read may open, however small they are. */
const SEGMENTS_PER_READ = 64;
const TINY_SEGMENT_BYTES = 8 * 1024;

export class BatchLocator {
  readonly #segments: SegmentList;
  readonly #tail: BatchTail;
  readonly #isChecked: boolean;
  /**
   * The result of `extend`: the byte range [from, to) in the log as a whole, and the offset after it. These are fields so that nothing is
   * allocated.
   */
  from = 0;
  to = 0;
  next = 0;
  /** Set once any range is known to be corrupted. Reads then check every batch header. */
  hasDamage = false;

  /** @param isChecked whether a `ReadCheck` verifies what is located, so that the headers in a range need not be walked */
  constructor(segments: SegmentList, tail: BatchTail, isChecked: boolean) {
    this.#isChecked = isChecked;
    this.#segments = segments;
    this.#tail = tail;
  }

  /** The place (byte position in the log as a whole) of the batch that holds `offset`, which must be below the log end. */
  placeOf(offset: number): number {
    const slot = this.#tail.slotOf(offset);
    if (slot >= 0) return this.#tail.placeAt(slot);
    const segment = this.#segments.all[this.#segments.indexOf(offset)]!;
    return segment.place + segment.positionOf(offset);
  }

  /** Base offset of the batch that holds `offset` (below the log end). */
  baseOf(offset: number): number {
    const slot = this.#tail.slotOf(offset);
    if (slot >= 0) return this.#tail.offsetAt(slot);
    const segment = this.#segments.all[this.#segments.indexOf(offset)]!;
    return segment.baseOffsetAt(segment.positionOf(offset));
  }

  /**
   * Locates whole batches, from the one that holds `offset` up to `limit` (≤ log end): at most `maxBytes` but at least
   * one batch, from at most SEGMENTS_PER_READ segments. Sets `from`, `to` and `next`; without a batch, from = to and
   * next = offset.
   * @throws VarveError CORRUPT_LOG
   */
  extend(offset: number, maxBytes: number, limit: number): void {
    if (offset >= limit) {
      this.#setEmpty(offset);
      return;
    }
    const active = this.#segments.active;
    const beyond =
      offset < active.base ? this.#segments.all[this.#segments.indexOf(offset) + SEGMENTS_PER_READ] : undefined;
    const isCapped = beyond !== undefined && beyond.base <= limit;
    if (isCapped) limit = beyond.base;
    const atEnd = isCapped || limit === active.end;
    const limitPlace = isCapped ? beyond.place : atEnd ? active.place + active.length : this.placeOf(limit);
    const slot = this.#tail.slotOf(offset);
    const from = slot >= 0 ? this.#tail.placeAt(slot) : this.placeOf(offset);
    if (limitPlace <= from) {
      this.#setEmpty(offset);
      return;
    }
    this.from = from;
    if (this.hasDamage) {
      this.#walk(from, maxBytes, limitPlace);
    } else if (limitPlace - from <= maxBytes) {
      this.to = limitPlace;
      this.next = atEnd ? limit : this.baseOf(limit);
    } else if (slot >= 0) {
      const last = Math.max(this.#tail.lastSlotUpTo(from + maxBytes, slot), slot + 1);
      // True if the read is just the newest batch, which exceeds `maxBytes` and ends at the log end.
      const isEnd = last === this.#tail.nextSlot;
      this.to = isEnd ? limitPlace : this.#tail.placeAt(last);
      this.next = isEnd ? limit : this.#tail.offsetAt(last);
    } else {
      this.#walk(from, maxBytes, limitPlace);
    }
  }

  /** Base offset of the batch that holds `offset`, if it is known without reading its header; else −1. */
  recentBaseOf(offset: number): number {
    const slot = this.#tail.slotOf(offset);
    return slot < 0 ? -1 : this.#tail.offsetAt(slot);
  }

  /** Views of the byte range that `extend` located, one per segment. */
  views(mayCopy: boolean): Buffer[] {
    const views: Buffer[] = [];
    let place = this.from;
    this.#segments.activeAtLastRead = this.#segments.active.base;
    for (let i = this.#segments.indexOfPlace(place); place < this.to; i++) {
      const segment = this.#segments.all[i]!;
      const end = Math.min(this.to, segment.place + segment.length);
      if (end > place) views.push(segment.view(place - segment.place, end - place, mayCopy));
      place = end;
    }
    return views;
  }

  /** The files behind [from, to), to check for unreadable pages after the views are used. */
  files(): SegmentFile[] {
    const files: SegmentFile[] = [];
    for (let i = this.#segments.indexOfPlace(this.from), place = this.from; place < this.to; i++) {
      const segment = this.#segments.all[i]!;
      const end = segment.place + segment.length;
      if (end > place) files.push(segment.file);
      place = Math.max(place, end);
    }
    return files;
  }

  /**
   * Prefetches the pages and indexes for `extend` and `views`, off the event loop. Undefined if they are believed to be in
   * memory.
   */
  warm(offset: number, maxBytes: number, limit: number, isUrgent: boolean): Promise<void> | undefined {
    if (offset >= limit || this.#isRecent(offset, maxBytes)) return undefined;
    return this.#warm(offset, maxBytes, limit, isUrgent);
  }

  async #warm(offset: number, maxBytes: number, limit: number, isUrgent: boolean): Promise<void> {
    const first = this.#segments.all[this.#segments.indexOf(offset)]!;
    const slot = this.#tail.slotOf(offset);
    let start = slot < 0 ? 0 : this.#tail.placeAt(slot) - first.place;
    let latest = start;
    if (slot < 0) {
      await first.prepareLookup(offset);
      if (first.isClosed) return;
      // The index locates the first batch only to within two entries, and that batch may be larger than `maxBytes`.
      [start, latest] = first.rangeOf(offset);
    }
    await first.warm(start, latest - start + maxBytes + WARM_EXTRA_BYTES, isUrgent);
    let rest = maxBytes - (first.length - latest);
    for (let count = 1, segment = first; count < SEGMENTS_PER_READ && rest > 0 && segment.end < limit; count++) {
      // Stop if the segment was compacted meanwhile, since its replacement is already in memory.
      const next = segment.isClosed ? undefined : this.#segments.all[this.#segments.indexOf(segment.base) + 1];
      if (next === undefined) return;
      segment = next;
      // Load the index too, since the next read may begin in this segment. A tiny segment is cheaper to scan.
      if (segment.length > TINY_SEGMENT_BYTES) await segment.prepareLookup(segment.base + 1);
      if (segment.isClosed) return;
      await segment.warm(0, rest, isUrgent);
      rest -= segment.length;
    }
  }

  /** `BatchTail` knows only the batches appended since the log was opened. */
  #isRecent(offset: number, maxBytes: number): boolean {
    const slot = this.#tail.slotOf(offset);
    if (slot < 0) return false;
    const segment = this.#segments.all[this.#segments.indexOf(offset)]!;
    const position = this.#tail.placeAt(slot) - segment.place;
    return position >= segment.residentFrom && segment.isResident(position, maxBytes);
  }

  #walk(from: number, maxBytes: number, limitPlace: number): void {
    const segments = this.#segments.all;
    let index = this.#segments.indexOfPlace(from);
    let place = from;
    let next = -1;
    while (place < limitPlace) {
      let segment: Segment = segments[index]!;
      while (place >= segment.place + segment.length) segment = segments[++index]!;
      const position = place - segment.place;
      // Batches before a corrupted one are served; reading that batch itself fails.
      if (place > from && segment.isDamagedAt(position)) break;
      if (place > from && segment.faultAt(position, next) !== undefined) break;
      const end = place > from ? position + segment.batchSizeAt(position) : segment.checkedEnd(position, next);
      if (place > from && segment.place + end - from > maxBytes) break;
      next = segment.lastOffsetAt(position) + 1;
      const isFirstHere = place === from || position === 0;
      place = segment.place + end;
      if (!isFirstHere || !this.#isChecked || this.hasDamage) continue;
      // Skip to the last indexed batch that is followed by another within the range, so that it certainly fits.
      const last = segment.indexedBatchUpTo(Math.min(limitPlace, from + maxBytes) - segment.place);
      const skipTo = last > end ? segment.indexedBatchUpTo(last - 1) : 0;
      if (skipTo <= end || segment.faultAt(skipTo, -1) !== undefined || skipTo + segment.batchSizeAt(skipTo) > last)
        continue;
      place = segment.place + skipTo;
      next = segment.baseOffsetAt(skipTo);
    }
    this.to = place;
    this.next = next;
  }

  #setEmpty(offset: number): void {
    this.from = 0;
    this.to = 0;
    this.next = offset;
  }
}
