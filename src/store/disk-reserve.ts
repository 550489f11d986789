/**
 * The reserve: disk space kept allocated in the file `reserve`, so that a store on a full disk can still free space. It
 * covers the writes that must continue then: a checkpoint, the journal's next file, and the first chunk of a
 * truncation's new segment.
 *
 *   held ── one of these finds no space ──▶ given up ── there is space for all of it again ──▶ held
 *
 * Appends from producers and leaders are accepted while the reserve is held and the journal has space for its next
 * file; otherwise they fail with DISK_FULL, before any of it is used. Free space is checked twice a second, and after
 * each deletion.
 *
 * A segment that cannot grow fails only its own append, but is recorded for callers that wait for space. So is a lack
 * of file descriptors or address space, which counts as over after half a second without another occurrence.
 *
 * On copy-on-write file systems allocated space is only a hint, and so is the reserve.
 */
import { SHORTAGE_TEXT, shortageOf } from '../disk/disk-errors.js';
import type { Disk, JournalSpace, Shortage } from '../disk/disk.js';
import type { Environment, Timer } from '../environment.js';
import { VarveError } from '../errors.js';
import { CHECKPOINT_FILE } from '../journal/checkpoint.js';
import { MAX_RUN_BYTES } from '../log/partition/batch-run.js';
import type { StoreOptions } from '../log/options.js';
import { isStoreEntry, RESERVE_FILE } from './recovery/own-files.js';
import { JOURNAL_DIRECTORY } from './recovery/data-directory.js';

const ASK_AGAIN_MS = 500;
/** Enough free space for any append, since a segment allocates no more than this when space is short. */
const PLENTY_BYTES = 2 * MAX_RUN_BYTES;
/** A segment's first allocation. */
const FIRST_CHUNK_BYTES = 64 * 1024;
/** Space that opening needs besides its journal file: checkpoint, indexes and a few segments. */
const OPENING_BYTES = 2 * 1024 * 1024;

interface Waiter {
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

export interface DiskReserveParts {
  readonly environment: Environment;
  readonly disk: Disk;
  /** The data directory, for messages. */
  readonly path: string;
  /** The size of the reserve; 0 disables it. */
  readonly bytes: number;
  /** Called when the disk fails for a reason other than lack of space. */
  readonly onFailure: (error: unknown) => void;
  /** Called when the journal has no space for its next file. Recycling old files would help. */
  readonly onLack: () => void;
}

export class DiskReserve {
  readonly #parts: DiskReserveParts;
  #held = false;
  #space: JournalSpace = 'enough';
  #refusal: VarveError | undefined;
  /** Free bytes when a segment last failed to grow. */
  #lackedAt: number | undefined;
  /** The resource that was lacking when the reserve could not be allocated. */
  #reserveLacks: Shortage = 'space';
  /** A recent lack of file descriptors or address space. `isRecent`: it occurred since the last timer tick. */
  #passing: { readonly shortage: Shortage; isRecent: boolean } | undefined;
  readonly #waiters: Waiter[] = [];
  #restoring: Promise<void> | undefined;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(parts: DiskReserveParts) {
    this.#parts = parts;
  }

  /** The error for appends while the disk is full. */
  get refusal(): VarveError | undefined {
    return this.#refusal;
  }

  /** True while appends are refused, or if the last append that needed disk space failed to get it. */
  get isFull(): boolean {
    return this.shortage !== undefined;
  }

