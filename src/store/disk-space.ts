/**
 * The allocator of a store's disk space, from before its opening until after its close. It holds space in two files, `reserve` and
 * `headroom`, and hands it to the writes that must go on when the disk is full. `STEPS` says who may take what.
 *
 * Another program may take whatever is free, at any time. So space that is merely free is never counted on:
 *
 *   1. An append is accepted only once the journal's space for it is allocated in the reserve (`admit`). Only the journal may take that
 *      space, so every accepted append becomes durable, and no deletion waits forever behind a stalled append.
 *   2. When a system call fails for lack of space, the allocator frees a slice of its files and retries the call, with a larger slice each
 *      time, and synchronously where possible. What the call leaves over is allocated again at once.
 *   3. Whatever becomes free later refills the reserve first. Records are refused until the reserve has its full size again.
 *
 * Only an allocation decides whether there is space. The free space that the file system reports is too low for root on ext4, and too high
 * under a quota or without inodes, so it only sizes the slices.
 *
 * If another program takes a slice between its release and the retried call, the store loses that slice. On copy-on-write file systems,
 * allocation reserves nothing.
 */
import { isOutOfSpace, NO_INODES_TEXT, SHORTAGE_TEXT } from '../disk/disk-errors.js';
import type { Journal, JournalSpace, Shortage } from '../disk/disk.js';
import type { Timer } from '../system/environment.js';
import { invariant, VarveError } from '../errors/errors.js';
import type { LogSpace, SpaceClaim } from '../log/partition/log-host.js';
import { Headroom } from './headroom.js';
import { Placeholder } from './placeholder.js';
import { RESERVE_FILE } from './recovery/own-files.js';
import { MIB, type SpaceBounds } from './space-plan.js';
import type { ResolvedRuntime } from './store-opening.js';

/**
 * The parts of the reserved space that each kind of write may take on a full disk, in this order. Spare journal files and preallocated
 * segment space are freed before any of them. The surplus is what the reserve holds beyond its planned size, after a burst or an earlier
 * run.
 */
const STEPS: Readonly<Record<SpaceClaim | 'journal', readonly Part[]>> = {
  // Ordinary records only add data, so they get nothing that deletions may need.
  records: ['surplus'],
  // A queue or table goes on adding data until it learns that the disk is full. Those appends must not use up the headroom.
  unwarned: ['surplus', 'an eighth of the headroom'],
  // Once a queue or table knows that the disk is full, its appends only acknowledge, delete and move old data.
  shrinking: ['surplus', 'headroom', 'reserve'],
  // Writes that can wait: a checkpoint that frees no space, and a follower's long run of records with a control batch in it.
  upkeep: ['surplus', 'reserve', 'half of the headroom'],
  // Writes that are needed before space can be freed: an opening, an election, a deletion, a checkpoint that deletes files, a close.
  freeing: ['surplus', 'reserve', 'headroom', 'last part'],
  // Every deletion waits behind the journal. It alone may take the space that is held for accepted appends.
  journal: ['surplus', 'reserve', 'headroom', 'last part'],
};

type Part = 'surplus' | 'reserve' | 'last part' | 'an eighth of the headroom' | 'half of the headroom' | 'headroom';

/**
 * The end of the reserve, which only the journal and writes that lead to free space may take. XFS wants about 200 KiB free to create or
 * rename a file, although it seldom uses any.
 */
const LAST_PART_BYTES = MIB / 2;
/**
 * The bytes that are freed for a failed write beyond its own length: a page, and a block for the file's metadata. They double with each
 * attempt.
 */
const SLACK_BYTES = 8 * 1024;
/** Like `SLACK_BYTES`, for a stalled journal. It is larger and grows faster, since the journal gets only one attempt in each `review`. */
const JOURNAL_SLACK_BYTES = 64 * 1024;
const REVIEW_MS = 500;
const INODES_ADVICE = 'delete records, or other files on that disk (see df -i)';
/** What must fit beside a refused append before its shortage counts as over: a new file, and the append's place in the journal. */
const MARGIN_BYTES = MIB;
/**
 * Without descriptors or inodes no checkpoint may finish, so the journal only grows, and at `journalMaxBytes` even elections would wait. To
 * prevent that, records and deletions are each refused once the journal has reached their share of `journalMaxBytes`.
 */
