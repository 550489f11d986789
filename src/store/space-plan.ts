/**
 * Sizes a store's journal and reserve by its use, unless its options fix them.
 *
 * - A journal file holds about what was journalled in the last ten seconds. It grows as soon as the writes arrive, and shrinks after
 *   a quiet window. Spare files that such a window would not have used are deleted.
 * - Checkpoints keep the journal in proportion to the data.
 * - Whatever the options, the journal takes only a share of the free space, or it would fill the disk before the records do.
 * - The reserve covers the recent peak of pending bytes, and a checkpoint of the open logs.
 *
 * Invariant: the reserve can take all accepted appends into the journal, up to its largest size. Otherwise a full disk would stall the
 * journal, and every deletion behind it. So the reserve grows before the append that needs it (`cover`), as a segment does.
 */
import type { Disk, Journal, Shortage } from '../disk/disk.js';
import type { Environment } from '../system/environment.js';
import type { StoreOptions } from '../log/options.js';
import type { CommitQueue } from '../log/partition/commit-queue.js';
import type { DiskReserve } from './disk-reserve.js';
import { JOURNAL_DIRECTORY } from './recovery/data-directory.js';

const KIB = 1024;
const MIB = 1024 * KIB;
const MIN_JOURNAL_FILE_BYTES = 256 * KIB;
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
/** `shareOfData` covers the indexes of segments that are not sealed yet. */
const RESERVE = { bytes: MIB, bytesPerLog: 32 * KIB, shareOfData: 1 / 64, shareOfDisk: 1 / 16, shareOfFree: 1 / 8 };
/** What the journal may need besides the pending bytes: the rest of its current file, and the end of its next one. */
const UNUSED_JOURNAL_BYTES = 2 * MIN_JOURNAL_FILE_BYTES;

/** A size that an option fixes has equal bounds. */
interface Bounds {
  readonly min: number;
  readonly max: number;
}

export interface SpaceBounds {
  readonly journalFileBytes: Bounds;
  readonly reserveBytes: Bounds;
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
    limitsPending: !isReserveFixed && given.pendingMaxBytes === undefined,
  };
}

export function isFixed({ min, max }: Bounds): boolean {
  return min === max;
}

export interface SpacePlanParts {
  readonly environment: Environment;
  readonly disk: Disk;
  readonly bounds: SpaceBounds;
  readonly journal: Journal;
  readonly queue: CommitQueue;
  readonly reserve: DiskReserve;
  readonly logs: () => Iterable<{ readonly sizeBytes: number }>;
  readonly storesOnDisk: () => number;
  /** The journal bytes that no checkpoint covers. */
  readonly uncoveredBytes: () => number;
}

/** The journal's use in one window of time. */
interface Use {
  journalledBytes: number;
  peakPendingBytes: number;
}

export class SpacePlan {
  journalFileBytes: number;
  reserveBytes: number;
  /** A checkpoint is due when this many journal bytes are not covered by one. */
  checkpointAtBytes = Number.POSITIVE_INFINITY;
  /** `grow` is due when the commit queue's `journalledBytes` reach this. */
  growAtBytes = 0;
  readonly #parts: SpacePlanParts;
  #window: Use = { journalledBytes: 0, peakPendingBytes: 0 };
  #lastWindow: Use = { journalledBytes: 0, peakPendingBytes: 0 };
  #windowBegan: { readonly atMs: number; readonly atBytes: number };
  /** This store's share of its disk. */
  #diskBytes = Number.POSITIVE_INFINITY;
  #freeBytes = Number.POSITIVE_INFINITY;
  #measuring: Promise<void> | undefined;

