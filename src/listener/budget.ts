/** A limit on the bytes that connections hold together. Connections that find no room wait in order. */

/** A connection that holds at most this fraction of the limit is exempt from waiting, unless the budget is overdrawn. */
const LIGHT_PART = 1 / 64;
const OVERDRAWN_FACTOR = 1.5;

/** The state of all budgets that share one limit. */
interface Pool {
  readonly maxBytes: number;
  usedBytes: number;
  /** The requests that wait for memory, keyed by callback. */
  readonly waiting: Map<() => void, { readonly share: Budget; readonly bytes: number; readonly mayExceed: boolean }>;
  /** The one request that was allowed to exceed the limit. */
  debtor: (() => void) | undefined;
}

export class Budget {
  readonly #pool: Pool;
  #usedBytes = 0;
  #peakBytes = 0;

  /** @param limit a limit in bytes, or another budget whose limit this one shares */
  constructor(limit: number | Budget) {
    this.#pool =
      limit instanceof Budget ? limit.#pool : { maxBytes: limit, usedBytes: 0, waiting: new Map(), debtor: undefined };
  }

  /** The bytes held through this budget alone, without others that share its limit. */
  get usedBytes(): number {
    return this.#usedBytes;
  }

  get peakBytes(): number {
    return this.#peakBytes;
  }

  get isExhausted(): boolean {
    return this.#pool.usedBytes >= this.#pool.maxBytes || this.#pool.waiting.size > 0;
  }

  get isOverdrawn(): boolean {
    return this.#pool.usedBytes >= OVERDRAWN_FACTOR * this.#pool.maxBytes;
  }

  /** Whether a connection that holds this many bytes is small enough to skip the wait when the budget is exhausted. */
  spares(heldBytes: number): boolean {
    return heldBytes <= LIGHT_PART * this.#pool.maxBytes && !this.isOverdrawn;
  }

  /** Whether the bytes fit within the limit. A request of any size fits if nothing else is held. */
  fits(bytes: number): boolean {
    const { usedBytes, maxBytes } = this.#pool;
    return usedBytes === 0 || usedBytes + bytes <= maxBytes;
  }

  /** Counts bytes even beyond the limit. */
  add(bytes: number): void {
    this.#pool.usedBytes += bytes;
    this.#usedBytes += bytes;
    if (this.#usedBytes > this.#peakBytes) this.#peakBytes = this.#usedBytes;
  }

  /**
   * Reserves bytes if they fit.
   * @param mayExceed set by callers that already hold memory and could deadlock; one of them at a time may exceed the limit, until it
   *   calls `cancel`
   * @returns false if the bytes do not fit yet; `onTaken` is then called once they are reserved
   */
  take(bytes: number, onTaken: () => void, mayExceed = false): boolean {
    const { waiting, debtor } = this.#pool;
    if ((waiting.size === 0 || debtor === onTaken) && this.#admits(bytes, onTaken, mayExceed)) {
      this.add(bytes);
      return true;
    }
    waiting.set(onTaken, { share: this, bytes, mayExceed });
    return false;
  }

  cancel(onTaken: () => void): void {
    const pool = this.#pool;
    if (pool.debtor === onTaken) pool.debtor = undefined;
    else if (!pool.waiting.delete(onTaken)) return;
    this.release(0);
  }

  release(bytes: number): void {
    const { waiting } = this.#pool;
    this.add(-bytes);
    if (waiting.size === 0) return;
    for (const [onTaken, { share, bytes: wanted, mayExceed }] of waiting) {
      if (!this.#admits(wanted, onTaken, mayExceed)) return;
      waiting.delete(onTaken);
      share.add(wanted);
      onTaken();
    }
  }

  #admits(bytes: number, taker: () => void, mayExceed: boolean): boolean {
    if (this.fits(bytes)) return true;
    if (mayExceed) this.#pool.debtor ??= taker;
    return this.#pool.debtor === taker;
  }
}
