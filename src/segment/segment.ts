/**
 * One segment of a log: its file, its indexes, and where it ends.
 *
 * A segment's bytes are written once. It is finished by a roll (the next batch did not fit) or a truncation. Its `length` is then
 * fixed, though the file may be longer (preallocated space, or truncated bytes that nobody reads). The file and indexes are loaded on
 * first use, and may be evicted whenever all bytes are synced. Code that uses bytes across event-loop turns must therefore hold the
 * file and the view, not the segment.
 *
 * A header that does not continue the previous batch throws CORRUPT_LOG, as does any read of a range known to be corrupted. An
 * unreadable page reads as zeros, and throws DISK_FAILED, or CORRUPT_LOG in a replicated log. Every fault is also reported to the
 * log.
 *
 * Indexes are never trusted: an entry counts only if the batch that it names is what the entry says. If not, the search begins
 * further back, and the indexes are rebuilt before the next asynchronous read.
 */
import type { Dating, RecordDate } from './dating.js';
import type { SegmentFile } from '../disk/disk.js';
import type { DiskBudget } from '../disk/disk-budget.js';
import { VarveError } from '../errors/errors.js';
import { entryMatches, type OffsetIndex } from '../index/offset-index.js';
import {
  BATCH_HEADER_BYTES,
  baseOffsetAt,
  batchSizeAt,
  lastOffsetAt,
  MAGIC,
  magicAt,
  maxTimestampAt,
} from '../record/record-batch.js';
import { hasValidCrc } from '../record/validate-batch.js';
import { hasMaxTimestampAt, headerFault } from './header-fault.js';
import type { SegmentName } from './file-names.js';
import type { Evictable, MappedSegments } from './mapped-segments.js';
import type { SealBuilder } from './seal.js';
import type { SegmentIndexes } from './segment-indexes.js';

/** The read size for walking batch headers: an index interval for small batches, else little more than one header. */
const WINDOW_BYTES = { dense: 4096, sparse: 512 };
/**
 * This many bytes at the end of a segment with unsynced appends are assumed to be in the page cache. It must not exceed the addon's
 * `kStandbyCachedBytes`, which is what a follower keeps cached.
 */
const HOT_BYTES = 4 * 1024 * 1024;
/** Longer reads of old data always go through the background read thread, which loads their pages and reads ahead. */
const INLINE_READ_BYTES = 256 * 1024;
const NO_BYTES: Buffer = Buffer.alloc(0);

/** A corrupted range [from, to) of bytes that had been durable. */
export interface DamagedRange {
  readonly from: number;
  readonly to: number;
  readonly reason: string;
  /** Offset of the batch that began at `from`, if that is known. */
  readonly startOffset?: number;
  /** Offset of the batch at `to`, if that is known: searches for later offsets resume there. */
  readonly endOffset?: number;
}

export interface SegmentSource {
  readonly mapped: MappedSegments;
  readonly budget: DiskBudget;
  openFile(segment: Segment): SegmentFile;
  /** Loads the index files and adds the segment's unsaved entries; undefined if a file is missing or invalid. */
  readIndexesSync(segment: Segment): SegmentIndexes | undefined;
  readIndexes(segment: Segment): Promise<SegmentIndexes | undefined>;
  emptyIndexes(segment: Segment): SegmentIndexes;
  /** Rebuilds by scanning the file off the event loop. Undefined if the segment itself is corrupted. */
  rebuildIndexes(segment: Segment): Promise<SegmentIndexes | undefined>;
  onRebuilt(segment: Segment): void;
  /** Reports that a read found corruption in the segment. @returns whether other replicas can repair it */
  onFault(segment: Segment): boolean;
}

export interface SegmentParts {
  readonly name: SegmentName;
  /** Path of the .log file. */
  readonly path: string;
  /** The byte position of the segment's start in the log as a whole. */
  readonly place: number;
  /** Bytes of whole batches. */
  readonly length: number;
  /** Offset after the last record. */
  readonly end: number;
  readonly damaged: readonly DamagedRange[];
  readonly isActive: boolean;
  /** The segment's bytes and index files are durable. */
  readonly sealed: boolean;
  /** The segment's largest timestamp; −1 if there is none, Infinity if unknown. */
  readonly maxTimestamp: number;
  readonly source: SegmentSource;
  /** The file, if it is already open. */
  readonly file?: SegmentFile | undefined;
  readonly indexes?: SegmentIndexes | undefined;
}

