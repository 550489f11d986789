/**
 * Prepares journal files ahead of need, like native/src/journal/journal_files.h: each is filled with zeros once, and
 * later recycled by renaming.
 */
import { VarveError } from '../errors/errors.js';
import type { JournalSpace } from './disk.js';
import { isDiskFull, isOutOfFiles } from './disk-errors.js';
import { JOURNAL_BLOCK_BYTES, journalFileName } from './journal-format.js';
import type { JournalHandle, JournalHost } from './journal-host.js';

const RETRY_FULL_EVERY_MS = 100;
/** A resizable journal that is waiting for a file takes it at this length. Shorter files would spend too much on their fsyncs. */
const URGENT_FILE_BYTES = 8 * 1024 * 1024;
/** A recycled file of a fixed size keeps an excess up to this, which the next oversized group would need again. */
const KEPT_EXCESS_BYTES = 8 * 1024 * 1024;

export interface JournalFile {
  readonly number: number;
  readonly path: string;
  readonly file: JournalHandle;
  /** The allocated length of the file. */
  bytes: number;
}

export class JournalFiles {
  readonly #host: JournalHost;
  readonly #directory: string;
  readonly #minBytes: number;
  readonly #maxBytes: number;
  #wantedBytes: number;
  readonly #spares: Set<string>;
  readonly #onChange: () => void;
  #lacksSpace = false;
  #failedAttempts = 0;
  /** Whether the current file was lengthened since the attempts began to fail. */
  #hasLengthened = false;
  #taking = false;
  #isAwaited = false;
  /** True while `lengthen` or `awaitRoom` is waiting for disk space. */
  #lengthening = false;
  #state: 'idle' | 'preparing' | 'ready' | 'failed' = 'idle';
  #number = 0;
  #ready: JournalFile | undefined;
  #failure: VarveError | undefined;
  #preparing = Promise.resolve();
  #gaveUpWaiting = false;
  #ending = false;
  #waiters: (() => void)[] = [];

  constructor(
    host: JournalHost,
    directory: string,
    [minBytes, maxBytes]: readonly [number, number],
    spares: readonly string[],
    onChange: () => void,
  ) {
    this.#host = host;
    this.#directory = directory;
    this.#minBytes = minBytes;
    this.#maxBytes = maxBytes;
    this.#wantedBytes = minBytes;
    this.#spares = new Set(spares);
    this.#onChange = onChange;
  }

