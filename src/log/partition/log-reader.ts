/**
 * Reading one log: views of whole batches, decoded records, lookup by timestamp, and long polls.
 *
 * Consumers see what lies below the high watermark; such bytes never change. Only replication reads above it.
 * A long poll waits for the high watermark to move, never by polling.
 */

import { MAX_TIMER_MS } from '../../concurrency/timer-limit.js';
import { abortable, checkSignal } from '../../concurrency/abort.js';
import { crc32c } from '../../disk/addon.js';
import type { SegmentFile } from '../../disk/disk.js';
import type { Environment, Timer } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { collector, forEachRecord, forEachRecordAsync } from '../../record/decode.js';
import {
  BATCH_HEADER_BYTES,
  baseOffsetAt,
  batchSizeAt,
  CRC_START,
  codecAt,
  crcAt,
  isControlAt,
  lastOffsetAt,
  recordCountAt,
} from '../../record/record-batch.js';
import { copyOfRecord } from '../../record/record-input.js';
import type { Record } from '../../record/types.js';
import { headerFault } from '../../segment/header-fault.js';
import { checkReadable, type Segment } from '../../segment/segment.js';
import type { SegmentList } from '../../segment/segment-list.js';
import { AbortedRecords, withMarkers } from '../../record/aborted-records.js';
import type { BatchLocator } from '../segments/batch-locator.js';
import type { AbortedRange, ReadLimit, ReadOptions, ReadResult, ReadViewsResult, RecordReadOptions } from '../log.js';
import { checkInteger, checkOptionNames } from '../../errors/arguments.js';
import { shown } from '../../errors/shown.js';
import type { ReadCheck } from './read-check.js';

const NO_OPTIONS: ReadOptions = Object.freeze({});
const DEFAULT_MAX_BYTES = 1024 * 1024;
/** Limit on the decompressed bytes of one `read`. A single batch can be this large. */
const MAX_DECODED_BYTES = 64 * 1024 * 1024;
/** A read of a few records first takes this many bytes for each after the first, and then `growth` times as many until they suffice. */
const FEW_RECORDS = { bytes: 256, growth: 4 };
const FAR_MORE_RECORDS = 16;
/** Bytes prefetched at a time when scanning a segment. */
const WARM_BYTES = 1024 * 1024;

export interface ReadableLog {
  readonly name: string;
  readonly start: number;
  /** @see Log.physicalStart */
  readonly physicalStart: number;
  readonly end: number;
  readonly highWatermark: number;
  readonly lastStableOffset: number;
  /** Aborted transactions with records in [from, to), by first offset. */
  abortedBetween(from: number, to: number): Promise<readonly (AbortedRange & { readonly lastOffset: number })[]>;
  /** @see Log.suspect */
  suspect(offset: number): void;
  /** @see Log.fileOf */
  fileOf(offset: number): string;
  /** @throws VarveError CLOSED */
  checkOpen(): void;
}

/** A read's options, with their defaults. */
interface Search {
  maxBytes: number;
  maxWaitMs: number;
  readonly minBytes: number;
  readonly limit: 'committed' | 'stable';
  readonly signal: AbortSignal | undefined;
  /** @see SegmentFile.view */
  readonly mayCopy: boolean;
}

interface Waiter {
  readonly offset: number;
  readonly maxBytes: number;
  readonly minBytes: number;
  readonly limit: ReadLimit;
  readonly resolve: (found: FoundViews) => void;
  readonly reject: (error: unknown) => void;
  timer: Timer | undefined;
}

interface FoundViews {
  readonly result: ReadViewsResult;
  /** The segment files that the views point into, to check for unreadable pages after use. */
  readonly files: readonly SegmentFile[];
}

export class LogReader {
  readonly #log: ReadableLog;
  readonly #segments: SegmentList;
  readonly #locator: BatchLocator;
  readonly #environment: Environment;
  readonly #check: ReadCheck | undefined;
  #waiters: Waiter[] = [];

  constructor(
    log: ReadableLog,
    segments: SegmentList,
    locator: BatchLocator,
    environment: Environment,
    check: ReadCheck | undefined,
  ) {
    this.#check = check;
    this.#log = log;
    this.#segments = segments;
    this.#locator = locator;
    this.#environment = environment;
  }

