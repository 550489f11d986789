/**
 * The file work that a checkpoint must do for one log's segments:
 *
 *   1. `take` collects the work for the current state. Later changes go to the next checkpoint.
 *   2. `run` syncs dirty segments, seals rolled ones, appends the active one's index entries if due, renames the files that
 *      truncation or compaction removed, and syncs the directory.
 *   3. The checkpoint is written. If that fails, `giveBack` requeues the work.
 *   4. `finish` deletes the renamed files, which only the superseded checkpoint needed.
 */
import { isUndated } from './segment-dates.js';
import type { Disk } from '../../disk/disk.js';
import type { Environment } from '../../system/environment.js';
import { inParallel } from '../../concurrency/in-parallel.js';
import type { SegmentState } from '../../journal/log-state.js';
import { derivedPaths, logFileName, sameSegment, setAsideName } from '../../segment/file-names.js';
import type { MappedSegments } from '../../segment/mapped-segments.js';
import type { SealIdentity } from '../../segment/seal.js';
import type { Segment } from '../../segment/segment.js';
import { type IndexSave, type SegmentIndexes, UNMARKED_BYTES } from '../../segment/segment-indexes.js';
import type { SegmentList } from '../../segment/segment-list.js';
import { sealSegment } from './segment-sealing.js';

/** Sealing takes many turns of the event loop. One at a time, it would fall behind a busy writer of small segments. */
const PARALLEL_SEALS = 4;

export interface SegmentWork {
  /** Segments still to be synced. */
  readonly dirty: Set<Segment>;
  /** Segments to seal, with their lengths. One that is truncated meanwhile is left to the next checkpoint. */
  readonly sealed: readonly { readonly segment: Segment; readonly length: number }[];
  readonly index: IndexWork | undefined;
  readonly aside: readonly SetAside[];
  readonly directoryChanged: boolean;
}

interface IndexWork {
  readonly segment: Segment;
  readonly indexes: SegmentIndexes;
  readonly save: IndexSave;
}

interface SetAside {
  readonly segment: Segment;
  readonly path: string;
  renamed: boolean;
}

export interface SegmentWritebackParts {
  readonly disk: Disk;
  readonly directory: string;
  readonly identityOf: (segment: Segment) => SealIdentity;
  readonly list: SegmentList;
  readonly mapped: MappedSegments;
  readonly environment: Environment;
  /** Called once no usable checkpoint refers to a deleted file, so that its name can be reused. */
  readonly onNameFree: (file: string) => void;
}

export class SegmentWriteback {
  readonly #parts: SegmentWritebackParts;
  #aside: SetAside[] = [];
  /** Files deleted by the last checkpoint. If that checkpoint is corrupted, recovery from the previous one replays records that name them. */
  #gone: readonly string[] = [];
  #directoryChanged = false;
  #hasNews = false;
  #newsCount = 0;
  /** Segments that a running checkpoint is sealing. */
  readonly #sealing = new Set<Segment>();
  #indexing: IndexWork | undefined;
  /** The last `version` at which no segment was waiting to be sealed. */
  #allSealedAt = -1;
  /** The last result of `rows`. Checkpoints recognize unchanged rows by their identity. */
  #rows: readonly SegmentState[];

  constructor(parts: SegmentWritebackParts, rows: readonly SegmentState[]) {
    this.#parts = parts;
    this.#rows = rows;
  }

  noteCreated(): void {
    this.#directoryChanged = true;
  }

  /** Records an index rebuild, which changes the checkpoint row but needs no file work. */
  noteRebuilt(): void {
    this.#newsCount++;
  }

  /** Makes the next checkpoint record the corruption. */
  noteDamage(): void {
    this.#hasNews = true;
    this.#newsCount++;
  }

  /** Makes the next checkpoint record a segment's new date. */
  noteDated(): void {
    this.#hasNews = true;
    this.#newsCount++;
  }

  /** Schedules a removed segment for deletion. Its file stays until no checkpoint needs it. */
  setAside(segment: Segment, generation: number): void {
    segment.isActive = false;
    const path = `${this.#parts.directory}/${setAsideName(logFileName(segment), generation)}`;
    this.#aside.push({ segment, path, renamed: false });
  }

  get hasSetAside(): boolean {
    return this.#aside.length > 0;
  }

  /** Whether the previous checkpoint may still need the names of deleted files. */
  get holdsNames(): boolean {
    return this.#gone.length > 0;
  }

  /** A counter that increases with every change to `rows` other than an append. */
  get version(): number {
    return this.#parts.list.version + this.#newsCount;
  }

