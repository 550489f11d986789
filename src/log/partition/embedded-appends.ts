/**
 * Embedded appends: waits while the log is throttled, encodes records into a batch, waits for its turn, and resolves when
 * the log's flush mode says that the batch is acknowledged. Batches are appended in the order of the calls, even while
 * earlier ones are being compressed.
 */
import { checkRecords, copyOfRecord } from '../../record/record-input.js';
import { PendingCalls, within } from '../../concurrency/closing.js';
import { checkRecordKeys } from '../compaction/key-check.js';
import type { FlushMode } from '../../disk/disk.js';
import { type Environment, turn } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { checkOptionNames } from '../../errors/arguments.js';
import { BatchBuilder } from '../../record/batch-builder.js';
import { codecFor } from '../../record/codecs.js';
import type { Compression, RecordInput } from '../../record/types.js';
import type { CommitQueue } from './commit-queue.js';
import { checkExpectedOffset } from '../expected-offset.js';
import type { AppendedRange, LogAppendOptions } from '../log.js';
import type { LogOptions } from '../options.js';

/** Bytes appended before yielding to the event loop: about a tenth of a millisecond of work. */
const MAX_BYTES_PER_TURN = 256 * 1024;
const FULL_DISK_POLL_MS = 100;
const APPEND_OPTIONS = ['compression', 'expectedOffset'];

export interface EmbeddedAppendsParts {
  readonly name: string;
  readonly options: LogOptions;
  readonly queue: CommitQueue;
  readonly environment: Environment;
  readonly isDiskFull: () => boolean;
  /** Appends a finished batch. @throws VarveError */
  readonly append: (batch: Buffer, expectedOffset: number | undefined) => AppendedRange;
}

/**
 * A batch builder shared by all logs, which is safe since `append` uses it synchronously. Allocating a buffer per append costs more than
 * encoding, and adds garbage collections.
 */
let spareBuilder: BatchBuilder | undefined;

interface Waiter {
  readonly range: AppendedRange;
  readonly resolve: (range: AppendedRange) => void;
  readonly reject: (error: Error) => void;
}

export class EmbeddedAppends {
  /** The appends that were not stored within their call, since they were throttled or compressed. */
  readonly #delayed = new PendingCalls();
  readonly #parts: EmbeddedAppendsParts;
  readonly #flush: FlushMode;
  readonly #compacted: boolean;
  /** The appends that are waiting to become durable, in offset order. */
  #waiters: Waiter[] = [];
  #bytesThisTurn = 0;
  #isClosing = false;
  /** The latest append that is still being compressed: later ones queue up behind it. */
  #encoding: Promise<unknown> | undefined;

  constructor(parts: EmbeddedAppendsParts) {
    this.#parts = parts;
    this.#flush = parts.options.flush;
    this.#compacted = parts.options.cleanup.includes('compact');
  }