const LENGTHENED_SHARE = { records: 1 / 2, deletions: 3 / 4 };

/** The open store, as its allocator sees it. */
export interface SpaceUser {
  readonly journal: Pick<Journal, 'retry'>;
  /** The most that the journal allocates to store the pending appends, and one more of `bytes`. */
  journalBytes(bytes: number): number;
  /** All that the journal has taken since the store was opened. */
  journalledBytes(): number;
  /** What the journal holds beyond the last checkpoint, as a share of `journalMaxBytes`. */
  uncoveredShare(): number;
  /** Frees the files that the store holds without needing them. @returns whether there were any */
  releaseUnused(): boolean;
  /** Called when an append or the journal has found no space. */
  onLack(): void;
  /** Called while the store opens or closes, if the allocator cannot end this shortage. The store then fails instead of waiting. */
  giveUp(shortage: Shortage): void;
  fail(error: unknown): Error;
}

export class DiskSpace implements LogSpace {
  readonly headroom: Headroom;
  /** What the store's asynchronous file calls are for at present, which decides how much reserved space they may take. */
  fileClaim: SpaceClaim = 'freeing';
  readonly #runtime: ResolvedRuntime;
  readonly #bounds: SpaceBounds;
  readonly #reserve: Placeholder;
  #user: SpaceUser | undefined;
  #wholeBytes: number;
  /** The most that `admit` has asked of the reserve since the last `trim`. */
  #peakBytes = 0;
  /**
   * The number of running calls for which reserved space was freed, and the sizes of the reserve and the headroom before the first of
   * them.
   */
  #loans = { count: 0, reserveBytes: 0, headroomBytes: 0 };
  #journalSpace: JournalSpace = 'enough';
  /**
   * While the journal's next file cannot be made, the current one is lengthened. Records are refused once `journalledBytes`
   * reach this value: their value when the shortage began, plus the maximum size of a journal file.
   */
  #lengthenToBytes = Infinity;
  /** How often reserved space was freed for the journal since it stalled. */
  #journalSlices = 0;
  /** Whether the store waits for space when the disk is full. False while it opens or closes. */
  #waits = false;
  #hasStarted = false;
  /** The resource whose lack has kept the reserve from growing back to its planned size. */
  #reserveLacks: Shortage = 'space';
  /**
   * Undefined until an append finds the disk full. It then has the bytes that the append needed, and the free bytes of the last measurement.
   * It refuses nothing: each append tries for itself.
   */
  #lack: { readonly bytes: number; freeBytes: number | undefined } | undefined;
  /** A lack of file descriptors or address space. It counts as over after a whole interval without another. */
  #passing: { readonly shortage: Shortage; isRecent: boolean } | undefined;
  readonly #waiters: { readonly resolve: () => void; readonly reject: (error: Error) => void }[] = [];
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(runtime: ResolvedRuntime, bounds: SpaceBounds) {
    this.#runtime = runtime;
    this.#bounds = bounds;
    this.#reserve = new Placeholder(runtime.disk, RESERVE_FILE);
    this.#wholeBytes = bounds.reserveBytes.min;
    this.headroom = new Headroom(runtime.disk);
  }

  /** Takes over the space that an earlier run has left, and lends it to the disk's file calls from now on. */
  async adopt(): Promise<void> {
    await this.#reserve.adopt();
    await this.headroom.adopt();
    this.#runtime.disk.lender = (call, bytes, callNow) => this.lend(call, bytes, callNow);
  }

  attach(user: SpaceUser): void {
    this.#user = user;
  }

