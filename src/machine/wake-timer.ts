/**
 * Fires a state machine's timers from its leader. When the next timer is due, the leader appends a time entry, whose
 * timestamp fires the timer on every replica.
 */
import { MAX_TIMER_MS } from '../concurrency/timer-limit.js';
import type { Environment, Timer } from '../system/environment.js';
import type { LeaderClock } from './leader-clock.js';

/** The delay before a refused time entry is appended again. */
const RETRY_MS = 1000;

export class WakeTimer {
  readonly #environment: Environment;
  readonly #clock: LeaderClock;
  readonly #appendTime: () => Promise<unknown>;
  #timer: Timer | undefined;
  #due: number | undefined;
  #unwatch: (() => void) | undefined;

  constructor(environment: Environment, clock: LeaderClock, appendTime: () => Promise<unknown>) {
    this.#environment = environment;
    this.#clock = clock;
    this.#appendTime = appendTime;
  }

  /**
   * @param due undefined cancels the timer
   * @param time the last entry's time; a timer due by then fires at once
   */
  set(due: number | undefined, time: number): void {
    if (due === this.#due) return;
    this.stop();
    this.#due = due;
    if (due !== undefined && due !== Number.POSITIVE_INFINITY)
      this.#wait(due, due <= time ? 0 : this.#clock.msUntil(due));
  }

  stop(): void {
    this.#environment.cancel(this.#timer);
    this.#unwatch?.();
    this.#due = undefined;
  }

  #wait(due: number, ms: number): void {
    this.#unwatch = this.#environment.testClock?.watch(() => {
      this.stop();
      this.set(due, 0);
    });
    this.#timer = this.#environment.after(Math.min(Math.max(0, ms), MAX_TIMER_MS), () => {
      this.#unwatch?.();
      // A timer may fire early, and the clock may have been set back.
      if (ms > 0 && this.#clock.msUntil(due) > 0) this.#wait(due, this.#clock.msUntil(due));
      else this.#fire(due);
    });
  }

  #fire(due: number): void {
    // Applying the time entry normally sets a new due time; if it does not, retry later.
    this.#appendTime().then(
      () => {
        if (this.#due === due) this.#wait(due, RETRY_MS);
      },
      () => {
        // Retry regardless of the clock, which may lag the log's time.
        if (this.#due === due) this.#timer = this.#environment.after(RETRY_MS, () => this.#fire(due));
      },
    );
  }
}
