/** The retry loop shared by all code on a node, and the classification of errors as transient. */
import { type Environment, sleep } from '../system/environment.js';
import { type ErrorCode, VarveError } from '../errors/errors.js';

const PAUSE_MIN_MS = 5;
const PAUSE_MAX_MS = 250;
/** Errors that mean a call was interrupted. CLOSED is among them because it may come from another node. */
const INTERRUPTED: ReadonlySet<ErrorCode> = new Set(['OUTCOME_UNKNOWN', 'TIMEOUT', 'SESSION_EXPIRED', 'CLOSED']);

/** Which errors `retry` retries, how long it backs off, and when it gives up. */
export interface RetryPolicy {
  /** Which errors are retried. Default: those that are `retriable`, so had no effect. For an idempotent call, pass `isTransient`. */
  readonly when?: (error: VarveError) => boolean;
  /** No attempt begins later than this after the first. Default: no limit. */
  readonly timeoutMs?: number;
  /** Creates the error for a timeout. Default: the last error. */
  readonly timedOut?: (last: VarveError) => Error;
  /** Pauses double from 5 ms up to this. Default 250 ms. */
  readonly maxPauseMs?: number;
  /** Aborts the retries; `retry` then throws the signal's reason. */
  readonly signal?: AbortSignal;
}

/** Whether an election, a lost node, overload or a full disk explains an error. Unless it is `retriable`, the call may have taken effect. */
export function isTransient(error: unknown): boolean {
  return error instanceof VarveError && (error.retriable || INTERRUPTED.has(error.code));
}

/** Repeats a call while it fails with a `VarveError` that the policy accepts. */
export async function retry<T>(environment: Environment, policy: RetryPolicy, attempt: () => Promise<T>): Promise<T> {
  const { when, timeoutMs = Number.POSITIVE_INFINITY, timedOut, maxPauseMs = PAUSE_MAX_MS, signal } = policy;
  const deadline = environment.monotonic() + timeoutMs;
  for (let failures = 0; ; failures++) {
    signal?.throwIfAborted();
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof VarveError && (when?.(error) ?? error.retriable))) throw error;
      const leftMs = deadline - environment.monotonic();
      if (leftMs > 0) await sleep(environment, Math.min(leftMs, maxPauseMs, PAUSE_MIN_MS * 2 ** failures), signal);
      if (environment.monotonic() >= deadline) throw timedOut?.(error) ?? error;
    }
  }
}
