/**
 * A file that only keeps disk space allocated, for the reserve and the headroom. It gives that space back in slices, and
 * synchronously, so that the caller can use a slice before another writer on the same disk takes it.
 */
import { shortageOf } from '../disk/disk-errors.js';
import type { Disk, Shortage } from '../disk/disk.js';

export class Placeholder {
  /** The bytes that the file holds. */
  bytes = 0;
  readonly #disk: Disk;
  readonly #path: string;
  #releases = 0;

  constructor(disk: Disk, path: string) {
    this.#disk = disk;
    this.#path = path;
  }

  /** Counts the file that an earlier run has left. */
  async adopt(): Promise<void> {
    this.bytes = (await this.#disk.fileSize(this.#path)) ?? 0;
  }

  /** Frees up to `bytes`, and never the last `keptBytes`. @returns the bytes that it has freed */
  release(bytes: number, keptBytes = 0): number {
    const before = this.bytes;
    if (before <= keptBytes) return 0;
    this.#releases++;
    this.#shrinkTo(Math.max(keptBytes, before - bytes), keptBytes === 0);
    return before - this.bytes;
  }

  /** Calls must not overlap. @returns what was lacking, if the file has kept its size */
  async resize(bytes: number): Promise<Shortage | undefined> {
    const releases = this.#releases;
    let shortage: Shortage | undefined;
    try {
      await this.#disk.allocateFile(this.#path, bytes);
    } catch (error) {
      shortage = shortageOf(error);
      if (shortage === undefined) throw error;
    }
    if (releases === this.#releases) {
      if (shortage === undefined) this.bytes = bytes;
      return shortage;
    }
    // The allocation may have taken back a slice that somebody is about to use.
    this.#shrinkTo(Math.min(this.bytes, bytes), false);
    return shortage ?? 'space';
  }

  /** Like `resize`, with which it must not overlap. */
  resizeSync(bytes: number): Shortage | undefined {
    try {
      this.#disk.allocateFileSync(this.#path, bytes);
      this.bytes = bytes;
      return undefined;
    } catch (error) {
      const shortage = shortageOf(error);
      if (shortage === undefined) throw error;
      return shortage;
    }
  }

  /** @param mayDrop whether the whole file goes if there is no descriptor with which to shorten it */
  #shrinkTo(bytes: number, mayDrop: boolean): void {
    try {
      if (bytes === 0) this.#disk.dropFile(this.#path);
      else this.#disk.shrinkFile(this.#path, bytes);
    } catch (error) {
      if (shortageOf(error) !== 'descriptors') throw error;
      if (mayDrop && bytes > 0) this.#shrinkTo(0, false);
      return;
    }
    this.bytes = bytes;
  }
}
