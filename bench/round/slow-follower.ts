/** Repeats the steady loads of acks=all on a cluster in which one follower is slow to reach. */
import { join } from 'node:path';
import type { Progress, StepKinds } from '../../harness/report/progress.js';
import { BenchCluster, NODES } from '../cluster/cluster.js';
import { machinesOf, NEAR_NODE } from '../cluster/far-node.js';
import type { Workspace } from '../machine/workspace.js';
import type { RecordSource } from '../payload/record-source.js';
import { slowFollowerOf, tailSeconds } from '../plan/light-loads.js';
import { type BenchPlan, cellName } from '../plan/plan.js';
import type { Findings } from '../result/findings.js';
import { measureCell } from './round.js';
import { type Measure, measureSteady, steadySteps } from './steady-loads.js';

const KIND = 'timing acks=all with one slow follower';
/** Estimated time to start the cluster and warm it up. */
const START_SECONDS = 9;

export function slowFollowerSteps(plan: BenchPlan): StepKinds {
  return { [KIND]: steadySteps({ ...plan, seconds: tailSeconds(plan) }, slowFollowerOf(plan)?.settings.length ?? 0) };
}

export function slowFollowerSeconds(plan: BenchPlan): number {
  const { count, expectedSeconds } = slowFollowerSteps(plan)[KIND]!;
  return count === 0 ? 0 : START_SECONDS + count * expectedSeconds;
}

/** Sets `findings.slowFollower`, if the plan has that condition and the same loads have been measured without it. */
export async function measureSlowFollower(
  { folder, cleanup, plan }: Workspace & { readonly plan: BenchPlan },
  findings: Findings,
  progress: Progress,
  sourceOf: (recordBytes: number) => RecordSource,
): Promise<void> {
  const planned = slowFollowerOf(plan);
  const ratePerSecond = findings.lightLoads.find(({ load }) => load === 'steady')?.ratePerSecond;
  if (planned === undefined || ratePerSecond === undefined) return;
  const { emulated, delayMs, settings } = planned;
  const machines = machinesOf(NODES, emulated, delayMs);
  progress.begin('starting a cluster with one slow follower');
  const cluster = await BenchCluster.start({ folder: join(folder, 'slow-follower'), cleanup, machines });
  try {
    await cluster.gatherLeaders(NEAR_NODE);
    const measure: Measure = async (paced, cell) => {
      const measured = await measureCell(cluster, paced, cell, sourceOf(cell.recordBytes));
      if (measured.leaderChanged) {
        findings.warnings.push(`${cellName(cell)}, ${KIND}: the leader changed during the measurement`);
        await cluster.gatherLeaders(NEAR_NODE);
      }
      return measured;
    };
    const steady = {
      plan: { ...plan, seconds: tailSeconds(plan, ratePerSecond) },
      settings,
      ratePerSecond,
      kind: KIND,
    };
    const loads = await measureSteady(steady, measure, findings, progress);
    findings.slowFollower = { delayMs, loads };
  } finally {
    await cluster.stop();
  }
}
