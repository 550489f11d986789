/** How the results page writes figures. */
import { ratioSpread } from '../../../harness/report/format.js';
import { median, spread } from '../../../harness/statistics.js';

/** Three significant digits: 135,000 or 0.612. */
export function figure(value: number): string {
  return value.toLocaleString('en-US', { maximumSignificantDigits: 3 });
}

/** The quotient of two medians, with the lowest and the highest quotient within one round. */
export function ratioOfRounds(dividends: readonly number[], divisors: readonly number[]): string {
  const byRound = spread(dividends.map((value, round) => value / divisors[round]!))!;
  return ratioSpread({ ...byRound, median: median(dividends) / median(divisors) });
}
