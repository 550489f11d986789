/** Limits background work to a byte rate, with bursts of at most 100 ms. */
import { type Environment, sleep } from '../../system/environment.js';

const BURST_MS = 100;

export class ByteRation {
  readonly #bytesPerMs: number;
  readonly #signal: AbortSignal;
  readonly #environment: Environment;
  /** The monotonic time at which the rate limit will have covered all bytes taken so far. */
  #paidAt = 0;

  /** @param bytesPerSecond the rate limit; 0 for none */
  constructor(bytesPerSecond: number, signal: AbortSignal, environment: Environment) {
    this.#bytesPerMs = bytesPerSecond / 1000;
    this.#signal = signal;
    this.#environment = environment;
  }

  /** Resolves when the bytes may be read or written, or the signal aborts. */
  async take(bytes: number): Promise<void> {
    if (this.#bytesPerMs === 0) return;
    const now = this.#environment.monotonic();
    this.#paidAt = Math.max(this.#paidAt, now - BURST_MS) + bytes / this.#bytesPerMs;
    const waitMs = this.#paidAt - now;
    if (waitMs > 0) await sleep(this.#environment, waitMs, this.#signal).catch(() => {});
  }
}
