/**
 * A file that only keeps disk space allocated, for the allocator (disk-space.ts). It gives space up and takes it back synchronously,
 * which leaves another writer on the same disk the least time to take it.
 */
import { shortageOf } from '../disk/disk-errors.js';
import type { Disk, Shortage } from '../disk/disk.js';

const BLOCK_BYTES = 4096;

export class Placeholder {
  /** The bytes that the file holds. */
  bytes = 0;
  readonly #disk: Disk;
  readonly #path: string;
  /** Set while `growLater` runs. */
  #growing: { wasReleased: boolean } | undefined;

  constructor(disk: Disk, path: string) {
    this.#disk = disk;
    this.#path = path;
  }

  /** Counts the file that an earlier run has left. */
  async adopt(): Promise<void> {
    this.bytes = (await this.#disk.fileSize(this.#path)) ?? 0;
  }

  /**
   * Frees up to `bytes`.
   * @param mayDrop whether the whole file goes if there is no descriptor with which to shorten it
   * @returns the bytes that it has freed
   */
  release(bytes: number, mayDrop = false): number {
    const before = this.bytes;
    if (bytes <= 0) return 0;
    if (this.#growing !== undefined) this.#growing.wasReleased = true;
    this.#shrinkTo(Math.max(0, before - bytes), mayDrop);
    return before - this.bytes;
  }

  /** Makes the file hold at least `bytes`, or leaves it as it is. @returns the resource that was lacking; undefined on success */
  grow(bytes: number): Shortage | undefined {
    if (bytes <= this.bytes) return undefined;
    if (this.#growing !== undefined) return 'space';
    try {
      this.#disk.allocateFileSync(this.#path, bytes);
    } catch (error) {
      return shortageOrThrow(error);
    }
    this.bytes = bytes;
    return undefined;
  }

  /** Grows towards `bytes` as far as the disk allows. @returns the resource that was lacking; undefined if the file has reached `bytes` */
  regain(bytes: number): Shortage | undefined {
    let blocks = Math.ceil((bytes - this.bytes) / BLOCK_BYTES);
    for (; this.bytes < bytes; blocks = Math.ceil(blocks / 2)) {
      const shortage = this.grow(Math.min(bytes, this.bytes + blocks * BLOCK_BYTES));
      if (shortage !== undefined && (shortage !== 'space' || blocks === 1)) return shortage;
    }
    return undefined;
  }

  /** Like `grow`, but off the event loop, and durably: a power cut must not give the space away. Calls must not overlap. */
  async growLater(bytes: number): Promise<Shortage | undefined> {
    const growing = { wasReleased: false };
    this.#growing = growing;
    const shortage = await this.#disk
      .allocateFile(this.#path, bytes)
      .then(() => undefined, shortageOrThrow)
      .finally(() => (this.#growing = undefined));
    if (!growing.wasReleased) {
      if (shortage === undefined) this.bytes = bytes;
      return shortage;
    }
    // Space was released for a write while the file grew, and the growth may have taken it back. So it is released again.
    this.#shrinkTo(this.bytes, false);
    return shortage ?? 'space';
  }

  #shrinkTo(bytes: number, mayDrop: boolean): void {
    try {
      this.#disk.shrinkFile(this.#path, bytes);
      this.bytes = bytes;
    } catch (error) {
      if (shortageOf(error) !== 'descriptors') throw error;
      if (!mayDrop) return;
      this.#disk.dropFile(this.#path);
      this.bytes = 0;
    }
  }
}

function shortageOrThrow(error: unknown): Shortage {
  const shortage = shortageOf(error);
  if (shortage === undefined) throw error;
  return shortage;
}
