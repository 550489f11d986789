/**
 * Sizes the headroom, and says how full the disk is. The headroom is space that the allocator (disk-space.ts) holds for logs that must
 * write in order to shrink. A queue's log is an example: acknowledgements are records, and old messages are copied forward before a segment
 * can be deleted. While the headroom is in use, only such logs accept records. No headroom is allocated until `check` is first called.
 */
import type { Disk, FreeSpace } from '../disk/disk.js';
import { NO_INODES_TEXT } from '../disk/disk-errors.js';
import type { DiskLevel } from '../log/partition/log-host.js';
import { Placeholder } from './placeholder.js';
import { HEADROOM_FILE } from './recovery/own-files.js';
import { JOURNAL_FILES, MIB } from './space-plan.js';

/** On a small disk, the headroom and the low-space threshold are each 1/PARTS of its size. */
const PARTS = 6;
const MAX_PART_BYTES = 512 * MIB;
/** The low-space threshold of an empty store. It rises by the size of the store's logs, up to a part. */
const LEAST_LOW_BYTES = 16 * MIB;
/**
 * While the free space exceeds `parts` times the headroom's maximum size, the headroom covers only `shareOfLogs` of the size of the logs
 * that use it, and at least `leastBytes`. That is enough to shrink those logs step by step.
 */
const ROOMY = { parts: 8, shareOfLogs: 1 / 8, leastBytes: 6 * MIB };

export type { DiskLevel };

/** The state of a node's disk. */
export interface DiskRoom {
  /** How full the disk is. */
  readonly level: DiskLevel;
  /** The size of the file system. */
  readonly totalBytes: number;
  /** Unless the level is 'ample': what the disk has and what it needs, as a clause for a message. */
  readonly shortfall?: string;
}

export interface HeadroomFacts {
  readonly journalFileBytes: number;
  readonly reserveBytes: number;
  readonly storesOnDisk: number;
  /** The size of the logs that use the headroom. */
  readonly logBytes: number;
  /** The size of all logs. */
  readonly storeBytes: number;
  readonly lacksSpace: boolean;
  readonly lacksReserve: boolean;
}

export class Headroom {
  readonly file: Placeholder;
  readonly topics = new Set<string>();
  level: DiskLevel = 'ample';
  /** The size that the headroom had before writes began to take from it. */
  wholeBytes = 0;
  isInUse = false;
  readonly #disk: Disk;
  #mostLogBytes = 0;
  /** The last answer of `#fitsAnyway`, and the bytes that the file system then reported beyond the need. */
  #trial: { readonly fits: boolean; readonly spareBytes: number } | undefined;
  #checking: Promise<DiskRoom> | undefined;

  constructor(disk: Disk) {
    this.#disk = disk;
    this.file = new Placeholder(disk, HEADROOM_FILE);
  }

  async adopt(): Promise<void> {
    await this.file.adopt();
    this.wholeBytes = this.file.bytes;
  }

  /** Measures the disk, and grows or shrinks the headroom accordingly. */
  check(facts: () => HeadroomFacts): Promise<DiskRoom> {
    this.#checking ??= this.#check(facts).finally(() => (this.#checking = undefined));
    return this.#checking;
  }

  /**
   * How much may be written for a while without taking the disk to the level 'low', at which queues and tables refuse writes. A disk that
   * is near or at that level still has room for a small share of its free space.
   */
  roomBytes({ freeBytes, totalBytes }: FreeSpace): number {
    if (this.isInUse) return 0;
    const part = Math.min(MAX_PART_BYTES, totalBytes / PARTS);
    // The headroom grows with the logs, by at most as much as they do.
    const aboveLow = freeBytes - part;
    return Math.floor(Math.max(aboveLow - (part - this.file.bytes), aboveLow / 2, freeBytes / ROOMY.parts));
  }

  async idle(): Promise<void> {
    await this.#checking?.catch(() => {});
  }