  /** @param mayCopy see SegmentFile.view */
  viewsFrom(offset: number, maxBytes: number, limit: ReadLimit, mayCopy = true): ReadViewsResult {
    this.#checkRange(offset, this.#startOf(limit));
    const log = this.#log;
    this.#locator.extend(offset, maxBytes, this.#limitOf(limit));
    this.#check?.keepIntact(offset);
    return {
      views: this.#locator.to > this.#locator.from ? this.#locator.views(mayCopy) : [],
      nextOffset: this.#locator.next,
      highWatermark: log.highWatermark,
    };
  }

  /** Prefetches the data for a read. Returns undefined if it is already in memory. */
  warm(offset: number, maxBytes: number, limit: ReadLimit, isUrgent = false): Promise<void> | undefined {
    if (!(offset >= this.#startOf(limit) && offset <= this.#log.end)) return undefined;
    return this.#locator.warm(offset, maxBytes, this.#limitOf(limit), isUrgent);
  }

  async readViews(offset: number, options: ReadOptions = NO_OPTIONS): Promise<ReadViewsResult> {
    this.#checkRead(offset, options, READ_OPTION_NAMES);
    return (await this.#find(offset, searchOf(options, false))).result;
  }

  async read(offset: number, options: RecordReadOptions = NO_OPTIONS): Promise<ReadResult> {
    this.#checkRead(offset, options, RECORD_OPTION_NAMES);
    const { maxRecords } = options;
    const search = searchOf(options, true);
    if (maxRecords === undefined) return this.#decode(await this.#find(offset, search), offset, Infinity);
    checkInteger('maxRecords', maxRecords, 1);
    const mostBytes = search.maxBytes;
    search.maxBytes = Math.min(Math.max(search.minBytes, 1 + (maxRecords - 1) * FEW_RECORDS.bytes), mostBytes);
    for (;;) {
      const found = await this.#find(offset, search);
      const page = await this.#decode(found, offset, maxRecords);
      const isFull = page.records.length === maxRecords || page.nextOffset < found.result.nextOffset;
      if (isFull || search.maxBytes === mostBytes || page.nextOffset >= this.#limitOf(search.limit)) return page;
      const takenBytes = found.result.views.reduce((sum, { length }) => sum + length, 0);
      search.maxBytes = Math.min(FEW_RECORDS.growth * Math.max(search.maxBytes, takenBytes), mostBytes);
      search.maxWaitMs = 0;
    }
  }

  /** Builds the records from `offset` on, of a copy of the page. Each batch that is looked at is checked. */
  async #decode({ result, files }: FoundViews, offset: number, maxRecords: number): Promise<ReadResult> {
    const { views, nextOffset, highWatermark, abortedTransactions } = result;
    const isInPlace = holdsFarMore(views, maxRecords);
    const page = isInPlace ? views[0]! : Buffer.concat(views);
    for (const file of files) checkReadable(file);
    const aborted = abortedTransactions === undefined ? undefined : new AbortedRecords(abortedTransactions);
    const records: Record[] = [];
    const collect = collector(records, offset, maxRecords);
    let expected = -1;
    let decompressedBytes = 0;
    for (let position = 0; position < page.length; ) {
      const fault = headerFault(page, position, page.length, expected);
      if (fault !== undefined) throw this.#corrupt(expected < 0 ? offset : expected, fault, files);
      const end = position + batchSizeAt(page, position);
      // Also check the CRC of batches that may be skipped, since a corrupted header could cause the skip.
      this.#checkCrc(page, position, end, files);
      if (!aborted?.skips(page, position) && !isControlAt(page, position)) {
        const earlier = records.length;
        try {
          if (codecAt(page, position) === 0) forEachRecord(page, position, end, collect);
          else {
            await forEachRecordAsync(page, position, end, collect);
            for (const { key, value } of records.slice(earlier))
              decompressedBytes += (key?.length ?? 0) + (value?.length ?? 0);
          }
        } catch (error) {
          throw this.#explained(error, baseOffsetAt(page, position), files);
        }
      }
      if (isInPlace) {
        for (const [i, record] of records.entries()) records[i] = copyOfRecord(record);
        for (const file of files) checkReadable(file);
      }
      if (records.length === maxRecords) return { records, nextOffset: records.at(-1)!.offset + 1, highWatermark };
      expected = lastOffsetAt(page, position) + 1;
      position = end;
      if (decompressedBytes >= MAX_DECODED_BYTES) return { records, nextOffset: expected, highWatermark };
    }
    return { records, nextOffset, highWatermark };
  }

  async offsetForTimestamp(timestamp: number): Promise<{ offset: number; timestamp: number } | undefined> {
    const log = this.#log;
    checkTimestamp(timestamp, log.name);
    // The log may grow, be truncated, trimmed or compacted meanwhile, so look each segment up by offset.
    for (let next = log.start; next < log.highWatermark; ) {
      next = Math.max(next, log.start);
      const segment: Segment = this.#segments.all[this.#segments.indexOf(next)]!;
      if (segment.end <= next) return undefined;
      if (segment.maxTimestamp < timestamp) {
        next = segment.end;
        continue;
      }
      await segment.prepareLookup();
      if (segment.isClosed) {
        log.checkOpen();
        continue;
      }
      const from = Math.max(segment.lookupTimestamp(timestamp), next);
      next = segment.end;
      if (from >= segment.end) continue;
      let warmed = 0;
      for (let position = segment.positionOf(from), expected = -1; position < segment.length; ) {
        if (position + BATCH_HEADER_BYTES > warmed && !segment.isClosed) {
          await segment.warm(position, WARM_BYTES);
          warmed = position + WARM_BYTES;
          if (position >= segment.length) break;
        }
        if (segment.isClosed) {
          // The segment was deleted or compacted meanwhile, so continue in the one that now holds the next offset.
          log.checkOpen();
          next = Math.max(from, expected);
          break;
        }
        const end = segment.checkedEnd(position, expected);
        if (segment.baseOffsetAt(position) >= log.highWatermark) return undefined;
        const { file } = segment;
        const batch = segment.batchAt(position, end);
        const isYoung = segment.maxTimestampAt(position) >= timestamp && !isControlAt(batch, 0);
        // Check the CRC before skipping a batch, since its timestamp could be corrupted.
        if (!isYoung) this.#checkCrc(batch, 0, batch.length, [file]);
        if (isYoung) {
          let found: { offset: number; timestamp: number } | undefined;
          // Visit the records without collecting them, since even a small batch may hold millions.
          const visit = (offset: number, time: number): boolean => {
            if (time >= timestamp && offset >= log.start) found = { offset, timestamp: time };
            return found === undefined;
          };
          await forEachRecordAsync(batch, 0, batch.length, visit, { checkCrc: true }).catch((error: unknown) => {
            throw this.#explained(error, baseOffsetAt(batch, 0), [file]);
          });
          // A page may have become unreadable after the CRC check.
          checkReadable(file);
          if (found !== undefined) return found.offset < log.highWatermark ? found : undefined;
        }
        expected = lastOffsetAt(batch, 0) + 1;
        position = end;
      }
    }
    return undefined;
  }

  /** Wakes long polls after the high watermark, and perhaps the last stable offset, has moved. */
  wake(): void {
    if (this.#waiters.length === 0) return;
    const waiting: Waiter[] = [];
    const due: Waiter[] = [];
    for (const waiter of this.#waiters) {
      if (this.#limitOf(waiter.limit) > waiter.offset && this.#isDue(waiter)) due.push(waiter);
      else waiting.push(waiter);
    }
    this.#waiters = waiting;
    for (const waiter of due) this.#answer(waiter);
  }

  /** Answers the long polls below the new log start. The others keep waiting. */
  wakeBelowStart(): void {
    const { start } = this.#log;
    for (const waiter of this.#waiters.filter(({ offset }) => offset < start)) this.#answer(waiter);
  }

  /** Answers every long poll after a truncation or close. */
  wakeAll(error?: Error): void {
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const waiter of waiters) {
      if (error === undefined) {
        this.#answer(waiter);
      } else {
        this.#environment.cancel(waiter.timer);
        waiter.reject(error);
      }
    }
  }

  #isDue(waiter: Waiter): boolean {
    if (waiter.minBytes <= 1) return true;
    try {
      const limit = this.#limitOf(waiter.limit);
      this.#locator.extend(waiter.offset, waiter.maxBytes, limit);
      // The wait also ends once the next batch would exceed `maxBytes`.
      return this.#locator.to - this.#locator.from >= waiter.minBytes || this.#locator.next < limit;
    } catch {
      return true;
    }
  }

  #enough(result: ReadViewsResult, minBytes: number, limit: ReadLimit): boolean {
    if (result.views.length === 0) return minBytes <= 0;
    if (result.nextOffset < this.#limitOf(limit)) return true;
    let bytes = 0;
    for (const view of result.views) bytes += view.length;
    return bytes >= minBytes;
  }

  #remove(waiter: Waiter): void {
    this.#environment.cancel(waiter.timer);
    const at = this.#waiters.indexOf(waiter);
    if (at >= 0) this.#waiters.splice(at, 1);
  }

  #answer(waiter: Waiter): void {
    this.#remove(waiter);
    try {
      waiter.resolve(this.#found(this.viewsFrom(waiter.offset, waiter.maxBytes, waiter.limit, false)));
    } catch (error) {
      waiter.reject(error);
    }
  }

  /** Pairs a result of `viewsFrom` with its files. Must be called directly after `viewsFrom`. */
  #found(result: ReadViewsResult): FoundViews {
    return { result, files: result.views.length > 0 ? this.#locator.files() : [] };
  }

  #checkRead(offset: number, options: ReadOptions, names: readonly string[]): void {
    checkOffset(offset, this.#log.name);
    if (options === NO_OPTIONS) return;
    checkOptionNames(options, names);
    checkReadOptions(options);
    checkSignal(options.signal);
  }

  #find(offset: number, search: Search): Promise<FoundViews> {
    return search.limit === 'stable' ? this.#pollWithAborted(offset, search) : this.#poll(offset, search);
  }

  async #pollWithAborted(offset: number, search: Search): Promise<FoundViews> {
    const { result, files } = await this.#poll(offset, search);
    const [first] = result.views;
    if (first === undefined) return { result: { ...result, abortedTransactions: [] }, files };
    const aborted = await this.#log.abortedBetween(baseOffsetAt(first, 0), result.nextOffset);
    // Recheck the range, since a concurrent deletion would also have dropped its aborted transactions.
    this.#log.checkOpen();
    this.#checkRange(offset, this.#log.start);
    const abortedTransactions = withMarkers(aborted, result.views).map(({ producerId, firstOffset }) => ({
      producerId,
      firstOffset,
    }));
    return { result: { ...result, abortedTransactions }, files };
  }

  async #poll(offset: number, { maxBytes, minBytes, maxWaitMs, limit, signal, mayCopy }: Search): Promise<FoundViews> {
    const cold = this.warm(offset, maxBytes, limit);
    if (cold !== undefined) {
      await cold;
      this.#log.checkOpen();
    }
    const result = this.viewsFrom(offset, maxBytes, limit, mayCopy);
    if (maxWaitMs <= 0 || this.#enough(result, minBytes, limit)) return this.#found(result);
    let waiter: Waiter;
    const found = new Promise<FoundViews>((resolve, reject) => {
      waiter = { offset, maxBytes, minBytes, limit, resolve, reject, timer: undefined };
      waiter.timer = this.#environment.after(Math.min(maxWaitMs, MAX_TIMER_MS), () => this.#answer(waiter));
      this.#waiters.push(waiter);
    });
    return abortable(found, signal, () => this.#remove(waiter));
  }

  /** The error to report for one in decoding the batch at `offset`. If a page was unreadable, throws that error instead. */
  #explained(error: unknown, offset: number, files: readonly SegmentFile[]): unknown {
    for (const file of files) checkReadable(file);
    if (!(error instanceof VarveError) || error.code !== 'CORRUPT_BATCH') return error;
    return this.#corrupt(offset, error.message, files, error);
  }

  #checkCrc(bytes: Buffer, position: number, end: number, files: readonly SegmentFile[]): void {
    if (crc32c(bytes, position + CRC_START, end) === crcAt(bytes, position)) return;
    throw this.#corrupt(baseOffsetAt(bytes, position), 'its CRC32C does not match', files);
  }

