/**
 * The segment files of one log: opening, rolling, cutting, swapping, deleting. What a checkpoint does with them is in
 * segment-writeback.ts.
 *
 * A file name is reserved from its creation until neither the last checkpoint nor the one before it needs the journal records
 * that refer to it. A truncation can start a segment at a base whose plain name is still reserved; it then carries the generation
 * as a tag.
 *
 * What can go wrong: no space for a new segment is DISK_FULL, and nothing changed.
 */
import { crashPoint } from '../../diagnostics/crash-points.js';
import type { Environment } from '../../system/environment.js';
import type { DirectoryEntry, Disk, SegmentFile } from '../../disk/disk.js';
import { isOutOfSpace, shortageOf } from '../../disk/disk-errors.js';
import type { DiskBudget } from '../../disk/disk-budget.js';
import { invariant, VarveError } from '../../errors/errors.js';
import type { Truncation } from '../../journal/journal-records.js';
import type { LogState, SegmentState } from '../../journal/log-state.js';
import {
  isRewritten,
  logFileName,
  parseLogFileName,
  type SegmentName,
  sameSegment,
  segmentPaths,
} from '../../segment/file-names.js';
import type { MappedSegments } from '../../segment/mapped-segments.js';
import { SealBuilder, type SealIdentity } from '../../segment/seal.js';
import { type DamagedRange, Segment, type SegmentParts, type SegmentSource } from '../../segment/segment.js';
import { SegmentIndexes } from '../../segment/segment-indexes.js';
import { SegmentList } from '../../segment/segment-list.js';
import type { Downtime } from '../log.js';
import type { LogOptions } from '../options.js';
import { Preallocation } from './preallocation.js';
import { hasExpired, isDueToRoll, rollAfterMs } from './retention.js';
import { SegmentDates } from './segment-dates.js';
import type { StoreClock } from './store-clock.js';
import { SegmentFiles } from './segment-files.js';
import { SegmentWriteback } from './segment-writeback.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';

/** Index entries keep offsets and positions relative to the segment in 32 bits. */
export const MAX_SEGMENT_OFFSETS = 0xffff_0000;

/** A segment written by compaction or repair. */
export interface CompactedSegment {
  readonly name: SegmentName;
  readonly length: number;
  /** The segment's largest timestamp; −1 if there is none. */
  readonly maxTimestamp: number;
}

export interface LogSegmentsParts {
  readonly disk: Disk;
  readonly directory: string;
  readonly options: LogOptions;
  /** The most bytes of batches that one append may store. */
  readonly maxRunBytes: number;
  readonly mapped: MappedSegments;
  readonly budget: DiskBudget;
  readonly environment: Environment;
  readonly clock: StoreClock;
}

export class LogSegments {
  readonly list: SegmentList;
  readonly directory: string;
  readonly writeback: SegmentWriteback;
  readonly dates: SegmentDates;
  downtime: Downtime = { ms: 0, end: 0 };
  /** @see Log.limitSegments */
  limitBytes: (() => number) | undefined;
  readonly #clock: StoreClock;
  readonly #log: Omit<SealIdentity, 'base'>;
  readonly #disk: Disk;
  #options: LogOptions;
  readonly #mapped: MappedSegments;
  readonly #preallocation = new Preallocation();
  readonly #files: SegmentFiles;
  readonly #reserveBytes: number;
  readonly #names: Set<string>;
  readonly #environment: Environment;
  /** Caches the result of `rollAfterMs` for one segment. */
  #rollAfter = { base: -1, ms: 0 };