  async #check(facts: () => HeadroomFacts): Promise<DiskRoom> {
    const { file } = this;
    const { freeBytes, privilegedBytes, totalBytes } = await this.#disk.freeSpace();
    const { journalFileBytes, reserveBytes, storesOnDisk, logBytes, storeBytes, lacksSpace, lacksReserve } = facts();
    const usable = Math.max(0, totalBytes - reserveBytes - JOURNAL_FILES * journalFileBytes);
    const part = Math.min(MAX_PART_BYTES, Math.floor(usable / PARTS));
    // Copying old messages forward never needs more space than the logs hold.
    const stepBytes =
      freeBytes > ROOMY.parts * part ? Math.max(ROOMY.leastBytes, ROOMY.shareOfLogs * logBytes) : Infinity;
    const neededBytes = Math.max(MIB, journalFileBytes) + Math.min(logBytes, stepBytes);
    // Stores that share a disk divide the space for headroom among them. The free space below which the disk is 'low' is not divided.
    const wanted = Math.floor(Math.min(part, usable / PARTS / storesOnDisk, neededBytes));
    const available = freeBytes + file.bytes;
    const isShort = this.isInUse || lacksReserve || file.bytes === 0;
    // After a restart, some logs may not be open yet, so their total size is too low. On a full disk, the headroom therefore shrinks only
    // after that total was seen to fall.
    this.#mostLogBytes = Math.max(this.#mostLogBytes, logBytes);
    const mayShrink = logBytes < this.#mostLogBytes || freeBytes >= wanted;
    if (mayShrink && file.bytes > (isShort ? wanted : 2 * wanted)) file.release(file.bytes - wanted);
    const wouldBeInUse = isShort || freeBytes < file.bytes / 4;
    const roomyBytes = Math.floor(1.5 * wanted);
    const hasRoom =
      !lacksReserve &&
      (available >= roomyBytes || (wouldBeInUse && (await this.#fitsAnyway(roomyBytes, available + privilegedBytes))));
    if (hasRoom) {
      const isDue = wanted > (isShort ? 1 : 1.25) * file.bytes;
      const shortage = isDue ? await file.growLater(wanted) : undefined;
      if (shortage === undefined) this.isInUse = false;
      else if (shortage === 'space' && file.bytes === 0) this.isInUse = true;
    } else if (wouldBeInUse) {
      this.isInUse = wanted > 0;
    }
    this.wholeBytes = this.isInUse ? Math.min(wanted, this.wholeBytes || file.bytes || wanted) : file.bytes;
    const lowBytes = Math.min(part, LEAST_LOW_BYTES + storeBytes) * (this.level === 'ample' ? 1 : 1.125);
    if (available < this.wholeBytes / 8 || (file.bytes === 0 && lacksSpace)) this.level = 'full';
    else if (this.isInUse) this.level = available < this.wholeBytes / 2 ? 'tight' : 'short';
    else this.level = available - file.bytes < lowBytes ? 'low' : 'ample';
    if (this.level === 'ample') return { level: this.level, totalBytes };
    const ampleBytes = 1.125 * Math.min(part, LEAST_LOW_BYTES + storeBytes) + Math.max(0, wanted - file.bytes);
    const shortfall = this.#disk.lacksInodes()
      ? NO_INODES_TEXT
      : `${Math.floor(freeBytes / MIB)} MiB are free, and ${Math.ceil(ampleBytes / MIB)} MiB are needed`;
    return { level: this.level, totalBytes, shortfall };
  }

  /**
   * Whether the file could grow to `bytes`, although the file system reports less to be available. Root on ext4 gets more. A trial takes
   * the last free space for a moment, so it is repeated only when the free space has changed by enough to change the answer.
   * @param mostBytes the size that the file could have if this process got every free block
   */
  async #fitsAnyway(bytes: number, mostBytes: number): Promise<boolean> {
    const spareBytes = mostBytes - bytes;
    if (spareBytes < 0) return false;
    const last = this.#trial;
    if (last !== undefined && (last.fits ? -1 : 1) * (spareBytes - last.spareBytes) < bytes / 8) return last.fits;
    const before = this.file.bytes;
    const fits = bytes <= before || (await this.file.growLater(bytes)) === undefined;
    this.file.release(this.file.bytes - before);
    this.#trial = { fits, spareBytes };
    return fits;
  }
}