export class Segment implements SegmentName, Evictable {
  readonly base: number;
  readonly tag: number;
  readonly path: string;
  /** The position of the segment's first byte in the log as a whole. It moves when compaction changes the length of an earlier segment. */
  place: number;
  length: number;
  end: number;
  // The fields below start as numbers, so that V8 updates them in place instead of allocating on each append.
  maxTimestamp = -1;
  /** Times of the first and last append, by this node's clock. */
  firstAppend = 0;
  lastAppend = 0;
  /** The monotonic time of the last append; NaN if an earlier process made and dated it. */
  appendedAt = Number.NaN;
  dating: Dating | undefined;
  recordDate: RecordDate | undefined = undefined;
  isActive: boolean;
  /** True if the segment is rolled and its index files are durable, so opening it needs only its checkpoint row. */
  sealed: boolean;
  /** Whether the segment has stored bytes that no sync of the file covers yet. */
  dirty = false;
  /** The number of syncs in progress, which prevent eviction. */
  pins = 0;
  /** Bytes from this position on were appended through the current mapping, so they are likely to be in memory. */
  residentFrom: number;
  recentlyUsed = false;
  /** Computes the segment's seal (checksum) during appends. Undefined if the checkpoint had no partial checksum to continue from. */
  sealBuilder: SealBuilder | undefined = undefined;
  #damaged: readonly DamagedRange[];
  readonly #source: SegmentSource;
  #file: SegmentFile | undefined;
  #isTailReleased = false;
  #indexes: SegmentIndexes | undefined;
  /** True if an index entry did not match its batch, so the indexes must be rebuilt. */
  #indexesAreWrong = false;
  /** True if a scan found corruption in the segment itself, and not only in its indexes. */
  #isUnscannable = false;
  #loading: Promise<void> | undefined;
  #cuts = 0;
  #isHeld = false;
  #closed = false;
  /** A view or copy of the file from `#windowStart` on, used for reading batch headers. */
  #window = NO_BYTES;
  #windowStart = 0;

  constructor(parts: SegmentParts) {
    this.base = parts.name.base;
    this.tag = parts.name.tag;
    this.path = parts.path;
    this.place = parts.place;
    this.length = parts.length;
    this.end = parts.end;
    this.maxTimestamp = parts.maxTimestamp;
    this.isActive = parts.isActive;
    this.sealed = parts.sealed;
    this.residentFrom = parts.length;
    this.#damaged = parts.damaged;
    this.#source = parts.source;
    this.#indexes = parts.indexes;
    this.#file = parts.file;
    if (parts.file !== undefined) this.#hold();
  }

  /** The segment's file, which is mapped at its first use. */
  get file(): SegmentFile {
    this.recentlyUsed = true;
    return this.#file ?? this.#map();
  }

  get isMapped(): boolean {
    return this.#file !== undefined;
  }

  /** The complete indexes. On first use they are loaded, or rebuilt from the batch headers. */
  get indexes(): SegmentIndexes {
    return this.#indexesFor(undefined);
  }

  /** The part of the indexes that is in memory. For an active segment, that always includes the last entries. */
  get loadedIndexes(): SegmentIndexes | undefined {
    return this.#indexes;
  }