  /** Builds the CORRUPT_LOG error. If a page was unreadable, throws that error instead, since it explains the corruption. */
  #corrupt(offset: number, what: string, files: readonly SegmentFile[], cause?: unknown): VarveError {
    this.#log.suspect(offset);
    for (const file of files) checkReadable(file);
    return new VarveError(
      'CORRUPT_LOG',
      `${this.#log.fileOf(offset)}, batch at offset ${offset}: ${what}. Nothing was deleted; restore this replica from a peer or a backup`,
      { cause },
    );
  }

  #limitOf(limit: ReadLimit): number {
    const log = this.#log;
    return limit === 'committed' ? log.highWatermark : limit === 'end' ? log.end : log.lastStableOffset;
  }

  /** The lowest readable offset. Replication (limit 'end') may also read stored batches below the log start. */
  #startOf(limit: ReadLimit): number {
    return limit === 'end' ? this.#log.physicalStart : this.#log.start;
  }

  #checkRange(offset: number, start: number): void {
    const { name, end } = this.#log;
    if (offset >= start && offset <= end && Number.isInteger(offset)) return;
    checkOffset(offset, name);
    throw new VarveError(
      'OFFSET_OUT_OF_RANGE',
      `${name}: offset ${offset} is out of range: the log holds [${start}, ${end}); continue from its start or end`,
    );
  }
}

