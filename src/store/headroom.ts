/**
 * Headroom: disk space kept allocated in the file `headroom`, for logs that must write in order to shrink. A queue's
 * log is an example: acknowledgements are records, and old messages are copied forward before a segment can be deleted.
 *
 * When the disk fills, the file is deleted. Until it fits again, only such logs accept records, so that nothing else
 * uses up the space. The store's own reserve (disk-reserve.ts) is separate. No headroom is allocated until `check` is
 * first called.
 */
import { SHORTAGE_TEXT, shortageOf } from '../disk/disk-errors.js';
import type { Disk } from '../disk/disk.js';
import { VarveError } from '../errors.js';
import type { StoreOptions } from '../log/options.js';
import type { DiskReserve } from './disk-reserve.js';
import { HEADROOM_FILE } from './recovery/own-files.js';

const MIB = 1024 * 1024;
/** On a small disk, the headroom and the low-space threshold are each 1/PARTS of its size. */
const PARTS = 6;
const MAX_PART_BYTES = 512 * MIB;
/** How many journal files are in use in steady state. */
const JOURNAL_FILES = 3;
/** The fraction of the disk that the journal may take. A running journal never deletes its files, so checkpoints must keep it smaller. */
const JOURNAL_SHARE = 1 / 8;

/**
 * How full a disk is. 'low': stop whatever adds data. 'short': the headroom is in use, and other logs refuse records. 'tight': half of
 * the headroom is gone. 'full': only small records may still fit.
 */
export type DiskLevel = 'ample' | 'low' | 'short' | 'tight' | 'full';

/** The state of a node's disk. */
export interface DiskRoom {
  /** How full the disk is. */
  readonly level: DiskLevel;
  /** The size of the file system. */
  readonly totalBytes: number;
}

export interface HeadroomParts {
  readonly disk: Disk;
  readonly path: string;
  readonly options: StoreOptions;
  readonly reserve: DiskReserve;
  readonly storesOnDisk: () => number;
  readonly logs: () => Iterable<{ readonly topic: string; readonly sizeBytes: number }>;
}

export class Headroom {
  level: DiskLevel = 'ample';
  /** The error for appends to other logs while the headroom is in use. */
  refusal: VarveError | undefined;
  /** The journal limit in effect, which replaces the `journalMaxBytes` option. */
  journalMaxBytes: number;
  readonly #parts: HeadroomParts;
  readonly #topics = new Set<string>();
  /** The size of the headroom file; undefined before the first check. */
  #heldBytes: number | undefined;
  #checking: Promise<DiskRoom> | undefined;

  constructor(parts: HeadroomParts) {
    this.#parts = parts;
    this.journalMaxBytes = parts.options.journalMaxBytes;
  }

  refusalFor(topic: string): VarveError | undefined {
    return this.refusal === undefined || this.#topics.has(topic) ? undefined : this.refusal;
  }

  /** Measures the disk, and allocates or releases the headroom accordingly. */
  check(topics: readonly string[]): Promise<DiskRoom> {
    for (const topic of topics) this.#topics.add(topic);
    this.#checking ??= this.#check().finally(() => (this.#checking = undefined));
    return this.#checking;
  }

  async idle(): Promise<void> {
    await this.#checking?.catch(() => {});
  }

  async #check(): Promise<DiskRoom> {
    const { disk, options, reserve } = this.#parts;
    this.#heldBytes ??= (await disk.fileSize(HEADROOM_FILE)) ?? 0;
    const { freeBytes, totalBytes } = await disk.freeSpace();
    const usable = Math.max(0, totalBytes - options.reserveBytes - JOURNAL_FILES * options.journalFileBytes);
    const part = Math.min(MAX_PART_BYTES, Math.floor(usable / PARTS));
    // The stores of one disk divide the space for headroom and journals. The threshold for 'low' is the same for all.
    const stores = this.#parts.storesOnDisk();
    // Copying old messages forward never needs more space than the logs hold.
    const wanted = Math.min(part, Math.floor(usable / PARTS / stores), options.journalFileBytes + this.#logBytes);
    const floor = wanted / 8;
    const isFull = reserve.shortage === 'space';
    this.journalMaxBytes = journalLimit(options, totalBytes / stores);
    let free = freeBytes;
    if (this.#heldBytes > 0 && (isFull || free < 2 * floor)) {
      disk.dropFile(HEADROOM_FILE);
      free += this.#heldBytes;
      this.#heldBytes = 0;
      reserve.noteFreed();
    } else if (!isFull && wanted > 1.25 * this.#heldBytes && free - wanted + this.#heldBytes >= 4 * floor) {
      free += this.#heldBytes;
      this.#heldBytes = await this.#allocate(wanted);
      free -= this.#heldBytes;
    } else if (isFull || free < floor) {
      this.level = 'full';
      this.#refuse(wanted > 0);
      return { level: this.level, totalBytes };
    }
    const isInUse = wanted > 0 && this.#heldBytes === 0;
    if (isInUse) this.level = free < wanted / 2 ? 'tight' : 'short';
    else this.level = free < (this.level === 'ample' ? part : part * 1.125) ? 'low' : 'ample';
    this.#refuse(isInUse);
    return { level: this.level, totalBytes };
  }

  get #logBytes(): number {
    let bytes = 0;
    for (const log of this.#parts.logs()) if (this.#topics.has(log.topic)) bytes += log.sizeBytes;
    return bytes;
  }

  async #allocate(bytes: number): Promise<number> {
    try {
      await this.#parts.disk.allocateFile(HEADROOM_FILE, bytes);
      return bytes;
    } catch (error) {
      if (shortageOf(error) === 'space') return 0;
      throw error;
    }
  }

  #refuse(isInUse: boolean): void {
    if (!isInUse) this.refusal = undefined;
    else {
      this.refusal ??= new VarveError(
        'DISK_FULL',
        `${this.#parts.path}: ${SHORTAGE_TEXT.space}: what is left is kept for emptying queues. Nothing was appended, and nothing is lost; free some space (purge queues, delete records or other files), and appends resume`,
      );
    }
  }
}

/** Returns the oldest spare journal files, to be deleted if the journal has outgrown its share of the disk. */
export async function surplusJournalFiles(
  disk: Disk,
  options: StoreOptions,
  names: readonly string[],
): Promise<string[]> {
  if (names.length <= JOURNAL_FILES) return [];
  const limit = journalLimit(options, (await disk.freeSpace()).totalBytes);
  const kept = Math.floor(limit / options.journalFileBytes) + JOURNAL_FILES - 1;
  return limit < options.journalMaxBytes ? names.toSorted().slice(0, -kept) : [];
}

function journalLimit({ journalMaxBytes, journalFileBytes }: StoreOptions, totalBytes: number): number {
  return Math.min(journalMaxBytes, Math.max(journalFileBytes, totalBytes * JOURNAL_SHARE));
}
