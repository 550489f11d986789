/**
 * Headroom: disk space kept allocated in the file `headroom`, for logs that must write in order to shrink. A queue's
 * log is an example: acknowledgements are records, and old messages are copied forward before a segment can be deleted.
 *
 * When the disk fills, the file is released in slices, as their appends need them, so another program cannot take it. Until it is
 * whole again, only such logs accept records. The store's own reserve (disk-reserve.ts) is separate. No headroom is allocated until `check` is
 * first called.
 */
import { SHORTAGE_TEXT } from '../disk/disk-errors.js';
import type { Disk } from '../disk/disk.js';
import { VarveError } from '../errors/errors.js';
import type { StoreOptions } from '../log/options.js';
import type { SpaceClaim } from '../log/partition/log-host.js';
import type { DiskReserve } from './disk-reserve.js';
import { Placeholder } from './placeholder.js';
import { HEADROOM_FILE } from './recovery/own-files.js';
import { isFixed, type SpaceBounds, type SpacePlan } from './space-plan.js';

const MIB = 1024 * 1024;
/** On a small disk, the headroom and the low-space threshold are each 1/PARTS of its size. */
const PARTS = 6;
const MAX_PART_BYTES = 512 * MIB;
/** While more than this many parts are free, the headroom covers only a share of its logs: enough to shrink them step by step. */
const ROOMY = { parts: 8, shareOfLogs: 1 / 8, leastBytes: 6 * MIB };
/** How many journal files are in use in steady state. */
const JOURNAL_FILES = 3;
/** The fraction of the disk that the journal may take. Checkpoints keep it smaller. */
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
  readonly plan: () => Pick<SpacePlan, 'journalFileBytes' | 'reserveBytes'>;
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
  readonly #file: Placeholder;
  /** The size of the file before it came into use; undefined before the first check. */
  #wholeBytes: number | undefined;
  #isInUse = false;
  #checking: Promise<DiskRoom> | undefined;

  constructor(parts: HeadroomParts) {
    this.#parts = parts;
    this.#file = new Placeholder(parts.disk, HEADROOM_FILE);
    this.journalMaxBytes = parts.options.journalMaxBytes;
  }

  isFor(topic: string): boolean {
    return this.#topics.has(topic);
  }

  /** The error for appends to this topic, if there is one. */
  refusalFor(topic: string): VarveError | undefined {
    const { reserve } = this.#parts;
    const refusal = reserve.refusal ?? this.refusal;
    if (refusal === undefined || !this.isFor(topic)) return refusal;
    return this.standsIn(topic) ? undefined : reserve.refusal;
  }

  /** Whether the headroom can provide for this topic's appends, and so they need nothing of the reserve. */
  standsIn(topic: string): boolean {
    return this.#file.bytes > 0 && this.isFor(topic);
  }

  /** Frees up to `bytes`. @returns the bytes that it has freed */
  release(claim: SpaceClaim, bytes: number): number {
    // Until a check has reported the shortage, the logs' owners still add data, which must not use the headroom up.
    const isReported = this.level !== 'ample' && this.level !== 'low';
    const keptShare = claim === 'deletion' ? 0 : !isReported ? 7 / 8 : claim === 'upkeep' ? 1 / 2 : 0;
    const freedBytes = this.#file.release(bytes, Math.floor(keptShare * (this.#wholeBytes ?? 0)));
    if (freedBytes > 0) this.#use(true);
    return freedBytes;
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
    const file = this.#file;
    if (this.#wholeBytes === undefined) await file.adopt();
    const { freeBytes, totalBytes } = await disk.freeSpace();
    const { journalFileBytes, reserveBytes } = this.#parts.plan();
    const usable = Math.max(0, totalBytes - reserveBytes - JOURNAL_FILES * journalFileBytes);
    const part = Math.min(MAX_PART_BYTES, Math.floor(usable / PARTS));
    // The stores of one disk divide the space for headroom and journals. The threshold for 'low' is the same for all.
    const stores = this.#parts.storesOnDisk();
    this.journalMaxBytes = journalLimit({ ...options, journalFileBytes }, totalBytes / stores);
    // Copying old messages forward never needs more space than the logs hold.
    let logBytes = this.#logBytes;
    if (freeBytes > ROOMY.parts * part)
      logBytes = Math.min(logBytes, Math.max(ROOMY.leastBytes, ROOMY.shareOfLogs * logBytes));
    const wanted = Math.floor(Math.min(part, usable / PARTS / stores, Math.max(MIB, journalFileBytes) + logBytes));
    const available = freeBytes + file.bytes;
    const lacksReserve = reserve.refusal !== undefined && reserve.shortage === 'space';
    const isShort = this.#isInUse || lacksReserve || file.bytes === 0;
    // The logs have shrunk.
    if (file.bytes > (isShort ? wanted : 2 * wanted) && file.release(file.bytes - wanted) > 0) reserve.noteFreed();
    if (!lacksReserve && available >= 1.5 * wanted) {
      const isDue = wanted > (isShort ? 1 : 1.25) * file.bytes;
      const shortage = isDue ? await file.resize(wanted) : undefined;
      if (shortage === undefined) this.#use(false);
      else if (shortage === 'space' && file.bytes === 0) this.#use(true);
    } else if (isShort || freeBytes < file.bytes / 4) {
      this.#use(wanted > 0);
    }
    this.#wholeBytes = this.#isInUse ? Math.min(wanted, this.#wholeBytes || file.bytes || wanted) : file.bytes;
    const isSpent = available < this.#wholeBytes / 8 || (file.bytes === 0 && reserve.shortage === 'space');
    if (isSpent) this.level = 'full';
    else if (this.#isInUse) this.level = available < this.#wholeBytes / 2 ? 'tight' : 'short';
    else this.level = available - file.bytes < (this.level === 'ample' ? part : part * 1.125) ? 'low' : 'ample';
    return { level: this.level, totalBytes };
  }

  get #logBytes(): number {
    let bytes = 0;
    for (const log of this.#parts.logs()) if (this.#topics.has(log.topic)) bytes += log.sizeBytes;
    return bytes;
  }

  #use(isInUse: boolean): void {
    this.#isInUse = isInUse;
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
  bounds: SpaceBounds,
  names: readonly string[],
): Promise<string[]> {
  // The journal starts small again, in a current and a next file.
  if (!isFixed(bounds.journalFileBytes)) return names.toSorted().slice(0, -2);
  if (names.length <= JOURNAL_FILES) return [];
  const limit = journalLimit(options, (await disk.freeSpace()).totalBytes);
  const kept = Math.floor(limit / options.journalFileBytes) + JOURNAL_FILES - 1;
  return limit < options.journalMaxBytes ? names.toSorted().slice(0, -kept) : [];
}

function journalLimit({ journalMaxBytes, journalFileBytes }: StoreOptions, totalBytes: number): number {
  return Math.min(journalMaxBytes, Math.max(journalFileBytes, totalBytes * JOURNAL_SHARE));
}
