/** The journal of the native backend: a wrapper around the writer thread in journal.h. */
import { VarveError } from '../errors/errors.js';
import { addon, type NativeStoreHandle } from './addon.js';
import type {
  FlushMode,
  Journal,
  JournalOptions,
  JournalSpace,
  JournalStats,
  LogIdentity,
  SegmentFile,
} from './disk.js';
import { JournalWaiters } from './journal-waiters.js';
import { NativeSegment } from './native-segment.js';

const MODES: Readonly<Record<FlushMode, number>> = { sync: 0, async: 1, none: 2 };
/** The `JournalSpace` values, in the order of the native enumeration. */
const SPACES: readonly JournalSpace[] = ['enough', 'lacking', 'waiting', 'no-descriptor', 'lengthened'];

export class NativeJournal implements Journal {
  /** Whether the journal waits for disk space or descriptors; cleared by `stopWaiting`. */
  waitsOutShortages = true;
  readonly #native = addon();
  readonly #store: NativeStoreHandle;
  readonly #waiters: JournalWaiters;
  readonly #nextTurn: JournalOptions['nextTurn'];
  #lastTicket = 0;
  #hasReplicas = false;
  #isPlugged = false;

  constructor(store: NativeStoreHandle, directory: string, options: JournalOptions) {
    const native = this.#native;
    this.#store = store;
    this.#nextTurn = options.nextTurn;
    const writer = {
      requestFlush: () => native.journalFlush(store),
      requestStop: () => native.journalStop(store),
      currentFileNumber: () => native.journalCurrentFileNumber(store),
      stats: () => native.journalStats(store),
    };
    this.#waiters = new JournalWaiters(writer, options);
    native.openJournal(
      store,
      directory,
      options.directoryId,
      options.firstFileNumber,
      options.startLsn,
      options.previousChecksum,
      options.fileBytes,
      options.maxGroupBytes,
      options.asyncMaxMs,
      options.asyncMaxBytes,
      options.directFlushBytes,
      options.relaxedDirectFlushBytes,
      options.directMarkMaxMs,
      options.spareFiles,
      (durableTicket, error, stopped, directBytes, space, started) =>
        this.#waiters.progress({ durableTicket, error, stopped, directBytes, space: SPACES[space]!, started }),
      options.minFileBytes,
    );
  }

  get started(): Promise<void> {
    return this.#waiters.started;
  }

  registerLog(identity: LogIdentity): number {
    this.#waiters.refuseClosed();
    this.#hasReplicas ||= identity.awaitsMarks === true;
    return this.#native.registerLog(this.#store, identity.topicId, identity.partition, identity.awaitsMarks ? 1 : 0);
  }

  appendStored(
    log: number,
    segment: SegmentFile,
    segmentBaseOffset: number,
    position: number,
    length: number,
    lastOffset: number,
    epoch: number,
    generation: number,
    hwFloor: number,
    mode: FlushMode,
  ): number {
    this.#waiters.refuseClosed();
    if (!(segment instanceof NativeSegment)) {
      throw new VarveError('INVALID_ARGUMENT', 'appendStored: the segment belongs to another kind of disk');
    }
    if (mode === 'sync') this.#plug();
    this.#lastTicket = this.#native.journalAppendStored(
      this.#store,
      log,
      segment.handle,
      segmentBaseOffset,
      position,
      length,
      lastOffset,
      epoch,
      generation,
      hwFloor,
      MODES[mode],
    );
    return this.#lastTicket;
  }

  append(
    log: number,
    type: number,
    generation: number,
    epoch: number,
    payload: Uint8Array,
    mode: FlushMode,
    hwFloor = 0,
  ): number {
    this.#waiters.refuseClosed();
    if (mode === 'sync') this.#plug();
    this.#lastTicket = this.#native.journalAppend(
      this.#store,
      log,
      type,
      generation,
      epoch,
      payload,
      MODES[mode],
      hwFloor,
    );
    return this.#lastTicket;
  }

  flush(): Promise<void> {
    return this.#waiters.flush();
  }

  get lastTicket(): number {
    return this.#lastTicket;
  }

  recycle(fileNumber: number): void {
    this.#waiters.refuseClosed();
    this.#native.journalRecycle(this.#store, fileNumber);
  }

  resize(fileBytes: number): void {
    this.#waiters.refuseClosed();
    this.#native.journalResize(this.#store, fileBytes);
  }

  trim(leavesFile = false): void {
    this.#waiters.refuseClosed();
    this.#native.journalTrim(this.#store, leavesFile ? 1 : 0);
  }

  takeSpares(keptSpares: number): string[] {
    this.#waiters.refuseClosed();
    return this.#native.journalTakeSpares(this.#store, keptSpares);
  }

  retry(): void {
    if (!this.#waiters.isClosing) this.#native.journalRetry(this.#store);
  }

  get currentFileNumber(): number {
    return this.#waiters.currentFileNumber;
  }

  stats(): JournalStats {
    return this.#waiters.stats();
  }

  stopWaiting(): void {
    this.waitsOutShortages = false;
    if (!this.#waiters.isClosing) this.#native.journalStopWaiting(this.#store);
  }

  close(): Promise<void> {
    return this.#waiters.close();
  }

  /**
   * Delays the journal's fsync until the end of the event-loop turn, since a node appends to many partitions for one request, and
   * those appends should share one fsync.
   */
  #plug(): void {
    if (this.#isPlugged || !this.#hasReplicas || this.#nextTurn === undefined) return;
    this.#native.journalPlug(this.#store, 1);
    this.#isPlugged = true;
    this.#nextTurn(this.#unplug);
  }

  readonly #unplug = (): void => {
    this.#isPlugged = false;
    if (!this.#waiters.isClosing) this.#native.journalPlug(this.#store, 0);
  };
}