  private constructor(parts: LogSegmentsParts, { topicId, partition, segments }: LogState, names: Set<string>) {
    const { disk, directory, options, maxRunBytes, mapped, budget, environment } = parts;
    this.#environment = environment;
    this.#disk = disk;
    this.directory = directory;
    this.#options = options;
    this.#mapped = mapped;
    this.#reserveBytes = options.segmentBytes + Math.max(maxRunBytes, MAX_STORED_BATCH_BYTES);
    this.#log = { topicId, partition };
    this.#names = names;
    this.list = new SegmentList([]);
    this.#clock = parts.clock;
    this.dates = new SegmentDates(parts.clock, this.list, () => this.writeback.noteDated());
    this.writeback = new SegmentWriteback(
      {
        disk,
        directory,
        identityOf: (segment) => this.identityOf(segment),
        list: this.list,
        mapped,
        environment,
        onNameFree: (file) => names.delete(file),
      },
      segments,
    );
    this.#files = new SegmentFiles(disk, options, this.#reserveBytes, mapped, budget, () =>
      this.writeback.noteRebuilt(),
    );
  }

  /**
   * Opens the segments listed in `state`. A sealed segment's file and indexes are loaded, or its indexes rebuilt, on first use.
   */
  static async open(
    parts: LogSegmentsParts,
    state: LogState,
    listing: readonly DirectoryEntry[],
  ): Promise<LogSegments> {
    const { disk, directory } = parts;
    const names: string[] = [];
    const unfinished: string[] = [];
    const last = state.segments.at(-1);
    const tags = new Map(state.segments.map(({ base, tag }) => [base, tag]));
    for (const { name: file, isFile } of listing) {
      const name = parseLogFileName(file);
      if (name === undefined) continue;
      if (!isFile && last !== undefined && last.damaged === undefined && sameSegment(last, name)) {
        throw notAFile(`${directory}/${file}`);
      }
      const isKnown = tags.get(name.base) === name.tag;
      const isUnfinished = !isKnown && (isRewritten(name) || (await disk.fileSize(`${directory}/${file}`)) === 0);
      (isUnfinished ? unfinished : names).push(file);
    }
    // Remove unreferenced files left by an interrupted compaction, repair or opening.
    if (unfinished.length > 0)
      await disk.removeFiles(unfinished.flatMap((file) => segmentPaths(`${directory}/${file}`)));
    const segments = new LogSegments(parts, state, new Set(names));
    let place = 0;
    for (const [i, row] of state.segments.entries()) {
      const end = state.segments[i + 1]?.base ?? state.end;
      const isLast = i === state.segments.length - 1;
      const damaged = row.damaged ?? (isLast ? await segments.#missingBytes(row, end) : undefined);
      // A corrupted segment is never appended to, so the log continues in a new one.
      const isActive = isLast && damaged === undefined;
      segments.list.add(
        await segments.#openRow(damaged === undefined ? row : { ...row, damaged }, place, end, isActive),
      );
      segments.dates.restore(segments.list.all.at(-1)!, row);
      // Reserve the file name even if the file is missing, since removing the segment later will refer to it.
      segments.#names.add(logFileName(row));
      place += row.length;
    }
    if (segments.list.all.at(-1)?.isActive !== true) segments.#create(state.end, state.generation, place);
    segments.downtime = { ms: segments.dates.idleMs(), end: state.end };
    return segments;
  }

  reconfigure(options: LogOptions): void {
    this.#options = options;
    this.#rollAfter = { base: -1, ms: 0 };
  }

  /** How often indexes had to be rebuilt since the log was opened. */
  get rebuiltIndexes(): number {
    return this.#files.rebuiltIndexes;
  }

  set onFault(listener: SegmentSource['onFault']) {
    this.#files.onFault = listener;
  }

  /**
   * Returns the segment for the next `length` bytes, which end at offset `endOffset`, rolling if necessary.
   * @param mayOverflow whether the active segment may outgrow `segmentBytes` if a new one cannot be created
   */
  roomFor(length: number, endOffset: number, generation: number, mayOverflow = false): Segment {
    let active = this.list.active;
    const maxBytes = this.#options.segmentBytes;
    const segmentBytes = this.limitBytes === undefined ? maxBytes : Math.min(maxBytes, this.limitBytes());
    const isFull =
      active.length > 0 && (active.length + length > segmentBytes || endOffset - active.base > MAX_SEGMENT_OFFSETS);
    const reading = this.#clock.read();
    try {
      if (isFull || this.#isDueToRoll(active, reading.now)) active = this.#roll(generation);
    } catch (error) {
      const mostBytes = maxBytes + (mayOverflow ? MAX_STORED_BATCH_BYTES : 0);
      const fits = active.length + length <= mostBytes && endOffset - active.base <= MAX_SEGMENT_OFFSETS;
      if (!fits || !(shortageOf(error) === 'descriptors' || (mayOverflow && isOutOfSpace(error)))) throw error;
    }
    this.dates.noteAppend(active, reading);
    this.#preallocation.beforeAppend(active, length, segmentBytes, this.#files.mapped.count);
    return active;
  }

  /** Whether the active segment is past retention. It must be rolled before it can be deleted. */
  get hasExpired(): boolean {
    const { agesAt } = this.dates.read();
    return hasExpired(this.list.active, this.#options, agesAt, this.#environment.testClock?.advancedMs);
  }

  /** Rolls the active segment if it is old or expired, even without an append. @throws VarveError DISK_FULL */
  rollIfDue(generation: number): void {
    if (this.hasExpired || this.#isDueToRoll(this.list.active, this.#environment.now())) this.#roll(generation);
  }

  /** @see Log.rollIfOlder @throws VarveError DISK_FULL */
  rollIfOlder(retentionMs: number, minAgeMs: number, generation: number): void {
    const { active } = this.list;
    const { now, testClock } = this.#environment;
    if (!isDueToRoll(active, minAgeMs, now())) return;
    if (hasExpired(active, { ...this.#options, retentionMs }, now(), testClock?.advancedMs)) this.#roll(generation);
  }

  #isDueToRoll(active: Segment, now: number): boolean {
    if (this.#rollAfter.base !== active.base) {
      this.#rollAfter = { base: active.base, ms: rollAfterMs(this.#options, this.directory, active.base) };
    }
    return isDueToRoll(active, this.#rollAfter.ms, now);
  }

  #roll(generation: number): Segment {
    const { end, place, length } = this.list.active;
    const next = this.#create(end, generation, place + length);
    crashPoint('roll');
    return next;
  }

  /** The log end after a truncation at `offset`, which removes whole batches. */
  cutOf(offset: number): number {
    return this.list.all[this.list.indexOf(offset)]!.cutAt(offset).end;
  }

  /** Truncates the log at `cut`, a batch boundary below its end, and starts a new segment there. */
  truncate(cut: number, generation: number): Truncation {
    const holder = this.list.all[this.list.indexOf(cut)]!;
    const { length: endLength } = holder.cutAt(cut);
    // The new segment is created first, so that nothing has changed if there is no space.
    const fresh = this.#newSegment(cut, generation, holder.place + endLength);
    const removed = this.list.removeFrom(cut);
    for (const segment of removed) this.writeback.setAside(segment, generation);
    if (holder.base < cut) holder.cut(endLength, cut);
    this.list.add(fresh);
    return {
      to: cut,
      endSegment: holder.base < cut ? { base: holder.base, tag: holder.tag } : undefined,
      endLength,
      newTag: fresh.tag,
      removed: removed.map(({ base, tag }) => ({ base, tag })),
    };
  }

  /** Empties the log: replaces all segments with a new one at `base`. Their files are deleted later. */
  reset(base: number, generation: number): { readonly segment: SegmentName; readonly removed: SegmentName[] } {
    const { place, length } = this.list.active;
    const fresh = this.#newSegment(base, generation, place + length);
    const removed = this.list.removeFrom(0);
    for (const segment of removed) this.writeback.setAside(segment, generation);
    this.list.add(fresh);
    return {
      segment: { base: fresh.base, tag: fresh.tag },
      removed: removed.map(({ base: old, tag }) => ({ base: old, tag })),
    };
  }

  /** Rolls the active segment unless it is empty. */
  roll(generation: number): void {
    if (this.list.active.length > 0) this.#roll(generation);
  }

  /** Frees the preallocated space of the segments that were rolled since the last checkpoint. @returns whether there were any */
  releaseTails(): boolean {
    const { all } = this.list;
    let at = all.length - 2;
    while (at >= 0 && all[at]!.releaseTailSync()) at--;
    return at < all.length - 2;
  }

  /** Reserves the first unused file name for a compacted or repaired copy of the segment. */
  takeName(segment: SegmentName, next: (name: SegmentName) => SegmentName): SegmentName {
    let name = next(segment);
    while (this.#names.has(logFileName(name))) name = next(name);
    // Reserve the name now, since a repair and a compaction may rewrite the same segment.
    this.#names.add(logFileName(name));
    return name;
  }

  /** Releases the name of an abandoned rewrite whose files are gone. */
  returnName(name: SegmentName): void {
    this.#names.delete(logFileName(name));
  }

  /**
   * Replaces segments with a durable, compacted or repaired one, and sets the old ones aside.
   * @returns how far the byte positions of later segments shift in the log as a whole
   */
  swap(replaced: readonly Segment[], { name, length, maxTimestamp }: CompactedSegment, generation: number): number {
    const segment = this.#segment({
      name,
      place: replaced[0]!.place,
      length,
      end: replaced.at(-1)!.end,
      damaged: [],
      maxTimestamp,
      isActive: false,
      // The segment's indexes and seal were written with it.
      sealed: true,
    });
    this.dates.inherit(segment, replaced);
    this.#names.add(logFileName(name));
    const shift = this.list.replace(replaced, segment);
    for (const each of replaced) this.writeback.setAside(each, generation);
    return shift;
  }

  /** Deletes the segments that lie wholly below `offset`. Views of them stay valid. */
  async removeBelow(offset: number): Promise<void> {
    const removed = this.list.removeBelow(offset);
    if (removed.length === 0) return;
    for (const segment of removed) segment.close();
    crashPoint('retention');
    await this.#disk.removeFiles(removed.flatMap((segment) => segmentPaths(segment.path)));
    for (const segment of removed) {
      this.#mapped.forget(segment.path);
      this.#names.delete(logFileName(segment));
    }
  }

  identityOf({ base }: Pick<SegmentName, 'base'>): SealIdentity {
    return { ...this.#log, base };
  }

  /** Marks ranges as corrupted: reads of them fail, and the next checkpoint records them. */
  addDamage(segment: Segment, ranges: readonly DamagedRange[]): void {
    segment.addDamage(ranges);
    this.writeback.noteDamage();
  }

  replaceDamage(segment: Segment, ranges: readonly DamagedRange[]): void {
    segment.replaceDamage(ranges);
    this.writeback.noteDamage();
  }

  close(): void {
    for (const segment of this.list.all) segment.close();
    this.writeback.close();
  }

  #create(base: number, generation: number, place: number): Segment {
    const segment = this.#newSegment(base, generation, place);
    const beforeLast = this.list.all.at(-2);
    const last = this.list.all.at(-1);
    if (last !== undefined) last.isActive = false;
    // Stop assuming that the segment before the previous one is still in the page cache.
    if (beforeLast !== undefined) beforeLast.residentFrom = beforeLast.length;
    this.list.add(segment);
    return segment;
  }

  #newSegment(base: number, generation: number, place: number): Segment {
    const plain = { base, tag: 0 };
    const name = this.#names.has(logFileName(plain)) ? { base, tag: generation } : plain;
    const file = logFileName(name);
    invariant(!this.#names.has(file), `${this.directory}: ${file} is to be created twice`);
    const created = this.#createFile(name);
    const indexes = new SegmentIndexes(base, this.#options.indexIntervalBytes);
    const segment = this.#segment({
      name,
      place,
      length: 0,
      end: base,
      damaged: [],
      maxTimestamp: -1,
      isActive: true,
      sealed: false,
      file: created,
      indexes,
    });
    segment.sealBuilder = new SealBuilder(this.identityOf(segment));
    this.dates.noteAppend(segment, this.#clock.read());
    return segment;
  }

  #createFile(name: SegmentName): SegmentFile {
    const path = this.path(name);
    const created = this.#disk.createSegment(path, { reserveBytes: this.#reserveBytes });
    this.#mapped.noteMapped(path);
    this.#names.add(logFileName(name));
    this.writeback.noteCreated();
    return created;
  }

  async #openRow(row: SegmentState, place: number, end: number, isActive: boolean): Promise<Segment> {
    const { base, tag, length } = row;
    const path = this.path(row);
    let indexes: SegmentIndexes | undefined;
    let file: SegmentFile | undefined;
    if (isActive && length === 0) {
      indexes = new SegmentIndexes(base, this.#options.indexIntervalBytes);
      // A crash may have lost an empty segment's directory entry.
      if (!this.#names.has(logFileName(row))) file = this.#createFile(row);
    } else if (row.index !== undefined && row.damaged === undefined) {
      indexes = SegmentIndexes.fromMark(row.index, base, this.#options.indexIntervalBytes);
    } else if (isActive && this.#isShort(row)) {
      indexes = await this.#files.rebuildIndexes({ base, length, end, path });
    }
    const segment = this.#segment({
      name: { base, tag },
      place,
      length,
      end,
      damaged: row.damaged ?? [],
      maxTimestamp: row.maxTimestamp ?? Number.POSITIVE_INFINITY,
      isActive,
      sealed: !isActive && row.sealed === true,
      indexes,
      file,
    });
    const { sealMarks = [] } = row;
    // Resume the segment's checksum from the checkpoint. For an active segment, the saved checksum must cover all its bytes so far.
    if (isActive ? (sealMarks.at(-1)?.[0] ?? 0) === length : sealMarks.length > 0) {
      segment.sealBuilder = new SealBuilder(this.identityOf(segment), sealMarks);
    }
    if (!isActive && row.maxTimestamp === undefined) await segment.findMaxTimestamp();
    if (!isActive || length === 0) return segment;
    if (indexes === undefined) await segment.prepareLookup();
    // Also use the checkpoint's max timestamp, since the indexes may omit corrupted batches.
    segment.maxTimestamp = Math.max(row.maxTimestamp ?? -1, (indexes ?? segment.indexes).maxTimestamp);
    return segment;
  }

  /** Whether the segment is too short to have an offset index entry. */
  #isShort({ length }: { readonly length: number }): boolean {
    return length <= this.#options.indexIntervalBytes;
  }

  /** Returns a corrupted range if the file is missing or shorter than its durable length. */
  async #missingBytes(row: SegmentState, endOffset: number): Promise<DamagedRange[] | undefined> {
    const { length } = row;
    const size = length === 0 ? 0 : ((await this.#disk.fileSize(this.path(row))) ?? 0);
    if (size >= length) return undefined;
    this.writeback.noteDamage();
    return [{ from: size, to: length, reason: `the file has ${size} of its ${length} bytes`, endOffset }];
  }

  #segment(parts: Omit<SegmentParts, 'path' | 'source'>): Segment {
    return new Segment({ path: this.path(parts.name), source: this.#files, ...parts });
  }

  path(name: SegmentName): string {
    return `${this.directory}/${logFileName(name)}`;
  }
}

/** The error for a segment that is not a regular file. A symlink is readable, but an append would fail the store. */
function notAFile(path: string): VarveError {
  return new VarveError(
    'CORRUPT_LOG',
    `${path} is a link or a directory, not a regular file: put the segment file there, or restore this replica from a peer or a backup`,
  );
}
