/** Chooses the linger, batch size and codec for the plan's workload, on one of the run's clusters. */
import type { StepKind } from '../../harness/report/progress.js';
import { advise, batchingText } from '../advice/advise.js';
import { GRID_AXES } from '../advice/grid.js';
import { localTarget } from '../advice/replay.js';
import { RecordsMissing } from '../advice/trial.js';
import { CLIENT_DEFAULTS } from '../clients/client-settings.js';
import { syncFileSystem } from '../machine/yardstick.js';
import { type BenchPlan, remoteOf } from '../plan/plan.js';
import { mainEnvironment } from '../plan/main-table.js';
import { remoteTarget } from '../remote/replay-target.js';
import { disagreements } from '../result/cross-checks.js';
import type { Findings } from '../result/findings.js';
import type { Clusters } from './clusters.js';
import type { RunState } from './state.js';

/** A round of the workload is this many times as long as other measurements of a short or a long run, since its p99 needs more records. */
const ROUND_FACTOR = { short: 1.5, long: 2 };
const ROUND_SECONDS_MAX = 6;
/** Estimated duration of the advice, in rounds of the workload. */
const ADVICE_ROUNDS = 25;

export function adviceSteps(plan: BenchPlan, findings: Findings): StepKind {
  const count = Number(plan.workload !== undefined && findings.workloadAdvice === undefined);
  return { count, expectedSeconds: ADVICE_ROUNDS * roundSeconds(plan) };
}

function roundSeconds({ seconds, oneChange }: BenchPlan): number {
  return Math.min(ROUND_SECONDS_MAX, ROUND_FACTOR[oneChange ? 'short' : 'long'] * seconds);
}

/** @param cores the cores that were free before the run's own servers started */
export async function adviseOnWorkload(run: RunState, clusters: Clusters, cores: number | undefined): Promise<void> {
  const { plan, records, findings, progress } = run;
  if (records.stated === undefined || findings.workloadAdvice !== undefined) return;
  const { remote, folder } = run.options;
  const { name: environment } = mainEnvironment(plan);
  const workload = { ...records.stated.workload, ...(remote && { brokers: remote.client.nodes }) };
  const name = 'choosing a linger and codec for the workload';
  progress.begin(name);
  await syncFileSystem(folder);
  const target = await (remote
    ? remoteTarget(remote, remoteOf(plan)!, workload.partitions)
    : localTarget(clusters.of(environment), workload.partitions));
  try {
    const advice = await advise(workload, CLIENT_DEFAULTS[target.client], target, {
      axes: { ...GRID_AXES, ...plan.workload!.axes },
      seconds: roundSeconds(plan),
      ...(cores && { cores }),
      say: (line) => progress.note(line),
    });
    findings.workloadAdvice = { ...advice, environment };
    findings.warnings.push(...disagreements(advice));
    progress.end('advice', name, advice.advised ? batchingText(advice.advised.settings) : 'no change won');
  } catch (error) {
    if (error instanceof RecordsMissing) findings.failures.push(error.message);
    else if (!remote?.distortions().length) throw error;
  }
}
