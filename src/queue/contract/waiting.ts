/** Waits that use the node's clock, and end when the engine closes. */
import { setMaxListeners } from 'node:events';
import { timeoutError } from '../../concurrency/retry.js';
import { backoffMs, CALL_BACKOFF } from '../../concurrency/backoff.js';
import { type AbortOptions, type Environment, isTransient, retry, unlessAborted, VarveError } from '../../main.js';
import { FilterScans } from './filter-scans.js';

/** The default retry timeout, which matches the time that a session waits for a leader. */
const TIMEOUT_MS = 30_000;

/** A signal that wakes its waiters. They resume in a later microtask, so a state machine's `apply` may fire it. */
export class Signal {
  readonly waiters = new Set<() => void>();

  fire(): void {
    if (this.waiters.size === 0) return;
    for (const wake of this.waiters) wake();
  }
}

export class Lifetime {
  readonly environment: Environment;
  readonly filters: FilterScans;
  isClosed = false;
  readonly #closing = new Signal();
  readonly #closed = new AbortController();

  constructor(environment: Environment) {
    this.environment = environment;
    this.filters = new FilterScans(environment);
    setMaxListeners(0, this.#closed.signal);
  }

  close(): void {
    this.isClosed = true;
    this.#closed.abort(new VarveError('CLOSED', 'the queue engine is closed'));
    this.#closing.fire();
  }

  /** @throws VarveError CLOSED */
  check(): void {
    this.#closed.signal.throwIfAborted();
  }

  /** Resolves after `ms`, or earlier if the signal fires or the engine closes. */
  wait(ms: number, signal?: Signal): Promise<void> {
    if (this.isClosed) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = (): void => {
        this.environment.cancel(timer);
        signal?.waiters.delete(wake);
        this.#closing.waiters.delete(wake);
        resolve();
      };
      const timer = this.environment.after(ms, wake);
      signal?.waiters.add(wake);
      this.#closing.waiters.add(wake);
    });
  }

  /** Settles like `work`, or resolves to undefined after `ms` or when the engine closes. The work itself continues. */
  within<T>(ms: number, work: Promise<T>): Promise<T | undefined> {
    const done = new Signal();
    const timeout = this.wait(ms, done).then(() => undefined);
    return Promise.race([work, timeout]).finally(() => done.fire());
  }

  /** Resolves when `isMet`, which is checked after each `wait`, or when the engine closes. @throws the reason of the caller's abort */
  until(isMet: () => boolean, ms: number, signal: Signal, options?: AbortOptions): Promise<void> {
    return unlessAborted(options, async () => {
      while (!isMet() && !this.isClosed && !options?.signal?.aborted) await this.wait(ms, signal);
    });
  }

  /** Exponential backoff before a retry. */
  pause(failures: number): Promise<void> {
    return this.wait(backoffMs(CALL_BACKOFF, failures));
  }

  /** Retries an idempotent call. @throws VarveError CLOSED; TIMEOUT after 30 s */
  retry<T>(what: string, attempt: () => Promise<T>, timeoutMs = TIMEOUT_MS): Promise<T> {
    const timedOut = (cause: VarveError): Error => timeoutError(what, timeoutMs, cause);
    return retry(this.environment, { when: isRecoverable, timeoutMs, timedOut, signal: this.#closed.signal }, attempt);
  }
}

/** Error codes worth a retry. An offset goes out of range when its message is settled or copied forward. */
const RECOVERABLE: ReadonlySet<string> = new Set(['OFFSET_OUT_OF_RANGE', 'NOT_ENOUGH_NODES', 'UNKNOWN_TOPIC']);

/** Whether a client's call may succeed later or through another node. A node with a failed disk leaves replication, and the others go on. */
export function isRecoverableElsewhere(error: unknown): error is VarveError {
  return (error instanceof VarveError && error.code === 'DISK_FAILED') || isRecoverable(error);
}

/** Whether elections, lost nodes or a full disk explain the error. */
export function isRecoverable(error: unknown): error is VarveError {
  return isTransient(error) || (error instanceof VarveError && RECOVERABLE.has(error.code));
}
