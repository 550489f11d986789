/**
 * Two clusters on one machine, measured in turn: A B, B A, A B … Both see the same fast and slow spells, so a change of some percent
 * can be told from the machine's moods, which no comparison of two hours can do.
 */
import { VarveError } from '../../src/errors.js';
import type { BenchCluster } from '../cluster/cluster.js';
import { FIRST_LOAD_SECONDS, loadCluster } from '../round/first-load.js';
import { RecordSource, type RecordTemplates, runIdentity } from '../payload/record-source.js';
import type { BenchPlan, CellSettings } from '../plan/plan.js';
import { measureCell } from '../round/round.js';
import { comparePairs, type PairComparison } from '../../harness/statistics.js';

export interface SideBySide {
  readonly clusters: readonly [base: BenchCluster, next: BenchCluster];
  readonly plan: BenchPlan;
  readonly cell: CellSettings;
  readonly templates: RecordTemplates;
  /** Told of each round: records per second of either. */
  readonly onRound?: (round: number, base: number, next: number) => void;
}

export interface SideBySideResult extends PairComparison {
  readonly base: readonly number[];
  readonly next: readonly number[];
}

/** A cluster that has worked for long would win against one that has just begun: each new one goes through this first. */
export async function warmCluster(
  cluster: BenchCluster,
  { plan, cell, templates }: Pick<SideBySide, 'plan' | 'cell' | 'templates'>,
): Promise<void> {
  const source = new RecordSource(templates, runIdentity(plan.seed, -1));
  requireKept(await loadCluster(cluster, cell, { plan, seconds: FIRST_LOAD_SECONDS, source }));
}

/** The ratio is next ÷ base: below 1 the next one is slower. */
export async function measureSideBySide(options: SideBySide): Promise<SideBySideResult> {
  const { clusters, plan, cell, templates, onRound } = options;
  const rates: [number[], number[]] = [[], []];
  for (let round = 0; round < plan.rounds; round += 1) {
    for (const side of round % 2 === 0 ? ([0, 1] as const) : ([1, 0] as const)) {
      const source = new RecordSource(templates, runIdentity(plan.seed, 2 * round + side));
      const { recordsPerSecond, fault } = await measureCell(clusters[side], plan, cell, source);
      requireKept(fault);
      rates[side].push(recordsPerSecond);
    }
    onRound?.(round, rates[0][round] as number, rates[1][round] as number);
  }
  const [base, next] = rates;
  return { base, next, ...comparePairs(next, base, plan.seed) };
}

function requireKept(fault: string | undefined): void {
  if (fault !== undefined) throw new VarveError('INVARIANT_BROKEN', `a guarantee was violated: ${fault}`);
}
