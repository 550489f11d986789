/**
 * The reserve: disk space kept allocated in the file `reserve`, so that a store on a full disk can still free space.
 * space-plan.ts sets its size.
 *
 *   whole ── a write that must continue finds no space ──▶ in use ── there is space for all of it again ──▶ whole
 *
 * Another program, or another node on the same disk, may take whatever is free. So a write gets a small slice, and a larger one only
 * if that was not enough. Each kind of write (`SpaceClaim`) stops at its own limit, which keeps the last part for deletions:
 *
 *   claim       takes, in this order
 *   headroom    the headroom (headroom.ts)
 *   upkeep      the reserve without its last part, then half of the headroom
 *   deletion    the reserve without its last part, the headroom, then the last part
 *
 * Before any of these, the store frees what it holds without needing it (`releaseUnused`).
 *
 * Appends from producers and leaders are accepted while the reserve is whole and the journal has space for its next
 * file; otherwise they fail with DISK_FULL. Free space is checked twice a second, and after each deletion.
 *
 * A segment that cannot grow fails only its own append, but is recorded for callers that wait for space. So is a lack
 * of file descriptors or address space, which counts as over after half a second without another occurrence.
 *
 * On copy-on-write file systems allocated space is only a hint, and so is the reserve.
 */
import { SHORTAGE_TEXT, shortageOf } from '../disk/disk-errors.js';
import type { Disk, JournalSpace, Shortage } from '../disk/disk.js';
import type { Environment, Timer } from '../system/environment.js';
import { invariant, VarveError } from '../errors/errors.js';
import { CHECKPOINT_FILE } from '../journal/checkpoint.js';
import { MAX_RUN_BYTES } from '../log/partition/batch-run.js';
import type { SpaceClaim } from '../log/partition/log-host.js';
import { Placeholder } from './placeholder.js';
import { HEADROOM_FILE, isStoreEntry, RESERVE_FILE } from './recovery/own-files.js';
import { JOURNAL_DIRECTORY } from './recovery/data-directory.js';
import type { SpaceBounds } from './space-plan.js';

const ASK_AGAIN_MS = 500;
/** Enough free space for any append, since a segment allocates no more than this when space is short. */
const PLENTY_BYTES = 2 * MAX_RUN_BYTES;
/** A segment's first allocation. */
const FIRST_CHUNK_BYTES = 64 * 1024;
/** Space that opening needs besides its journal file: checkpoint, indexes and a few segments. */
const OPENING_BYTES = 2 * 1024 * 1024;
/** The last part of the reserve is half of it, up to this. */
const LAST_PART_BYTES = 1024 * 1024;
/** The first slice for a write that is not synchronous. Each further slice is four times as large. */
const LENT_BYTES = 64 * 1024;

interface Waiter {
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

export interface DiskReserveParts {
  readonly environment: Environment;
  readonly disk: Disk;
  /** The data directory, for messages. */
  readonly path: string;
  /** The first size of the reserve; 0 disables it. */
  readonly bytes: number;
  /** Whether `grow` and `resize` may change that size. */
  readonly isResizable: boolean;
  /** The space that a stalled journal needs for its next write. */
  readonly journalNeeds: () => number;
  /** @see LogHost.releaseUnused */
  readonly releaseUnused: () => boolean;
  /** Frees up to `bytes` of the headroom. @returns the bytes that it has freed */
  readonly releaseHeadroom: (claim: SpaceClaim, bytes: number) => number;
  /** Called when space was released for the journal. */
  readonly onJournalRoom: () => void;
  /** Called when the disk fails for a reason other than lack of space. */
  readonly onFailure: (error: unknown) => void;
  /** Called when the journal has no space for its next file. Recycling old files would help. */
  readonly onLack: () => void;
}

export class DiskReserve {
  readonly #parts: DiskReserveParts;
  readonly #file: Placeholder;
  #wantedBytes: number;
  /** The size at which the reserve is whole. It is below `#wantedBytes` if the disk has no room for growth. */
  #wholeBytes: number;
  #isAdopted = false;
  /** The calls of `lend` that have been given a slice. */
  #borrowers = 0;
  /** The slices that the journal was given since it stalled. */
  #journalSlices = 0;
  #space: Exclude<JournalSpace, 'no-descriptor'> = 'enough';
  /** The journal goes on without a descriptor for its next file, so this is reported but refuses nothing. */
  #journalLacksDescriptor = false;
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
    this.#file = new Placeholder(parts.disk, RESERVE_FILE);
    this.#wantedBytes = parts.bytes;
    this.#wholeBytes = parts.bytes;
  }

  get heldBytes(): number {
    return this.#file.bytes;
  }