const READ_OPTION_NAMES: readonly (keyof ReadOptions)[] = ['maxBytes', 'minBytes', 'maxWaitMs', 'isolation', 'signal'];
const RECORD_OPTION_NAMES: readonly (keyof RecordReadOptions)[] = [...READ_OPTION_NAMES, 'maxRecords'];

/** Whether a page is one uncompressed batch, of which so few records are wanted that they are copied in its place. */
function holdsFarMore([view, ...others]: readonly Buffer[], maxRecords: number): boolean {
  if (view === undefined || others.length > 0 || view.length < BATCH_HEADER_BYTES) return false;
  return (
    batchSizeAt(view, 0) === view.length &&
    codecAt(view, 0) === 0 &&
    recordCountAt(view, 0) >= FAR_MORE_RECORDS * maxRecords
  );
}

function searchOf(options: ReadOptions, mayCopy: boolean): Search {
  const { maxBytes = DEFAULT_MAX_BYTES, maxWaitMs = 0, isolation, signal } = options;
  const minBytes = Math.min(options.minBytes ?? (maxWaitMs > 0 ? 1 : 0), maxBytes);
  const limit = isolation === 'read_committed' ? 'stable' : 'committed';
  return { maxBytes, maxWaitMs, minBytes, limit, signal, mayCopy };
}