  /** Whether the segments need a checkpoint even without new journal records. */
  get hasNews(): boolean {
    if (this.#hasNews) return true;
    if (this.#allSealedAt === this.version) return false;
    if (this.#parts.list.all.some(isUnsealed)) return true;
    this.#allSealedAt = this.version;
    return false;
  }

  /** @param indexExtent whether the active segment's new index entries are saved only when due, or always */
  take(indexExtent: 'if due' | 'all'): SegmentWork {
    const { list } = this.#parts;
    const dirty = list.all.filter((segment) => segment.dirty);
    for (const segment of dirty) {
      segment.dirty = false;
      segment.pins++;
    }
    const unsealed = list.all.filter(isUnsealed);
    const sealed = unsealed.map((segment) => ({ segment, length: segment.length }));
    for (const segment of unsealed) this.#sealing.add(segment);
    const directoryChanged = this.#directoryChanged;
    this.#directoryChanged = false;
    this.#hasNews = false;
    const indexes = list.active.loadedIndexes;
    const save = indexes?.planSave(indexExtent);
    this.#indexing = indexes && save && { segment: list.active, indexes, save };
    return { dirty: new Set(dirty), sealed, index: this.#indexing, aside: [...this.#aside], directoryChanged };
  }

  /**
   * The segments' checkpoint rows; call this after `take`. Segments being sealed count as sealed, since the checkpoint is written after
   * that work.
   */
  rows(): readonly SegmentState[] {
    const before = this.#rows;
    let at = 0;
    this.#rows = this.#parts.list.all.map((segment) => {
      while (at < before.length && before[at]!.base < segment.base) at++;
      const row = before[at];
      return row !== undefined && isSealedAs(segment, row) ? row : this.#rowOf(segment);
    });
    return this.#rows;
  }

  #rowOf(segment: Segment): SegmentState {
    const { base, tag, length, damaged, maxTimestamp, firstAppend, lastAppend, dating, sealBuilder } = segment;
    const isSealed = segment.sealed || this.#sealing.has(segment);
    const indexes = !isSealed && length > UNMARKED_BYTES && damaged.length === 0 ? segment.loadedIndexes : undefined;
    const index = indexes?.mark(this.#indexing?.indexes === indexes ? this.#indexing.save : undefined);
    return {
      base,
      tag,
      length,
      ...(maxTimestamp < Number.POSITIVE_INFINITY && { maxTimestamp }),
      ...(damaged.length > 0 && { damaged }),
      ...(isSealed && { sealed: true as const }),
      ...(!isSealed && length > 0 && sealBuilder !== undefined && { sealMarks: sealBuilder.marks(length) }),
      ...(index !== undefined && { index }),
      firstAppend,
      ...(!isUndated(segment) && { lastAppend }),
      ...(dating !== undefined && { dating }),
    };
  }

  /** @param isUrgent see SegmentFile.sync */
  async run(work: SegmentWork, isUrgent: boolean): Promise<void> {
    const { disk, directory, mapped, identityOf, environment } = this.#parts;
    for (const segment of work.dirty) {
      if (!segment.isClosed) await segment.file.sync(isUrgent);
      // Let the segment be unmapped now, even if the remaining work fails: sealing other segments may need the address space.
      segment.pins--;
      work.dirty.delete(segment);
    }
    await inParallel(work.sealed, PARALLEL_SEALS, async ({ segment, length }) => {
      if (segment.isClosed || segment.length !== length) return;
      // Free the preallocated tail first: on a full disk the indexes need the space.
      await segment.releaseTail();
      await sealSegment(disk, segment, identityOf(segment), environment);
      segment.noteIndexesSaved();
    });
    if (work.index !== undefined && !work.index.segment.isClosed) {
      const { segment, indexes, save } = work.index;
      await indexes.write(disk, segment.stem, save);
      segment.noteIndexesSaved();
    }
    this.#indexing = undefined;
    for (const entry of work.aside) {
      if (entry.renamed) continue;
      entry.segment.close();
      // A repair or truncation may have removed a segment whose file was missing.
      if ((await disk.fileSize(entry.segment.path)) !== undefined) await disk.rename(entry.segment.path, entry.path);
      mapped.forget(entry.segment.path);
      entry.renamed = true;
    }
    if (work.directoryChanged) await disk.syncDirectory(directory);
    for (const { segment, length } of work.sealed) {
      this.#sealing.delete(segment);
      segment.sealed = segment.length === length;
    }
  }

  giveBack(work: SegmentWork): void {
    for (const segment of work.dirty) {
      segment.dirty = true;
      segment.pins = 0;
    }
    for (const { segment } of work.sealed) {
      this.#sealing.delete(segment);
      segment.sealed = false;
    }
    this.#indexing = undefined;
    this.#directoryChanged ||= work.directoryChanged;
    this.#hasNews = true;
    this.#newsCount++;
  }

  /** Closes the set-aside segments, so that deleting the log frees their space. */
  close(): void {
    for (const { segment } of this.#aside) segment.close();
  }

  /** Releases the names of deleted files one checkpoint later, when the fallback checkpoint no longer needs them. */
  freeNames(): void {
    for (const file of this.#gone) this.#parts.onNameFree(file);
    this.#gone = [];
  }

  async finish({ aside }: SegmentWork): Promise<void> {
    this.freeNames();
    if (aside.length === 0) return;
    const done = new Set(aside);
    this.#aside = this.#aside.filter((entry) => !done.has(entry));
    await this.#parts.disk.removeFiles(aside.flatMap(({ segment, path }) => [path, ...derivedPaths(segment.path)]));
    this.#gone = aside.map(({ segment }) => logFileName(segment));
  }
}

/** Whether the segment is sealed and intact, and its checkpoint row is up to date. */
function isSealedAs(segment: Segment, row: SegmentState): boolean {
  if (!segment.sealed || !row.sealed || segment.damaged.length > 0 || row.damaged !== undefined) return false;
  return (
    sameSegment(segment, row) &&
    segment.length === row.length &&
    segment.maxTimestamp === row.maxTimestamp &&
    segment.firstAppend === row.firstAppend &&
    segment.dating === row.dating &&
    (isUndated(segment) || segment.lastAppend === row.lastAppend)
  );
}

/** Whether the segment still needs sealing. A corrupted segment is never sealed. */
function isUnsealed(segment: Segment): boolean {
  return !segment.isActive && !segment.sealed && segment.damaged.length === 0;
}
