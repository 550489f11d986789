/** Measures each setting of a target: its speed in interleaved rounds, and what it loses when all nodes fail. */
import type { Finding } from '../../harness/exit-codes.js';
import { whyNoLoopDevices } from '../../harness/power/power-supply.js';
import type { LoadShape, Speed } from '../../harness/target/module-host.js';
import { OutOfReach, Striker } from '../../harness/target/striker.js';
import { TARGET_PATIENCE_MS, TargetCluster } from '../../harness/target/target-cluster.js';
import { TargetLoad } from '../../harness/target/target-load.js';
import { describeTarget } from '../../harness/target/target-module.js';
import { VarveError } from '../../src/errors/errors.js';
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
  /** Why the setting fails, or why the count proves nothing. */
  readonly finding?: { readonly kind: Finding; readonly message: string };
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
      for (let i = 0; i < plan.strikes; i++) losses.push(await measureLoss(plan, name, fault, i));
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

function measureLoss(plan: TargetBenchPlan, setting: string, fault: Loss['fault'], round: number): Promise<Loss> {
  return onCluster(plan, { setting, hasDisks: fault === 'power-all' }, async (cluster, load) => {
    const { nodeIds } = cluster;
    const kind = fault === 'power-all' ? 'power-cut' : 'kill';
    let finding: Loss['finding'];
    const striker = new Striker(cluster, load, (message) => {
      finding = { kind: 'inconclusive', message };
    });
    // The delay is random: at a fixed moment, every fault would meet a periodic fsync in the same phase.
    await striker.expose(kind, nodeIds, plan.measureMs * (1 + Math.random() / 2));
    let begin = performance.now();
    if (kind === 'kill') await cluster.kill(nodeIds);
    else {
      await striker.proveOnDisks(nodeIds);
      begin = await striker.cutPower(nodeIds, round);
    }
    load.losses.struck({ kind, name: fault, nodes: nodeIds.length, begin, end: performance.now() });
    for (const warning of striker.warnings) say(`warning: ${warning}`);
    await striker.stayDown(nodeIds, 0);
    const acknowledged = load.acknowledged.size;
    try {
      await striker.proveDead(nodeIds);
      cluster.start(nodeIds);
      load.resume();
      const lost = await load.finish();
      const { length } = load.losses.lost.filter(({ isExcused }) => !isExcused);
      if (length > 0) finding = { kind: 'correctness', message: `${length} lost against the setting's promises` };
      return { fault, acknowledged, lost, ...(finding && { finding }) };
    } catch (error) {
      const { message } = error as Error;
      return { fault, acknowledged, error: message, finding: { kind: findingOf(error), message } };
    }
  });
}

/** @throws the error itself, unless it says something about the broker */
function findingOf(error: unknown): Finding {
  if (error instanceof OutOfReach) return 'inconclusive';
  if (!(error instanceof VarveError) || error.code === 'INVALID_CONFIG') throw error;
  return error.code === 'TIMEOUT' ? 'liveness' : 'crash';
}
