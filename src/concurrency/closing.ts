/** How a handle closes: it refuses new writes, waits for those that it has accepted, and then releases everything. */
import { VarveError } from '../errors/errors.js';
import type { Environment } from '../system/environment.js';

/** Settles like `work`, or resolves to undefined after `ms`. The work itself continues. */
export function within<T>(environment: Environment, ms: number, work: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const timer = environment.after(ms, () => resolve(undefined));
    void work.then(resolve, reject).then(() => environment.cancel(timer));
  });
}

/** The calls that a handle has accepted and not yet finished. */
export class PendingCalls {
  readonly #calls = new Set<Promise<unknown>>();

  get size(): number {
    return this.#calls.size;
  }

  /** @returns the call, whose rejection then counts as handled */
  track<T>(call: Promise<T>): Promise<T> {
    const forget = (): void => void this.#calls.delete(call);
    this.#calls.add(call);
    call.then(forget, forget);
    return call;
  }

  /** Resolves when the calls so far have succeeded or failed. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#calls);
  }
}

export class Closing {
  hasBegun = false;
  readonly #refusal: string;
  #closed: Promise<void> | undefined;

  /** @param refusal the message for a write that comes too late */
  constructor(refusal: string) {
    this.#refusal = refusal;
  }

  /** @throws VarveError CLOSED */
  check(): void {
    if (this.hasBegun) throw new VarveError('CLOSED', this.#refusal);
  }

  /**
   * Closes once, however often it is called.
   * @param finish waits for the accepted writes, each of which ends by its own time-out
   * @param release runs even if `finish` fails
   */
  close(finish: () => unknown, release: () => unknown): Promise<void> {
    this.hasBegun = true;
    this.#closed ??= (async () => {
      try {
        await finish();
      } finally {
        await release();
      }
    })();
    return this.#closed;
  }
}
