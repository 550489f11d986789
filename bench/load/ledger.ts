/**
 * The outcome of every record that was sent: kept while a load runs, compared afterwards with what is read back. One number per
 * record: the offset it was acknowledged at, or one of the marks below.
 */

/** Marks a record that was sent and has no response yet. */
const PENDING = -1;
/** Marks a record whose send failed: it was not appended, or its outcome is unknown. */
const FAILED = -2;
/** Marks a record that was acknowledged without an offset (acks: 0, and the baselines). */
const ACKNOWLEDGED = -3;

export class Ledger {
  /** Each record's outcome, by producer. */
  readonly marks: readonly number[][];
  acknowledged = 0;
  failed = 0;
  /** The highest acknowledged offset; −1: none. */
  highestOffset = -1;

  constructor(producers: number) {
    this.marks = Array.from({ length: producers }, () => []);
  }

  /** Rebuilds a ledger from another process's `marks`. */
  static of(marks: readonly number[][]): Ledger {
    const ledger = new Ledger(marks.length);
    for (const [producer, answers] of marks.entries()) {
      for (const mark of answers) {
        const sequence = ledger.send(producer);
        if (mark === FAILED) ledger.fail(producer, sequence);
        else if (mark !== PENDING) ledger.acknowledge(producer, sequence, mark === ACKNOWLEDGED ? -1 : mark);
      }
    }
    return ledger;
  }

  get producers(): number {
    return this.marks.length;
  }

  /** Takes the producer's next sequence number. */
  send(producer: number): number {
    return this.marks[producer]!.push(PENDING) - 1;
  }

  /** An offset of −1 means that the record was acknowledged without an offset. */
  acknowledge(producer: number, sequence: number, offset: number): void {
    this.acknowledged += 1;
    if (offset > this.highestOffset) this.highestOffset = offset;
    this.marks[producer]![sequence] = offset < 0 ? ACKNOWLEDGED : offset;
  }

  fail(producer: number, sequence: number): void {
    this.failed += 1;
    this.marks[producer]![sequence] = FAILED;
  }

  sentBy(producer: number): number {
    return this.marks[producer]!.length;
  }

  get sent(): number {
    return this.marks.reduce((sum, { length }) => sum + length, 0);
  }

  get pending(): number {
    return this.sent - this.acknowledged - this.failed;
  }

  isAcknowledged(producer: number, sequence: number): boolean {
    const mark = this.marks[producer]![sequence]!;
    return mark >= 0 || mark === ACKNOWLEDGED;
  }

  /** The offset a record was acknowledged at; undefined when it wasn't, or without an offset. */
  offsetOf(producer: number, sequence: number): number | undefined {
    const mark = this.marks[producer]![sequence]!;
    return mark >= 0 ? mark : undefined;
  }
}
