/**
 * The two sparse indexes of a segment: the offset index (entries at least `intervalBytes` apart) and the time index. They are rebuilt
 * from the batches when a file is missing or does not match the segment.
 *
 * The files hold the *saved* entries: checkpoints append to those of an active segment, and sealing replaces them. Memory holds all
 * unsaved entries, and of the saved ones all (`isWhole`), a thinned selection, or only the tail of that. A checkpoint row has an
 * `IndexMark`, from which appends and reads of the tail continue without the files.
 *
 * Invariant: for each offset entry in memory, the time index has the largest timestamp up to that batch. Truncation relies on it.
 *
 * A checkpoint appends to the index files of an active segment once the new entries span 1 MiB of it. Its row keeps the tail of
 * the indexes, thinned to one entry per 64 KiB, which is all that recovery, appends and reads of the tail need. After a crash,
 * entries that were only in the row stay thinned. A last segment no larger than `indexIntervalBytes` is closed without index
 * files, to save fsyncs.
 */
import { crc32c } from '../disk/addon.js';
import type { Disk } from '../disk/disk.js';
import { isDirectoryInstead } from '../disk/disk-errors.js';
import { invariant } from '../errors/errors.js';
import { MAX_RELATIVE_OFFSET, OffsetIndex, type OffsetIndexLimits } from '../index/offset-index.js';
import { TimeIndex } from '../index/time-index.js';

/** A thinned index keeps one entry, the first, per this many segment bytes. */
const THIN_BYTES = 64 * 1024;
/**
 * A checkpoint writes index entries to the files once they span this many segment bytes. Until then the checkpoint row holds them,
 * thinned, which costs no fsync.
 */
const SAVE_BYTES = 1024 * 1024;
const TAIL_ENTRIES = 16;
/** A segment up to this length gets no index state in the checkpoint: indexing it takes one small read. */
export const UNMARKED_BYTES = 4096;

/** The valid prefix of an index file. `last` is the position or timestamp of its last entry. */
type SavedPart = readonly [bytes: number, crc: number, last: number];
type Saved = readonly [offsets: SavedPart, times: SavedPart];

function lastEntries(saved: Saved): { position: number; timestamp: number } {
  const [position, timestamp] = saved.map(([_bytes, _crc, last]) => last) as [number, number];
  return { position, timestamp };
}

const NOTHING_SAVED: Saved = [
  [0, 0, 0],
  [0, 0, -1],
];

export interface IndexMark {
  readonly saved: Saved;
  /** The last entries of the offset and time indexes, thinned out, in file format as base64. The last time entry has the max timestamp. */
  readonly offsets: string;
  readonly times: string;
}

export function isIndexMark(value: unknown): value is IndexMark {
  const { saved, offsets, times } = (value ?? {}) as Partial<IndexMark>;
  const isPart = (part: unknown): boolean =>
    Array.isArray(part) && part.length === 3 && part.every(Number.isSafeInteger) && part[0] >= 0;
  const hasParts = Array.isArray(saved) && saved.length === 2 && saved.every(isPart);
  return hasParts && typeof offsets === 'string' && typeof times === 'string';
}

/** Entries to append to the index files. `from` and `to` describe the files before and after the write. */
export interface IndexSave {
  readonly from: Saved;
  readonly to: Saved;
  readonly offsets: Buffer;
  readonly times: Buffer;
  /** The value of the indexes' change counter that this save fully persists; −1 if it leaves some entries unsaved. */
  readonly version: number;
}

export interface SegmentExtent {
  readonly base: number;
  readonly end: number;
  readonly length: number;
  /** The segment's largest timestamp; Infinity if unknown. */
  readonly maxTimestamp: number;
}

export class SegmentIndexes {
  readonly #intervalBytes: number;
  /** The offset index, which is replaced when entries are loaded or dropped. */
  offsets: OffsetIndex;
  times: TimeIndex;
  /** The largest timestamp so far, and the last offset of the batch that has it; −1 if none. */
  #maxTimestamp = -1;
  #maxTimestampOffset = -1;
  #saved = NOTHING_SAVED;
  #isWhole = true;
  /** A counter that increases with every change of the indexes. */
  #version = 0;
  #savedVersion = 0;

  constructor(base: number, intervalBytes: number, offsets = new OffsetIndex(base), times = new TimeIndex(base)) {
    this.#intervalBytes = intervalBytes;
    this.offsets = offsets;
    this.times = times;
    this.#maxTimestamp = Math.max(-1, times.lastTimestamp);
  }

