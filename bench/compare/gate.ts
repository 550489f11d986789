/** The outcomes that `compare` and `ab` share. A gate passes only if its rounds could have shown a slowdown. */
import type { Estimate } from '../../harness/statistics.js';

export const EXIT_SLOWER = 1;
export const EXIT_CANNOT_TELL = 3;

/** An interval that reaches below this ratio could hide a slowdown of a third. */
const HIDDEN_RATIO = 2 / 3;
/** A ratio below this is too low to pass, even if the rounds are too few to make it significant. */
const SUSPECT_RATIO = 0.75;

/** Whether an estimate that shows no regression is too weak to rule one out. */
export function cannotTell({ ratio, interval }: Estimate, tolerance: number): boolean {
  if (interval.low >= 1 - tolerance) return false;
  return interval.low < HIDDEN_RATIO || ratio < Math.min(SUSPECT_RATIO, 1 - tolerance);
}
