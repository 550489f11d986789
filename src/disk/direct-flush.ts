/**
 * Which records a direct flush makes durable in their segments, and the marks that say so: native/src/journal/direct_flush.cc, with
 * the same names. Its header says what ends a run and why.
 */

import type { PendingRecord } from './journal-encoding.js';
import { DURABLE_MARK_RECORD_TYPE, STORED_RECORD_TYPE } from './journal-format.js';

const SHARE_BYTES = 24 * 1024;
const SHORT_PER_SHARE = 6;
const LOADED_RECORDS = 1024;
const MAX_DEBT_BYTES = 2 * 1024 * 1024;
const FORGIVEN_BYTES = 128 * 1024;

/** Of records[from, end), those of `directLogs` are flushed directly and the others are journalled. */
export interface DirectRun {
  readonly end: number;
  readonly directLogs?: ReadonlySet<number>;
}

interface Mark {
  readonly log: number;
  readonly epoch: number;
  readonly generation: number;
  readonly segmentBaseOffset: number;
  /** Behind the last durable byte. */
  position: number;
  lastOffset: number;
  hwFloor: number;
}

export class DirectFlush {
  readonly #awaitedMinBytes: number;
  readonly #relaxedMinBytes: number;
  /** By log: what its last record said, if that was a stored one. */
  readonly #known = new Map<number, { readonly epoch: number; readonly generation: number }>();
  /** By log. */
  readonly #debtBytes = new Map<number, number>();
  #loadedUntilTicket = 0;
  #marks: Mark[] = [];
  /** By log. */
  readonly #lastMark = new Map<number, Mark>();
  #since: number | undefined;

  constructor(awaitedMinBytes: number, relaxedMinBytes: number) {
    this.#awaitedMinBytes = awaitedMinBytes;
    this.#relaxedMinBytes = relaxedMinBytes;
  }

  nextRun(records: readonly PendingRecord[], from: number, awaited: number): DirectRun {
    const first = records[from]?.ticket;
    if (first === undefined) return { end: from };
    const isAwaited = first <= awaited;
    const last = isAwaited ? Math.min(records.length, from + awaited - first + 1) : records.length;
    const minBytes = isAwaited ? this.#awaitedMinBytes : this.#relaxedMinBytes;
    if (minBytes === 0) return { end: last };
    const shareBytes = Math.min(SHARE_BYTES, Math.floor(minBytes / 4));
    const shares = new Map<number, number>();
    let end = from;
    for (; end < last && this.#continuesEpoch(records[end]!); end++) {
      const { log, length, mode } = records[end]!;
      if (length <= shareBytes / SHORT_PER_SHARE || (!isAwaited && mode === 'none')) continue;
      shares.set(log, (shares.get(log) ?? 0) + length);
    }
    if (end === from) return { end: from + 1 };
    let totalBytes = 0;
    for (const [log, bytes] of shares) {
      if (bytes >= shareBytes) totalBytes += bytes;
      if (bytes < shareBytes || (this.#debtBytes.get(log) ?? 0) > bytes + FORGIVEN_BYTES) shares.delete(log);
    }
    if (totalBytes >= minBytes) this.#loadedUntilTicket = records[end - 1]!.ticket + LOADED_RECORDS;
    if (shares.size === 0 || first > this.#loadedUntilTicket) return { end };
    return { end, directLogs: new Set(shares.keys()) };
  }

  /** To be told of every record that is journalled, in order. */
  note(record: PendingRecord): void {
    if (this.#awaitedMinBytes === 0 && this.#relaxedMinBytes === 0) return;
    const { log, type, length, ticket } = record;
    if (type !== STORED_RECORD_TYPE) return void this.#known.delete(log);
    this.#known.set(log, record);
    const debt = (this.#debtBytes.get(log) ?? 0) + (ticket <= this.#loadedUntilTicket ? -length : length);
    this.#debtBytes.set(log, Math.max(0, Math.min(debt, MAX_DEBT_BYTES)));
  }

  addMark(record: PendingRecord, now: number): void {
    this.#since ??= now;
    this.#debtBytes.delete(record.log);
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
