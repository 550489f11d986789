/** Reduces rounds to the summary figures that all reports quote. */
import type { CellRound, CellSummary, FloorResult, LatencyMs, Limit, RecordCosts, RoundFigures } from './result.js';
import { median, type Spread, spread, typicalRatio } from '../../harness/statistics.js';
import { groupBy } from './losses.js';

export function summarizeCell(rounds: readonly CellRound[]): CellSummary {
  const of = (pick: (round: CellRound) => number): Spread => {
    const result = spread(rounds.map(pick));
    if (result === undefined) throw new RangeError('a cell without rounds has no summary');
    return result;
  };
  const costs = rounds.flatMap((round) => round.perRecord ?? []);
  const limitedBy = usualLimit(rounds);
  const perSync = spread(rounds.flatMap((round) => round.recordsPerSync ?? []));
  return {
    recordsPerSecond: of((round) => round.recordsPerSecond),
    mbPerSecond: of((round) => round.mbPerSecond),
    p50Ms: of((round) => round.p50Ms),
    p99Ms: of((round) => round.p99Ms),
    p999Ms: of((round) => round.p999Ms),
    syncsPerSecond: of((round) => round.syncsPerSecond),
    ...(perSync !== undefined && { recordsPerSync: perSync }),
    compressionRatio: of((round) => round.compressionRatio),
    verifiedRecords: rounds.reduce((sum, round) => sum + round.verified.verified, 0),
    ...baselineRatio(rounds),
    ...(costs.length > 0 && { perRecord: medianCosts(costs) }),
    ...(limitedBy !== undefined && { limitedBy }),
  };
}

/** The bottleneck of more than half of the rounds, if there is one. */
export function usualLimit(rounds: readonly Pick<CellRound, 'limitedBy'>[]): Limit | undefined {
  const groups = groupBy(rounds, ({ limitedBy }) => `${limitedBy}`);
  return groups.find(({ length }) => 2 * length > rounds.length)?.[0]?.limitedBy;
}

function baselineRatio(rounds: readonly CellRound[]): Pick<CellSummary, 'ratioToFloor'> {
  const ratios = spread(rounds.flatMap((round) => round.ratioToFloor ?? []));
  if (ratios === undefined) return {};
  const { interval } = typicalRatio(groupBy(rounds, ({ round }) => `${round}`).map(([first]) => first!.ratioToFloor!));
  return { ratioToFloor: { ...ratios, interval: interval.low > 0 ? interval : { low: ratios.min, high: ratios.max } } };
}

function medianCosts(costs: readonly RecordCosts[]): Partial<RecordCosts> {
  const names = Object.keys(costs[0]!) as (keyof RecordCosts)[];
  return Object.fromEntries(names.map((name) => [name, median(costs.flatMap((one) => one[name] ?? []))]));
}

export function summarizeFloor(rounds: FloorResult['rounds']): FloorResult['summary'] {
  const recordsPerSecond = spread(rounds.map((round) => round.recordsPerSecond));
  if (recordsPerSecond === undefined) throw new RangeError('a floor without rounds has no summary');
  const timed = rounds.filter((round): round is RoundFigures => 'p50Ms' in round);
  const p50Ms = spread(timed.map((round) => round.p50Ms));
  const p99Ms = spread(timed.map((round) => round.p99Ms));
  return { recordsPerSecond, ...(p50Ms && { p50Ms }), ...(p99Ms && { p99Ms }) };
}

export function latencyMs(histogram: {
  getValueAtPercentile(p: number): number;
  readonly maxValue: number;
}): LatencyMs {
  const at = (percentile: number) => histogram.getValueAtPercentile(percentile) / 1000;
  return { p50Ms: at(50), p99Ms: at(99), p999Ms: at(99.9), maxMs: histogram.maxValue / 1000 };
}
