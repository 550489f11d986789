/**
 * The journal of the portable backend and of the simulator. Its writer follows native/src/journal/journal.cc step by
 * step, so the same submissions produce the same groups in the same files. Both journals share
 * src/disk/journal-waiters.ts.
 *
 * The writer runs as asynchronous steps (wake, write, sync …) instead of a thread. Records submitted before it wakes
 * join the current group; those submitted while it writes or syncs join the next one.
 */
import { VarveError } from '../errors/errors.js';
import type { FlushMode, Journal, JournalOptions, JournalStats, LogIdentity, SegmentFile } from './disk.js';
import { STORED_RECORD_TYPE } from './journal-format.js';
import type { JournalHost, JournalSegment } from './journal-host.js';
import { JournalWaiters } from './journal-waiters.js';
import { JournalWriter } from './journal-writer.js';

const MAX_RECORD_BYTES = 2 ** 31;
const MODES: ReadonlySet<string> = new Set(['sync', 'async', 'none']);

export class PortableJournal implements Journal {
  /** Whether the journal waits for disk space or descriptors; cleared by `stopWaiting`. */
  waitsOutShortages = true;
  readonly #writer: JournalWriter;
  readonly #waiters: JournalWaiters;
  #lastTicket = 0;

  constructor(host: JournalHost, path: string, options: JournalOptions) {
    const writer = new JournalWriter(host, path, options, (durableTicket, error, stopped, directBytes) => {
      const { started, files } = writer;
      this.#waiters.progress({ durableTicket, error, stopped, directBytes, space: files.space, started });
    });
    this.#writer = writer;
    this.#waiters = new JournalWaiters(
      {
        requestFlush: () => writer.requestFlush(),
        requestStop: () => writer.requestStop(),
        currentFileNumber: () => writer.currentFileNumber,
        stats: () => writer.stats(),
      },
      options,
    );
    host.health.onFailure = () => writer.report();
  }

  get started(): Promise<void> {
    return this.#waiters.started;
  }

  registerLog(identity: LogIdentity): number {
    this.#waiters.refuseClosed();
    checkArgument(identity.topicId.length === 16, 'topicId must be 16 bytes long');
    checkArgument(isNatural(identity.partition) && identity.partition < 2 ** 32, 'partition must be a 32-bit number');
    return this.#writer.registerLog({ ...identity, topicId: Buffer.from(identity.topicId) });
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
    if (!isJournalSegment(segment)) {
      throw new VarveError('INVALID_ARGUMENT', 'appendStored: the segment belongs to another kind of disk');
    }
    this.#checkRecord(log, generation, epoch, mode);
    checkArgument(
      isNatural(segmentBaseOffset) &&
        isNatural(position) &&
        isNatural(length) &&
        Number.isSafeInteger(lastOffset) &&
        Number.isSafeInteger(hwFloor),
      'appendStored: numbers must be whole and below 2^53',
    );
    if (segment.isClosed) throw new VarveError('CLOSED', `${segment.path} is closed`);
    checkArgument(
      length > 0 && length <= MAX_RECORD_BYTES && position + length <= segment.size,
      'appendStored: the bytes are not stored in the segment',
    );
    this.#lastTicket = this.#writer.submit({
      log,
      type: STORED_RECORD_TYPE,
      mode,
      ticket: 0,
      epoch,
      generation,
      segment,
      isFlushed: false,
      payload: segment.view(position, length),
      segmentBaseOffset,
      position,
      length,
      lastOffset,
      hwFloor,
    });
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
    this.#checkRecord(log, generation, epoch, mode);
    checkArgument(isNatural(type) && type > 1 && type <= 0xffff, 'type must be from 2 to 65535');
    checkArgument(payload.length <= MAX_RECORD_BYTES, 'payload must be at most 2 GiB long');
    this.#lastTicket = this.#writer.submit({
      log,
      type,
      mode,
      ticket: 0,
      epoch,
      generation,
      segment: undefined,
      isFlushed: false,
      payload: new Uint8Array(payload),
      segmentBaseOffset: 0,
      position: 0,
      length: payload.length,
      lastOffset: 0,
      hwFloor,
    });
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
    checkArgument(isNatural(fileNumber), 'fileNumber must be a whole number');
    checkArgument(fileNumber < this.#writer.currentFileNumber, 'recycle: the file must precede the active one');
    this.#writer.files.recycle(fileNumber);
  }

  resize(fileBytes: number): void {
    this.#waiters.refuseClosed();
    checkArgument(isNatural(fileBytes), 'fileBytes must be a whole number');
    this.#writer.files.resize(fileBytes);
  }

  trim(leavesFile = false): void {
    this.#waiters.refuseClosed();
    this.#writer.requestTrim(leavesFile);
  }

  takeSpares(keptSpares: number): string[] {
    this.#waiters.refuseClosed();
    checkArgument(isNatural(keptSpares), 'keptSpares must be a whole number');
    return this.#writer.files.takeSpares(this.#writer.currentFileNumber, keptSpares);
  }

  retry(): void {
    if (!this.#waiters.isClosing) this.#writer.files.retry();
  }

  get currentFileNumber(): number {
    return this.#waiters.currentFileNumber;
  }

  stats(): JournalStats {
    return this.#waiters.stats();
  }

  stopWaiting(): void {
    this.waitsOutShortages = false;
    if (!this.#waiters.isClosing) this.#writer.files.stopWaiting();
  }

  close(): Promise<void> {
    return this.#waiters.close();
  }

  /** Called by the disk to stop background work, even if `close` failed. */
  stop(): Promise<void> {
    return this.#writer.abandon();
  }

  #checkRecord(log: number, generation: number, epoch: number, mode: FlushMode): void {
    checkArgument(isNatural(log) && log < this.#writer.logCount, 'log must be a number that registerLog returned');
    checkArgument(isNatural(generation), 'generation must be a whole number from 0 to 2^53 - 1');
    checkArgument(Number.isInteger(epoch) && epoch === (epoch | 0), 'epoch must be a 32-bit number');
    checkArgument(MODES.has(mode), "mode must be 'sync', 'async' or 'none'");
  }
}

function checkArgument(condition: boolean, message: string): void {
  if (!condition) throw new VarveError('INVALID_ARGUMENT', message);
}

function isJournalSegment(segment: SegmentFile): segment is SegmentFile & JournalSegment {
  return 'syncNow' in segment;
}

export function isNatural(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
