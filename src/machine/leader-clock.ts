/**
 * The clock for a leader's entry timestamps. It follows the wall clock, unless that is behind the log's time because it
 * was set back or an earlier leader's was ahead. Freezing would stop every timer, so the log's time then advances at
 * half the speed of the monotonic clock until the wall clock has caught up. A large lead would take too long to work off, so
 * it is kept, and timers run at full speed.
 *
 * Invariant: while the log's time is ahead, two stamps are never further apart than the moments at which they were made, whichever
 * replicas made them. A follower counts from the moment at which it applied the last stamp, which is after the leader made it. So a change
 * of leader can lengthen a duration by the replication delay, but never shortens one.
 */
import type { Environment } from '../system/environment.js';
import { type DateOf, type LogTime, logTime, type MachineClock, SAME_DATE } from '../conventions/log-time.js';

const SLOWDOWN = 2;
const MAX_SLOWED_LEAD_MS = 600_000;
/** A smaller lead comes from the usual skew between nodes. Ignoring it gives a message the same date in every answer. */
const MIN_CONVERTED_LEAD_MS = 1000;

export class LeaderClock implements MachineClock {
  readonly #environment: Environment;
  readonly #lastStamp: () => number;
  /** A log timestamp, and the monotonic time at which it was observed. */
  #anchor = { time: 0, seenAt: 0 };
  #slowdown = SLOWDOWN;

  /** @param lastStamp returns the time of the last applied entry */
  constructor(environment: Environment, lastStamp: () => number) {
    this.#environment = environment;
    this.#lastStamp = lastStamp;
  }

  /** The timestamp for a new entry. */
  stamp(): LogTime {
    this.#environment.observe?.(this.#lastStamp());
    return this.now();
  }

  now(): LogTime {
    const wall = this.#environment.now();
    return logTime(Math.max(wall, Math.floor(this.#extrapolated(wall))));
  }

  converter(): DateOf {
    const { leadMs } = this;
    return leadMs < MIN_CONVERTED_LEAD_MS ? SAME_DATE : (time) => time - leadMs;
  }

  get leadMs(): number {
    const wall = this.#environment.now();
    return Math.max(0, Math.floor(this.#extrapolated(wall)) - wall);
  }

  /** Called after a stamped entry was applied or a snapshot restored. A follower drops its own count, which may be ahead of the leader's. */
  noteStamp(isLeading: boolean): void {
    if (!isLeading) this.#anchor = { time: 0, seenAt: 0 };
    this.#extrapolated(this.#environment.now());
  }

  /**
   * Counts the time for which the program did not run. That was measured by the wall clock, so it may instead be the correction of a clock
   * that was behind. Such a correction leaves no lead, which is why no more than the lead is counted.
   */
  addDowntime(ms: number): void {
    const { leadMs } = this;
    this.#anchor.seenAt -= Math.min(ms, leadMs);
  }

  /** Milliseconds until `time`; zero or less if it has come. */
  msUntil(time: number): number {
    const wall = this.#environment.now();
    return Math.min(time - wall, Math.ceil((Math.ceil(time) - this.#extrapolated(wall)) * this.#slowdown));
  }

  #extrapolated(wall: number): number {
    const monotonic = this.#environment.monotonic();
    const time = this.#lastStamp();
    const extrapolated = this.#anchor.time + (monotonic - this.#anchor.seenAt) / this.#slowdown;
    const isAhead = this.#anchor.time > 0 && extrapolated >= time;
    const result = isAhead ? extrapolated : time;
    const slowdown = result - wall > MAX_SLOWED_LEAD_MS ? 1 : SLOWDOWN;
    if (!isAhead || slowdown !== this.#slowdown) this.#anchor = { time: result, seenAt: monotonic };
    this.#slowdown = slowdown;
    return result;
  }
}

/** How far the time of a log that is not running would be ahead of the wall clock if it were opened now: see `addDowntime`. */
export function leadAfterDowntime(lastStamp: number, lastAppend: number | undefined, now: number): number {
  const leadMs = lastStamp - now;
  if (leadMs < MIN_CONVERTED_LEAD_MS) return 0;
  const downtimeMs = Math.min(Math.max(0, now - (lastAppend ?? now)), leadMs);
  return leadMs + Math.floor(leadMs > MAX_SLOWED_LEAD_MS ? downtimeMs : downtimeMs / SLOWDOWN);
}
