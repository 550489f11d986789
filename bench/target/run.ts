/** Measures each setting of a target: its speed in interleaved rounds, and what it loses when all nodes fail. */
import { setTimeout as delay } from 'node:timers/promises';
import { whyNoLoopDevices } from '../../harness/power/power-supply.js';
import type { LoadShape, Speed } from '../../harness/target/module-host.js';
import { TARGET_PATIENCE_MS, TargetCluster } from '../../harness/target/target-cluster.js';
import { TargetLoad } from '../../harness/target/target-load.js';
import { describeTarget } from '../../harness/target/target-module.js';
import { VarveError } from '../../src/errors.js';
import { inWorkspace, say } from '../machine/workspace.js';

export const TARGET_FAULTS = ['kill-all', 'power-all'] as const;
/** Records per second of the load during a fault. */
export const FAULT_RATE = 1000;

export interface TargetBenchPlan extends LoadShape {
  readonly file: string;
  readonly rounds: number;
  readonly producers: number;
  readonly faults: readonly (typeof TARGET_FAULTS)[number][];
  readonly strikes: number;
  readonly dir: string | undefined;
  readonly keep: boolean;
}

export interface Loss {
  readonly fault: TargetBenchPlan['faults'][number];
  /** Records acknowledged before the nodes were restarted. */
  readonly acknowledged: number;
  readonly lost?: number;
  /** Why the broker did not recover, so that nothing could be counted. */
  readonly error?: string;
}

export interface TargetBenchResult {
  readonly plan: TargetBenchPlan;
  readonly settings: readonly { readonly name: string; readonly rounds: Speed[]; readonly losses: Loss[] }[];
  readonly whyNoPowerCut: string | undefined;
}

export async function runTargetBench(plan: TargetBenchPlan): Promise<TargetBenchResult> {
  const names = Object.keys((await describeTarget(plan.file, TARGET_PATIENCE_MS)).settings);
  const settings: TargetBenchResult['settings'] = names.map((name) => ({ name, rounds: [], losses: [] }));
  for (let round = 1; round <= plan.rounds; round++) {
    say(`round ${round} of ${plan.rounds}`);
    for (const { name, rounds } of round % 2 === 1 ? settings : settings.toReversed()) {
      rounds.push(await measureSpeed(plan, name));
    }
  }
  const whyNoPowerCut = plan.faults.includes('power-all')
    ? await inWorkspace({ dir: plan.dir }, ({ folder, cleanup }) => whyNoLoopDevices(folder, cleanup))
    : undefined;
  for (const fault of plan.faults.filter((fault) => fault !== 'power-all' || whyNoPowerCut === undefined)) {
    for (const { name, losses } of settings) {
      say(`${fault}: ${name}`);
      for (let i = 0; i < plan.strikes; i++) losses.push(await measureLoss(plan, name, fault));
    }
  }
  return { plan, settings, whyNoPowerCut };
}

/** Starts a new cluster, waits until the load succeeds on every node, and runs `work`. */
function onCluster<T>(
  plan: TargetBenchPlan,
  options: { readonly setting: string; readonly hasDisks?: boolean },
  work: (cluster: TargetCluster, load: TargetLoad) => Promise<T>,
): Promise<T> {
  return inWorkspace(plan, async (workspace) => {
    const cluster = await TargetCluster.start({
      ...workspace,
      ...options,
      file: plan.file,
      patienceMs: TARGET_PATIENCE_MS,
    });
    const load = new TargetLoad(cluster, FAULT_RATE);
    try {
      await load.started();
      return await work(cluster, load);
    } finally {
      void load.stop();
    }
  });
}

function measureSpeed(plan: TargetBenchPlan, setting: string): Promise<Speed> {
  return onCluster(plan, { setting }, async ({ module, contexts }, load) => {
    await load.stop();
    const producers = Array.from({ length: plan.producers }, (_, i) => contexts[i % contexts.length]!);
    return module.call(plan.warmUpMs + plan.measureMs + TARGET_PATIENCE_MS, 'measure', producers, plan);
  });
}

function measureLoss(plan: TargetBenchPlan, setting: string, fault: Loss['fault']): Promise<Loss> {
  return onCluster(plan, { setting, hasDisks: fault === 'power-all' }, async (cluster, load) => {
    // The delay is random: at a fixed moment, every fault would meet a periodic fsync in the same phase.
    await delay(plan.measureMs * (1 + Math.random() / 2));
    await (fault === 'power-all' ? cluster.cutPower(cluster.nodeIds) : cluster.kill(cluster.nodeIds));
    const acknowledged = load.acknowledged.size;
    cluster.start(cluster.nodeIds);
    try {
      return { fault, acknowledged, lost: await load.finish() };
    } catch (error) {
      if (!(error instanceof VarveError) || error.code === 'INVALID_CONFIG') throw error;
      return { fault, acknowledged, error: error.message };
    }
  });
}
