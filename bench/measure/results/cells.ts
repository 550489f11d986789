/** How the results page writes figures. */
import { ratio } from '../../../harness/report/format.js';
import { type Estimate, typicalRatio } from '../../../harness/statistics.js';

/** Three significant digits: 135,000 or 0.612. */
export function figure(value: number): string {
  return value.toLocaleString('en-US', { maximumSignificantDigits: 3 });
}

/** With fewer rounds, an interval rests on too poor an estimate of their noise to claim a lead. */
export const LEAD_ROUNDS = 8;

function estimateOf(dividends: readonly number[], divisors: readonly number[]): Estimate {
  return typicalRatio(dividends.map((value, round) => value / divisors[round]!));
}

/** The typical ratio within a round, with its 95 % interval if there are enough rounds. */
export function ratioOfRounds(dividends: readonly number[], divisors: readonly number[]): string {
  const { ratio: typical, interval } = estimateOf(dividends, divisors);
  if (dividends.length < LEAD_ROUNDS) return ratio(typical);
  return `${ratio(typical)} [${ratio(interval.low)}–${ratio(interval.high)}]`;
}

/** Whether there are enough rounds, and their interval excludes 1. */
export function showsLead(dividends: readonly number[], divisors: readonly number[]): boolean {
  const { low, high } = estimateOf(dividends, divisors).interval;
  return dividends.length >= LEAD_ROUNDS && (low > 1 || high < 1);
}
