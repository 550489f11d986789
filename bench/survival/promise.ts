/** Checks what a fault did against the setting's guarantee. */
import { findFault, type Verification } from '../load/verify.js';
import type { LossPromise } from '../plan/guarantee.js';
import type { LossWindow } from './send-times.js';

/** What became of a load. */
export interface Survival {
  readonly offlineUntilOperator: boolean;
  /** Undefined: nothing could be read any more. */
  readonly verified: Verification | undefined;
  readonly window: LossWindow | undefined;
  /** Why the cluster did not come back, or did not become whole again. */
  readonly failure: Error | undefined;
}

/** In words; undefined: the promise was kept. */
export function whyBroken(promise: LossPromise, survival: Survival): string | undefined {
  const { failure, ...rest } = survival;
  // Whoever lost something may not become whole again either.
  const all = [whatIsWrong(promise, rest), failure?.message].filter((text) => text !== undefined);
  return all.length === 0 ? undefined : all.join('; then ');
}

function whatIsWrong(
  promise: LossPromise,
  { offlineUntilOperator, verified, window }: Omit<Survival, 'failure'>,
): string | undefined {
  if (offlineUntilOperator && !promise.mayNeedOperator) return 'the partition was offline until an unclean recovery';
  // Who waits for no answer does not learn that a connection was lost with what came before in it.
  const judged = verified && promise.mayLose === 'anything' ? { ...verified, outOfOrder: 0 } : verified;
  const fault = judged && findFault(judged, promise.mayLose === 'nothing' ? 'all' : 0);
  if (fault !== undefined) return fault;
  if (promise.windowMs === null || window === undefined || window.provenMs <= promise.windowMs) return undefined;
  return `the lost records span at least ${Math.round(window.provenMs)} ms; at most ${promise.windowMs} ms are allowed`;
}
