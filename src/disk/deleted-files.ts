/**
 * Frees the space of large deleted segments in small steps. Where the file system discards blocks, freeing a whole file at once can
 * stall every fsync on the device for hundreds of milliseconds.
 *
 * A file is kept open across its deletion and then emptied step by step. That begins only when the deletion is durable and nothing
 * else can reach the bytes: no hard link (backups make them), and no descriptor or mapping in any process (readers hold views).
 * In every other case, and after any error, the file is just closed, and the kernel frees it when its last user has gone.
 */
import { setMaxListeners } from 'node:events';
import { type FileHandle, constants as flags, open, stat } from 'node:fs/promises';
import { constants } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { addon } from './addon.js';
import { cachedSize } from './cached-files.js';
import type { FreeSpace } from './disk.js';

const STEP_BYTES = 4 * 1024 * 1024;
const MIN_FILE_BYTES = 4 * STEP_BYTES;
/** The limit on deleted files that are freed gradually, which bounds descriptors and unfreed space. Further files are freed at once. */
const MAX_FILES = 16;
/** Below this fraction of free space, files are freed at once. */
const MIN_FREE_PART = 0.1;
/**
 * The poll interval and timeout for a deleted file that is still mapped. Unused views are collected within about a minute
 * (store/reclaimer.ts).
 */
const IN_USE = { firstPollMs: 100, lastPollMs: 1000, maxMs: 90_000 };
const BLOCK = Buffer.alloc(4096);

export interface DeletedFilesDisk {
  freeSpace(): Promise<FreeSpace>;
  releaseBlocks(fd: number, from: number, to: number): Promise<void>;
}

export class DeletedFiles {
  readonly #disk: DeletedFilesDisk;
  readonly #closing = new AbortController();
  readonly #freeing = new Set<Promise<void>>();
  #openFiles = 0;
  /** Resolves when the last queued file has been emptied; files are emptied one at a time. Never rejects. */
  #lastTurn: Promise<void> = Promise.resolve();

  constructor(disk: DeletedFilesDisk) {
    this.#disk = disk;
    setMaxListeners(MAX_FILES, this.#closing.signal);
  }

  /** Calls `remove`, which deletes the files durably or rejects, and settles with it. Their space is freed later. */
  async freeGradually(paths: readonly string[], remove: () => Promise<void>): Promise<void> {
    const files: FileHandle[] = [];
    for (const path of paths) {
      const file = path.includes('.log') ? await this.#openIfLarge(path).catch(() => undefined) : undefined;
      if (file !== undefined) files.push(file);
    }
    try {
      await remove();
    } catch (error) {
      for (const file of files) await this.#release(file);
      throw error;
    }
    for (const file of files) {
      const release = (): Promise<void> => this.#release(file);
      const freeing = this.#emptyWhenUnused(file).then(release, release);
      this.#freeing.add(freeing);
      void freeing.then(() => this.#freeing.delete(freeing));
    }
  }

  /** Frees the remaining files at once. */
  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.all(this.#freeing);
  }

  async #openIfLarge(path: string): Promise<FileHandle | undefined> {
    if ((cachedSize(path) ?? MIN_FILE_BYTES) < MIN_FILE_BYTES) return undefined;
    const { size, nlink } = await stat(path);
    if (size < MIN_FILE_BYTES || nlink > 1 || !(await this.#canWait()) || this.#openFiles >= MAX_FILES)
      return undefined;
    this.#openFiles++;
    return open(path, flags.O_RDWR | flags.O_NOFOLLOW | flags.O_DSYNC).catch(() => void this.#openFiles--);
  }

  async #canWait(): Promise<boolean> {
    if (this.#closing.signal.aborted) return false;
    const { freeBytes, totalBytes } = await this.#disk.freeSpace();
    return freeBytes >= MIN_FREE_PART * totalBytes;
  }

  async #emptyWhenUnused(file: FileHandle): Promise<void> {
    if ((await file.stat()).nlink > 0) return;
    for (let waitedMs = 0; ; ) {
      const refusal = addon().checkSoleUser(file.fd);
      if (refusal === 0) break;
      if (refusal !== constants.errno.EAGAIN || waitedMs >= IN_USE.maxMs || !(await this.#canWait())) return;
      const pollMs = Math.min(IN_USE.firstPollMs + waitedMs / 4, IN_USE.lastPollMs);
      await this.#pause(pollMs);
      waitedMs += pollMs;
    }
    this.#lastTurn = this.#lastTurn.then(() => this.#empty(file)).catch(() => {});
    await this.#lastTurn;
  }

  /**
   * Frees a file's blocks in steps, using the device half of the time. It starts at the front of the file, because ext4
   * would discard already freed space again if it followed the range being freed.
   */
  async #empty(file: FileHandle): Promise<void> {
    const { size } = await file.stat();
    for (let at = 0; at + STEP_BYTES < size && (await this.#canWait()); at += STEP_BYTES) {
      const beganMs = performance.now();
      await this.#disk.releaseBlocks(file.fd, at, at + STEP_BYTES);
      // A journaling file system discards blocks at its next commit, which would merge the steps. This synchronous
      // write forces a commit now; an fsync would also write all of the file's dirty pages.
      await file.write(BLOCK, 0, BLOCK.length, at + STEP_BYTES);
      await this.#pause(performance.now() - beganMs);
    }
  }

  /** Sleeps without keeping the process alive, and rejects at `close`. */
  #pause(ms: number): Promise<void> {
    return delay(ms, undefined, { ref: false, signal: this.#closing.signal });
  }

  async #release(file: FileHandle): Promise<void> {
    await file.close().catch(() => {});
    this.#openFiles--;
  }
}