  get #isWhole(): boolean {
    return this.#file.bytes >= this.#wholeBytes;
  }

  /** Makes the reserve hold `bytes` now. @returns what was lacking for that. A reserve that is in use never grows */
  grow(bytes: number): Shortage | undefined {
    invariant(this.#parts.isResizable, 'only a reserve without a given size grows');
    if (bytes <= this.#file.bytes) return undefined;
    const shortage = this.#refusal === undefined ? this.#file.resizeSync(bytes) : this.#refusedFor;
    if (shortage !== undefined) return shortage;
    this.#wholeBytes = bytes;
    this.#wantedBytes = Math.max(this.#wantedBytes, bytes);
    return undefined;
  }

  /** Shrinks the reserve now, or grows it in the background. */
  resize(bytes: number): void {
    this.#file.release(this.#file.bytes - bytes, bytes);
    this.#wantedBytes = bytes;
    this.#wholeBytes = Math.min(this.#wholeBytes, bytes);
    void this.restore();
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
    if (this.#lackedAt !== undefined) return 'space';
    return this.#journalLacksDescriptor ? 'descriptors' : this.#passing?.shortage;
  }

  get #refusedFor(): Shortage {
    return this.#space === 'enough' ? this.#reserveLacks : 'space';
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
    this.#journalLacksDescriptor = space === 'no-descriptor';
    this.#space = space === 'no-descriptor' ? 'enough' : space;
    this.#judge();
    this.#journalSlices = 0;
    if (space === 'waiting') this.#releaseToJournal('upkeep');
    if (this.#space === 'enough') void this.restore();
    else this.#parts.onLack();
  }

  /** Releases a slice of up to `bytes`. @returns true if that freed space, so a retry may succeed */
  release(claim: SpaceClaim, bytes: number): boolean {
    if (this.#parts.releaseUnused()) return true;
    const file = this.#file;
    let freedBytes = claim === 'headroom' ? 0 : file.release(bytes, lastPartOf(this.#wholeBytes));
    if (freedBytes < bytes) freedBytes += this.#parts.releaseHeadroom(claim, bytes - freedBytes);
    if (freedBytes === 0 && claim === 'deletion') freedBytes = file.release(bytes);
    if (freedBytes === 0) return false;
    this.#judge();
    this.#askAgain();
    return true;
  }

  /** Calls `run`. While the disk is full, releases a slice and calls it again. */
  async lend(run: () => Promise<void>, claim: SpaceClaim = 'upkeep'): Promise<void> {
    let isBorrower = false;
    try {
      for (let bytes = LENT_BYTES; ; bytes *= 4) {
        try {
          return await run();
        } catch (error) {
          if (shortageOf(error) !== 'space' || !this.release(claim, bytes)) throw error;
        }
        if (!isBorrower) this.#borrowers++;
        isBorrower = true;
      }
    } finally {
      if (isBorrower) this.#borrowers--;
    }
  }

  /** Brings the reserve to its size if that fits. The journal's next file has priority. */
  restore(): Promise<void> {
    const isDone = this.#isAdopted && this.#file.bytes === this.#wantedBytes && !this.isFull;
    if (isDone || this.#stopped) return Promise.resolve();
    const wantedBytes = this.#wantedBytes;
    this.#restoring ??= this.#restore()
      .catch((error: unknown) => this.#parts.onFailure(error))
      .finally(() => {
        this.#restoring = undefined;
        this.#judge();
        if (!this.#isWhole || this.#lackedAt !== undefined) this.#askAgain();
        else if (wantedBytes !== this.#wantedBytes) void this.restore();
      });
    return this.#restoring;
  }

  /** Gives a journal that lacks space all that is left, since it stops waiting when the store closes. */
  beforeClose(): void {
    if (this.#space === 'lacking' || this.#space === 'waiting') while (this.release('deletion', Infinity));
  }

  /** Stops maintaining the reserve before the store closes. Its file stays, for the next opening. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#parts.environment.cancel(this.#timer);
    await this.#restoring;
  }

  async #restore(): Promise<void> {
    const file = this.#file;
    if (!this.#isAdopted && this.#wantedBytes > 0) await file.adopt();
    const { freeBytes } = await this.#parts.disk.freeSpace();
    if (this.#lackedAt !== undefined) {
      // Let refused appends retry once any space is freed. If plenty is free, the cause was something else, such as a quota or a lack
      // of inodes, and may be over.
      const freed = freeBytes >= PLENTY_BYTES || (this.#lackedAt > 0 && freeBytes > this.#lackedAt);
      this.#lackedAt = freed ? undefined : Math.max(1, freeBytes);
    }
    if (this.#space === 'waiting') {
      // No deletion can be journalled before what is pending, so the journal may take the last part if that can be enough.
      const mayFit = freeBytes + file.bytes >= this.#parts.journalNeeds();
      this.#releaseToJournal(mayFit ? 'deletion' : 'upkeep');
    }
    const fits = (size: number): boolean => size <= file.bytes + freeBytes;
    const bytes = [this.#wantedBytes, this.#wholeBytes, lastPartOf(this.#wholeBytes)].find(fits) ?? 0;
    // A copied data directory may have holes in the file, so it is allocated once even if it has the right size.
    const isDue = bytes === this.#wantedBytes ? bytes !== file.bytes || !this.#isAdopted : bytes > file.bytes;
    this.#isAdopted = true;
    this.#reserveLacks = 'space';
    if (!isDue || bytes === 0 || this.#space !== 'enough' || this.#borrowers > 0) return;
    // `grow` may be called at any time, so a resizable reserve changes only synchronously.
    this.#reserveLacks = (this.#parts.isResizable ? file.resizeSync(bytes) : await file.resize(bytes)) ?? 'space';
    this.#wholeBytes = Math.min(Math.max(this.#wholeBytes, file.bytes), this.#wantedBytes);
    // The journal may now be stalled for the space that the reserve just took.
    if ((this.#space as JournalSpace) === 'waiting') this.#releaseToJournal('upkeep');
  }

  #releaseToJournal(claim: SpaceClaim): void {
    this.#askAgain();
    if (!this.release(claim, this.#parts.journalNeeds() + LENT_BYTES * 4 ** this.#journalSlices)) return;
    this.#journalSlices++;
    this.#parts.onJournalRoom();
  }

  #judge(): void {
    if (this.#isWhole && this.#space === 'enough') {
      this.#refusal = undefined;
      if (!this.isFull) for (const { resolve } of this.#waiters.splice(0)) resolve();
      return;
    }
    const { path } = this.#parts;
    const what = this.#isWhole
      ? "the journal's next file does not fit"
      : `the ${this.#wholeBytes} bytes of the reserve do not fit`;
    const message =
      this.#refusedFor === 'space'
        ? `${path}: ${SHORTAGE_TEXT.space}: ${what}. Nothing was appended, and nothing is lost; free some space (delete records, or other files), and appends resume`
        : outOfDescriptors(path);
    if (this.#refusal?.message !== message) this.#refusal = new VarveError('DISK_FULL', message);
  }

  #askAgain(): void {
    if (this.#stopped || this.#timer !== undefined) return;
    this.#timer = this.#parts.environment.after(ASK_AGAIN_MS, () => {
      this.#timer = undefined;
      if (this.#passing?.isRecent) this.#passing.isRecent = false;
      else this.#passing = undefined;
      // Update the refusal of appends only while the reserve is whole; before its first allocation there is nothing to evaluate.
      if (this.#isWhole) this.#judge();
      void this.restore();
      if (this.isFull) this.#askAgain();
    });
    // The timer keeps the process alive only while there are waiters.
    if (this.#waiters.length === 0) this.#timer.unref();
  }
}

export function outOfDescriptors(path: string): string {
  return `${path}: ${SHORTAGE_TEXT.descriptors}. Nothing was appended, and nothing is lost; close some connections or raise the limit (ulimit -n), and appends resume`;
}

function lastPartOf(reserveBytes: number): number {
  return Math.min(LAST_PART_BYTES, Math.floor(reserveBytes / 2));
}

/**
 * Calls `open`. On a nearly full disk, it first frees what an opening usually needs from the previous run's reserve. If that is not
 * enough, it frees the rest and the headroom, and calls `open` again.
 */
export async function withRoomForOpening<T>(disk: Disk, bounds: SpaceBounds, open: () => Promise<T>): Promise<T> {
  const reserve = new Placeholder(disk, RESERVE_FILE);
  await reserve.adopt();
  if (bounds.reserveBytes.max === 0) reserve.release(reserve.bytes);
  const { freeBytes } = await disk.freeSpace();
  const checkpointBytes = (await disk.fileSize(CHECKPOINT_FILE)) ?? 0;
  const missingBytes = bounds.journalFileBytes.min + checkpointBytes + OPENING_BYTES - freeBytes;
  if (missingBytes <= 0) return open();
  reserve.release(missingBytes, lastPartOf(reserve.bytes));
  return open().catch(async (error: unknown) => {
    if (shortageOf(error) !== 'space') throw error;
    disk.dropFile(RESERVE_FILE);
    disk.dropFile(HEADROOM_FILE);
    return open();
  });
}

/**
 * Checks that the settings fit the disk, before anything is changed. The directory's own files count as available
 * space, since they may be old journal files or deletable records.
 * @throws VarveError INVALID_ARGUMENT (can never fit), DISK_FULL (does not fit beside the disk's other contents)
 */
export async function checkFits(disk: Disk, path: string, bounds: SpaceBounds): Promise<void> {
  const journalFileBytes = bounds.journalFileBytes.min;
  const reserveBytes = bounds.reserveBytes.min;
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
