/**
 * Sizes the headroom, and says how full the disk is. The headroom is space that the allocator (disk-space.ts) holds for logs that must
 * write in order to shrink. A queue's log is an example: acknowledgements are records, and old messages are copied forward before a segment
 * can be deleted. While the headroom is in use, only such logs accept records. No headroom is allocated until `check` is first called.
 */
import type { Disk, FreeSpace } from '../disk/disk.js';
import type { DiskLevel } from '../log/partition/log-host.js';
import { Placeholder } from './placeholder.js';
import { HEADROOM_FILE } from './recovery/own-files.js';
import { JOURNAL_FILES, MIB } from './space-plan.js';

/** On a small disk, the headroom and the low-space threshold are each 1/PARTS of its size. */
const PARTS = 6;
const MAX_PART_BYTES = 512 * MIB;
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
}

export interface HeadroomFacts {
  readonly journalFileBytes: number;
  readonly reserveBytes: number;
  readonly storesOnDisk: number;
  /** The size of the logs that use the headroom. */
  readonly logBytes: number;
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
    const { freeBytes, totalBytes } = await this.#disk.freeSpace();
    const { journalFileBytes, reserveBytes, storesOnDisk, logBytes, lacksSpace, lacksReserve } = facts();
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
    if (!lacksReserve && available >= 1.5 * wanted) {
      const isDue = wanted > (isShort ? 1 : 1.25) * file.bytes;
      const shortage = isDue ? await file.growLater(wanted) : undefined;
      if (shortage === undefined) this.isInUse = false;
      else if (shortage === 'space' && file.bytes === 0) this.isInUse = true;
    } else if (isShort || freeBytes < file.bytes / 4) {
      this.isInUse = wanted > 0;
    }
    this.wholeBytes = this.isInUse ? Math.min(wanted, this.wholeBytes || file.bytes || wanted) : file.bytes;
    if (available < this.wholeBytes / 8 || (file.bytes === 0 && lacksSpace)) this.level = 'full';
    else if (this.isInUse) this.level = available < this.wholeBytes / 2 ? 'tight' : 'short';
    else this.level = available - file.bytes < (this.level === 'ample' ? part : part * 1.125) ? 'low' : 'ample';
    return { level: this.level, totalBytes };
  }
}