  append(records: readonly RecordInput[], options?: LogAppendOptions): Promise<AppendedRange> {
    const { name, queue } = this.#parts;
    const isThrottled = !queue.isWritable(this.#flush);
    const isDelayed = isThrottled || this.#encoding !== undefined || (options?.compression ?? 'none') !== 'none';
    const appended = new Promise<AppendedRange>((resolve, reject) => {
      if (this.#isClosing) throw new VarveError('CLOSED', `${name}: the log was closed`);
      if (options !== undefined) checkOptionNames(options, APPEND_OPTIONS);
      const expectedOffset = options?.expectedOffset;
      const compression = options?.compression ?? 'none';
      checkExpectedOffset(expectedOffset);
      if (this.#compacted && Array.isArray(records)) checkRecordKeys(records, name);
      if (isThrottled) checkRecords(records);
      const kept = isThrottled ? records.map(copyOfRecord) : records;
      queue.runWhenWritable(
        this.#flush,
        () => this.#encode(kept, compression, expectedOffset).then(resolve, reject),
        reject,
      );
    });
    // The caller gets a promise of its own, so that a failure which nobody awaits is still reported.
    return isDelayed ? this.#delayed.track(appended).then() : appended;
  }

  /** Refuses further appends, and waits as `whenStored` does. */
  finish(): Promise<boolean> | undefined {
    this.#isClosing = true;
    return this.whenStored();
  }

  /**
   * Waits for the delayed appends. It gives up on a full disk, where they could wait for ever, and then resolves to false.
   * @returns undefined if there are none
   */
  whenStored(): Promise<boolean> | undefined {
    return this.#delayed.size === 0 ? undefined : this.#whileRoom(this.#delayed.settled().then(() => true));
  }

  async #whileRoom(finished: Promise<true>): Promise<boolean> {
    const { environment, isDiskFull } = this.#parts;
    while (!(await within(environment, FULL_DISK_POLL_MS, finished))) if (isDiskFull()) return false;
    return true;
  }

  async #encode(
    records: readonly RecordInput[],
    compression: Compression,
    expectedOffset: number | undefined,
  ): Promise<AppendedRange> {
    // Validate first, so that a refused append leaves no records in the shared builder.
    codecFor(compression);
    const now = this.#parts.environment.now();
    const builder = spareBuilder ?? new BatchBuilder();
    // A record's getter could call `append` re-entrantly.
    spareBuilder = undefined;
    try {
      builder.appendAll(records, now);
      // `append` copies the batch, so the builder's buffer can be reused.
      if (compression === 'none' && this.#encoding === undefined)
        return this.#store(builder.finishInPlace(), expectedOffset);
      const { sizeBytes } = builder;
      return this.#storeInTurn(builder.finishCompressed(compression), sizeBytes, expectedOffset);
    } finally {
      builder.clear();
      spareBuilder = builder;
    }
  }

  resolveUpTo(end: number): void {
    const waiters = this.#waiters;
    let count = 0;
    while (count < waiters.length && waiters[count]!.range.lastOffset < end) count++;
    if (count === 0) return;
    this.#waiters = waiters.slice(count);
    for (let i = 0; i < count; i++) waiters[i]!.resolve(waiters[i]!.range);
  }

  truncate(offset: number): void {
    const cut = this.#waiters.filter((waiter) => waiter.range.lastOffset >= offset);
    this.#waiters = this.#waiters.filter((waiter) => waiter.range.lastOffset < offset);
    const message = `${this.#parts.name}: the append was removed by a truncation at offset ${offset}`;
    for (const waiter of cut) waiter.reject(new VarveError('LOG_TRUNCATED', message));
  }

  fail(error: Error): void {
    for (const waiter of this.#waiters.splice(0)) waiter.reject(error);
  }

  #store(batch: Buffer, expectedOffset: number | undefined): Promise<AppendedRange> | AppendedRange {
    let range: AppendedRange;
    try {
      range = this.#parts.append(batch, expectedOffset);
    } catch (error) {
      const last = this.#waiters.at(-1);
      if (last === undefined || (error as VarveError).code !== 'OFFSET_TAKEN') throw error;
      // Delay the rejection until the competing append is fsynced. A caller that reads and tries again would otherwise spin, and starve
      // the event loop.
      return new Promise((_, reject) =>
        this.#waiters.push({ range: last.range, resolve: () => reject(error), reject }),
      );
    }
    if (this.#flush !== 'sync') return this.#turn(range, batch.length);
    return new Promise((resolve, reject) => this.#waiters.push({ range, resolve, reject }));
  }

  /**
   * Yields to the event loop after some bytes. Relaxed appends resolve at once, so a loop of them would never leave the microtask
   * queue and would starve the process, back-pressure included.
   */
  #turn(range: AppendedRange, bytes: number): Promise<AppendedRange> | AppendedRange {
    if (this.#bytesThisTurn === 0) {
      this.#parts.environment.nextTurn(() => {
        this.#bytesThisTurn = 0;
      });
    }
    this.#bytesThisTurn += bytes;
    if (this.#bytesThisTurn < MAX_BYTES_PER_TURN) return range;
    return turn(this.#parts.environment).then(() => range);
  }

  async #storeInTurn(
    encoded: Promise<Buffer>,
    sizeBytes: number,
    expectedOffset: number | undefined,
  ): Promise<AppendedRange> {
    const { queue } = this.#parts;
    queue.noteEncoding(sizeBytes);
    const before = this.#encoding;
    const turn = (async () => {
      const batch = await encoded;
      await before;
      return batch;
    })();
    const settled = turn.catch(() => undefined);
    this.#encoding = settled;
    try {
      let stored: Promise<AppendedRange> | AppendedRange;
      try {
        stored = this.#store(await turn, expectedOffset);
      } finally {
        queue.noteEncoding(-sizeBytes);
      }
      return await stored;
    } finally {
      if (this.#encoding === settled) this.#encoding = undefined;
    }
  }
}
