/**
 * Chooses the records that a direct flush syncs in their segments instead of journalling them, and keeps their durable
 * marks. A port of native/src/journal/direct_flush.cc with the same names; direct_flush.h explains the rules.
 */

import { FlushPolicy, type LogShare } from './flush-policy.js';
import type { PendingRecord } from './journal-encoding.js';
import { DURABLE_MARK_RECORD_TYPE, STORED_RECORD_TYPE } from './journal-format.js';

const SHARE_BYTES = 24 * 1024;
const SHORT_PER_SHARE = 6;

/** A threshold value that lets the flush policy decide. */
export const MEASURED = -1;

/** Consecutive pending records, up to index `end`. Those of `directLogs` are synced in their segments, and the rest are journalled. */
export interface DirectRun {
  readonly end: number;
  readonly directLogs?: ReadonlySet<number>;
}

interface Mark {
  readonly log: number;
  readonly epoch: number;
  readonly generation: number;
  readonly segmentBaseOffset: number;
  /** The segment position after the last durable byte. */
  position: number;
  lastOffset: number;
  hwFloor: number;
}

export class DirectFlush {
  readonly policy = new FlushPolicy();
  readonly #awaitedMinBytes: number;
  readonly #relaxedMinBytes: number;
  /** The epoch and generation of each log's last journal record. A log has an entry only if that record held batches. */
  readonly #known = new Map<
    number,
    { readonly epoch: number; readonly generation: number; readonly awaitsMarks: boolean }
  >();
  #marks: Mark[] = [];
  readonly #lastMark = new Map<number, Mark>();
  #since: number | undefined;

  constructor(awaitedMinBytes: number, relaxedMinBytes: number) {
    this.#awaitedMinBytes = awaitedMinBytes;
    this.#relaxedMinBytes = relaxedMinBytes;
  }

  nextRun(records: readonly PendingRecord[], from: number, awaited: number, now: number): DirectRun {
    const first = records[from]?.ticket;
    if (first === undefined) return { end: from };
    const isAwaited = first <= awaited;
    const last = isAwaited ? Math.min(records.length, from + awaited - first + 1) : records.length;
    const minBytes = isAwaited ? this.#awaitedMinBytes : this.#relaxedMinBytes;
    if (minBytes === 0) return { end: last };
    const shareBytes = minBytes === MEASURED ? SHARE_BYTES : Math.min(SHARE_BYTES, Math.floor(minBytes / 4));
    const byLog = new Map<number, LogShare>();
    let awaitsMarks = false;
    let runBytes = 0;
    let end = from;
    for (; end < last && this.#continuesEpoch(records[end]!); end++) {
      if (minBytes === MEASURED && end - from >= last - end && this.policy.isLong(runBytes, byLog.size)) break;
      const { log, length, mode } = records[end]!;
      if (length <= shareBytes / SHORT_PER_SHARE || (!isAwaited && mode === 'none')) continue;
      if (!byLog.has(log)) byLog.set(log, { log, bytes: 0 });
      byLog.get(log)!.bytes += length;
      runBytes += length;
      awaitsMarks ||= this.#known.get(log)!.awaitsMarks && mode === 'sync';
    }
    if (end === from) return { end: from + 1 };
    let shares = [...byLog.values()];
    if (minBytes === MEASURED) {
      shares = this.policy.choose(shares, awaitsMarks, now);
    } else {
      shares = shares.filter(({ bytes }) => bytes >= shareBytes);
      if (shares.reduce((sum, { bytes }) => sum + bytes, 0) < minBytes) shares = [];
    }
    return shares.length === 0 ? { end } : { end, directLogs: new Set(shares.map(({ log }) => log)) };
  }

  /** Remembers the epoch and generation of a log's last record. Must be called for every journalled record, in order. */
  note({ log, type, epoch, generation }: PendingRecord, awaitsMarks: boolean): void {
    if (this.#awaitedMinBytes === 0 && this.#relaxedMinBytes === 0) return;
    if (type === STORED_RECORD_TYPE) this.#known.set(log, { epoch, generation, awaitsMarks });
    else this.#known.delete(log);
  }

  addMark(record: PendingRecord, now: number): void {
    this.#since ??= now;
    const position = record.position + record.length;
    const { log, epoch, generation, segmentBaseOffset, lastOffset, hwFloor } = record;
    const last = this.#lastMark.get(log);
    if (last?.segmentBaseOffset === segmentBaseOffset && last.generation === generation && last.epoch === epoch) {
      last.position = position;
      last.lastOffset = lastOffset;
      last.hwFloor = Math.max(last.hwFloor, hwFloor);
      return;
    }
    const mark = { log, epoch, generation, segmentBaseOffset, position, lastOffset, hwFloor };
    this.#marks.push(mark);
    this.#lastMark.set(log, mark);
  }

  marks(): PendingRecord[] {
    return this.#marks.map((mark) => ({
      ...mark,
      type: DURABLE_MARK_RECORD_TYPE,
      mode: 'sync',
      ticket: 0,
      segment: undefined,
      isFlushed: false,
      payload: undefined,
      length: 0,
    }));
  }

  marksWritten(): void {
    this.#marks = [];
    this.#lastMark.clear();
  }

  marksDurable(): void {
    if (this.#marks.length === 0) this.#since = undefined;
  }

  get oldestMark(): number | undefined {
    return this.#since;
  }

  #continuesEpoch(record: PendingRecord): boolean {
    if (record.type !== STORED_RECORD_TYPE || record.segment === undefined) return false;
    const known = this.#known.get(record.log);
    return known?.epoch === record.epoch && known.generation === record.generation;
  }
}
