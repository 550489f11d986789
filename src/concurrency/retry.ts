/** The retry loop shared by all code on a node, and the classification of errors as transient. */
import { type Environment, sleep } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { backoffMs, CALL_BACKOFF } from './backoff.js';
import { INTERRUPTED } from './repeated-errors.js';

/** Which errors `retry` retries, how long it backs off, and when it gives up. */
export interface RetryPolicy {
  /** Which errors are retried. Default: those that are `retriable`, so had no effect. For an idempotent call, pass `isTransient`. */
  readonly when?: (error: VarveError) => boolean;
  /** No attempt begins later than this after the first. Default: no limit. */
  readonly timeoutMs?: number;
  /** Creates the error for a timeout. Default: the last error. */
  readonly timedOut?: (last: VarveError) => Error;
  /** The first pause. Default 5 ms. */
  readonly minPauseMs?: number;
  /** Pauses double up to this. Default 250 ms. */
  readonly maxPauseMs?: number;
  /** Aborts the retries; `retry` then throws the signal's reason. */
  readonly signal?: AbortSignal;
}

/** Whether an election, a lost node, overload or a full disk explains an error. Unless it is `retriable`, the call may have taken effect. */
export function isTransient(error: unknown): boolean {
  return error instanceof VarveError && (error.retriable || INTERRUPTED.has(error.code));
}

/** The error of a call whose time is up, with the error of its last attempt as the cause. */
export function timeoutError(what: string, timeoutMs: number, cause: VarveError): VarveError {
  return new VarveError('TIMEOUT', `${what}: timed out after ${timeoutMs} ms; last error: ${cause.message}`, { cause });
}

/** Repeats a call while it fails with a `VarveError` that the policy accepts. */
export function retry<T>(environment: Environment, policy: RetryPolicy, attempt: () => Promise<T>): Promise<T> {
  return retryWithin(environment, policy, () => attempt());
}

/** Like `retry`, and tells each attempt how much of `timeoutMs` is left, so that the time-out can cover the attempts too. */
export async function retryWithin<T>(
  environment: Environment,
  policy: RetryPolicy,
  attempt: (leftMs: number) => Promise<T>,
): Promise<T> {
  const { when, timeoutMs = Number.POSITIVE_INFINITY, timedOut, signal } = policy;
  const { minPauseMs = CALL_BACKOFF.minMs, maxPauseMs = CALL_BACKOFF.maxMs } = policy;
  const deadline = environment.monotonic() + timeoutMs;
  for (let failures = 0, leftMs = timeoutMs; ; failures++) {
    signal?.throwIfAborted();
    try {
      return await attempt(leftMs);
    } catch (error) {
      if (!(error instanceof VarveError && (when?.(error) ?? error.retriable))) throw error;
      const pauseMs = backoffMs({ minMs: minPauseMs, maxMs: maxPauseMs }, failures);
      leftMs = deadline - environment.monotonic();
      if (leftMs > 0) await sleep(environment, Math.min(leftMs, pauseMs), signal);
      leftMs = deadline - environment.monotonic();
      if (leftMs <= 0) throw timedOut?.(error) ?? error;
    }
  }
}
