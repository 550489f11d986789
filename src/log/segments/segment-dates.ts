/**
 * Keeps the append times of a log's segments right when the wall clock is not (store-clock.ts).
 *
 * A segment that is written while the clock is in doubt is undated: it ages by the monotonic clock, and checkpoints omit its `lastAppend`.
 * When the doubt ends, it gets the date that matches its age. That date also overrides older record timestamps, which may come from the
 * same clock.
 */
import type { SegmentState } from '../../journal/log-state.js';
import type { ClockDoubt } from '../../segment/dating.js';
import type { Segment } from '../../segment/segment.js';
import type { SegmentList } from '../../segment/segment-list.js';
import { CLOCK_TOLERANCE_MS, type ClockReading, LEAP_MS, type StoreClock, trustedAppend } from './store-clock.js';

export class SegmentDates {
  readonly #clock: StoreClock;
  readonly #list: SegmentList;
  readonly #onChange: () => void;
  #leaps: number;
  #hasUndated = false;
  /** What a clock that was behind showed at the last append before the log was opened. */
  #appendedBehindAt: number | undefined;

  /** @param onChange called when a segment's checkpoint row has changed */
  constructor(clock: StoreClock, list: SegmentList, onChange: () => void) {
    this.#clock = clock;
    this.#list = list;
    this.#onChange = onChange;
    this.#leaps = clock.leaps;
  }

  /** Reads the clock, and brings the segments' dates in line with it. Call this before judging their ages. */
  read(): ClockReading {
    const reading = this.#clock.read();
    // After a leap, it may be the earlier readings of this process that were wrong. A smaller step, as after a sleep, counts as age.
    const hasLeapt = this.#leaps !== this.#clock.leaps;
    if (!this.#hasUndated && !hasLeapt) return reading;
    this.#leaps = this.#clock.leaps;
    this.#hasUndated = false;
    for (const segment of this.#list.all) {
      if (isUndated(segment) || (hasLeapt && !Number.isNaN(segment.appendedAt))) this.#date(segment, reading);
    }
    return reading;
  }

  /** The time since the last append, when the log is opened; 0 if that is unknown or in the future. */
  idleMs(): number {
    const { now, doubt } = this.read();
    // A node opens its logs before it knows whether it is alone, so `restore` has left this age unmeasured. Only a lone node uses it.
    if (doubt === 'uncompared' && this.#appendedBehindAt !== undefined)
      return now < this.#clock.trusted - CLOCK_TOLERANCE_MS ? ageWhileBehind(this.#appendedBehindAt, now) : 0;
    const last = this.#list.all.findLast(({ length }) => length > 0);
    return last === undefined ? 0 : Math.max(0, now - last.lastAppend);
  }

  /** Moves dates in the future to the present, the latest time at which those segments can have been written. */
  correctFuture(): void {
    const { now } = this.read();
    for (const segment of this.#list.all) {
      if (Math.max(segment.firstAppend, segment.lastAppend, segment.dating?.at ?? now) <= now) continue;
      segment.firstAppend = Math.min(segment.firstAppend, now);
      segment.lastAppend = now;
      segment.dating = segment.length > 0 ? { at: now } : undefined;
      this.#onChange();
    }
  }

  /** Records an append to the segment, or its creation. */
  noteAppend(segment: Segment, reading: ClockReading): void {
    if (reading.doubt === undefined && isUndated(segment)) this.#date(segment, reading);
    // A first append in the future would keep the segment from rolling.
    if (segment.length === 0 || segment.firstAppend > reading.now) segment.firstAppend = reading.now;
    segment.lastAppend = reading.now;
    segment.appendedAt = reading.monotonic;
    if (reading.doubt !== undefined) this.#undate(segment, reading.doubt);
  }

  /** Takes a segment's dates from its checkpoint row. An unknown last append is taken to be now, the latest that is possible. */
  restore(segment: Segment, row: SegmentState): void {
    const reading = this.#clock.read();
    const { at, doubt, notBefore } = row.dating ?? {};
    const known = trustedAppend(row, reading.now);
    segment.firstAppend = row.firstAppend ?? reading.now;
    segment.lastAppend = known ?? reading.now;
    if (at !== undefined && row.length > 0) segment.dating = doubt === undefined ? row.dating : { at };
    const behindAt = doubt === 'behind' ? at : undefined;
    if (row.length > 0) this.#appendedBehindAt = behindAt;
    if (known !== undefined) return;
    // A clock that stays behind still measures ages, so that retention also works in a program that runs only briefly.
    const ageMs = behindAt !== undefined && reading.doubt === 'behind' ? ageWhileBehind(behindAt, reading.now) : 0;
    segment.appendedAt = reading.monotonic - ageMs;
    // A crash may have kept the checkpoint from recording that the clock was behind.
    const isBackdated = segment.maxTimestamp < (notBefore ?? this.#clock.trusted) - CLOCK_TOLERANCE_MS;
    if (reading.doubt !== undefined || doubt !== undefined || isBackdated) this.#date(segment, reading);
  }

  /** Gives a rewritten segment the latest dates of those that it replaces. */
  inherit(segment: Segment, replaced: readonly Segment[]): void {
    segment.firstAppend = replaced[0]!.firstAppend;
    segment.lastAppend = replaced.at(-1)!.lastAppend;
    const undated = replaced.findLast(isUndated);
    segment.dating = (undated ?? replaced.findLast(({ dating }) => dating !== undefined))?.dating;
    segment.appendedAt = replaced.at(-1)!.appendedAt;
    if (undated !== undefined && Number.isNaN(segment.appendedAt)) segment.appendedAt = this.#clock.read().monotonic;
  }

  #date(segment: Segment, { now, monotonic, doubt }: ClockReading): void {
    const at = Math.ceil(now - (monotonic - segment.appendedAt));
    this.#hasUndated ||= doubt !== undefined;
    const hasMoved = Math.abs(at - segment.lastAppend) > CLOCK_TOLERANCE_MS;
    if (doubt !== undefined && doubt === segment.dating?.doubt && !hasMoved) return;
    segment.lastAppend = at;
    segment.firstAppend = Math.min(segment.firstAppend, at);
    if (doubt !== undefined) this.#undate(segment, doubt);
    else segment.dating = segment.length > 0 ? { at } : undefined;
    this.#onChange();
  }

  #undate(segment: Segment, doubt: ClockDoubt): void {
    segment.dating = { at: segment.lastAppend, doubt, notBefore: this.#clock.trusted };
    this.#hasUndated = true;
  }
}

/** The time between two readings of a clock that was behind at both; 0 if it has been set in between. */
function ageWhileBehind(at: number, now: number): number {
  const ageMs = now - at;
  return ageMs > 0 && ageMs < LEAP_MS ? ageMs : 0;
}

export function isUndated({ dating }: Pick<Segment, 'dating'>): boolean {
  return dating?.doubt !== undefined;
}
