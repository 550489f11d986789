/** Helpers for awaiting a promise until a failure or a timeout interrupts the wait. */
import { VarveError } from '../src/errors/errors.js';

/**
 * A failure that can interrupt any number of waits. Unlike `Promise.race`, it does not retain their results while it is pending.
 */
export class Failure {
  #error: Error | undefined;
  readonly #waiting = new Set<(error: Error) => void>();

  fail(error: Error): void {
    this.#error ??= error;
    for (const reject of this.#waiting) reject(this.#error);
    this.#waiting.clear();
  }

  /** Settles like `promise`, or rejects if the failure comes first. */
  or<T>(promise: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#error !== undefined) reject(this.#error);
      this.#waiting.add(reject);
      promise.then(resolve, reject).finally(() => this.#waiting.delete(reject));
    });
  }
}

const timeout = (message: string): Error => new VarveError('TIMEOUT', message);

/** Settles like `work`, unless it takes longer than `ms`. @throws VarveError TIMEOUT, or the error from `errorOf` */
export function inTime<T>(work: Promise<T>, ms: number, what: string, errorOf = timeout): Promise<T> {
  const late = new Failure();
  const timer = setTimeout(() => late.fail(errorOf(`timed out after ${ms / 1000} s waiting for ${what}`)), ms);
  return late.or(work).finally(() => clearTimeout(timer));
}
