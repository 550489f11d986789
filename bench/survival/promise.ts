/**
 * Checks what a fault did against the setting's guarantee.
 *
 * The time bound of flush=async counts as exceeded only if the last lost record was sent more than that long after the first one
 * was acknowledged.
 */
import { findFault, type Verification } from '../load/verify.js';
import type { LossPromise } from '../plan/guarantee.js';
import type { LossWindow } from './send-times.js';

/** A load's outcome after a fault. */
export interface Survival {
  readonly offlineUntilOperator: boolean;
  /** Undefined if the log could not be read back. */
  readonly verified: Verification | undefined;
  readonly window: LossWindow | undefined;
  /** Why the cluster did not restart or fully recover. */
  readonly failure: Error | undefined;
}

/** Describes the violated guarantee, if any. */
export function whyBroken(promise: LossPromise, survival: Survival): string | undefined {
  // Report both the violation and the failure: a cluster that lost data may also fail to recover.
  const all = [whatIsWrong(promise, survival), survival.failure?.message].filter((text) => text !== undefined);
  return all.length === 0 ? undefined : all.join('; then ');
}

function whatIsWrong(promise: LossPromise, { offlineUntilOperator, verified, window }: Survival): string | undefined {
  if (offlineUntilOperator && !promise.mayNeedOperator) return 'the partition was offline until an unclean recovery';
  // With acks=0 a producer does not notice a lost connection, so order is not guaranteed.
  const judged = verified && promise.mayLose === 'anything' ? { ...verified, outOfOrder: 0 } : verified;
  const fault = judged && findFault(judged, promise.mayLose === 'nothing' ? 'all' : 0);
  if (fault !== undefined) return fault;
  if (promise.windowMs === null || window === undefined || window.provenMs <= promise.windowMs) return undefined;
  return `the lost records span at least ${Math.round(window.provenMs)} ms; at most ${promise.windowMs} ms are allowed`;
}
