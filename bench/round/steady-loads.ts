/** Times several settings at one fixed rate, in alternating rounds: until a record is acknowledged, and until a consumer has it. */
import { count, milliseconds } from '../../harness/report/format.js';
import type { Progress, StepKind } from '../../harness/report/progress.js';
import { latencyHistogram } from '../load/load.js';
import { steadyRounds } from '../plan/light-loads.js';
import { type BenchPlan, type CellSettings, cellName } from '../plan/plan.js';
import type { Findings } from '../result/findings.js';
import type { LightLoadResult } from '../result/result.js';
import { latencyMs } from '../result/summary.js';
import type { MeasuredCell } from './round.js';

/** The warm-up before the first round, as a multiple of that of a measurement. Cold code would have the tail to itself. */
const FIRST_LOAD_FACTOR = 10;
const SETUP_SECONDS = 0.2;
/** The largest acceptable backlog at the end. With more, --rate was not reached and the latencies are invalid. */
const LATE_SECONDS = 0.1;

export type Measure = (plan: BenchPlan, cell: CellSettings) => Promise<MeasuredCell>;

export interface SteadyLoads {
  readonly plan: BenchPlan;
  readonly settings: readonly CellSettings[];
  readonly ratePerSecond: number;
  /** The kind of step in the progress line, which also names it there. */
  readonly kind: string;
}

export function steadySteps(plan: BenchPlan, settings: number): StepKind {
  const expectedSeconds = settings * (plan.seconds + plan.warmUpSeconds + SETUP_SECONDS);
  return { count: settings === 0 ? 0 : steadyRounds(plan), expectedSeconds };
}

/** @returns a result for each of the settings, in order */
export async function measureSteady(
  { plan, settings, ratePerSecond, kind }: SteadyLoads,
  measure: Measure,
  findings: Findings,
  progress: Progress,
): Promise<LightLoadResult[]> {
  // One producer stands for all of a long run's, but no column of a main table exceeds `--window`.
  const window = plan.oneChange ? plan.window : plan.producers * plan.window;
  const paced = { ...plan, ratePerSecond, window, consumer: true, processes: 1 };
  const all = settings.map((cell) => ({ cell, rounds: [] as MeasuredCell[] }));
  const rounds = steadyRounds(plan);
  if (plan.oneChange && plan.warmUpSeconds > 0) {
    progress.begin(`${kind}, warming up`);
    const seconds = FIRST_LOAD_FACTOR * plan.warmUpSeconds;
    const first = withProducers(plan, settings[0]!);
    noteFaults(`${cellName(first)}, before ${kind}`, await measure({ ...paced, seconds }, first), findings);
  }
  for (let round = 1; round <= rounds; round += 1) {
    const name = `${kind}, at ${count(ratePerSecond)} records/s${rounds > 1 ? `, round ${round} of ${rounds}` : ''}`;
    progress.begin(name);
    for (const { cell, rounds } of round % 2 === 1 ? all : all.toReversed()) {
      const measured = await measure(paced, withProducers(plan, cell));
      noteFaults(`${cellName(cell)}, ${name}`, measured, findings);
      if (plan.ratePerSecond !== undefined) noteBacklog(cellName(cell), paced, measured, findings);
      rounds.push(measured);
    }
    const medians = all.map(({ rounds }) => latencyMs(rounds.at(-1)!.consumerLatency!).p50Ms);
    const range = `${milliseconds(Math.min(...medians))} to ${milliseconds(Math.max(...medians))}`;
    progress.end(kind, name, `${all.length} settings, consumer's p50 ${range} ms`);
  }
  return all.map(({ cell, rounds }) => summarize(cell, ratePerSecond, rounds));
}

/** The main table has one producer, unless a question names their number. */
export function withProducers({ mainTableOnly }: BenchPlan, cell: CellSettings): CellSettings {
  return { ...cell, producers: mainTableOnly ? (cell.producers ?? 1) : 1 };
}

/** Makes the run invalid if a load did not reach the rate of `--rate`, since its latencies are then those of a backlog. */
export function noteBacklog(name: string, plan: BenchPlan, measured: MeasuredCell, findings: Findings): void {
  const { ratePerSecond: due, producers, window } = plan;
  const behind = measured.behindRecords ?? 0;
  if (due === undefined || behind <= Math.min(producers * window, LATE_SECONDS * due)) return;
  findings.problems.push(
    `${name}: reached ${count(measured.recordsPerSecond)} of the ${count(due)} records/s of --rate, and ended ${behind} records behind`,
  );
}

/** Adds a measurement's violated guarantee, its failed sends and the CPU time that others took meanwhile to the findings. */
export function noteFaults(name: string, measured: MeasuredCell, findings: Findings): void {
  const { fault, errors, firstError, othersCpuPercent } = measured;
  if (othersCpuPercent !== undefined) findings.othersCpuPercents.push(othersCpuPercent);
  if (fault !== undefined) findings.failures.push(`${name}: ${fault}`);
  if (errors > 0) findings.warnings.push(`${name}: ${errors} sends failed (${firstError})`);
}

function summarize(settings: CellSettings, ratePerSecond: number, rounds: readonly MeasuredCell[]): LightLoadResult {
  const [acknowledged, consumed] = [latencyHistogram(), latencyHistogram()];
  for (const { latency, consumerLatency } of rounds) {
    acknowledged.add(latency);
    consumed.add(consumerLatency!);
  }
  const { perRecord } = rounds.at(-1)!;
  return {
    settings,
    load: 'steady',
    ratePerSecond,
    ...latencyMs(acknowledged),
    consumer: latencyMs(consumed),
    rounds: rounds.map(({ latency, consumerLatency }) => ({
      ...latencyMs(latency),
      records: latency.totalCount,
      consumer: latencyMs(consumerLatency!),
    })),
    ...(perRecord && { perRecord }),
  };
}
