/**
 * Settles a journal's flush and close promises and runs its owner's callbacks, for the native and the TypeScript writer alike.
 *
 * Waiters are settled before any callback runs. The first failure counts: nothing becomes durable after it.
 */
import { VarveError } from '../errors/errors.js';
import type { JournalOptions, JournalSpace, JournalStats } from './disk.js';

export interface JournalWriter {
  /** Requests a sync of all submitted records. @returns the last ticket */
  requestFlush(): number;
  /** Syncs everything and stops. `progress` reports completion. */
  requestStop(): void;
  currentFileNumber(): number;
  stats(): JournalStats;
}

export interface JournalProgress {
  readonly durableTicket: number;
  readonly error: Error | undefined;
  readonly stopped: boolean;
  /** Total bytes made durable by direct flushes. */
  readonly directBytes: number;
  readonly space: JournalSpace;
  /** True once the first journal file is on disk. */
  readonly started: boolean;
}

interface Waiter {
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

export class JournalWaiters {
  readonly #writer: JournalWriter;
  readonly #options: Pick<JournalOptions, 'onDurable' | 'onFailure' | 'onSpace'>;
  readonly #start = new JournalStart();
  #durableTicket = 0;
  #failure: Error | undefined;
  #space: JournalSpace = 'enough';
  #flushes: (Waiter & { readonly ticket: number })[] = [];
  #closing: Promise<void> | undefined;
  #stopped: Waiter | undefined;
  #finalFileNumber = 0;
  #finalStats: JournalStats | undefined;

  constructor(writer: JournalWriter, options: Pick<JournalOptions, 'onDurable' | 'onFailure' | 'onSpace'>) {
    this.#writer = writer;
    this.#options = options;
  }

  get started(): Promise<void> {
    return this.#start.promise;
  }

  get isClosing(): boolean {
    return this.#closing !== undefined;
  }

  /** @throws VarveError CLOSED */
  refuseClosed(): void {
    if (this.#closing) throw new VarveError('CLOSED', 'the journal is closed');
  }

  async flush(): Promise<void> {
    this.refuseClosed();
    if (this.#failure) throw this.#failure;
    const ticket = this.#writer.requestFlush();
    if (ticket <= this.#durableTicket) return;
    await new Promise<void>((resolve, reject) => this.#flushes.push({ ticket, resolve, reject }));
  }

  /** The number of the journal's current file, which keeps its last value after the journal is closed. */
  get currentFileNumber(): number {
    return this.#closing ? this.#finalFileNumber : this.#writer.currentFileNumber();
  }

  stats(): JournalStats {
    return this.#finalStats ?? this.#writer.stats();
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#finalFileNumber = this.#writer.currentFileNumber();
    if (this.#failure) {
      this.#finalStats = this.#writer.stats();
      throw this.#failure;
    }
    await new Promise<void>((resolve, reject) => {
      this.#stopped = { resolve, reject };
      this.#writer.requestStop();
    });
  }

  /** Called on the event loop when the writer reports progress. */
  progress({ durableTicket, error, stopped, directBytes, space, started }: JournalProgress): void {
    this.#start.settle(started, error, stopped);
    const moved = durableTicket > this.#durableTicket;
    this.#durableTicket = durableTicket;
    const due = this.#flushes.filter(({ ticket }) => ticket <= durableTicket);
    if (due.length > 0) this.#flushes = this.#flushes.filter(({ ticket }) => ticket > durableTicket);
    for (const waiter of due) waiter.resolve();
    const failedNow = error !== undefined && this.#failure === undefined;
    if (failedNow) {
      this.#failure = error;
      for (const waiter of this.#flushes.splice(0)) waiter.reject(error);
    }
    if (stopped) {
      this.#finalFileNumber = this.#writer.currentFileNumber();
      this.#finalStats = this.#writer.stats();
      if (this.#failure) this.#stopped?.reject(this.#failure);
      else this.#stopped?.resolve();
    }
    const spaceChanged = space !== this.#space;
    this.#space = space;
    if (moved) this.#options.onDurable(durableTicket, directBytes);
    if (failedNow) this.#options.onFailure(error);
    else if (spaceChanged) this.#options.onSpace?.(space);
  }
}

/**
 * A promise that resolves once a journal's first file is on disk. Its rejection may go unobserved, since failures are
 * also reported in other ways.
 */
class JournalStart {
  readonly promise: Promise<void>;
  #resolve!: () => void;
  #reject!: (error: Error) => void;
  #isSettled = false;

  constructor() {
    this.promise = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    this.promise.catch(() => undefined);
  }

  /** Called for every progress report; the first start, error or stop settles the promise. */
  settle(started: boolean, error: Error | undefined, stopped: boolean): void {
    if (this.#isSettled) return;
    this.#isSettled = started || error !== undefined || stopped;
    if (started) this.#resolve();
    else if (error !== undefined) this.#reject(error);
    else if (stopped)
      this.#reject(new VarveError('CLOSED', 'the journal was closed before its first file was created'));
  }
}
