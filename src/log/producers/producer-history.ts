/**
 * One producer's latest changes in one partition, oldest first. Each row is a batch or a marker, with the producer's state after it, so
 * a truncation drops rows and the state at the high watermark is an earlier row. Rows are numbers in one array: every batch of an
 * idempotent producer adds one, and objects that live for five batches would all be copied by the garbage collector.
 */
import { unboxed } from '../../record/unboxed.js';
import { REMEMBERED_BATCHES } from '../compaction/producer-batches.js';
import type { ProducerDescription } from '../log.js';

export const NO_SEQUENCE = -1;
export const NO_OFFSET = -1;
export const NOT_YET = Number.POSITIVE_INFINITY;
const NO_EPOCH = -1;

export interface ProducerBatch {
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly baseOffset: number;
  readonly lastOffset: number;
  readonly timestamp: number;
  /** The number of hidden control batches below this batch; kept here since the log forgets deleted ones. */
  readonly hiddenBelow: number;
}

export interface ProducerEntry {
  readonly producerId: number;
  readonly epoch: number;
  /** The coordinator epoch of the last marker; −1 if no marker was seen yet. */
  readonly coordinatorEpoch: number;
  /** Timestamp of the last batch or marker. */
  readonly timestamp: number;
  /** The first offset of the open transaction; −1 if none is open. */
  readonly txnFirstOffset: number;
  /** The number of hidden control batches below `txnFirstOffset`. */
  readonly txnHiddenBelow: number;
  /** The producer's last batches, at most five, oldest first. Empty if its epoch so far has only a marker. */
  readonly batches: readonly ProducerBatch[];
  /** When the producer's idle time starts: at the first `expire` call after its last write. ∞ until then. */
  readonly seenAt: number;
}

/** The columns of a history row (one batch or transaction marker). A marker has no first sequence, and repeats its epoch's last one. */
const OFFSET = 0;
const LAST_OFFSET = 1;
const FIRST_SEQUENCE = 2;
const LAST_SEQUENCE = 3;
const TIMESTAMP = 4;
const HIDDEN_BELOW = 5;
const EPOCH = 6;
const COORDINATOR_EPOCH = 7;
const TXN_FIRST_OFFSET = 8;
const TXN_HIDDEN_BELOW = 9;
const SEEN_AT = 10;
const ROW = 11;

/** How many unneeded rows may accumulate before they are dropped together. */
const SLACK_ROWS = 3;
/** Estimated heap bytes of a history with its map entry, and of one number including the array's spare capacity. */
const OBJECT_BYTES = 200;
const NUMBER_BYTES = 12;

export class ProducerHistory {
  readonly producerId: number;
  readonly #rows: number[] = [];
  /** The used length of the array, which is never shrunk. */
  #end = 0;
  #trimAt = (REMEMBERED_BATCHES + SLACK_ROWS) * ROW;

  constructor(producerId: number) {
    this.producerId = producerId;
  }

  /** Creates a history from a producer's committed state. */
  static of(entry: ProducerEntry): ProducerHistory {
    const history = new ProducerHistory(entry.producerId);
    for (const batch of entry.batches) history.addBatch(entry.epoch, batch, false);
    history.addMarker(NO_OFFSET, entry.epoch, entry.coordinatorEpoch, entry.timestamp);
    const last = history.#end - ROW;
    history.#rows[last + TXN_FIRST_OFFSET] = entry.txnFirstOffset;
    history.#rows[last + TXN_HIDDEN_BELOW] = entry.txnHiddenBelow;
    history.seenAt = entry.seenAt;
    return history;
  }

  get isEmpty(): boolean {
    return this.#end === 0;
  }

  /** Estimated heap size. */
  get bytes(): number {
    return OBJECT_BYTES + NUMBER_BYTES * this.#rows.length;
  }

  /** Whether the producer has written more than one batch or marker. The initial row that `of` adds does not count. */
  get hasWrittenAgain(): boolean {
    return this.#end > (this.offset === NO_OFFSET ? 2 * ROW : ROW);
  }

  /** The offset of the last write. Unlike `offset`, it is also known for a history loaded from a snapshot. */
  get lastWrite(): number {
    return this.#end > ROW ? Math.max(this.offset, this.#rows[this.#end - 2 * ROW + OFFSET]!) : this.offset;
  }

  /** Offset of the last change. */
  get offset(): number {
    return this.#last(OFFSET, NO_OFFSET);
  }

