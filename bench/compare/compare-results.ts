/**
 * Compares two runs of the same matrix and finds regressions.
 *
 * Machine speed varies over time, so each round's throughput is divided by the baseline's in the same round.
 *
 * P-values come from the variance of both runs and are corrected for multiple comparisons (Holm 1979): a build compared with
 * itself reports a significant difference at most 5% of the time.
 *
 * That covers noise between rounds, but not between runs, such as file placement on disk. So differences within a tolerance never
 * fail a run.
 *
 * A change common to all cells is tested separately. It counts if the rounds of the two runs do not overlap and the difference is
 * statistically significant.
 *
 * A measurement whose rounds are too few or too noisy is undecided, and a comparison with one does not pass.
 */
import { gateCell } from '../plan/gate.js';
import { type CellSettings, cellName, showsCellRates } from '../plan/plan.js';
import type { LoadName, SettingMeasurement } from '../result/measurement.js';
import { peaksOf } from '../result/measurement-list.js';
import type { BenchResult } from '../result/result.js';
import { quotable } from '../result/round-marks.js';
import { compareSamples, type Estimate, median, pooledNoise } from '../../harness/statistics.js';
import { cannotTell } from './gate.js';

export type Verdict = 'slower' | 'faster' | 'not distinguishable';

/** The ratio is new ÷ base, each relative to its baseline. Its p-value is corrected for the number of cells. */
export interface ComparedCell extends Estimate {
  readonly settings: CellSettings;
  readonly load: LoadName;
  /** Whether the network was the bottleneck in both runs. Slower code then goes unnoticed for as long as it can still fill the link. */
  readonly isLinkFull: boolean;
  readonly verdict: Verdict;
}

export interface Comparison {
  readonly cells: readonly ComparedCell[];
  /** The throughput change that is common to all cells. */
  readonly all: { readonly ratio: number; readonly verdict: Verdict };
  /** Cells that only one of the runs has. */
  readonly unmatched: readonly string[];
  /** Slowdowns beyond the tolerance. */
  readonly regressions: readonly string[];
  /** The cells whose rounds cannot rule out a regression. The gate passes if this and `regressions` are empty. */
  readonly undecided: readonly string[];
}

const SIGNIFICANT = 0.05;
/** Significance level of the all-cells test. With the per-cell tests, the false-positive rate is about 5%. */
const SIGNIFICANT_TOGETHER = 0.025;
/** Noise does not take three quarters off a rate, so a ratio below this is slower even with a single round. */
const OBVIOUS_RATIO = 0.25;

export function comparedName({ settings }: Pick<ComparedCell, 'settings'>): string {
  return cellName(settings);
}

/**
 * The measurements whose rates say something about the build. The main table's are not among them: its slices are no independent rounds,
 * and only their ratios within one run repeat.
 */
export function comparable(result: BenchResult): SettingMeasurement[] {
  const { plan } = result;
  // In a short run, only the peak rate of `gateCell` counts. The other settings have one brief round, which only verifies records.
  const counts = ({ settings }: SettingMeasurement): boolean =>
    showsCellRates(plan) || cellName(settings) === cellName(gateCell(plan));
  return peaksOf(result).filter((one) => counts(one) && reached(one).size > 0);
}

/** One cell's log throughput per round, relative to the baseline. */
interface Pair extends Pick<ComparedCell, 'settings' | 'load' | 'isLinkFull'> {
  readonly base: readonly number[];
  readonly next: readonly number[];
  /** The log throughputs of both runs by round number; some rounds may be missing. */
  readonly byRound: readonly [base: ReadonlyMap<number, number>, next: ReadonlyMap<number, number>];
}

