/** A figure as the range of its rounds, and the comparisons that such ranges allow. */
import { milliseconds } from '../../harness/report/format.js';
import { median } from '../../harness/statistics.js';

/** Times whose medians are within this factor count as equal. The ranges of a few rounds can lie apart by chance. */
const SAME_TIME_WITHIN = 1.1;

export interface Ranged {
  readonly median: number;
  readonly low: number;
  readonly high: number;
  readonly text: string;
}

/** Formats the lowest and the highest of some values, or one figure if both look the same. */
export function spanText(values: readonly number[], format: (value: number) => string): string {
  return [...new Set([Math.min(...values), Math.max(...values)].map(format))].join('–');
}

/** Undefined if the time was not measured. */
export function rangedTime(roundsMs: readonly number[]): Ranged | undefined {
  return roundsMs.length === 0 ? undefined : ranged(roundsMs, `${spanText(roundsMs, milliseconds)}\u00a0ms`);
}

function ranged(rounds: readonly number[], text: string): Ranged {
  return { median: median([...rounds]), low: Math.min(...rounds), high: Math.max(...rounds), text };
}

/**
 * By how much one time is longer than another, from the least to the most that their rounds allow. It is computed from the printed
 * figures, so that a reader gets the same.
 * @returns undefined unless every round of the one is longer than every round of the other
 */
export function extraTime(one: Ranged, other: Ranged): string | undefined {
  const printed = (ms: number): number => Number(milliseconds(ms));
  const extrasMs = [printed(one.low) - printed(other.high), printed(one.high) - printed(other.low)];
  if (extrasMs[0]! <= 0 || one.median < SAME_TIME_WITHIN * other.median) return undefined;
  return `${spanText(extrasMs, milliseconds)}\u00a0ms`;
}
