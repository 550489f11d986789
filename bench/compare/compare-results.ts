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
 */
import { type CellSettings, cellName } from '../plan/plan.js';
import type { BenchResult, CellResult } from '../result/result.js';
import { quotable } from '../result/round-marks.js';
import { compareSamples, type Estimate, median, pooledNoise } from '../../harness/statistics.js';

export type Verdict = 'slower' | 'faster' | 'not distinguishable';

/** The ratio is new ÷ base, each relative to its baseline. Its p-value is corrected for the number of cells. */
export interface ComparedCell extends Estimate {
  readonly settings: CellSettings;
  readonly verdict: Verdict;
}

export interface Comparison {
  readonly cells: readonly ComparedCell[];
  /** The throughput change that is common to all cells. */
  readonly all: { readonly ratio: number; readonly verdict: Verdict };
  /** Cells that only one of the runs has. */
  readonly unmatched: readonly string[];
  /** Slowdowns beyond the tolerance. The gate passes if this is empty. */
  readonly regressions: readonly string[];
}

const SIGNIFICANT = 0.05;
/** Significance level of the all-cells test. With the per-cell tests, the false-positive rate is about 5%. */
const SIGNIFICANT_TOGETHER = 0.025;

/** One cell's log throughput per round, relative to the baseline. */
interface Pair {
  readonly settings: CellSettings;
  readonly base: readonly number[];
  readonly next: readonly number[];
  /** The log throughputs of both runs by round number; some rounds may be missing. */
  readonly byRound: readonly [base: ReadonlyMap<number, number>, next: ReadonlyMap<number, number>];
}

/** @param tolerance 0.1 accepts a slowdown of up to 10% */
export function compareResults(base: BenchResult, next: BenchResult, tolerance: number): Comparison {
  // Releases without light loads measured unbatched records without idempotence, so those results are not comparable.
  const isComparable = ({ settings: { acks, batch } }: CellResult): boolean =>
    acks !== 'all' || batch !== 'record' || !base.lightLoads === !next.lightLoads;
  const { pairs, unmatched } = paired(base.cells.filter(isComparable), next.cells);
  const noise = pooledNoise(pairs.flatMap((pair) => [pair.base, pair.next]));
  const estimates = pairs.map((pair) => compareSamples(pair.next, pair.base, noise));
  const cells = holm(estimates.map(({ chance }) => chance)).map((chance, i): ComparedCell => {
    const side = estimates[i]!.ratio < 1 ? 'slower' : 'faster';
    const verdict = chance < SIGNIFICANT ? side : 'not distinguishable';
    return { settings: pairs[i]!.settings, ...estimates[i]!, chance, verdict };
  });
  const all = together(pairs);
  const isRegression = ({ ratio, verdict }: { readonly ratio: number; readonly verdict: Verdict }) =>
    verdict === 'slower' && ratio < 1 - tolerance;
  return {
    cells,
    all,
    unmatched,
    regressions: [
      ...(isRegression(all) ? ['all cells together'] : []),
      ...cells.filter(isRegression).map(({ settings }) => cellName(settings)),
    ],
  };
}

function paired(
  base: readonly CellResult[],
  next: readonly CellResult[],
): { readonly pairs: readonly Pair[]; readonly unmatched: readonly string[] } {
  const known = new Map(next.map((cell) => [cellName(cell.settings), cell]));
  const pairs: Pair[] = [];
  const unmatched: string[] = [];
  for (const cell of base) {
    const name = cellName(cell.settings);
    const other = known.get(name);
    known.delete(name);
    if (other === undefined) unmatched.push(name);
    else {
      const byRound = [reached(cell), reached(other)] as const;
      const [base, next] = byRound.map((rounds) => [...rounds.values()]) as [number[], number[]];
      pairs.push({ settings: cell.settings, base, next, byRound });
    }
  }
  return { pairs, unmatched: [...unmatched, ...known.keys()] };
}

function reached(cell: CellResult): ReadonlyMap<number, number> {
  const rounds = quotable(cell.rounds.filter(({ extra }) => extra === undefined));
  // Only local results are normalized: the baseline does not apply to an emulated or remote cluster.
  const isLocal = cell.settings.environment === undefined;
  return new Map(rounds.map((one) => [one.round, Math.log(isLocal ? one.ratioToFloor! : one.recordsPerSecond)]));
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
