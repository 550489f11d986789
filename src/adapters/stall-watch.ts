/** Notices an outage long before calls time out, so that a host can go on with whatever does not need the cluster. */

/** Time is counted in ticks, so that a process which was frozen or busy does not blame the cluster. */
const TICK_MS = 250;

export class StallWatch {
  readonly #patienceMs: number;
  readonly #waiters = new Set<() => void>();
  #pending = 0;
  #waitedMs = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(patienceMs: number) {
    this.#patienceMs = patienceMs;
  }

  /** Whether calls have waited for `patienceMs` since one last succeeded. */
  get isStalled(): boolean {
    return this.#waitedMs >= this.#patienceMs;
  }

  /** The cluster works, even if the observed calls wait behind a backlog. */
  noteProgress(): void {
    this.#waitedMs = 0;
  }

  /** Observes a call to the cluster. */
  async track<T>(call: Promise<T>): Promise<T> {
    this.#pending++;
    this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref();
    try {
      const result = await call;
      this.noteProgress();
      return result;
    } finally {
      this.#pending--;
    }
  }

  /** Settles as `work` does, or resolves with undefined at a stall. The work goes on, and its error then goes to `onLateError`. */
  unlessStalled<T>(work: Promise<T>, onLateError?: (error: Error) => void): Promise<T | undefined> {
    return new Promise((resolve, reject) => {
      const giveUp = (): void => resolve(undefined);
      if (this.isStalled) giveUp();
      else this.#waiters.add(giveUp);
      work.then(
        (result) => this.#waiters.delete(giveUp) && resolve(result),
        (error: Error) => (this.#waiters.delete(giveUp) ? reject(error) : onLateError?.(error)),
      );
    });
  }

  #tick(): void {
    if (this.#pending === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
      return;
    }
    this.#waitedMs += TICK_MS;
    if (!this.isStalled) return;
    for (const giveUp of this.#waiters) giveUp();
    this.#waiters.clear();
  }
}
