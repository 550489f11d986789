/**
 * Searches for the highest rate that meets a limit. To tolerate noise, a rate fails only after two consecutive misses, and the
 * result must pass twice more or the search continues below it.
 */

export interface Knee {
  /** The highest rate that meets the limit; undefined if even the lowest rate misses it. */
  readonly ratePerSecond: number | undefined;
  /** No rate failed, so the true maximum may be above `ratePerSecondMax`. */
  readonly isOpen: boolean;
}

/** The search stops once the lowest failing rate is within this fraction of the highest passing one. */
const PRECISION = 0.05;
const CONFIRMATIONS = 2;
/** The lowest rate tried, as a fraction of the highest. */
const LEAST = 0.01;

/** @param holds measures a rate once, and tells whether it met the limit */
export async function findKnee(ratePerSecondMax: number, holds: (rate: number) => Promise<boolean>): Promise<Knee> {
  const holdsAt = async (rate: number) => (await holds(rate)) || (await holds(rate));
  const confirmed = async (rate: number) => {
    for (let i = 0; i < CONFIRMATIONS; i += 1) if (!(await holdsAt(rate))) return false;
    return true;
  };
  const least = ratePerSecondMax * LEAST;
  let failed = Number.POSITIVE_INFINITY;
  let held = 0;
  let next = ratePerSecondMax;
  while (next >= least) {
    if (await holdsAt(next)) held = next;
    else failed = next;
    const isFound = held > 0 && (held === ratePerSecondMax || failed / held < 1 + PRECISION);
    if (isFound && (await confirmed(held))) return { ratePerSecond: held, isOpen: failed === Number.POSITIVE_INFINITY };
    if (isFound) {
      failed = held;
      held = 0;
    }
    next = (held + failed) / 2;
  }
  return { ratePerSecond: undefined, isOpen: false };
}