/** Checks only an offset's type, not its range. @throws VarveError INVALID_ARGUMENT */
export function checkOffset(offset: unknown, name: string): void {
  if (typeof offset === 'number') return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `${name}: invalid offset ${shown(offset)}: expected a number, not ${typeof offset}`,
  );
}

/** @throws VarveError INVALID_ARGUMENT */
function checkReadOptions(options: ReadOptions): void {
  const { maxBytes, minBytes, maxWaitMs, isolation } = options;
  checkCount('maxBytes', maxBytes, 1);
  checkCount('minBytes', minBytes, 0);
  if (maxWaitMs !== undefined && !(typeof maxWaitMs === 'number' && maxWaitMs >= 0)) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `invalid maxWaitMs ${shown(maxWaitMs)}: expected a non-negative number, or Infinity for no limit`,
    );
  }
  if (isolation === undefined || isolation === 'read_uncommitted' || isolation === 'read_committed') return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `invalid isolation ${shown(isolation)}: expected 'read_uncommitted' or 'read_committed'`,
  );
}

/** @throws VarveError INVALID_ARGUMENT */
function checkTimestamp(timestamp: unknown, name: string): void {
  if (Number.isFinite(timestamp)) return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `${name}: invalid timestamp ${shown(timestamp)}: expected a finite number of milliseconds since the epoch`,
  );
}

function checkCount(option: string, value: unknown, min: number): void {
  if (value === undefined || (Number.isSafeInteger(value) && (value as number) >= min)) return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `invalid ${option} ${shown(value)}: expected an integer of at least ${min} bytes`,
  );
}
