/** The system's environment, except that a store's periodic maintenance runs only when the caller lets time pass. */
import { type Environment, systemEnvironment, type Timer } from '../../src/system/environment.js';

/** Longer than the window by which a store measures its use. */
const QUIET_MS = 20_000;

export class IdleClock {
  readonly environment: Environment;
  readonly #tasks = new Map<Timer, () => void>();
  #skippedMs = 0;

  constructor(base: Environment = systemEnvironment) {
    this.environment = {
      ...base,
      monotonic: () => base.monotonic() + this.#skippedMs,
      every: (_ms, task) => {
        const timer = { ref() {}, unref() {} };
        this.#tasks.set(timer, task);
        return timer;
      },
      cancel: (timer) => {
        if (timer === undefined || !this.#tasks.delete(timer)) base.cancel(timer);
      },
    };
  }

  /** Skips some time, by default a quiet spell, and runs each periodic task once. */
  pass(ms: number = QUIET_MS): void {
    this.#skippedMs += ms;
    for (const task of [...this.#tasks.values()]) task();
  }
}