  /** Ends the opening. From now on, a journal without space waits for it. */
  async start(): Promise<void> {
    const reserve = this.#reserve;
    this.#waits = true;
    this.#hasStarted = true;
    const { freeBytes } = await this.#runtime.disk.freeSpace();
    // On a nearly full disk, the reserve keeps what it has beyond its planned size, since opening the logs may need it.
    if (this.#bounds.isReserveGiven || freeBytes >= reserve.bytes) this.trim();
    await this.review();
    // This syncs the files. In a data directory that was copied, it also allocates their holes and unshares their blocks.
    for (const file of [reserve, this.headroom.file]) if (file.bytes > 0) await file.growLater(file.bytes);
  }

  get wholeBytes(): number {
    return this.#wholeBytes;
  }

  /** The resource that is lacking while appends are refused, or since an append has failed to get it; otherwise undefined. */
  get shortage(): Shortage | undefined {
    return this.hardShortage ?? (this.#isJournalTooLongFor('records') ? 'space' : undefined);
  }

  /**
   * Like `shortage`, without a journal that is merely too long for more records. There is still room then for the work that frees space,
   * such as copying old messages forward, so that work must go on.
   */
  get hardShortage(): Shortage | undefined {
    if (this.#reserve.bytes < this.#wholeBytes) return this.#reserveLacks;
    if (this.#isJournalShort || this.#lack !== undefined) return 'space';
    return this.#journalSpace === 'no-descriptor' ? 'descriptors' : this.#passing?.shortage;
  }

  /** Whether the reserve is in use, or the journal is about to need it. */
  get isSpent(): boolean {
    return this.#reserve.bytes < this.#wholeBytes || this.#isJournalShort;
  }

  /**
   * Whether appends must be refused because the journal cannot make its next file. A default reserve holds the journal's bytes for every
   * accepted append, so with it they are refused only once the journal has stalled, or has outgrown its file for lack of an inode. A reserve
   * of a given `reserveBytes` may be too small for the file, so with that they are refused as soon as the preallocation of the file fails.
   */
  get #isJournalShort(): boolean {
    const space = this.#journalSpace;
    if (space === 'enough' || space === 'no-descriptor') return false;
    if (space === 'waiting' || this.#bounds.isReserveGiven) return true;
    return space === 'lengthened' && this.#runtime.disk.lacksInodes();
  }

  /** Whether a journal that cannot make its next file has been lengthened as far as it may be for such appends. */
  #isJournalTooLongFor(kind: keyof typeof LENGTHENED_SHARE): boolean {
    if (this.#lengthenToBytes === Infinity) return false;
    if (this.#user!.uncoveredShare() >= LENGTHENED_SHARE[kind]) return true;
    return kind === 'records' && this.#user!.journalledBytes() >= this.#lengthenToBytes;
  }

  /** Allocates the journal's space for an append of this length. @returns the refusal, if that is not possible */
  admit(claim: SpaceClaim, bytes: number, mayDelete: boolean): VarveError | undefined {
    if (this.#isJournalTooLongFor(mayDelete && claim !== 'records' ? 'deletions' : 'records'))
      return this.refusal('the journal cannot make its next file', this.shortage);
    const isCovered = !this.isSpent && this.#cover(bytes);
    if (claim === 'records' && this.headroom.isInUse) return this.refusal('what is left is kept for emptying queues');
    if (isCovered) return undefined;
    // The reserve does not cover this append. Unless it is ordinary records, it is still accepted while some reserved space is left that
    // `STEPS` lets it take. A deletion is always accepted, since the journal's current file may still have room for it.
    if (claim === 'freeing' || (claim !== 'records' && this.#release(claim, bytes, bytes, 'count') > 0))
      return undefined;
    if (this.#reserve.bytes < this.#wholeBytes)
      return this.refusal(`the ${this.#wholeBytes} bytes of the reserve do not fit`, this.#reserveLacks);
    if (this.#isJournalShort) this.#user!.onLack();
    else this.#noteLack(2 * bytes);
    return this.refusal(`the journal would have no room for ${bytes} more bytes`);
  }

  #cover(bytes: number): boolean {
    const neededBytes = LAST_PART_BYTES + this.#promisedBytes(bytes);
    if (neededBytes > this.#peakBytes) this.#peakBytes = neededBytes;
    if (neededBytes <= this.#reserve.bytes || this.#bounds.isReserveGiven) return true;
    // The reserve must not grow now, or it could take back the space that was just freed for a running call.
    if (this.#loans.count > 0) return false;
    // Double the reserve if that fits, so that a burst takes few calls.
    const ampleBytes =
      MIB * Math.ceil(Math.max(neededBytes, Math.min(2 * neededBytes, this.#bounds.reserveBytes.max)) / MIB);
    const shortage = this.#reserve.grow(ampleBytes) && this.#reserve.grow(neededBytes);
    // Without a descriptor the reserve stays as it is: appends to open segments need none, and go on.
    return shortage !== 'space' || (this.#user!.releaseUnused() && this.#cover(bytes));
  }

  #promisedBytes(bytes: number): number {
    return this.#bounds.isReserveGiven ? 0 : (this.#user?.journalBytes(bytes) ?? 0);
  }

  withSpace<T>(claim: SpaceClaim, run: () => T, bytes = 0): T {
    let slices = 0;
    try {
      for (; ; slices++) {
        try {
          return run();
        } catch (error) {
          if (error instanceof VarveError && error.code === 'DISK_FAILED') throw this.#user!.fail(error);
          if (!isOutOfSpace(error)) throw error;
          if (this.#lendSlice(claim, slices, bytes, claim === 'freeing' ? 0 : bytes)) continue;
          this.#noteLack(bytes);
          throw this.#explained(error);
        }
      }
    } finally {
      this.#endLoan(slices);
    }
  }

  /** Like `withSpace`, for an asynchronous call. The store's own file calls come here through `Disk.lender`. */
  async lend<T>(call: () => Promise<T>, bytes: number, callNow?: () => T | Promise<T>): Promise<T> {
    let slices = 0;
    try {
      for (; ; slices++) {
        try {
          return await call();
        } catch (error) {
          if (!isOutOfSpace(error)) throw error;
          // The call is repeated synchronously if it can be, so that other programs have the least time to take the space that is freed
          // for it.
          if (callNow !== undefined) return await this.withSpace(this.fileClaim, callNow, bytes);
          if (!this.#lendSlice(this.fileClaim, slices, bytes, 0)) throw this.#explained(error);
        }
      }
    } finally {
      this.#endLoan(slices);
      // The call may have freed space by replacing a file, so the reserve is refilled. A directory that is still being checked or
      // formatted has no reserve yet, and gets none here.
      if (this.isSpent && this.#reserve.bytes > 0 && this.#journalSpace !== 'waiting') void this.review();
    }
  }

  /** ENOSPC does not say whether bytes or inodes are lacking. */
  #explained(error: unknown): unknown {
    if (!this.#runtime.disk.lacksInodes()) return error;
    const message = `${this.#runtime.path}: a file cannot be created: ${NO_INODES_TEXT}. Nothing is lost; ${INODES_ADVICE}`;
    return new VarveError('DISK_FULL', message, { cause: error });
  }

  /** @param slices how many this call has had @param appendBytes what it adds to the journal @returns whether a retry may succeed */
  #lendSlice(claim: SpaceClaim | 'journal', slices: number, bytes: number, appendBytes: number): boolean {
    if (this.#isStopped) return false;
    const before = { count: 0, reserveBytes: this.#reserve.bytes, headroomBytes: this.headroom.file.bytes };
    const sliceBytes = bytes + SLACK_BYTES * 2 ** slices;
    if (!this.#user?.releaseUnused() && this.#release(claim, sliceBytes, appendBytes) === 0 && !this.#freeInode())
      return false;
    if (this.#loans.count === 0) this.#loans = before;
    if (slices === 0) this.#loans.count++;
    return true;
  }

  /** An opening replaces files one at a time, so one inode is enough for it. It gets that of the emptied reserve. */
  #freeInode(): boolean {
    const { disk } = this.#runtime;
    if (this.#hasStarted || this.#reserve.bytes > 0 || !disk.lacksInodes()) return false;
    disk.dropFile(RESERVE_FILE);
    return !disk.lacksInodes();
  }

  /** Returns to the reserve and the headroom what was freed for calls and not used, once the last of those calls has ended. */
  #endLoan(slices: number): void {
    if (slices === 0 || --this.#loans.count > 0 || this.#isStopped) return;
    invariant(this.#loans.count === 0, 'a loan ends only once');
    try {
      this.#reserve.regain(this.#loans.reserveBytes);
      this.headroom.file.regain(this.#loans.headroomBytes);
    } catch (error) {
      if (this.#user === undefined) throw error;
      this.#user.fail(error);
    }
    this.#watch();
  }

  /** Frees up to `bytes` of the reserved space that `STEPS` allows this kind of write, or only counts them. @returns how many */
  #release(claim: SpaceClaim | 'journal', bytes: number, appendBytes: number, how: 'free' | 'count' = 'free'): number {
    const { headroom } = this;
    const promisedBytes = claim === 'journal' ? 0 : this.#promisedBytes(appendBytes);
    const lastBytes = Math.min(LAST_PART_BYTES, Math.floor(this.#wholeBytes / 2));
    const keeps: Readonly<Record<Part, readonly [Placeholder, keptBytes: number]>> = {
      surplus: [this.#reserve, Math.max(this.#wholeBytes, lastBytes + promisedBytes)],
      reserve: [this.#reserve, lastBytes + promisedBytes],
      'last part': [this.#reserve, 0],
      'an eighth of the headroom': [headroom.file, Math.floor((7 / 8) * headroom.wholeBytes)],
      'half of the headroom': [headroom.file, Math.floor(headroom.wholeBytes / 2)],
      headroom: [headroom.file, 0],
    };
    const mostBytes = Math.min(bytes, this.#reserve.bytes + headroom.file.bytes - promisedBytes);
    let freedBytes = 0;
    for (const part of STEPS[claim]) {
      const [file, keptBytes] = keeps[part];
      const partBytes = Math.min(mostBytes - freedBytes, file.bytes - keptBytes);
      if (partBytes <= 0) continue;
      if (how === 'count') return partBytes;
      freedBytes += file.release(partBytes, keptBytes === 0);
      if (file === headroom.file && headroom.topics.size > 0) headroom.isInUse = true;
    }
    return freedBytes;
  }

  set journalSpace(space: JournalSpace) {
    this.#journalSpace = space;
    if (space === 'enough') this.#lengthenToBytes = Infinity;
    else if ((space === 'no-descriptor' || space === 'lengthened') && this.#lengthenToBytes === Infinity)
      this.#lengthenToBytes = this.#user!.journalledBytes() + this.#bounds.journalFileBytes.max;
    this.#endLoan(this.#journalSlices);
    this.#journalSlices = 0;
    if (space !== 'enough' && space !== 'no-descriptor') this.#user!.onLack();
    void this.review();
  }

  /** @returns whether the stalled journal has got a slice */
  #lendToJournal(freeBytes: number): boolean {
    const { journalFileBytes, journalGroupMaxBytes } = this.#bounds;
    const neededBytes = Math.min(this.#user!.journalBytes(1), journalFileBytes.min + journalGroupMaxBytes);
    const bytes = Math.max(0, neededBytes - freeBytes) + JOURNAL_SLACK_BYTES * 4 ** this.#journalSlices;
    if (!this.#lendSlice('journal', this.#journalSlices, bytes, 0)) return false;
    this.#journalSlices++;
    this.#user!.journal.retry();
    return true;
  }

  /** Sets the planned size of the reserve. It rises only if the disk has room for that now. */
  resize(bytes: number): void {
    const mayGrow = !this.isSpent && this.#loans.count === 0;
    if (bytes <= this.#wholeBytes || (mayGrow && this.#reserve.grow(bytes) === undefined)) this.#wholeBytes = bytes;
  }

  /** Shrinks the reserve to its planned size, unless appends since the last call have needed more. Then it keeps four times their need. */
  trim(): void {
    const usedBytes = Math.max(this.#peakBytes, LAST_PART_BYTES + this.#promisedBytes(0));
    this.#peakBytes = 0;
    const isIdle = this.#bounds.isReserveGiven || usedBytes <= this.#wholeBytes;
    this.#reserve.release(this.#reserve.bytes - (isIdle ? this.#wholeBytes : 4 * usedBytes));
  }

  #noteLack(bytes: number): void {
    this.#user?.onLack();
    if (this.#lack !== undefined) return;
    this.#lack = { bytes, freeBytes: undefined };
    // The free space is measured now, so that a later deletion shows as a rise and ends the shortage.
    void this.review();
  }

  /** Records that a call ran out of file descriptors or address space. */
  noteShortage(shortage: Shortage): void {
    this.#passing = { shortage, isRecent: true };
    this.#watch();
  }

  /**
   * Measures the free space during a shortage, helps a stalled journal, refills the reserve, and ends the shortages that are over. Never
   * rejects.
   */
  async review(): Promise<void> {
    try {
      if (this.shortage !== undefined) this.#distribute((await this.#runtime.disk.freeSpace()).freeBytes);
    } catch (error) {
      if (!this.#isStopped) this.#user?.fail(error);
    }
    this.#watch();
  }

  #distribute(freeBytes: number): void {
    if (this.#isStopped) return;
    const lack = this.#lack;
    if (lack !== undefined) {
      // After a deletion, shorter appends may fit although the refused one does not.
      const hasRisen = freeBytes > (lack.freeBytes ?? freeBytes);
      lack.freeBytes = freeBytes;
      if (!this.#runtime.disk.lacksInodes() && (hasRisen || this.#fits(lack.bytes + MARGIN_BYTES)))
        this.#lack = undefined;
      else this.#release('records', Number.POSITIVE_INFINITY, 0);
    }
    const isStuck = this.#journalSpace === 'waiting' && !this.#lendToJournal(freeBytes);
    if (this.#loans.count === 0) this.#reserveLacks = this.#reserve.regain(this.#wholeBytes) ?? 'space';
    const lacksDescriptors = this.#journalSpace === 'no-descriptor' || this.#passing?.shortage === 'descriptors';
    if (!this.#waits && (isStuck || lacksDescriptors)) this.#user!.giveUp(isStuck ? 'space' : 'descriptors');
  }

  /** Whether this many more bytes can be allocated now. */
  #fits(bytes: number): boolean {
    // Space that was freed for a call or for the journal is not free for this.
    if (this.#loans.count > 0 || this.isSpent) return false;
    if (this.#reserve.grow(this.#reserve.bytes + bytes) !== undefined) return false;
    this.#reserve.release(bytes);
    return true;
  }

  /** Reviews a shortage at intervals while it lasts, and then resolves those who wait for its end. */
  #watch(): void {
    if (this.shortage === undefined) for (const { resolve } of this.#waiters.splice(0)) resolve();
    if (this.shortage === undefined || this.#isStopped) return;
    this.#timer ??= this.#runtime.environment.after(REVIEW_MS, () => {
      this.#timer = undefined;
      if (this.#passing?.isRecent) this.#passing.isRecent = false;
      else this.#passing = undefined;
      void this.review();
    });
    // The journal's threads do not keep the process alive, so this timer does while somebody waits.
    if (this.#waiters.length > 0 || !this.#waits) this.#timer.ref();
    else this.#timer.unref();
  }

  /** Resolves when there is space again, as far as can be told. */
  whenSpace(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#waiters.push({ resolve, reject });
      this.#watch();
    });
  }

  /** Rejects all waiters. */
  fail(error: Error): void {
    for (const { reject } of this.#waiters.splice(0)) reject(error);
  }

  /** Makes the store give up on a shortage that the allocator cannot end, instead of waiting for space. Called when it begins to close. */
  stopWaiting(): void {
    this.#waits = false;
    void this.review();
  }

  /** Leaves both files as they are, for the next opening. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#runtime.environment.cancel(this.#timer);
    await this.headroom.idle();
  }

  /** The error for an append that is refused because of `what`. */
  refusal(what: string, shortage: Shortage = 'space'): VarveError {
    const { path, disk } = this.#runtime;
    if (shortage === 'descriptors') return outOfDescriptors(path);
    if (disk.lacksInodes()) {
      const advice = `Nothing was appended, and nothing is lost; ${INODES_ADVICE}, and appends resume`;
      return new VarveError('DISK_FULL', `${path}: ${NO_INODES_TEXT}. ${advice}`);
    }
    return new VarveError(
      'DISK_FULL',
      `${path}: ${SHORTAGE_TEXT.space}: ${what}. Nothing was appended, and nothing is lost; free some space (delete records, purge queues, or delete other files), and appends resume`,
    );
  }
}

function outOfDescriptors(path: string): VarveError {
  return new VarveError(
    'DISK_FULL',
    `${path}: ${SHORTAGE_TEXT.descriptors}. Nothing was appended, and nothing is lost; close some connections or raise the limit (ulimit -n), and appends resume`,
  );
}
