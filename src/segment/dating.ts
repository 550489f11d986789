/** What a segment and its checkpoint row record about a wall clock that was in doubt (log/segments/segment-dates.ts). */

/**
 *   uncompared   a majority of the nodes has not answered yet
 *   disputed     the clocks that have answered disagree, and the earliest is in use
 *   behind       the clock is behind a time that the store has trusted
 *   leapt        the clock has stepped forward, or a clock without peers is far ahead of the last trusted time
 */
export type ClockDoubt = 'uncompared' | 'disputed' | 'behind' | 'leapt';

export interface Dating {
  /** The segment's age counts from this time at the earliest, whatever its records' timestamps. */
  readonly at?: number;
  /** Set while `at` itself is in doubt. */
  readonly doubt?: ClockDoubt;
  /** The last trusted time before an append whose own time is unknown. */
  readonly notBefore?: number;
}

/** The newest record in the first `length` bytes of a segment (log/segments/record-dates.ts). */
export interface RecordDate {
  length: number;
  /** Undefined if those bytes have no records. */
  maxTimestamp: number | undefined;
}
