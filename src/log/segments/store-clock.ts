/**
 * Decides whether a store may rely on its wall clock (docs/reference/deletion.md, "Clocks"). A clock that is behind would make new data
 * look old once it is corrected, and one that is ahead makes all data look old at once.
 *
 * The evidence is the other nodes' clocks, the monotonic clock, and the latest time at which the store's clock was trusted, which checkpoints preserve.
 */
import type { Environment } from '../../system/environment.js';
import type { LogState, SegmentState } from '../../journal/log-state.js';
import type { ClockDoubt } from '../../segment/dating.js';

/** Clocks that differ by no more than this count as equal. */
export const CLOCK_TOLERANCE_MS = 2000;
/** A clock that gains more than this on the monotonic clock between two readings may be wrong. */
const STEP_MS = 60_000;
/** A lone clock that is this far beyond the last trusted time may be wrong, even after a restart. Less is taken for downtime. */
export const LEAP_MS = 14 * 86_400_000;
/** How long nothing ages by a clock that may be ahead, so that NTP, a peer or an operator can correct it. */
export const HOLD_MS = 600_000;

export interface ClockReading {
  readonly now: number;
  readonly monotonic: number;
  /** Why `now` may be wrong; undefined if it is trusted. */
  readonly doubt: ClockDoubt | undefined;
  /** The time at which ages are judged: `now`, or an earlier time while `now` may be ahead. */
  readonly agesAt: number;
}

type Moment = Pick<ClockReading, 'now' | 'monotonic'>;

export class StoreClock {
  /** Called when the reason for doubt changes. */
  onDoubt: ((reading: ClockReading) => void) | undefined;
  readonly #environment: Environment;
  #trusted: number;
  /** The monotonic time at which `#trusted` was set. */
  #trustedAt: number;
  #doubt: ClockDoubt | undefined;
  /** The last result of `#doubtOf`, which knows nothing of steps, and the monotonic time at which it changed. */
  #cause: ClockDoubt | undefined;
  #causeSince = 0;
  #leaps = 0;
  /** The previous reading. Steps count once the nodes have agreed on the time, since agreeing may itself move the clock. */
  #previous: Moment | undefined;
  /** The last reading that this process has trusted. */
  #lastTrusted: Moment | undefined;
  /** While a forward step is held: the last reading before it, and the monotonic time at which the hold ends. */
  #step: { readonly before: Moment; readonly until: number } | undefined;
  #wasAccepted = false;

  constructor(environment: Environment, logs: Iterable<LogState>) {
    this.#environment = environment;
    this.#trusted = latestStoredTime(logs, environment.now());
    this.#trustedAt = environment.monotonic();
  }

  /** The latest time that was read without doubt; −1 if there is none. */
  get trusted(): number {
    return this.#trusted;
  }

  /** How often a lone clock has advanced by more than `LEAP_MS` since the store was opened. */
  get leaps(): number {
    return this.#leaps;
  }

  /** The current time; undefined while it is in doubt. */
  trustedNow(): number | undefined {
    const { now, doubt } = this.read();
    return doubt === undefined ? now : undefined;
  }

  /** The current time, if it is trusted and an operator has confirmed this clock. Any later stored time is then wrong. */
  acceptedNow(): number | undefined {
    return this.#wasAccepted ? this.trustedNow() : undefined;
  }

  /** Takes an operator's word that the clock is not behind. */
  accept(): void {
    this.#trusted = Math.min(this.#trusted, this.#environment.now());
    this.#wasAccepted = true;
  }

  read(): ClockReading {
    const now = this.#environment.now();
    const monotonic = this.#environment.monotonic();
    const moment = { now, monotonic };
    let doubt = this.#doubtOf(now, monotonic);
    if (doubt !== this.#cause) {
      this.#cause = doubt;
      this.#causeSince = monotonic;
      if (doubt === 'leapt') this.#leaps++;
    }
    const isHoldOver = monotonic - this.#causeSince >= HOLD_MS;
    let agesAt = (doubt === 'leapt' || doubt === 'uncompared') && !isHoldOver ? Math.min(now, this.#trusted) : now;
    if (doubt === 'leapt' && isHoldOver) doubt = undefined;
    this.#watchSteps(moment, doubt);
    if (this.#step !== undefined) {
      doubt = 'leapt';
      agesAt = Math.min(agesAt, this.#step.before.now);
    }
    if (doubt === undefined) {
      this.#trusted = Math.max(this.#trusted, now);
      this.#trustedAt = monotonic;
      this.#lastTrusted = moment;
    }
    const reading = { now, monotonic, doubt, agesAt };
    if (doubt === this.#doubt) return reading;
    this.#doubt = doubt;
    this.onDoubt?.(reading);
    return reading;
  }

  /** Begins a hold at each forward step. The hold ends when its time is over, or the clock is set back to where it was. */
  #watchSteps(moment: Moment, doubt: ClockDoubt | undefined): void {
    if (this.#environment.testClock !== undefined) return;
    const previous = this.#previous;
    if (previous !== undefined || (doubt !== 'uncompared' && doubt !== 'disputed')) this.#previous = moment;
    // A clock that was behind and returns to the trusted time is no news.
    const hasReturned = this.#lastTrusted !== undefined && Math.abs(gainMs(this.#lastTrusted, moment)) <= STEP_MS;
    if (previous !== undefined && gainMs(previous, moment) > STEP_MS && !hasReturned)
      this.#step = { before: this.#step?.before ?? previous, until: moment.monotonic + HOLD_MS };
    if (this.#step === undefined) return;
    if (moment.monotonic >= this.#step.until || gainMs(this.#step.before, moment) <= STEP_MS) this.#step = undefined;
  }

  #doubtOf(now: number, monotonic: number): ClockDoubt | undefined {
    const { testClock, clockEvidence } = this.#environment;
    if (testClock !== undefined) return undefined;
    const evidence = clockEvidence?.() ?? 'alone';
    if (evidence === 'uncompared' || evidence === 'disputed') return evidence;
    if (now < this.#trusted - CLOCK_TOLERANCE_MS) return 'behind';
    if (evidence === 'majority' || this.#trusted < 0) return undefined;
    return now - this.#trusted - (monotonic - this.#trustedAt) > LEAP_MS ? 'leapt' : undefined;
  }
}

/** How far the wall clock has run ahead of the monotonic clock between two readings. */
function gainMs(from: Moment, to: Moment): number {
  return to.now - from.now - (to.monotonic - from.monotonic);
}

/**
 * The time of a segment's last append, if it is trusted. A time from after a leap is, once the clock has stayed beyond it for the length
 * of a hold. Otherwise a program that runs only briefly would never get over a leap.
 */
export function trustedAppend({ firstAppend = -1, lastAppend, dating }: SegmentState, now: number): number | undefined {
  if (dating?.doubt !== 'leapt' || dating.at === undefined) return lastAppend;
  const leaptBy = firstAppend > dating.notBefore! + LEAP_MS ? firstAppend : dating.at;
  return now >= leaptBy + HOLD_MS ? dating.at : undefined;
}

function latestStoredTime(logs: Iterable<LogState>, now: number): number {
  let time = -1;
  let timestamp = -1;
  for (const { segments } of logs) {
    for (const row of segments) {
      time = Math.max(time, trustedAppend(row, now) ?? row.dating?.notBefore ?? -1);
      if (row.dating === undefined) timestamp = Math.max(timestamp, row.maxTimestamp ?? -1);
    }
  }
  // A store that crashed before its first checkpoint has only its records' timestamps, which may be backdated.
  return time < 0 && timestamp > now ? timestamp : time;
}
