/**
 * Sizes a store's journal and reserve by its use, unless its options fix them.
 *
 * - A journal file holds about what was journalled in the last ten seconds. It grows as soon as the writes arrive, and shrinks after
 *   a quiet window. Spare files that such a window would not have used are deleted.
 * - Checkpoints keep the journal in proportion to the data.
 * - Whatever the options, the journal takes only a share of the free space, or it would fill the disk before the records do.
 * - The reserve covers a checkpoint of the open logs. The allocator (disk-space.ts) adds what the pending appends need.
 */
import type { Disk, Journal } from '../disk/disk.js';
import type { Environment } from '../system/environment.js';
import type { StoreOptions } from '../log/options.js';
import { type CommitQueue, RECORD_OVERHEAD_BYTES } from '../log/partition/commit-queue.js';
import type { DiskSpace } from './disk-space.js';
import { JOURNAL_DIRECTORY } from './recovery/data-directory.js';

const KIB = 1024;
export const MIB = 1024 * KIB;
const MIN_JOURNAL_FILE_BYTES = 256 * KIB;
/** How many journal files are in use in steady state. */
export const JOURNAL_FILES = 3;
/** The largest share of the disk that the journal may take in a store with a headroom. Checkpoints normally keep it smaller. */
const JOURNAL_SHARE = 1 / 8;
const WINDOW_MS = 10_000;
/** The journal bytes at which a checkpoint begins. Each log costs a checkpoint an fsync, so more logs make them rarer. */
const CHECKPOINT = {
  bytes: 4 * MIB,
  bytesPerFurtherLog: 32 * MIB,
  shareOfData: 1 / 16,
  shareOfDisk: 1 / 32,
  shareOfFree: 1 / 8,
};
/** Appends wait for a checkpoint when the journal has this many times its share of the free space. */
const WAIT_AT_SHARES = 2;
/**
 * The parts of the reserve's planned size, and its limits. `shareOfData` reserves space for the indexes that a checkpoint writes for
 * unsealed segments.
 */
const RESERVE = { bytes: MIB, bytesPerLog: 32 * KIB, shareOfData: 1 / 64, shareOfDisk: 1 / 16, shareOfFree: 1 / 8 };

/** The range of a size that adapts to the load. If an option fixes the size, `min` equals `max`. */
interface Bounds {
  readonly min: number;
  readonly max: number;
}

export interface SpaceBounds {
  readonly journalFileBytes: Bounds;
  readonly reserveBytes: Bounds;
  readonly journalGroupMaxBytes: number;
  /** Whether `reserveBytes` was given. Otherwise the reserve grows beyond its bounds while the pending appends need that. */
  readonly isReserveGiven: boolean;
  /** Whether a small disk may lower `pendingMaxBytes`, so that the reserve need not outgrow its share. */
  readonly limitsPending: boolean;
}

export function spaceBoundsOf(given: Partial<StoreOptions>, options: StoreOptions): SpaceBounds {
  const { journalFileBytes, reserveBytes, temporary } = options;
  const isJournalFixed = temporary === true || given.journalFileBytes !== undefined;
  const isReserveFixed = isJournalFixed || given.reserveBytes !== undefined;
  return {
    journalFileBytes: { min: isJournalFixed ? journalFileBytes : MIN_JOURNAL_FILE_BYTES, max: journalFileBytes },
    reserveBytes: { min: isReserveFixed ? reserveBytes : RESERVE.bytes, max: reserveBytes },
    journalGroupMaxBytes: options.journalGroupMaxBytes,
    isReserveGiven: temporary === true || given.reserveBytes !== undefined,
    limitsPending: !isReserveFixed && given.pendingMaxBytes === undefined,
  };
}

function isFixed({ min, max }: Bounds): boolean {
  return min === max;
}

export interface SpacePlanParts {
  readonly environment: Environment;
  readonly disk: Disk;
  readonly options: StoreOptions;
  readonly bounds: SpaceBounds;
  readonly journal: Journal;
  readonly queue: CommitQueue;
  readonly space: DiskSpace;
  readonly logs: () => Iterable<{ readonly sizeBytes: number }>;
  readonly storesOnDisk: () => number;
  /** The journal bytes that no checkpoint covers. */
  readonly uncoveredBytes: () => number;
}

export class SpacePlan {
  journalFileBytes: number;
  /** A checkpoint is due when this many journal bytes are not covered by one. */
  checkpointAtBytes = Number.POSITIVE_INFINITY;
  /** `grow` is due when the commit queue's `journalledBytes` reach this. */
  growAtBytes = 0;
  readonly #parts: SpacePlanParts;
  /** The bytes that were journalled in the last window of time, and so far in this one. */
  #journalled = { last: 0, current: 0 };
  #windowBegan: { readonly atMs: number; readonly atBytes: number };
  /** This store's share of its disk. */
  #diskBytes = Number.POSITIVE_INFINITY;
  #freeBytes = Number.POSITIVE_INFINITY;
  #measuring: Promise<void> | undefined;