  constructor(parts: SpacePlanParts) {
    this.#parts = parts;
    this.journalFileBytes = parts.bounds.journalFileBytes.min;
    this.reserveBytes = parts.bounds.reserveBytes.min;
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

  /** Grows the reserve if an append of this length needs it. @returns what was lacking for that */
  cover(bytes: number): Shortage | undefined {
    const { queue, reserve, bounds } = this.#parts;
    const { min, max } = bounds.reserveBytes;
    const neededBytes = Math.min(max, UNUSED_JOURNAL_BYTES + queue.unsyncedBytes + bytes);
    if (min === max || neededBytes <= reserve.heldBytes) return undefined;
    // Double it if that fits, so that a burst takes few calls.
    const shortage = reserve.grow(Math.min(max, wholeMib(2 * neededBytes))) && reserve.grow(neededBytes);
    this.reserveBytes = Math.max(this.reserveBytes, reserve.heldBytes);
    this.#window.peakPendingBytes = Math.max(this.#window.peakPendingBytes, queue.unsyncedBytes + bytes);
    return shortage;
  }

  /** Follows a rise in use. */
  grow(): void {
    const { journal, queue, reserve, uncoveredBytes } = this.#parts;
    const { journalFileBytes, reserveBytes } = this.#wanted();
    if (journalFileBytes > this.journalFileBytes) {
      this.journalFileBytes = journalFileBytes;
      journal.resize(journalFileBytes);
    }
    if (reserveBytes > this.reserveBytes) {
      this.reserveBytes = reserveBytes;
      reserve.resize(reserveBytes);
    }
    this.growAtBytes = queue.journalledBytes + Math.max(this.journalFileBytes, MIN_JOURNAL_FILE_BYTES) / 8;
    // Fixed sizes need the free space only for the journal's share, which is never less than this.
    if (this.isAdaptive || uncoveredBytes() >= MIB) void this.#measure();
  }

  /**
   * Follows a fall in use. A size shrinks only by a wide margin, so that a steady load never resizes its files back and forth.
   * @returns the journal files to delete
   */
  shrink(): string[] {
    if (!this.isAdaptive) return [];
    const { environment, journal, queue, reserve } = this.#parts;
    this.grow();
    const now = environment.monotonic();
    if (now - this.#windowBegan.atMs >= WINDOW_MS) {
      this.#lastWindow = this.#window;
      this.#window = { journalledBytes: 0, peakPendingBytes: 0 };
      this.#windowBegan = { atMs: now, atBytes: queue.journalledBytes };
    }
    const { journalFileBytes, reserveBytes } = this.#wanted();
    if (journalFileBytes <= this.journalFileBytes / 4 || journalFileBytes === MIN_JOURNAL_FILE_BYTES) {
      this.journalFileBytes = journalFileBytes;
      journal.resize(journalFileBytes);
    }
    if (reserveBytes <= this.reserveBytes / 4 || (reserveBytes === RESERVE.bytes && reserveBytes < this.reserveBytes)) {
      this.reserveBytes = reserveBytes;
      reserve.resize(reserveBytes);
    }
    const neededBytes = Math.min(this.#recent('journalledBytes'), 2 * this.checkpointAtBytes);
    const surplus = this.takeSpares(Math.floor(neededBytes / this.journalFileBytes));
    journal.trim();
    return surplus;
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

  #recent(figure: keyof Use): number {
    return Math.max(this.#window[figure], this.#lastWindow[figure]);
  }

  /** Notes the present use, and returns the sizes that it calls for. */
  #wanted(): { readonly journalFileBytes: number; readonly reserveBytes: number } {
    const { queue, bounds, logs } = this.#parts;
    const window = this.#window;
    // The queue's count falls when pending bytes turn out to be flushed directly.
    window.journalledBytes = Math.max(0, queue.journalledBytes - this.#windowBegan.atBytes);
    window.peakPendingBytes = Math.max(window.peakPendingBytes, queue.unsyncedBytes);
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
    const fileBytes = Math.min(4 * this.#recent('journalledBytes'), this.checkpointAtBytes / 2);
    const journalFileBytes = within(bounds.journalFileBytes, 2 ** Math.floor(Math.log2(Math.max(1, fileBytes))));
    const needed = this.#recent('peakPendingBytes') + RESERVE.bytesPerLog * count + RESERVE.shareOfData * dataBytes;
    // A lack of free space only limits the reserve's growth, since that is when it is needed.
    const limit = Math.max(this.reserveBytes, RESERVE.shareOfFree * this.#freeBytes);
    const planned = wholeMib(Math.min(RESERVE.bytes + needed, RESERVE.shareOfDisk * this.#diskBytes, limit));
    const reserveBytes = Math.max(planned, UNUSED_JOURNAL_BYTES + queue.unsyncedBytes);
    return { journalFileBytes, reserveBytes: within(bounds.reserveBytes, reserveBytes) };
  }
}

function wholeMib(bytes: number): number {
  return MIB * Math.floor(bytes / MIB);
}

function within({ min, max }: Bounds, bytes: number): number {
  return Math.min(Math.max(bytes, min), max);
}