  get space(): JournalSpace {
    if (this.#lengthening) return 'waiting';
    if (!this.#lacksSpace) return 'enough';
    if (isOutOfFiles(this.#failure)) return 'no-descriptor';
    if (this.#taking) return 'waiting';
    return this.#hasLengthened ? 'lengthened' : 'lacking';
  }

  /** Starts preparing the journal file with this number. One file at a time; repeated calls are harmless. */
  request(number: number): void {
    if (this.#state === 'preparing' || (this.#state === 'ready' && this.#number === number)) return;
    if (this.#ending) return;
    this.#state = 'preparing';
    this.#number = number;
    this.#preparing = this.#prepare(number);
  }

  /** Waits for the journal file with this number, retrying while it cannot be made. */
  async take(number: number): Promise<JournalFile> {
    for (;;) {
      this.request(number);
      this.#taking = true;
      if (this.#lacksSpace) this.#onChange();
      while (this.#state === 'preparing') await this.#changed();
      this.#taking = false;
      if (this.#state === 'ready' && this.#number === number) {
        this.#state = 'idle';
        return this.#ready!;
      }
      if (this.#ending) throw new VarveError('CLOSED', `${this.#directory} was closed`);
      if (this.#state === 'failed') throw this.#failure!;
    }
  }

  /**
   * Waits until the file after `current` is ready. After each failed attempt to make it, tries to grow `current` to `bytes` instead. The
   * next file comes first, since only a file that was left can be recycled.
   */
  async awaitRoom(current: JournalFile, bytes: number): Promise<'ready' | 'lengthened'> {
    this.request(current.number + 1);
    const before = this.space;
    this.#isAwaited = true;
    try {
      // An earlier failure may be outdated, so a new attempt is made first.
      this.retry();
      for (let seen = this.#failedAttempts; ; ) {
        while (this.#state === 'preparing' && !(this.#lacksSpace && this.#failedAttempts > seen)) await this.#changed();
        if (this.#state === 'ready') return 'ready';
        if (this.#ending) throw new VarveError('CLOSED', `${this.#directory} was closed`);
        if (!this.#lacksSpace) throw this.#failure!;
        seen = this.#failedAttempts;
        const isLast = this.#state === 'failed';
        const failure = await this.#allocate(current.path, current.file, bytes);
        if (failure === undefined) break;
        if (!isDiskFull(failure)) throw failure;
        // A failed call may keep blocks, which the next file needs.
        await current.file.truncate(current.bytes).catch(() => {});
        if (isLast) throw failure;
        if (this.#lengthening) continue;
        this.#lengthening = true;
        this.#onChange();
      }
      this.#hasLengthened = this.#lacksSpace;
      return 'lengthened';
    } finally {
      const wasStalled = this.#lengthening;
      this.#isAwaited = false;
      this.#lengthening = false;
      if (wasStalled || this.space !== before) this.#onChange();
    }
  }

  /** Grows a journal file to `bytes`, for a group (one journal write) that does not fit. Retries while the disk is full. */
  async lengthen({ path, file }: JournalFile, bytes: number): Promise<void> {
    for (;;) {
      this.#host.health.check();
      const failure = await this.#allocate(path, file, bytes);
      const isFull = failure?.code === 'DISK_FULL';
      const tell = this.#lengthening !== isFull;
      this.#lengthening = isFull;
      if (tell) this.#onChange();
      if (failure === undefined) return;
      if (!isFull || this.#gaveUpWaiting) throw failure;
      this.#host.after(RETRY_FULL_EVERY_MS, () => this.#wake());
      await this.#changed();
    }
  }

  async #allocate(path: string, file: JournalHandle, bytes: number): Promise<VarveError | undefined> {
    try {
      await file.allocate(bytes);
      return undefined;
    } catch (error) {
      return this.#host.health.systemFailure('fallocate', path, error);
    }
  }

  stopWaiting(): void {
    this.#gaveUpWaiting = true;
    this.#wake();
  }

  /** Stops preparing files, and abandons the one in progress. */
  end(): Promise<void> {
    this.#ending = true;
    this.stopWaiting();
    return this.#preparing;
  }

  recycle(number: number): void {
    this.#spares.add(journalFileName(number));
  }

  /** Retries at once whatever is waiting for disk space. */
  retry(): void {
    this.#wake();
  }

  resize(bytes: number): void {
    const inBlocks = bytes - (bytes % JOURNAL_BLOCK_BYTES);
    this.#wantedBytes = Math.min(Math.max(inBlocks, this.#minBytes), this.#maxBytes);
  }

  isOversized({ bytes }: { readonly bytes: number }): boolean {
    return this.#minBytes < this.#maxBytes && bytes > this.#wantedBytes;
  }

  /** Requests the file with this number, and prepares it again if it is oversized. @returns true if `take` would not wait */
  requestFitting(number: number): boolean {
    if (this.#state === 'ready' && this.#number === number) {
      if (!this.isOversized(this.#ready!)) return true;
      this.#ready!.file.close();
      this.recycle(number);
      this.#state = 'idle';
    }
    this.request(number);
    return false;
  }

  /** Gives up all but `kept` of the spare files that precede `currentNumber`. One more is kept unless the next file is ready. */
  takeSpares(currentNumber: number, kept: number): string[] {
    const older = [...this.#spares].filter((name) => name < journalFileName(currentNumber)).sort();
    const names = older.slice(0, Math.max(0, older.length - (this.#state === 'ready' ? kept : kept + 1)));
    for (const name of names) this.#spares.delete(name);
    return names;
  }

  /** On a full disk, retries with pauses until there is space or waiting is stopped. */
  async #prepare(number: number): Promise<void> {
    for (;;) {
      const lackedSpace = this.#lacksSpace;
      try {
        this.#ready = await this.#makeWhatFits(number);
        this.#lacksSpace = false;
        this.#hasLengthened = false;
        this.#state = 'ready';
      } catch (error) {
        this.#failure = error as VarveError;
        this.#failedAttempts++;
        this.#lacksSpace = this.#failure.code === 'DISK_FULL';
        if (!this.#lacksSpace || this.#gaveUpWaiting) this.#state = 'failed';
      }
      this.#wake();
      if (this.#lacksSpace !== lackedSpace || (this.#state === 'failed' && !this.#lacksSpace)) this.#onChange();
      if (this.#state !== 'preparing') return;
      this.#host.after(RETRY_FULL_EVERY_MS, () => this.#wake());
      await this.#changed();
    }
  }

  #makeWhatFits(number: number): Promise<JournalFile> {
    const wanted = this.#make(number, this.#wantedBytes);
    if (this.#wantedBytes === this.#minBytes) return wanted;
    return wanted.catch((error: unknown) => {
      if (!isDiskFull(error)) throw error;
      return this.#make(number, this.#minBytes);
    });
  }

  async #make(number: number, leastBytes: number): Promise<JournalFile> {
    this.#host.health.check();
    const name = journalFileName(number);
    const path = `${this.#directory}/${name}`;
    const recycled = await this.#openSpare(name, path);
    const file = recycled ?? (await this.#create(path));
    try {
      const keptExcess = this.#minBytes < this.#maxBytes ? 0 : KEPT_EXCESS_BYTES;
      if (file.size > this.#wantedBytes + keptExcess) await file.truncate(this.#wantedBytes);
      const present = file.size;
      if (present < leastBytes) await this.#writeZeros(file, leastBytes);
      // If a spare file's first sync failed, its length is only in memory, and no sync stores it without a new write at the end.
      else await file.writeZeros(present - 1, present);
      this.#host.health.check();
      await file.sync();
    } catch (error) {
      file.close();
      if (recycled !== undefined) this.#spares.add(name);
      else await this.#host.unlink(path).catch(() => {});
      const { code, syscall } = error as { code?: string; syscall?: string };
      // A failed sync is never retried, so only a file that is deleted may run out of space in one.
      if (!syscall?.endsWith('sync') || (code === 'ENOSPC' && recycled === undefined))
        throw this.#host.health.systemFailure('preparation', path, error);
      throw this.#host.health.fail(this.#host.health.finalFailure('fdatasync', path, error));
    }
    this.#host.health.check();
    try {
      await this.#host.syncDirectory(this.#directory);
    } catch (error) {
      throw this.#host.health.fail(this.#host.health.finalFailure('fsync', this.#directory, error));
    }
    return { number, path, file, bytes: file.size };
  }

  async #writeZeros(file: JournalHandle, bytes: number): Promise<void> {
    const pieceBytes = Math.max(this.#minBytes, URGENT_FILE_BYTES);
    do {
      await file.writeZeros(file.size, Math.min(bytes, file.size + pieceBytes));
      if (this.#ending) throw new VarveError('CLOSED', `${this.#directory} was closed`);
    } while (file.size < bytes && !this.#taking && !this.#isAwaited);
  }

  async #create(path: string): Promise<JournalHandle> {
    try {
      return await this.#host.createFile(path);
    } catch (error) {
      throw this.#host.health.systemFailure('creation', path, error);
    }
  }

  /**
   * Renames the oldest spare file to `name`, or takes the spare that already has that name. Missing files are skipped;
   * a file that fails to open stays on the list of spares. A file that shares blocks with a copy is deleted, since overwriting it
   * would take new space.
   */
  async #openSpare(name: string, path: string): Promise<JournalHandle | undefined> {
    while (this.#spares.size > 0) {
      const spare = this.#spares.has(name) ? name : [...this.#spares].sort()[0]!;
      this.#spares.delete(spare);
      const from = `${this.#directory}/${spare}`;
      try {
        if (spare !== name) await this.#host.rename(from, path);
      } catch (error) {
        if ((error as { code?: unknown }).code === 'ENOENT') continue;
        this.#spares.add(spare);
        throw this.#host.health.systemFailure('rename', from, error);
      }
      try {
        const file = await this.#host.openFile(path);
        if (!file.isShared) return file;
        file.close();
        await this.#host.unlink(path);
      } catch (error) {
        if ((error as { code?: unknown }).code === 'ENOENT') continue;
        this.#spares.add(name);
        throw this.#host.health.systemFailure('open', path, error);
      }
    }
    return undefined;
  }

  #changed(): Promise<void> {
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  #wake(): void {
    for (const waiter of this.#waiters.splice(0)) waiter();
  }
}