  constructor(parts: SpacePlanParts) {
    this.#parts = parts;
    this.journalFileBytes = parts.bounds.journalFileBytes.min;
    this.#windowBegan = { atMs: parts.environment.monotonic(), atBytes: 0 };
  }

  get isAdaptive(): boolean {
    return !isFixed(this.#parts.bounds.journalFileBytes);
  }

  /** Whether the reserve is too small to give the journal its next files on a full disk. Accepted appends then rely on the spare ones. */
  get needsSpares(): boolean {
    const { reserveBytes, journalFileBytes } = this.#parts.bounds;
    return reserveBytes.max < 2 * journalFileBytes.min;
  }

  /** Appends wait when this many journal bytes are not covered by a checkpoint. */
  get waitAtBytes(): number {
    return WAIT_AT_SHARES * this.#shareOfFreeBytes;
  }

  get #shareOfFreeBytes(): number {
    return Math.max(MIB, CHECKPOINT.shareOfFree * this.#freeBytes);
  }

  /** @param hasSpare whether an earlier run has left a file that the journal does not use yet, and that may be large */
  async start(hasSpare: boolean): Promise<void> {
    if (!this.isAdaptive) return;
    if (hasSpare) this.#parts.journal.trim();
    await this.#measure();
  }

  /** @see SpaceUser.journalBytes */
  journalBytes(bytes: number): number {
    const { queue, options, bounds } = this.#parts;
    if (queue.unsyncedBytes + bytes === 0) return 0;
    // Appends under a relaxed flush mode count as unsynced long after the journal has written them, so they count only up to
    // `pendingMaxBytes`.
    const pendingBytes = Math.max(queue.pendingBytes, Math.min(queue.unsyncedBytes, options.pendingMaxBytes));
    const recordBytes = pendingBytes + bytes + RECORD_OVERHEAD_BYTES * (queue.pendingTickets + 1);
    const fileBytes = bounds.journalFileBytes.min;
    // On a full disk, an adaptive journal takes files of the smallest size and lengthens them to fit each group. So it wastes at most one
    // such file.
    if (this.isAdaptive) return recordBytes + fileBytes;
    // A group that does not fit leaves the rest of a fixed file unused. An append that is longer than a file lengthens it.
    const usedBytes = Math.max(fileBytes / 2, fileBytes - options.journalGroupMaxBytes);
    const excessBytes = Math.max(0, bytes - fileBytes);
    return excessBytes + fileBytes * Math.ceil((recordBytes - excessBytes) / usedBytes);
  }

  /** Enlarges the journal's files and the reserve if the load calls for it. */
  grow(): void {
    const { journal, queue, space, uncoveredBytes } = this.#parts;
    const { journalFileBytes, reserveBytes } = this.#wanted();
    if (journalFileBytes > this.journalFileBytes) {
      this.journalFileBytes = journalFileBytes;
      journal.resize(journalFileBytes);
    }
    if (reserveBytes > space.wholeBytes) space.resize(reserveBytes);
    this.growAtBytes = queue.journalledBytes + Math.max(this.journalFileBytes, MIN_JOURNAL_FILE_BYTES) / 8;
    // With fixed sizes, the free space is measured only to decide when a checkpoint is due, and none is due below 1 MiB of journal.
    if (this.isAdaptive || uncoveredBytes() >= MIB) void this.#measure();
  }

  /**
   * Reduces the journal's files and the reserve after the load has fallen. A size shrinks only by a wide margin, so that a steady load
   * never resizes its files back and forth.
   * @returns the journal files to delete
   */
  shrink(): string[] {
    const { environment, journal, queue, space } = this.#parts;
    if (this.isAdaptive) this.grow();
    const now = environment.monotonic();
    if (now - this.#windowBegan.atMs >= WINDOW_MS) {
      this.#journalled = { last: this.#journalled.current, current: 0 };
      this.#windowBegan = { atMs: now, atBytes: queue.journalledBytes };
      space.trim();
    }
    if (!this.isAdaptive) return [];
    const { journalFileBytes, reserveBytes } = this.#wanted();
    if (journalFileBytes <= this.journalFileBytes / 4 || journalFileBytes === MIN_JOURNAL_FILE_BYTES) {
      this.journalFileBytes = journalFileBytes;
      journal.resize(journalFileBytes);
    }
    if (reserveBytes <= space.wholeBytes / 4 || reserveBytes === RESERVE.bytes) space.resize(reserveBytes);
    const neededBytes = Math.min(this.#recentBytes, 2 * this.checkpointAtBytes);
    const surplus = this.takeSpares(Math.floor(neededBytes / this.journalFileBytes));
    journal.trim();
    return surplus;
  }

  /**
   * Makes the next journal files as small as possible after the disk has filled, since a large one would take the space that appends need.
   */
  minimize(): void {
    this.journalFileBytes = this.#parts.bounds.journalFileBytes.min;
    this.#parts.journal.resize(this.journalFileBytes);
    this.#freeBytes = 0;
  }

  /** @returns the recycled journal files beyond `kept`, which the caller must delete */
  takeSpares(kept: number): string[] {
    return this.#parts.journal.takeSpares(kept).map((name) => `${JOURNAL_DIRECTORY}/${name}`);
  }

  /** Reads the disk's size and free space. Never rejects. */
  #measure(): Promise<void> {
    const { disk, queue, bounds, storesOnDisk } = this.#parts;
    this.#measuring ??= disk
      .freeSpace()
      .then(({ freeBytes, totalBytes }) => {
        this.#diskBytes = totalBytes / storesOnDisk();
        this.#freeBytes = freeBytes / storesOnDisk();
        if (bounds.limitsPending) queue.roomBytes = Math.max(MIB, (RESERVE.shareOfDisk * this.#diskBytes) / 2);
      })
      // The next write meets a failed disk too, and reports it.
      .catch(() => {})
      .finally(() => (this.#measuring = undefined));
    return this.#measuring;
  }

  get #recentBytes(): number {
    return Math.max(this.#journalled.current, this.#journalled.last);
  }

  /** Notes the present use, and returns the sizes that it calls for. */
  #wanted(): { readonly journalFileBytes: number; readonly reserveBytes: number } {
    const { queue, bounds, logs, space } = this.#parts;
    // The queue's count falls when pending bytes turn out to be flushed directly.
    this.#journalled.current = Math.max(0, queue.journalledBytes - this.#windowBegan.atBytes);
    let count = 0;
    let dataBytes = 0;
    for (const { sizeBytes } of logs()) {
      count++;
      dataBytes += sizeBytes;
    }
    const plannedBytes = Math.min(
      CHECKPOINT.bytes + CHECKPOINT.bytesPerFurtherLog * Math.max(0, count - 1) + CHECKPOINT.shareOfData * dataBytes,
      Math.max(MIB, CHECKPOINT.shareOfDisk * this.#diskBytes),
    );
    this.checkpointAtBytes = Math.min(this.isAdaptive ? plannedBytes : Infinity, this.#shareOfFreeBytes);
    const fileBytes = Math.min(4 * this.#recentBytes, this.checkpointAtBytes / 2);
    const journalFileBytes = within(bounds.journalFileBytes, 2 ** Math.floor(Math.log2(Math.max(1, fileBytes))));
    const needed = RESERVE.bytesPerLog * count + RESERVE.shareOfData * dataBytes;
    // Little free space keeps the reserve from growing, but never shrinks it, since a full disk is when it is needed.
    const limit = Math.max(space.wholeBytes, RESERVE.shareOfFree * this.#freeBytes);
    const planned = wholeMib(Math.min(RESERVE.bytes + needed, RESERVE.shareOfDisk * this.#diskBytes, limit));
    return { journalFileBytes, reserveBytes: within(bounds.reserveBytes, planned) };
  }
}

/** Returns the oldest spare journal files, to be deleted if the journal has outgrown its share of the disk. */
export async function surplusJournalFiles(
  disk: Disk,
  options: StoreOptions,
  bounds: SpaceBounds,
  names: readonly string[],
): Promise<string[]> {
  // After an opening, an adaptive journal starts with small files. So only two spares are kept, to become its current and its next file.
  if (!isFixed(bounds.journalFileBytes)) return names.toSorted().slice(0, -2);
  if (names.length <= JOURNAL_FILES) return [];
  const limit = journalLimit(options, (await disk.freeSpace()).totalBytes);
  const kept = Math.floor(limit / options.journalFileBytes) + JOURNAL_FILES - 1;
  return limit < options.journalMaxBytes ? names.toSorted().slice(0, -kept) : [];
}

export function journalLimit({ journalMaxBytes, journalFileBytes }: StoreOptions, totalBytes: number): number {
  return Math.min(journalMaxBytes, Math.max(journalFileBytes, totalBytes * JOURNAL_SHARE));
}

function wholeMib(bytes: number): number {
  return MIB * Math.floor(bytes / MIB);
}

function within({ min, max }: Bounds, bytes: number): number {
  return Math.min(Math.max(bytes, min), max);
}
