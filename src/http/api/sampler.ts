/** Samples figures on demand. One sample serves all callers while it is fresh, and rates compare two samples. */
import type { Environment } from '../../system/environment.js';

/** How long a sample is reused. A large one is reused for longer, to limit the node's time spent on sampling. */
const FRESH_MS = { min: 1000, perItem: 4, max: 10_000 };
/** The intervals over which a rate is computed. Shorter ones are noisy, longer ones stale. */
const RATE_MS = { min: 500, max: 120_000 };

export interface Earlier<Value> {
  readonly value: Value;
  readonly elapsedMs: number;
}

interface Taken<Value> {
  readonly value: Value;
  readonly takenAt: number;
}

export class Sampler<Value extends { readonly size: number }> {
  readonly #environment: Environment;
  readonly #measure: (earlier: Earlier<Value> | undefined) => Promise<Value>;
  #current: { readonly value: Promise<Value>; freshUntil: number } | undefined;
  /** The latest sample, and the latest that is old enough to compute a rate from. */
  #taken: Taken<Value>[] = [];

  constructor(environment: Environment, measure: (earlier: Earlier<Value> | undefined) => Promise<Value>) {
    this.#environment = environment;
    this.#measure = measure;
  }

  get(): Promise<Value> {
    const now = this.#environment.monotonic();
    if (this.#current !== undefined && now < this.#current.freshUntil) return this.#current.value;
    const base = this.#taken.find(({ takenAt }) => now - takenAt >= RATE_MS.min && now - takenAt <= RATE_MS.max);
    const value = this.#measure(base && { value: base.value, elapsedMs: now - base.takenAt });
    const current = { value, freshUntil: Number.POSITIVE_INFINITY };
    this.#current = current;
    value.then(
      (measured) => {
        current.freshUntil = now + Math.min(FRESH_MS.max, FRESH_MS.min + FRESH_MS.perItem * measured.size);
        const [last] = this.#taken;
        if (last !== undefined && now - last.takenAt < RATE_MS.min) return;
        this.#taken = [{ value: measured, takenAt: now }, ...(last === undefined ? [] : [last])];
      },
      () => {
        current.freshUntil = 0;
      },
    );
    return value;
  }

  /** Discards the current sample, so that the next caller gets a new one. */
  invalidate(): void {
    this.#current = undefined;
  }
}