  get epoch(): number {
    return this.#last(EPOCH, NO_EPOCH);
  }

  get coordinatorEpoch(): number {
    return this.#last(COORDINATOR_EPOCH, NO_EPOCH);
  }

  /** The last sequence number; −1 if a marker began the epoch. */
  get lastSequence(): number {
    return this.#last(LAST_SEQUENCE, NO_SEQUENCE);
  }

  get txnFirstOffset(): number {
    return this.#last(TXN_FIRST_OFFSET, NO_OFFSET);
  }

  get seenAt(): number {
    return this.#last(SEEN_AT, NOT_YET);
  }

  set seenAt(time: number) {
    this.#rows[this.#end - ROW + SEEN_AT] = time;
  }

  /** The latest state, read from the last row alone, since a broker asks for it before every batch. */
  get description(): ProducerDescription {
    const last = this.#end - ROW;
    return {
      producerId: this.producerId,
      producerEpoch: this.#integer(last + EPOCH),
      lastSequence: this.#integer(last + LAST_SEQUENCE),
      lastTimestamp: this.#rows[last + TIMESTAMP]!,
      coordinatorEpoch: this.#integer(last + COORDINATOR_EPOCH),
      transactionStart: this.#integer(last + TXN_FIRST_OFFSET) - this.#integer(last + TXN_HIDDEN_BELOW),
    };
  }

