/**
 * The clock for a leader's entry timestamps. It follows the wall clock, unless that is behind the log's time because it
 * was set back or an earlier leader's was ahead. Freezing would stop every timer, so the log's time then advances at
 * half the speed of the monotonic clock until the wall clock has caught up. A large lead would take too long to work off, so
 * it is kept, and timers run at full speed.
 */
import type { Environment } from '../system/environment.js';

const SLOWDOWN = 2;
const MAX_SLOWED_LEAD_MS = 600_000;

export class LeaderClock {
  readonly #environment: Environment;
  readonly #logTime: () => number;
  /** A log timestamp, and the monotonic time at which it was observed. */
  #anchor = { time: 0, seenAt: 0 };
  #slowdown = SLOWDOWN;

  /** @param logTime returns the time of the last applied entry */
  constructor(environment: Environment, logTime: () => number) {
    this.#environment = environment;
    this.#logTime = logTime;
  }

  /** Returns a promise while `now` must not be stamped on an entry yet. A wrong stamp would fire timers, and cannot be taken back. */
  whenReadable(): Promise<void> | undefined {
    return this.#environment.whenClockCompared?.();
  }

  now(): number {
    this.#environment.observe?.(this.#logTime());
    const wall = this.#environment.now();
    return Math.max(wall, Math.floor(this.#extrapolated(wall)));
  }

  /** Milliseconds until `time`; zero or less if it has come. */
  msUntil(time: number): number {
    const wall = this.#environment.now();
    return Math.min(time - wall, Math.ceil((Math.ceil(time) - this.#extrapolated(wall)) * this.#slowdown));
  }

  #extrapolated(wall: number): number {
    const monotonic = this.#environment.monotonic();
    const time = this.#logTime();
    const extrapolated = this.#anchor.time + (monotonic - this.#anchor.seenAt) / this.#slowdown;
    const isAhead = this.#anchor.time > 0 && extrapolated >= time;
    const result = isAhead ? extrapolated : time;
    const slowdown = result - wall > MAX_SLOWED_LEAD_MS ? 1 : SLOWDOWN;
    if (!isAhead || slowdown !== this.#slowdown) this.#anchor = { time: result, seenAt: monotonic };
    this.#slowdown = slowdown;
    return result;
  }
}