  get shortage(): Shortage | undefined {
    if (this.#refusal !== undefined) return this.#refusedFor;
    return this.#lackedAt === undefined ? this.#passing?.shortage : 'space';
  }

  get #refusedFor(): Shortage {
    if (this.#space === 'enough') return this.#reserveLacks;
    return this.#space === 'no-descriptor' ? 'descriptors' : 'space';
  }

  /** Records that a call ran out of file descriptors or address space. */
  noteShortage(shortage: Shortage): void {
    this.#passing = { shortage, isRecent: true };
    this.#askAgain();
  }

  /** Resolves when there is space again, as far as can be told. */
  whenSpace(): Promise<void> {
    if (!this.isFull) return Promise.resolve();
    this.#timer?.ref();
    return new Promise((resolve, reject) => {
      this.#waiters.push({ resolve, reject });
      // Keep polling: the journal retries its next file itself, but on a thread that does not keep the process alive.
      this.#askAgain();
    });
  }

  /** Notes that a segment could not grow. */
  noteLack(): void {
    if (this.#lackedAt === undefined) {
      this.#lackedAt = 0;
      // Measure free space before anything is deleted, as the baseline for detecting freed space.
      void this.restore();
    }
    this.#askAgain();
  }

  /** Called after files were deleted. */
  noteFreed(): void {
    if (!this.isFull || this.#stopped) return;
    void this.restore();
    this.#askAgain();
  }

  /** Rejects all waiters. */
  fail(error: Error): void {
    for (const { reject } of this.#waiters.splice(0)) reject(error);
  }

  set journalSpace(space: JournalSpace) {
    this.#space = space;
    this.#judge();
    if (space === 'waiting') this.giveUp();
    if (space === 'enough') void this.restore();
    else this.#parts.onLack();
  }

  /** Releases the reserve. @returns true if that freed space, so a retry may succeed */
  giveUp(): boolean {
    if (!this.#held || this.#parts.bytes === 0) return false;
    this.#parts.disk.dropFile(RESERVE_FILE);
    this.#held = false;
    this.#judge();
    this.#askAgain();
    return true;
  }

  /** Calls `run`. If the disk is full, releases the reserve and retries once. */
  async lend(run: () => Promise<void>): Promise<void> {
    try {
      await run();
    } catch (error) {
      if (shortageOf(error) !== 'space' || !this.giveUp()) throw error;
      await run();
    }
  }

  /** Reallocates the reserve if it fits. The journal's next file has priority. */
  restore(): Promise<void> {
    if ((this.#held && this.#lackedAt === undefined) || this.#stopped) return Promise.resolve();
    this.#restoring ??= this.#restore()
      .catch((error: unknown) => this.#parts.onFailure(error))
      .finally(() => {
        this.#restoring = undefined;
        this.#judge();
        if (!this.#held || this.#lackedAt !== undefined) this.#askAgain();
      });
    return this.#restoring;
  }

  /** Stops maintaining the reserve before the store closes. The reserve file stays, for the next opening. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#parts.environment.cancel(this.#timer);
    await this.#restoring;
  }

  async #restore(): Promise<void> {
    const { disk, bytes } = this.#parts;
    const { freeBytes } = await disk.freeSpace();
    if (this.#lackedAt !== undefined) {
      // Let refused appends retry once any space is freed. If plenty is free, the cause was something else, such as a quota or a lack
      // of inodes, and may be over.
      const freed = freeBytes >= PLENTY_BYTES || (this.#lackedAt > 0 && freeBytes > this.#lackedAt);
      this.#lackedAt = freed ? undefined : Math.max(1, freeBytes);
    }
    if (this.#held) return;
    if (bytes > 0) {
      // The previous run's reserve file counts as available space.
      const presentBytes = (await disk.fileSize(RESERVE_FILE)) ?? 0;
      if (freeBytes + presentBytes < bytes) this.#reserveLacks = 'space';
      if (this.#space !== 'enough' || freeBytes + presentBytes < bytes) return;
      try {
        await disk.allocateFile(RESERVE_FILE, bytes);
      } catch (error) {
        const shortage = shortageOf(error);
        if (shortage === undefined) throw error;
        this.#reserveLacks = shortage;
        return;
      }
    }
    this.#held = true;
    this.#reserveLacks = 'space';
    // The journal may now be stalled for the space that the reserve just took.
    if (this.#space === 'waiting') this.giveUp();
  }

  #judge(): void {
    if (this.#held && this.#space === 'enough') {
      this.#refusal = undefined;
      if (!this.isFull) for (const { resolve } of this.#waiters.splice(0)) resolve();
      return;
    }
    const { path, bytes } = this.#parts;
    const what = this.#held ? "the journal's next file does not fit" : `the ${bytes} bytes of the reserve do not fit`;
    const message =
      this.#refusedFor === 'space'
        ? `${path}: ${SHORTAGE_TEXT.space}: ${what}. Nothing was appended, and nothing is lost; free some space (delete records, or other files), and appends resume`
        : `${path}: ${SHORTAGE_TEXT.descriptors}. Nothing was appended, and nothing is lost; close some connections or raise the limit (ulimit -n), and appends resume`;
    if (this.#refusal?.message !== message) this.#refusal = new VarveError('DISK_FULL', message);
  }

  #askAgain(): void {
    if (this.#stopped || this.#timer !== undefined) return;
    this.#timer = this.#parts.environment.after(ASK_AGAIN_MS, () => {
      this.#timer = undefined;
      if (this.#passing?.isRecent) this.#passing.isRecent = false;
      else this.#passing = undefined;
      // Update the refusal of appends only while the reserve is held; before its first allocation there is nothing to evaluate.
      if (this.#held) this.#judge();
      void this.restore();
      if (this.isFull) this.#askAgain();
    });
    // The timer keeps the process alive only while there are waiters.
    if (this.#waiters.length === 0) this.#timer.unref();
  }
}

/** Frees the previous run's reserve if a nearly full disk needs that space to open the store. */
export async function makeRoomForOpening(disk: Disk, { journalFileBytes, reserveBytes }: StoreOptions): Promise<void> {
  const size = await disk.fileSize(RESERVE_FILE);
  if (size === undefined) return;
  const { freeBytes } = await disk.freeSpace();
  const checkpointBytes = (await disk.fileSize(CHECKPOINT_FILE)) ?? 0;
  if (reserveBytes === 0 || freeBytes < journalFileBytes + checkpointBytes + OPENING_BYTES) disk.dropFile(RESERVE_FILE);
}

/**
 * Checks that the settings fit the disk, before anything is changed. The directory's own files count as available
 * space, since they may be old journal files or deletable records.
 * @throws VarveError INVALID_ARGUMENT (can never fit), DISK_FULL (does not fit beside the disk's other contents)
 */
export async function checkFits(disk: Disk, path: string, options: StoreOptions): Promise<void> {
  const { journalFileBytes, reserveBytes } = options;
  const needed = 2 * journalFileBytes + reserveBytes + FIRST_CHUNK_BYTES;
  const { freeBytes, totalBytes } = await disk.freeSpace();
  if (needed <= freeBytes) return;
  const held = await ownBytes(disk);
  if (needed <= freeBytes + held) return;
  const sum = `two files of journalFileBytes (${journalFileBytes}), reserveBytes (${reserveBytes}) and a segment's first ${FIRST_CHUNK_BYTES} bytes need ${needed} bytes`;
  if (needed > totalBytes) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `${path}: ${sum}, but the whole file system has ${totalBytes}: reduce journalFileBytes or reserveBytes, or use a larger disk`,
    );
  }
  throw new VarveError(
    'DISK_FULL',
    `${path}: ${sum}, but the file system has ${freeBytes} bytes free and the directory holds ${held}: free some space, or reduce journalFileBytes or reserveBytes`,
  );
}

/** The size of the store's own files. Foreign directories are skipped: they may be unreadable, as lost+found is. */
async function ownBytes(disk: Disk): Promise<number> {
  let bytes = 0;
  for (const { name, isDirectory } of await disk.readDirectory('')) {
    if (name !== JOURNAL_DIRECTORY && !isStoreEntry(name)) continue;
    const files = isDirectory ? (await disk.readDirectory(name)).filter(({ isFile }) => isFile) : undefined;
    for (const path of files?.map((file) => `${name}/${file.name}`) ?? [name])
      bytes += (await disk.fileSize(path)) ?? 0;
  }
  return bytes;
}