  #last(column: number, otherwise: number): number {
    return this.#end === 0 ? otherwise : this.#rows[this.#end - ROW + column]!;
  }

  addBatch(epoch: number, batch: ProducerBatch, isTransactional: boolean): void {
    const { coordinatorEpoch, txnFirstOffset } = this;
    const opens = txnFirstOffset < 0 && isTransactional;
    const txnHiddenBelow = opens ? batch.hiddenBelow : this.#last(TXN_HIDDEN_BELOW, 0);
    this.#add(batch, epoch, coordinatorEpoch, opens ? batch.baseOffset : txnFirstOffset, txnHiddenBelow);
  }

  /** Adds a transaction marker. A newer epoch fences the older one, and restarts the sequence numbers. */
  addMarker(offset: number, epoch: number, coordinatorEpoch: number, timestamp: number): void {
    const lastSequence = epoch === this.epoch ? this.lastSequence : NO_SEQUENCE;
    const marker = { firstSequence: NO_SEQUENCE, lastSequence, baseOffset: offset, lastOffset: offset };
    this.#add({ ...marker, timestamp, hiddenBelow: 0 }, epoch, coordinatorEpoch, NO_OFFSET, 0);
  }

  #add(batch: ProducerBatch, epoch: number, coordinatorEpoch: number, txnFirst: number, txnHidden: number): void {
    const rows = this.#rows;
    const at = this.#end;
    rows[at + OFFSET] = batch.baseOffset;
    rows[at + LAST_OFFSET] = batch.lastOffset;
    rows[at + FIRST_SEQUENCE] = batch.firstSequence;
    rows[at + LAST_SEQUENCE] = batch.lastSequence;
    rows[at + TIMESTAMP] = batch.timestamp;
    rows[at + HIDDEN_BELOW] = batch.hiddenBelow;
    rows[at + EPOCH] = epoch;
    rows[at + COORDINATOR_EPOCH] = coordinatorEpoch;
    rows[at + TXN_FIRST_OFFSET] = txnFirst;
    rows[at + TXN_HIDDEN_BELOW] = txnHidden;
    rows[at + SEEN_AT] = NOT_YET;
    this.#end = at + ROW;
  }

  /** Prepends the batches of an earlier, committed state of this producer. */
  prepend({ epoch, batches }: ProducerEntry): void {
    const rows = this.#rows;
    if (rows[EPOCH] !== epoch) return;
    let oldest = NOT_YET;
    for (let row = 0; row < this.#end; row += ROW)
      if (rows[row + OFFSET] !== NO_OFFSET) oldest = Math.min(oldest, rows[row + OFFSET]!);
    const older = new ProducerHistory(this.producerId);
    for (const batch of batches) if (batch.baseOffset < oldest) older.addBatch(epoch, batch, false);
    if (older.isEmpty) return;
    // Markers at the start of this history inherit the last sequence number of the prepended batches.
    for (let row = 0; row < this.#end && rows[row + EPOCH] === epoch; row += ROW) {
      if (rows[row + LAST_SEQUENCE] === NO_SEQUENCE) rows[row + LAST_SEQUENCE] = older.lastSequence;
    }
    rows.unshift(...older.#rows);
    this.#end += older.#end;
  }

  /** Drops the changes at `offset` and above. */
  truncate(offset: number): void {
    this.#end = this.#endBelow(offset);
  }

  /** Drops the rows that are not needed for the state at or after the high watermark, once enough have accumulated. */
  trim(highWatermark: number): void {
    if (this.#end < this.#trimAt) return;
    const committed = this.#endBelow(highWatermark);
    const rows = this.#rows;
    let to = 0;
    const keep = (from: number, end: number): void => {
      for (let at = from; at < end; at++) rows[to++] = rows[at]!;
    };
    const batches = this.#batchRows(committed);
    for (const row of batches) keep(row, row + ROW);
    const isLastKept = committed === 0 || batches.at(-1) === committed - ROW;
    keep(isLastKept ? committed : committed - ROW, this.#end);
    this.#end = to;
    // The threshold grows with the remaining rows, so that a long uncommitted run is not rescanned each time.
    this.#trimAt = Math.max(to + SLACK_ROWS * ROW, 2 * (to - REMEMBERED_BATCHES * ROW));
    if (rows.length > 2 * this.#trimAt) rows.length = to;
  }

  /** Finds the batch with these sequence numbers among the producer's last five. */
  findBatch(firstSequence: number, lastSequence: number): ProducerBatch | undefined {
    const rows = this.#rows;
    for (let row = this.#end - ROW, left = REMEMBERED_BATCHES; left > 0; left--, row -= ROW) {
      row = this.#batchRowFrom(row, this.epoch);
      if (row < 0) break;
      const isIt = rows[row + FIRST_SEQUENCE] === firstSequence && rows[row + LAST_SEQUENCE] === lastSequence;
      if (isIt) return this.#batchAt(row);
    }
    return undefined;
  }

  /** The producer's state just before `offset`; undefined if it has no earlier changes. */
  entry(offset: number = NOT_YET): ProducerEntry | undefined {
    const end = this.#endBelow(offset);
    if (end === 0) return undefined;
    const last = end - ROW;
    return {
      producerId: this.producerId,
      epoch: this.#integer(last + EPOCH),
      coordinatorEpoch: this.#integer(last + COORDINATOR_EPOCH),
      timestamp: this.#rows[last + TIMESTAMP]!,
      txnFirstOffset: this.#integer(last + TXN_FIRST_OFFSET),
      txnHiddenBelow: this.#integer(last + TXN_HIDDEN_BELOW),
      batches: this.#batchRows(end).map((row) => this.#batchAt(row)),
      seenAt: this.#rows[last + SEEN_AT]!,
    };
  }

  #endBelow(offset: number): number {
    let end = this.#end;
    while (end > 0 && this.#rows[end - ROW + OFFSET]! >= offset) end -= ROW;
    return end;
  }

  /** The rows of the last five batches before `end`, stopping at an epoch change. */
  #batchRows(end: number): number[] {
    const found: number[] = [];
    for (let row = end - ROW; row >= 0 && found.length < REMEMBERED_BATCHES; row -= ROW) {
      row = this.#batchRowFrom(row, this.#rows[end - ROW + EPOCH]!);
      if (row >= 0) found.push(row);
    }
    return found.reverse();
  }

  /** The nearest row at or before `from` that is a batch; −1 if another epoch comes first. */
  #batchRowFrom(from: number, epoch: number): number {
    const rows = this.#rows;
    for (let row = from; row >= 0 && rows[row + EPOCH] === epoch; row -= ROW) {
      if (rows[row + FIRST_SEQUENCE] !== NO_SEQUENCE) return row;
    }
    return -1;
  }

  #batchAt(row: number): ProducerBatch {
    return {
      firstSequence: this.#integer(row + FIRST_SEQUENCE),
      lastSequence: this.#integer(row + LAST_SEQUENCE),
      baseOffset: this.#integer(row + OFFSET),
      lastOffset: this.#integer(row + LAST_OFFSET),
      timestamp: this.#rows[row + TIMESTAMP]!,
      hiddenBelow: this.#integer(row + HIDDEN_BELOW),
    };
  }

  #integer(at: number): number {
    return unboxed(this.#rows[at]!);
  }
}
