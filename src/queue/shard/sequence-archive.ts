/**
 * The runs of producer sequences that a shard's queues have stored, other than the current ones (producers.ts). A row has 40 bytes,
 * however long the producer's name is, and rows are stored in snapshots:
 *
 *   96 bits of the SHA-256 of queue and producer, as two numbers | first sequence | last sequence | time at which it is forgotten
 *
 * Rows are kept oldest first, and found through hash chains. Forgetting one can store a repeat twice, but never drops a message.
 */
import { hash } from 'node:crypto';
import { type LogTime, logTime } from '../../conventions/log-time.js';

const ROW = 5;
const MAX_ROWS = 1_000_000;
const MIN_CAPACITY = 64;
const PART_ROWS = 4096;

/** The stored sequence numbers [from, sequence]. If `from` is Infinity, none are: `sequence` was refused. */
export interface Run {
  readonly from: number;
  readonly sequence: number;
  readonly until: number;
}

export class SequenceArchive {
  readonly #maxRows: number;
  #rows = new Float64Array(0);
  /** Hash chains: the newest row of each bucket, and each row's predecessor; -1 for none. */
  #heads = new Int32Array(0);
  #previous = new Int32Array(0);
  #start = 0;
  #end = 0;

  constructor(maxRows = MAX_ROWS) {
    this.#maxRows = maxRows;
  }

  get length(): number {
    return this.#end - this.#start;
  }

  get memoryBytes(): number {
    return this.#rows.byteLength + this.#heads.byteLength + this.#previous.byteLength;
  }

  hasExpired(now: LogTime): boolean {
    return this.length > 0 && this.#rows[this.#start * ROW + 4]! <= now;
  }

  add(queue: number, producer: string, { from, sequence, until }: Run): void {
    this.#push([...keyOf(queue, producer), from, sequence, until]);
  }

  /** Returns 'stored' if an archived range holds this sequence; otherwise the producer's highest one, or -1. */
  search(queue: number, producer: string, sequence: number, now: number): 'stored' | number {
    if (this.length === 0) return -1;
    const [high, low] = keyOf(queue, producer);
    const rows = this.#rows;
    let highest = -1;
    for (let row = this.#heads[high % this.#heads.length]!; row >= this.#start; row = this.#previous[row]!) {
      const at = row * ROW;
      if (rows[at] !== high || rows[at + 1] !== low || rows[at + 4]! <= now) continue;
      if (rows[at + 2]! <= sequence && sequence <= rows[at + 3]!) return 'stored';
      highest = Math.max(highest, rows[at + 3]!);
    }
    return highest;
  }

  expire(now: number): void {
    if (this.length === 0) return;
    while (this.hasExpired(logTime(now))) this.#start++;
    if (this.#heads.length > 8 * (this.length + MIN_CAPACITY)) this.#resize();
  }

  *snapshot(): Iterable<Float64Array> {
    for (let row = this.#start; row < this.#end; row += PART_ROWS) {
      yield this.#rows.subarray(row * ROW, Math.min(row + PART_ROWS, this.#end) * ROW);
    }
  }

  restore(rows: Float64Array): void {
    for (let at = 0; at < rows.length; at += ROW) this.#push(rows.subarray(at, at + ROW));
  }

  #push(row: ArrayLike<number>): void {
    if (this.length === this.#maxRows) this.#start++;
    if (this.#end === this.#previous.length) this.#resize();
    this.#rows.set(row, this.#end * ROW);
    this.#link(this.#end++);
  }

  #link(row: number): void {
    const bucket = this.#rows[row * ROW]! % this.#heads.length;
    this.#previous[row] = this.#heads[bucket]!;
    this.#heads[bucket] = row;
  }

  #resize(): void {
    const kept = this.#rows.subarray(this.#start * ROW, this.#end * ROW);
    const capacity = Math.ceil(1.25 * this.length) + MIN_CAPACITY;
    this.#rows = new Float64Array(capacity * ROW);
    this.#rows.set(kept);
    this.#heads = new Int32Array(capacity).fill(-1);
    this.#previous = new Int32Array(capacity);
    this.#end = this.length;
    this.#start = 0;
    for (let row = 0; row < this.#end; row++) this.#link(row);
  }
}

function keyOf(queue: number, producer: string): [number, number] {
  const digest = hash('sha256', `${queue} ${producer}`, 'buffer');
  return [digest.readUIntBE(0, 6), digest.readUIntBE(6, 6)];
}