  /** Notes that the indexes are saved, so their entries may be dropped from memory. */
  noteIndexesSaved(): void {
    if (!this.#closed) this.#setIndexes(this.#indexes);
  }

  /** @see OffsetIndex.rangeOf */
  rangeOf(offset: number): [from: number, to: number] {
    return this.#indexesFor(offset).offsets.rangeOf(offset);
  }

  get hasUnsavedIndexes(): boolean {
    return this.#indexes?.dirty ?? false;
  }

  /** Whether a page of the segment's mapping could not be read. */
  get isPoisoned(): boolean {
    return this.#file?.poisoned ?? false;
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  get damaged(): readonly DamagedRange[] {
    return this.#damaged;
  }

  /** Path of the segment's files without the extension. */
  get stem(): string {
    return this.path.slice(0, -'.log'.length);
  }

  /** @throws VarveError CORRUPT_LOG or DISK_FAILED (see `corrupt`), once a page of the mapping could not be read */
  view(position: number, length: number, mayCopy = true): Buffer {
    const { file } = this;
    const view = file.view(position, length, mayCopy);
    if (file.poisoned) throw this.corrupt(position, 'a page of the file could not be read');
    return view;
  }

  /**
   * Loads the indexes off the event loop; returns undefined if they are already in memory. A failure surfaces at the lookup.
   * @param offset the offset that will be looked up; without it, the whole indexes are loaded
   */
  prepareLookup(offset?: number): Promise<void> | undefined {
    if (this.#hasIndexesFor(offset) && (!this.#indexesAreWrong || this.#isUnscannable)) return undefined;
    this.#loading ??= this.#loadIndexesAsync().finally(() => {
      this.#loading = undefined;
    });
    return this.#loading;
  }

  /** Computes an unknown max timestamp. It stays unknown if the batches cannot be read. */
  async findMaxTimestamp(): Promise<void> {
    if (this.#damaged.length > 0) return;
    if (this.#indexes !== undefined) await this.prepareLookup(this.end - 1);
    if (!this.#hasIndexesFor(this.end - 1) || !this.#cutIndexes(this.#indexes!)) {
      this.#setIndexes(undefined);
      // Force a rebuild for an unsealed segment, whose index files may lack the last entries.
      this.#indexesAreWrong = !this.sealed;
      await this.prepareLookup();
    }
    if (this.#indexes !== undefined) this.maxTimestamp = this.#indexes.maxTimestamp;
  }

  /** Whether reading up to `length` bytes at `position` will not wait for the disk. */
  isResident(position: number, length: number): boolean {
    const bytes = Math.min(length, this.length - position);
    const file = this.#file;
    if (bytes <= 0 || file === undefined) return bytes <= 0;
    if (position < this.residentFrom) return bytes <= INLINE_READ_BYTES && (file.isCached?.(position, bytes) ?? false);
    return (this.dirty && this.length - position <= HOT_BYTES) || (file.isCached?.(position, bytes) ?? true);
  }

  /** Reads pages off the event loop; undefined when they are in memory. @see Log.warm */
  warm(position: number, length: number, isUrgent = false): Promise<void> | undefined {
    const bytes = Math.min(length, this.length - position);
    if (bytes <= 0) return undefined;
    const { file } = this;
    if (this.isResident(position, bytes)) return undefined;
    return isUrgent ? file.touch(position, bytes) : this.#source.budget.load(this, position, bytes);
  }

  /** @see SegmentFile.releaseAhead */
  releaseAhead(): boolean {
    return this.#file?.releaseAhead() ?? false;
  }

  /** Frees the preallocated space of a finished segment, if its writable mapping is still open. */
  async releaseTail(): Promise<void> {
    if (!this.isActive) await this.#file?.releaseTail();
  }

  /** Like `releaseTail`, for a write that needs the space now. @returns false if there can be no tail to free */
  releaseTailSync(): boolean {
    if (this.isActive || this.sealed || this.#isTailReleased || this.#file === undefined) return false;
    this.#isTailReleased = true;
    this.#file.releaseTailSync();
    return true;
  }

  evict(): boolean {
    if (this.dirty || this.pins > 0) return false;
    this.#drop();
    if (!this.isActive && this.sealed && !this.hasUnsavedIndexes) this.#setIndexes(undefined);
    return true;
  }

  /** Drops the engine's reference to the mapping; views that are held stay valid. */
  close(): void {
    this.#closed = true;
    this.#drop();
    this.#source.mapped.remove(this);
    if (this.#indexes !== undefined) this.#source.mapped.indexes.remove(this.#indexes);
  }

  /** Truncates the segment to `length` bytes and end offset `end`. */
  cut(length: number, end: number): void {
    this.#damaged = cutDamage(this.#damaged, length, end);
    // If the segment now ends in a corrupted range, there may be no file to build indexes from.
    const isReadable = this.#damaged.at(-1)?.to !== length;
    const indexes = isReadable ? this.#indexesFor(end - 1) : undefined;
    this.#cuts++;
    this.recordDate = undefined;
    this.length = length;
    this.end = end;
    this.isActive = false;
    this.sealed = false;
    this.#window = NO_BYTES;
    this.#setIndexes(indexes !== undefined && this.#cutIndexes(indexes) ? indexes : undefined);
    this.maxTimestamp = this.#indexes?.maxTimestamp ?? Number.POSITIVE_INFINITY;
  }

  /** Truncates the indexes. Returns false if a header is corrupted, so they must be rebuilt. Must not throw: the log is already truncated. */
  #cutIndexes(indexes: SegmentIndexes): boolean {
    indexes.truncateTo(this.end);
    try {
      for (let position = indexes.offsets.lastPosition; position < this.length; ) {
        const damage = this.#damageAt(position);
        if (damage !== undefined) {
          position = damage.to;
          continue;
        }
        const next = this.checkedEnd(position, -1);
        indexes.addTimestamp(this.maxTimestampAt(position), this.lastOffsetAt(position));
        position = next;
      }
      return true;
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      return false;
    }
  }

  /** Marks ranges as damaged. From now on, reads of them are refused. */
  addDamage(ranges: readonly DamagedRange[]): void {
    const known = (range: DamagedRange): boolean =>
      this.#damaged.some((other) => other.from <= range.from && range.to <= other.to);
    this.#damaged = [...this.#damaged, ...ranges.filter((range) => !known(range))].sort((a, b) => a.from - b.from);
  }

  /** Replaces the corrupted ranges with the result of a full scan. */
  replaceDamage(ranges: readonly DamagedRange[]): void {
    this.#damaged = ranges;
  }

  /**
   * Position of the batch that holds `offset`, which lies in this segment.
   * @throws VarveError CORRUPT_LOG
   */
  positionOf(offset: number): number {
    let position = this.#startFor(offset);
    let expected = position === 0 ? this.base : -1;
    while (position < this.length) {
      const damage = this.#damageAt(position);
      if (damage?.endOffset !== undefined && offset >= damage.endOffset) {
        position = damage.to;
        expected = damage.endOffset;
        continue;
      }
      const next = this.checkedEnd(position, expected);
      const end = this.lastOffsetAt(position) + 1;
      if (offset < end) {
        if (offset < this.baseOffsetAt(position)) break;
        return position;
      }
      expected = end;
      position = next;
    }
    throw this.corrupt(position, `no batch holds offset ${offset}`);
  }

  /**
   * Where a truncation to `offset` ends the segment: before the batch that holds it, which may be corrupted. If the previous
   * batch is corrupted, `offset` is a batch boundary, since the leader has the same batches up to there. Its position is unknown,
   * so the whole corrupted range stays, and repair drops the excess.
   * @throws VarveError CORRUPT_LOG for corruption that is not known yet
   */
  cutAt(offset: number): { readonly length: number; readonly end: number } {
    if (offset <= this.base) return { length: 0, end: this.base };
    const damage = this.#damageOf(offset - 1);
    if (damage !== undefined) return { length: damage.to, end: offset };
    const before = this.positionOf(offset - 1);
    const end = this.lastOffsetAt(before) + 1;
    const size = this.batchSizeAt(before);
    if (end === offset) return { length: before + size, end };
    // A batch that spans the offset is removed whole, so check that its header can be trusted.
    if (!hasValidCrc(this.batchAt(before, before + size), 0, size))
      throw this.corrupt(before, 'its CRC32C does not match');
    return { length: before, end: this.baseOffsetAt(before) };
  }

  /** Position after the batch at `position`, which must fit in the segment and start at offset `expected` (−1: any). */
  checkedEnd(position: number, expected: number): number {
    if (this.#damaged.length > 0) this.#checkDamage(position);
    const fault = this.faultAt(position, expected);
    if (fault !== undefined) throw this.corrupt(position, fault);
    return position + this.batchSizeAt(position);
  }

  /** Describes any fault in the header at `position`. The accessors below require a header that has passed this. */
  faultAt(position: number, expected: number): string | undefined {
    const at = this.#seek(position);
    return headerFault(this.#window, at, at + this.length - position, expected);
  }

  batchSizeAt(position: number): number {
    const at = this.#seek(position);
    return batchSizeAt(this.#window, at);
  }

  baseOffsetAt(position: number): number {
    const at = this.#seek(position);
    return baseOffsetAt(this.#window, at);
  }

  lastOffsetAt(position: number): number {
    const at = this.#seek(position);
    return lastOffsetAt(this.#window, at);
  }

  /** @throws VarveError CORRUPT_LOG */
  maxTimestampAt(position: number): number {
    const at = this.#seek(position);
    try {
      return maxTimestampAt(this.#window, at);
    } catch (error) {
      throw this.corrupt(position, (error as Error).message);
    }
  }

  /** Returns the whole batch at [position, end). Check `isPoisoned` after reading it. */
  batchAt(position: number, end: number): Buffer {
    return this.file.view(position, end - position, true);
  }

  isDamagedAt(position: number): boolean {
    return this.#damageAt(position) !== undefined;
  }

  /** Requests a verification of the segment if other replicas can repair it. @returns whether they can */
  reportFault(): boolean {
    return this.#source.onFault(this);
  }

  /**
   * Reports corruption to the log.
   * @returns the error to throw: CORRUPT_LOG, or DISK_FAILED for an unreadable page that cannot be repaired
   */
  corrupt(position: number, what: string): VarveError {
    const isRepairable = this.reportFault();
    if (this.isPoisoned && !isRepairable) return unreadable(this.path);
    return new VarveError(
      'CORRUPT_LOG',
      `${this.path}, position ${position}: ${what}. Nothing was deleted, and other offsets are still readable; restore this replica from a peer or a backup`,
    );
  }

  /**
   * An offset in this segment below which every record is older than `timestamp`.
   * @throws VarveError CORRUPT_LOG
   */
  lookupTimestamp(timestamp: number): number {
    const { times } = this.indexes;
    for (let entry = times.entryBefore(timestamp); entry >= 0; entry--) {
      const offset = times.offsetAt(entry);
      const position = this.positionOf(offset);
      const youngest = this.maxTimestampAt(position);
      if (youngest === times.timestampAt(entry) && this.lastOffsetAt(position) === offset) {
        return offset;
      }
      this.#indexesAreWrong = true;
    }
    return this.base;
  }

  /** The position of the last indexed batch that begins at or before `position`; 0 if the entries in memory show none. */
  indexedBatchUpTo(position: number): number {
    const offsets = this.#indexes?.offsets;
    if (offsets === undefined) return 0;
    const entry = offsets.countUpTo(position) - 1;
    return entry >= 0 && this.#matches(offsets, entry) ? offsets.positionAt(entry) : 0;
  }

  #matches(offsets: OffsetIndex, entry: number): boolean {
    const position = offsets.positionAt(entry);
    const at = this.#seek(position);
    return startsBatch(this.#window, at, at + this.length - position, offsets.offsetAt(entry));
  }

  /** Where to start a search for `offset`: at the last index entry at or below it that matches its batch. */
  #startFor(offset: number): number {
    const { offsets } = this.#indexesFor(offset);
    for (let entry = offsets.entryFor(offset); entry >= 0; entry--) {
      const position = offsets.positionAt(entry);
      // Skip entries in a corrupted range, where a mismatch would not prove the index wrong.
      if (this.#damageAt(position) !== undefined) continue;
      if (this.#matches(offsets, entry)) return position;
      this.#indexesAreWrong = true;
    }
    return 0;
  }

  /** Moves the read window to cover the header at `position`. @returns the header's index in the window */
  #seek(position: number): number {
    const at = position - this.#windowStart;
    if (at >= 0 && at + BATCH_HEADER_BYTES <= this.#window.length) return at;
    const start = Math.min(position, this.length);
    const { dense, sparse } = WINDOW_BYTES;
    const bytes = at > 0 && at < this.#window.length + sparse ? dense : sparse;
    this.#window = this.file.view(start, Math.min(bytes, this.length - start), true);
    this.#windowStart = start;
    return position - start;
  }

  #map(): SegmentFile {
    if (this.#closed) throw new VarveError('CLOSED', `${this.path}: the segment is closed`);
    const file = this.#source.openFile(this);
    this.#file = file;
    this.residentFrom = this.length;
    this.#hold();
    return file;
  }

  #hold(): void {
    if (this.#isHeld) return;
    this.#isHeld = true;
    this.#source.mapped.add(this);
  }

  #drop(): void {
    this.#isHeld = false;
    this.#window = NO_BYTES;
    this.#file?.close();
    this.#file = undefined;
  }

  #hasIndexesFor(offset: number | undefined): boolean {
    const indexes = this.#indexes;
    if (indexes === undefined) return false;
    // A walk over headers cannot always cross a corrupted range, so a corrupted segment needs its whole index.
    return indexes.isWhole || (offset !== undefined && this.#damaged.length === 0 && indexes.covers(offset));
  }

  #indexesFor(offset: number | undefined): SegmentIndexes {
    this.recentlyUsed = true;
    return this.#hasIndexesFor(offset) ? this.#indexes! : this.#loadIndexes();
  }

  #setIndexes(indexes: SegmentIndexes | undefined): void {
    const cache = this.#source.mapped.indexes;
    if (this.#indexes !== undefined) cache.remove(this.#indexes);
    this.#indexes = indexes;
    if (indexes !== undefined) cache.add(indexes);
  }

  #keepIndexes(indexes: SegmentIndexes): SegmentIndexes {
    this.#setIndexes(indexes);
    this.#indexesAreWrong = false;
    if (!this.isActive) this.#hold();
    return indexes;
  }

  #loadIndexes(): SegmentIndexes {
    if (this.#closed) throw new VarveError('CLOSED', `${this.path}: the segment is closed`);
    return this.#keepIndexes(this.#source.readIndexesSync(this) ?? this.#walkedIndexes());
  }

  async #loadIndexesAsync(): Promise<void> {
    const read = this.#indexesAreWrong ? undefined : await this.#source.readIndexes(this);
    if (this.#closed) return;
    if (read !== undefined) {
      if (this.#indexes === undefined || this.#indexes === read) this.#keepIndexes(read);
      return;
    }
    const { length, end } = this;
    const cuts = this.#cuts;
    const rebuilt = this.#isUnscannable ? undefined : await this.#source.rebuildIndexes(this);
    this.#isUnscannable ||= rebuilt === undefined && this.#cuts === cuts;
    // Meanwhile the segment may have been closed, truncated or appended to, or its indexes loaded synchronously.
    const isNeeded = !this.#hasIndexesFor(undefined) || this.#indexesAreWrong;
    this.#indexesAreWrong = false;
    if (this.#closed || this.#cuts !== cuts || !isNeeded || rebuilt === undefined) return;
    if (this.length > length) rebuilt.continueWith(this.#indexes!, end);
    this.#keepIndexes(rebuilt);
    this.#noteRebuilt();
  }

  /** Builds indexes from the batch headers, up to the first invalid one. */
  #walkedIndexes(): SegmentIndexes {
    const indexes = this.#source.emptyIndexes(this);
    let expected = this.base;
    for (let position = 0; position < this.length; ) {
      if (this.faultAt(position, expected) !== undefined) break;
      const last = this.lastOffsetAt(position);
      const at = this.#seek(position);
      if (last >= this.end || !hasMaxTimestampAt(this.#window, at)) break;
      indexes.add(position, last, this.maxTimestampAt(position));
      position += this.batchSizeAt(position);
      expected = last + 1;
    }
    if (this.#indexes !== undefined && expected < this.end) indexes.continueWith(this.#indexes, expected);
    this.#noteRebuilt();
    return indexes;
  }

  #noteRebuilt(): void {
    this.sealed = false;
    if (this.length > 0) this.#source.onRebuilt(this);
  }

  /** The corrupted range that holds `offset`, if its offsets are known. */
  #damageOf(offset: number): DamagedRange | undefined {
    const isIn = ({ startOffset = Number.POSITIVE_INFINITY, endOffset = this.end }: DamagedRange): boolean =>
      startOffset <= offset && offset < endOffset;
    return this.#damaged.find(isIn);
  }

  #damageAt(position: number): DamagedRange | undefined {
    if (this.#damaged.length === 0) return undefined;
    return this.#damaged.find((range) => position >= range.from && position < range.to);
  }

  #checkDamage(position: number): void {
    const range = this.#damageAt(position);
    if (range !== undefined) throw this.corrupt(range.from, range.reason);
  }
}

/** The corrupted ranges that remain after a truncation to `length` bytes and offset `end`. */
export function cutDamage(damaged: readonly DamagedRange[], length: number, end: number): DamagedRange[] {
  return damaged
    .filter(({ from }) => from < length)
    .map((range) => ({ ...range, endOffset: Math.min(range.endOffset ?? end, end) }));
}

/** Whether the header at `position` describes a whole batch that matches an index entry for `offset`. */
function startsBatch(bytes: Buffer, position: number, length: number, offset: number): boolean {
  if (position + BATCH_HEADER_BYTES > length || magicAt(bytes, position) !== MAGIC) return false;
  const size = batchSizeAt(bytes, position);
  if (size < BATCH_HEADER_BYTES || position + size > length) return false;
  return entryMatches(offset, bytes, position);
}

/**
 * Checks that a file's pages were readable. Call it after looking at the file's bytes, before relying on them.
 * @throws VarveError DISK_FAILED when a page of the file was lost: what was read may be zeros in its place
 */
export function checkReadable(file: SegmentFile): void {
  if (file.poisoned) throw unreadable(file.path);
}

function unreadable(path: string): VarveError {
  return new VarveError(
    'DISK_FAILED',
    `${path}: a page of the file could not be read (the device failed, or the file was truncated); check the disk, then reopen the store`,
  );
}
