/**
 * The one rule by which two rows' rates are compared. It takes a number of pairs that was fixed before measuring, since stopping once a
 * difference appears makes false claims. Pure.
 */
import { type Interval, PAIRS_MIN, typicalRatio } from '../../harness/statistics.js';
import type { Limit } from './result.js';

export const CONFIDENCE = 0.99;
/** An interval is at least this factor wide on each side, since a whole run has a bias that its pairs do not show. */
const LEAST_MARGIN = 1.07;
/** Two rates are the same if their interval lies within this many percent. */
export const SAME_WITHIN_PERCENT = 10;
/** Ratios between these are stated in percent, in steps of `PERCENT_STEP`, and others as factors of two digits. */
const IN_PERCENT: Interval = { low: 0.4, high: 2 };
const PERCENT_STEP = 2;

export interface Rates {
  /** The records per second in each round; undefined if its slice had no samples. */
  readonly rates: readonly (number | undefined)[];
  readonly limitedBy?: Limit | undefined;
}

/** `interval` is that of the subject's rate ÷ the base's, rounded outward. */
export type RateComparison =
  | { readonly verdict: 'too-few-pairs' }
  /** `unclear`: the interval includes 1, but is too wide for `same`. */
  | { readonly verdict: 'same' | 'unclear' | 'differs'; readonly interval: Interval }
  /** `capped`: a limit held both rows, so no cost is claimed. `at-least`: it held only the faster one, so the gap can be larger. */
  | { readonly verdict: 'capped' | 'at-least'; readonly interval: Interval; readonly limit: Limit };

export function compareRates(subject: Rates, base: Rates): RateComparison {
  const ratios = subject.rates.flatMap((rate, round) => {
    const other = base.rates[round];
    return rate === undefined || other === undefined ? [] : rate / other;
  });
  if (ratios.length < PAIRS_MIN) return { verdict: 'too-few-pairs' };
  const { ratio, interval: exact } = typicalRatio(ratios, CONFIDENCE);
  const interval = roundedOutward({
    low: Math.min(exact.low, ratio / LEAST_MARGIN),
    high: Math.max(exact.high, ratio * LEAST_MARGIN),
  });
  const differs = interval.high < 1 || interval.low > 1;
  const [faster, slower] = ratio > 1 ? [subject.limitedBy, base.limitedBy] : [base.limitedBy, subject.limitedBy];
  // The brokers and the producer share this machine's cores, so two rates that its CPU has capped describe no cluster.
  if (isCpu(faster) && isCpu(slower) && (faster === 'node' || slower === 'node'))
    return { verdict: 'capped', interval, limit: 'node' };
  if (faster !== undefined && faster === slower)
    return differs ? { verdict: 'differs', interval } : { verdict: 'capped', interval, limit: faster };
  if (differs)
    return faster === undefined ? { verdict: 'differs', interval } : { verdict: 'at-least', interval, limit: faster };
  // Without its limit, the capped row might be far ahead.
  const isSame = Math.max(-percentOf(interval.low), percentOf(interval.high)) <= SAME_WITHIN_PERCENT;
  return { verdict: isSame && (faster ?? slower) === undefined ? 'same' : 'unclear', interval };
}

function isCpu(limit: Limit | undefined): boolean {
  return limit === 'node' || limit === 'client';
}

/** By how many percent a ratio lies above 1. */
export function percentOf(ratio: number): number {
  return Math.round(100 * (ratio - 1));
}

export function isInPercent({ low, high }: Interval): boolean {
  return high >= IN_PERCENT.low && low <= IN_PERCENT.high;
}

function roundedOutward(exact: Interval): Interval {
  const { low, high } = exact;
  if (isInPercent(exact)) {
    const steps = 100 / PERCENT_STEP;
    return { low: Math.floor(steps * low) / steps, high: Math.ceil(steps * high) / steps };
  }
  if (low > 1) return { low: twoDigits(low, Math.floor), high: twoDigits(high, Math.ceil) };
  return { low: 1 / twoDigits(1 / low, Math.ceil), high: 1 / twoDigits(1 / high, Math.floor) };
}

function twoDigits(factor: number, round: (value: number) => number): number {
  const unit = 10 ** (Math.floor(Math.log10(factor)) - 1);
  return Number((unit * round(factor / unit)).toPrecision(2));
}
