/** Decides which settings differ in throughput. Only a large difference that shows in every round counts, so that runs agree. */
import { median } from '../../harness/statistics.js';
import type { CellSettings } from '../plan/plan.js';
import type { RankingPlan } from '../plan/rankings.js';
import type { Limit } from './result.js';
import { usualLimit } from './summary.js';

/** Rates within this factor are the same. Smaller differences change their sign with the number of cores. */
export const RANKED_BEYOND = 1.2;

export interface RankingRound {
  readonly recordsPerSecond: number;
  readonly limitedBy?: Limit;
  readonly compressionRatio?: number;
  readonly recordsPerBatch?: number;
}

export interface RankedSetting extends Pick<RankingRound, 'recordsPerSecond' | 'limitedBy'> {
  readonly settings: CellSettings;
  /** Absent in the results of earlier releases. */
  readonly rounds?: readonly RankingRound[];
  /** The rate of each round. `recordsPerSecond` is their median. */
  readonly rates: readonly number[];
  /** 'distinct' if it differs from each earlier distinct row. 'undecided' if a round contradicts what the medians say. */
  readonly verdict: 'distinct' | 'same' | 'undecided';
  /** The index of the earlier row from which this one is not distinct. */
  readonly like?: number;
}

export interface Ranking extends Omit<RankingPlan, 'settings'> {
  readonly rows: readonly RankedSetting[];
}

/** Computes each ranking from only those rounds that all its settings have completed. A ranking without such a round is left out. */
export function rankMeasured(
  plans: readonly RankingPlan[],
  roundsOf: (plan: RankingPlan, settings: CellSettings) => readonly RankingRound[],
): Ranking[] {
  return plans.flatMap((plan) => {
    const rounds = plan.settings.map((settings) => roundsOf(plan, settings));
    const complete = Math.min(...rounds.map(({ length }) => length));
    const comparable = rounds.map((own) => own.slice(0, complete));
    return complete === 0 ? [] : rank(plan, comparable);
  });
}

/** @param rounds those of each setting, in the plan's order */
export function rank({ settings, ...plan }: RankingPlan, rounds: readonly (readonly RankingRound[])[]): Ranking {
  const rows: RankedSetting[] = [];
  for (const [i, own] of rounds.entries()) {
    const rates = own.map(({ recordsPerSecond }) => recordsPerSecond);
    const verdicts = rows.map((row) => (row.verdict === 'distinct' ? compareRates(rates, row.rates) : undefined));
    const verdict = (['same', 'undecided'] as const).find((one) => verdicts.includes(one));
    const limitedBy = usualLimit(own);
    rows.push({
      settings: settings[i]!,
      rates,
      rounds: own,
      recordsPerSecond: median(rates),
      ...(limitedBy && { limitedBy }),
      ...(verdict ? { verdict, like: verdicts.indexOf(verdict) } : { verdict: 'distinct' }),
    });
  }
  return { ...plan, rows };
}

/**
 * Whether a further round can decide a row that is undecided. It can move the medians apart, but it cannot undo a round that had the
 * opposite order.
 */
export function canBeDecided({ rows }: Ranking): boolean {
  return rows.some(({ verdict, like, rates }) => {
    if (verdict !== 'undecided') return false;
    return new Set(rates.map((rate, round) => rate > rows[like!]!.rates[round]!)).size === 1;
  });
}

export function compareRates(rates: readonly number[], others: readonly number[]): RankedSetting['verdict'] {
  const ratio = median(rates) / median(others);
  const isSame = (one: number): boolean => Math.max(one, 1 / one) < RANKED_BEYOND;
  if (isSame(ratio)) return rates.every((rate, i) => isSame(rate / others[i]!)) ? 'same' : 'undecided';
  return rates.every((rate, i) => Math.sign(rate - others[i]!) === Math.sign(ratio - 1)) ? 'distinct' : 'undecided';
}