/** @param tolerance 0.1 accepts a slowdown of up to 10% */
export function compareResults(base: BenchResult, next: BenchResult, tolerance: number): Comparison {
  // Releases without light loads measured unbatched records without idempotence, so those results are not comparable.
  const isComparable = ({ settings: { acks, batch } }: SettingMeasurement): boolean =>
    acks !== 'all' || batch !== 'record' || !base.lightLoads === !next.lightLoads;
  const { pairs, unmatched } = paired(comparable(base).filter(isComparable), comparable(next));
  // Noise is estimated separately for network-bound cells, whose rates hardly vary.
  const noiseOf = ({ isLinkFull }: Pair) =>
    pooledNoise(pairs.filter((one) => one.isLinkFull === isLinkFull).flatMap((one) => [one.base, one.next]));
  const estimates = pairs.map((pair) => compareSamples(pair.next, pair.base, noiseOf(pair)));
  const cells = holm(estimates.map(({ chance }) => chance)).map((chance, i): ComparedCell => {
    const { settings, load, isLinkFull } = pairs[i]!;
    const { ratio, interval } = estimates[i]!;
    const isObvious = interval.low === 0 && ratio < OBVIOUS_RATIO;
    const verdict = chance < SIGNIFICANT || isObvious ? (ratio < 1 ? 'slower' : 'faster') : 'not distinguishable';
    return { settings, load, isLinkFull, ratio, interval, chance, verdict };
  });
  const all = together(pairs);
  const isRegression = ({ ratio, verdict }: { readonly ratio: number; readonly verdict: Verdict }) =>
    verdict === 'slower' && ratio < 1 - tolerance;
  return {
    cells,
    all,
    unmatched,
    regressions: [
      ...(pairs.length > 1 && isRegression(all) ? ['all cells together'] : []),
      ...cells.filter(isRegression).map(comparedName),
    ],
    undecided: cells.filter((cell) => !isRegression(cell) && cannotTell(cell, tolerance)).map(comparedName),
  };
}

function paired(
  base: readonly SettingMeasurement[],
  next: readonly SettingMeasurement[],
): { readonly pairs: readonly Pair[]; readonly unmatched: readonly string[] } {
  const known = new Map(next.map((one) => [comparedName(one), one]));
  const pairs: Pair[] = [];
  const unmatched: string[] = [];
  for (const one of base) {
    const name = comparedName(one);
    const other = known.get(name);
    known.delete(name);
    if (other === undefined) unmatched.push(name);
    else {
      const byRound = [reached(one), reached(other)] as const;
      const [base, next] = byRound.map((rounds) => [...rounds.values()]) as [number[], number[]];
      const isLinkFull = one.limitedBy === 'network' && other.limitedBy === 'network';
      pairs.push({ settings: one.settings, load: one.load, isLinkFull, base, next, byRound });
    }
  }
  return { pairs, unmatched: [...unmatched, ...known.keys()] };
}

function reached({ rounds, environment }: SettingMeasurement): ReadonlyMap<number, number> {
  // Only the local peak is normalized: the baseline does not apply to an emulated or remote cluster.
  const metric = environment === 'local' ? 'ratioToFloor' : 'recordsPerSecond';
  const measured = rounds.filter(({ extra, metrics }) => extra === undefined && metrics[metric] !== undefined);
  return new Map(quotable(measured).map(({ round, metrics }) => [round, Math.log(metrics[metric]!)]));
}

/** Applies Holm's step-down correction to p-values, and returns them in the input order. */
function holm(chancesGiven: readonly number[]): readonly number[] {
  const order = chancesGiven.map((_, i) => i).sort((a, b) => (chancesGiven[a] as number) - (chancesGiven[b] as number));
  const corrected = new Array<number>(chancesGiven.length);
  let least = 0;
  for (const [rank, i] of order.entries()) {
    least = Math.max(least, Math.min(1, (chancesGiven[i] as number) * (order.length - rank)));
    corrected[i] = least;
  }
  return corrected;
}

function together(pairs: readonly Pair[]): Comparison['all'] {
  const levels = (run: 0 | 1): readonly number[] => {
    const rounds = new Set(pairs.flatMap(({ byRound }) => [...byRound[run].keys()]));
    const of = (round: number) =>
      pairs.flatMap(({ base, next, byRound }) => {
        const value = byRound[run].get(round);
        return value === undefined ? [] : [value - median([...base, ...next])];
      });
    return [...rounds].map((round) => median(of(round)));
  };
  if (pairs.length === 0) return { ratio: 1, verdict: 'not distinguishable' };
  const base = levels(0);
  const next = levels(1);
  const ratio = Math.exp(median(next) - median(base));
  // With two rounds each, the results of identical builds fail to overlap one time in three, so three rounds are required.
  if (base.length < 3 || next.length < 3) return { ratio, verdict: 'not distinguishable' };
  // With three rounds each, the results of identical builds still fail to overlap one time in ten, so require significance too.
  if (compareSamples(next, base).chance >= SIGNIFICANT_TOGETHER) return { ratio, verdict: 'not distinguishable' };
  if (Math.max(...next) < Math.min(...base)) return { ratio, verdict: 'slower' };
  return { ratio, verdict: Math.min(...next) > Math.max(...base) ? 'faster' : 'not distinguishable' };
}
