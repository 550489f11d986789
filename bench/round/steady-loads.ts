/** Times several settings at one fixed rate, in alternating rounds: until a record is acknowledged, and until a consumer has it. */
import { count, milliseconds } from '../../harness/report/format.js';
import type { Progress, StepKind } from '../../harness/report/progress.js';
import { latencyHistogram } from '../load/load.js';
import { steadyRounds, steadySeconds } from '../plan/light-loads.js';
import { type BenchPlan, type CellSettings, cellName } from '../plan/plan.js';
import type { Findings } from '../result/findings.js';
import type { LightLoadResult } from '../result/result.js';
import { latencyMs } from '../result/summary.js';
import type { MeasuredCell } from './round.js';

/** The warm-up before the first round, as a multiple of that of a measurement. Cold code would have the tail to itself. */
const FIRST_LOAD_FACTOR = 20;
const SETUP_SECONDS = 0.2;

export type Measure = (plan: BenchPlan, cell: CellSettings) => Promise<MeasuredCell>;

export interface SteadyLoads {
  readonly plan: BenchPlan;
  readonly settings: readonly CellSettings[];
  readonly ratePerSecond: number;
  /** The kind of step in the progress line, which also names it there. */
  readonly kind: string;
}

export function steadySteps(plan: BenchPlan, settings: number): StepKind {
  const expectedSeconds = settings * (steadySeconds(plan) + plan.warmUpSeconds + SETUP_SECONDS);
  return { count: settings === 0 ? 0 : steadyRounds(plan), expectedSeconds };
}

/** @returns a result for each of the settings, in order */
export async function measureSteady(
  { plan, settings, ratePerSecond, kind }: SteadyLoads,
  measure: Measure,
  findings: Findings,
  progress: Progress,
): Promise<LightLoadResult[]> {
  const window = plan.producers * plan.window;
  const paced = { ...plan, seconds: steadySeconds(plan, ratePerSecond), ratePerSecond, window, consumer: true };
  const all = settings.map((cell) => ({ cell, rounds: [] as MeasuredCell[] }));
  const rounds = steadyRounds(plan);
  if (plan.oneChange && plan.warmUpSeconds > 0) {
    progress.begin(`${kind}, warming up`);
    const seconds = FIRST_LOAD_FACTOR * plan.warmUpSeconds;
    const first = { ...settings[0]!, producers: 1 };
    noteFaults(`${cellName(first)}, before ${kind}`, await measure({ ...paced, seconds }, first), findings);
  }
  for (let round = 1; round <= rounds; round += 1) {
    const name = `${kind}, at ${count(ratePerSecond)} records/s${rounds > 1 ? `, round ${round} of ${rounds}` : ''}`;
    progress.begin(name);
    for (const { cell, rounds } of round % 2 === 1 ? all : all.toReversed()) {
      const measured = await measure(paced, { ...cell, producers: 1 });
      noteFaults(`${cellName(cell)}, ${name}`, measured, findings);
      rounds.push(measured);
    }
    const tails = all.map(({ rounds }) => latencyMs(rounds.at(-1)!.consumerLatency!).p99Ms);
    const range = `${milliseconds(Math.min(...tails))} to ${milliseconds(Math.max(...tails))}`;
    progress.end(kind, name, `${all.length} settings, consumer's p99 ${range} ms`);
  }
  return all.map(({ cell, rounds }) => summarize(cell, ratePerSecond, rounds));
}

/** Adds a measurement's violated guarantee and failed sends to the findings. */
export function noteFaults(name: string, { fault, errors, firstError }: MeasuredCell, findings: Findings): void {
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