  /** Loads the indexes from the contents of their files; undefined when one is missing or does not fit the segment. */
  static fromFiles(
    offsetBytes: Buffer | undefined,
    timeBytes: Buffer | undefined,
    extent: SegmentExtent,
    intervalBytes: number,
  ): SegmentIndexes | undefined {
    if (offsetBytes === undefined || timeBytes === undefined) return undefined;
    const limits = { baseOffset: extent.base, endOffset: extent.end, sizeBytes: extent.length };
    const offsets = OffsetIndex.fromBytes(offsetBytes, limits);
    const times = TimeIndex.fromBytes(timeBytes, limits);
    if (offsets === undefined || times === undefined) return undefined;
    const indexes = new SegmentIndexes(extent.base, intervalBytes, offsets, times);
    indexes.#saved = indexes.#savedWith(NOTHING_SAVED, offsetBytes, timeBytes);
    // Compare the max timestamp, since nothing else reveals that a file has lost its last entries.
    const isWhole = extent.maxTimestamp === Number.POSITIVE_INFINITY || extent.maxTimestamp === indexes.maxTimestamp;
    return isWhole ? indexes : undefined;
  }

  /** Restores the indexes from a checkpoint's `IndexMark`; undefined if the mark is invalid. */
  static fromMark(mark: IndexMark, base: number, intervalBytes: number): SegmentIndexes | undefined {
    const offsets = OffsetIndex.fromBytes(Buffer.from(mark.offsets, 'base64'), unlimited(base));
    const times = TimeIndex.fromBytes(Buffer.from(mark.times, 'base64'), unlimited(base));
    if (offsets === undefined || times === undefined) return undefined;
    const indexes = new SegmentIndexes(base, intervalBytes, offsets, times);
    const { position, timestamp } = lastEntries(mark.saved);
    indexes.#saved = mark.saved;
    indexes.#isWhole = isEmpty(mark.saved);
    if (indexes.#isWhole || offsets.lastPosition > position || times.lastTimestamp > timestamp) indexes.#version++;
    return indexes;
  }

  /** Whether the indexes have unsaved changes. */
  get dirty(): boolean {
    return this.#version !== this.#savedVersion;
  }

  get isWhole(): boolean {
    return this.#isWhole;
  }

  /** The length, CRC and last entry of each index file. Each save creates a new object, so callers can detect a save. */
  get saved(): Saved {
    return this.#saved;
  }

  get memoryBytes(): number {
    return this.offsets.memoryBytes + this.times.memoryBytes;
  }

  /** Whether the entries in memory locate this offset with only a short walk over batch headers. */
  covers(offset: number): boolean {
    const { offsets } = this;
    if (this.#isWhole || offset <= offsets.baseOffset) return true;
    return offsets.count > 0 && (offset >= offsets.offsetAt(0) || offsets.positionAt(0) <= THIN_BYTES);
  }

  /** The largest timestamp so far; −1 if there is none. */
  get maxTimestamp(): number {
    return this.#maxTimestamp;
  }

  /** Indexes a batch that was stored at `position`. */
  add(position: number, lastOffset: number, maxTimestamp: number): void {
    this.addTimestamp(maxTimestamp, lastOffset);
    if (position - this.offsets.lastPosition >= this.#intervalBytes && this.#reaches(lastOffset)) {
      this.offsets.append(lastOffset, position);
      this.#addTime();
    }
    this.#version++;
  }

  addTimestamp(maxTimestamp: number, lastOffset: number): void {
    if (maxTimestamp <= this.#maxTimestamp) return;
    this.#maxTimestamp = maxTimestamp;
    this.#maxTimestampOffset = lastOffset;
  }

  /** Forces an index entry, for a batch that must be found without walking over the bytes before it. */
  addEntry(position: number, baseOffset: number): void {
    if (position > this.offsets.lastPosition && baseOffset > this.offsets.baseOffset && this.#reaches(baseOffset)) {
      this.offsets.append(baseOffset, position);
    }
  }

  /** Truncates the indexes at `endOffset`. The caller must add the timestamps again from the last entry's batch on. */
  truncateTo(endOffset: number): void {
    this.offsets.truncateTo(endOffset);
    this.times.truncateTo(endOffset);
    this.#maxTimestamp = Math.max(-1, this.times.lastTimestamp);
    this.#maxTimestampOffset = -1;
    this.#version++;
  }

  /**
   * Loads the saved entries below `endOffset` from the contents of the files.
   * @returns false, with nothing changed, when the files do not begin with what was saved
   */
  complete(offsetBytes: Buffer | undefined, timeBytes: Buffer | undefined, endOffset: number): boolean {
    const limits = unlimited(this.offsets.baseOffset);
    const [offsetPart, timePart] = [savedPart(offsetBytes, this.#saved[0]), savedPart(timeBytes, this.#saved[1])];
    const offsets = offsetPart && OffsetIndex.fromBytes(offsetPart, limits);
    const times = timePart && TimeIndex.fromBytes(timePart, limits);
    if (offsets === undefined || times === undefined) return false;
    offsets.truncateTo(endOffset);
    times.truncateTo(endOffset);
    this.#copyOffsets(offsets, offsets.lastPosition);
    this.#copyTimes(times, 0);
    this.offsets = offsets;
    this.times = times;
    this.#isWhole = true;
    // Mark the indexes as changed if a crash has left extra entries in the files that no checkpoint covers.
    if (offsetBytes!.length > offsetPart!.length || timeBytes!.length > timePart!.length) this.#version++;
    return true;
  }

  /** After a rebuild up to `endOffset`, copies the later entries from `older`. */
  continueWith(older: SegmentIndexes, endOffset: number): void {
    this.#addTime();
    older.#addTime();
    const before = older.offsets.positionAt(older.offsets.entryFor(endOffset - 1));
    older.#copyOffsets(this.offsets, Math.max(before, this.offsets.lastPosition));
    older.#copyTimes(this.times, older.times.entryFor(endOffset - 1) + 1);
    this.addTimestamp(this.times.lastTimestamp, -1);
    this.#version++;
  }

  /** Drops saved entries from memory. */
  shrink(to: 'thin' | 'tail'): void {
    const { position } = lastEntries(this.#saved);
    const count = this.offsets.countUpTo(position);
    if (count === 0) return;
    const { offsets, times } = this.#thinned(count, to === 'thin' ? 0 : position);
    this.#copyTimes(times, this.times.entryFor(this.offsets.offsetAt(count - 1)) + 1);
    this.#copyOffsets(offsets, position);
    this.offsets = offsets;
    this.times = times;
    this.#isWhole = false;
  }

  /** Returns the index state for a checkpoint row. @param save a pending save that will be durable before the row is */
  mark(save?: IndexSave): IndexMark {
    const saved = save?.to ?? this.#saved;
    const { offsets, times } = this.#thinned(this.offsets.count, saved[0][2]);
    this.#copyTimes(times, Math.max(0, this.times.count - 1));
    this.#addTime(times);
    return { saved, offsets: offsets.toBytes().toString('base64'), times: times.toBytes().toString('base64') };
  }

  /** Plans the entries to append to the index files of a never truncated segment; undefined if nothing is due. */
  planSave(extent: 'if due' | 'all'): IndexSave | undefined {
    const isDue = extent === 'all' ? this.dirty : this.offsets.lastPosition - this.#saved[0][2] >= SAVE_BYTES;
    return isDue ? this.#plan(this.#saved, extent === 'all') : undefined;
  }

  /** Replaces both index files durably. */
  save(disk: Disk, stem: string): Promise<void> {
    invariant(this.#isWhole, `${stem}: a part of the indexes is saved as the whole`);
    return this.write(disk, stem, this.#plan(NOTHING_SAVED, true));
  }

  /** Writes index entries durably. Calls must not overlap. */
  async write(disk: Disk, stem: string, save: IndexSave): Promise<void> {
    try {
      await this.#writeFiles(disk, stem, save);
    } catch (error) {
      // A directory in a file's place is left alone. The file then reads as missing, and the indexes are rebuilt when they are needed.
      if (!isDirectoryInstead(error)) throw error;
    }
    this.#saved = save.to;
    this.#savedVersion = save.version;
  }

  async #writeFiles(disk: Disk, stem: string, { from, offsets, times }: IndexSave): Promise<void> {
    const files = [
      { path: `${stem}.index`, bytes: offsets, position: from[0][0] },
      { path: `${stem}.timeindex`, bytes: times, position: from[1][0] },
    ];
    if (isEmpty(from)) {
      await disk.replaceFiles(files);
    } else {
      // Write the time index first, so that even after a crash it covers every entry of the offset index.
      for (const { path, bytes, position } of files.reverse()) {
        if (((await disk.fileSize(path)) ?? 0) > position) await disk.truncateFile(path, position);
        if (bytes.length > 0) await disk.writeFile(path, position, bytes, { unreferenced: true });
      }
    }
  }

  #plan(from: Saved, isAll: boolean): IndexSave {
    if (isAll) this.#addTime();
    const { position, timestamp } = lastEntries(from);
    const offsets = this.offsets.toBytes(this.offsets.countUpTo(position));
    const times = this.times.toBytes(this.times.entryBefore(timestamp + 1) + 1);
    return { from, to: this.#savedWith(from, offsets, times), offsets, times, version: isAll ? this.#version : -1 };
  }

  /** Describes the index files as they will be after `offsets` and `times` are appended to the state `from`. */
  #savedWith(from: Saved, offsets: Buffer, times: Buffer): Saved {
    const extend = ([length, crc, before]: SavedPart, bytes: Buffer, last: number): SavedPart =>
      bytes.length === 0 ? [length, crc, before] : [length + bytes.length, crc32c(bytes, 0, bytes.length, crc), last];
    return [extend(from[0], offsets, this.offsets.lastPosition), extend(from[1], times, this.times.lastTimestamp)];
  }

  /**
   * Returns a thinned selection of the first `count` entries, always including the last. It reaches back to `position`,
   * and has at least TAIL_ENTRIES entries if that many exist.
   */
  #thinned(count: number, position: number): { readonly offsets: OffsetIndex; readonly times: TimeIndex } {
    const all = this.offsets;
    const entries: number[] = [];
    for (let entry = count - 1; entry >= 0; ) {
      entries.push(entry);
      if (entry === 0 || (entries.length >= TAIL_ENTRIES && all.positionAt(entry) <= position)) break;
      const before = all.positionAt(entry - 1);
      entry = all.countUpTo(before - (before % THIN_BYTES) - 1);
    }
    const offsets = new OffsetIndex(all.baseOffset);
    const times = new TimeIndex(all.baseOffset);
    for (const entry of entries.reverse()) {
      offsets.append(all.offsetAt(entry), all.positionAt(entry));
      const time = this.times.entryFor(all.offsetAt(entry));
      if (time >= 0) times.append(this.times.timestampAt(time), this.times.offsetAt(time));
    }
    return { offsets, times };
  }

  #copyOffsets(to: OffsetIndex, afterPosition: number): void {
    const { offsets } = this;
    for (let i = offsets.countUpTo(afterPosition); i < offsets.count; i++) {
      to.append(offsets.offsetAt(i), offsets.positionAt(i));
    }
  }

  /** Copies time entries from number `first` on into `to`, which ignores those that are not newer than its last. */
  #copyTimes(to: TimeIndex, first: number): void {
    const { times } = this;
    for (let i = first; i < times.count; i++) to.append(times.timestampAt(i), times.offsetAt(i));
  }

  #addTime(times = this.times): void {
    // Cap the offset so that it fits in an index entry. An offset that is too low only makes a search begin earlier.
    const offset = Math.min(this.#maxTimestampOffset, this.offsets.baseOffset + MAX_RELATIVE_OFFSET);
    if (offset >= 0) times.append(this.#maxTimestamp, offset);
  }

  /**
   * Whether the offset is close enough to the segment's base for an index entry; later batches are found by walking.
   * Only batches that claim billions of records get that far, and the segment is rolled after one such append.
   */
  #reaches(offset: number): boolean {
    return offset - this.offsets.baseOffset < MAX_RELATIVE_OFFSET;
  }
}

function isEmpty([offsets, times]: Saved): boolean {
  return offsets[0] === 0 && times[0] === 0;
}

function savedPart(file: Buffer | undefined, [bytes, crc]: SavedPart): Buffer | undefined {
  if (file === undefined || file.length < bytes) return undefined;
  return crc32c(file, 0, bytes) === crc ? file.subarray(0, bytes) : undefined;
}

/** Limits that accept any entry. Used for checksummed entries, which may reach beyond a truncation. */
function unlimited(baseOffset: number): OffsetIndexLimits {
  return { baseOffset, endOffset: Number.POSITIVE_INFINITY, sizeBytes: Number.POSITIVE_INFINITY };
}
