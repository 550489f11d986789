/**
 * Decides whether the calls on one administrative setting are linearizable, by Wing and Gong's search with memoization. The setting is a
 * number. A call that was given up may take effect at any time up to its `endsAt`, or never.
 */
import { check } from './model-client.js';

export interface RegisterCall {
  readonly what: string;
  readonly beganAt: number;
  /** When the call returned. For one that was given up: when it can no longer take effect, which may be never. */
  endsAt: number;
  readonly isGivenUp: boolean;
  /** The value after the call; undefined if the call cannot have happened at this value. */
  readonly step: (value: number) => number | undefined;
}

/** @param calls in any order; the setting begins as 0 @throws RunError */
export function checkRegister(name: string, calls: readonly RegisterCall[]): void {
  const deadEnds = new Set<string>();
  const ordered = calls.toSorted((a, b) => a.beganAt - b.beganAt);
  const fits = (left: readonly number[], value: number): boolean => {
    if (left.every((i) => ordered[i]!.isGivenUp)) return true;
    const key = `${value} ${left}`;
    if (deadEnds.has(key)) return false;
    deadEnds.add(key);
    const firstEnd = Math.min(...left.map((i) => ordered[i]!.endsAt));
    return left.some((i) => {
      const { beganAt, endsAt, isGivenUp, step } = ordered[i]!;
      if (beganAt > firstEnd) return false;
      const rest = left.filter((other) => other !== i);
      const next = step(value);
      // Leaving a call out matters only once its end holds the others back.
      return (next !== undefined && fits(rest, next)) || (isGivenUp && endsAt === firstEnd && fits(rest, value));
    });
  };
  const lines = ordered
    .slice(-12)
    .map(({ what, beganAt, endsAt }) => `\n  ${beganAt.toFixed(1)} to ${endsAt.toFixed(1)} ${what}`);
  check(fits([...ordered.keys()], 0), `no order of the calls explains the ${name}. The last are:${lines.join('')}`);
}
