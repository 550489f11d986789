/**
 * Decides whether the calls on one administrative setting are linearizable, by Wing and Gong's search with memoization. The setting is a
 * number. A call that was given up may take effect at any later time or never, but not after a call that `outdates` it.
 */
import { check } from './model-client.js';

export interface RegisterCall {
  readonly what: string;
  readonly beganAt: number;
  /** When the call returned; infinite if it was given up. */
  readonly endedAt: number;
  /** Maps the value before the call to the value after it; undefined if the call's result is impossible with that value. */
  readonly step: (value: number) => number | undefined;
  /** The given-up calls that cannot take effect after this one. */
  readonly outdates?: readonly RegisterCall[];
}

const isGivenUp = ({ endedAt }: RegisterCall): boolean => endedAt === Number.POSITIVE_INFINITY;
const overwrites = ({ step }: RegisterCall): boolean => step(0) !== undefined && step(0) === step(1);

/** @param calls in any order; the setting begins as 0 @throws RunError */
export function checkRegister(name: string, calls: readonly RegisterCall[]): void {
  const deadEnds = new Set<string>();
  const ordered = calls.toSorted((a, b) => a.beganAt - b.beganAt);
  /** @param mustBeSeen the last call was a given-up one. Overwriting its value would be the same as leaving it out. */
  const fits = (left: readonly RegisterCall[], value: number, mustBeSeen: boolean): boolean => {
    if (left.every(isGivenUp)) return true;
    const key = `${value} ${mustBeSeen} ${left.map((call) => ordered.indexOf(call))}`;
    if (deadEnds.has(key)) return false;
    deadEnds.add(key);
    const firstEnd = Math.min(...left.map(({ endedAt }) => endedAt));
    return left.some((call) => {
      const next = call.step(value);
      if (call.beganAt >= firstEnd || next === undefined || (mustBeSeen && overwrites(call))) return false;
      if (isGivenUp(call) && next === value) return false;
      const rest = left.filter((other) => other !== call && !call.outdates?.includes(other));
      return fits(rest, next, isGivenUp(call));
    });
  };
  const lines = ordered
    .slice(-20)
    .map(({ what, beganAt, endedAt }) => `\n  ${beganAt.toFixed(1)} to ${endedAt.toFixed(1)} ${what}`);
  check(fits(ordered, 0, false), `no order of the calls explains the ${name}. The last are:${lines.join('')}`);
}
