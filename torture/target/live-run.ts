/** The part of a run whose faults strike under load: starts the nodes, runs the trial, and saves its files. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { Cleanup } from '../../harness/cleanup.js';
import { TargetCluster } from '../../harness/target/target-cluster.js';
import { VarveError } from '../../src/errors/errors.js';
import { writeTimeline } from '../outcome/timeline-page.js';
import type { TargetStrike } from './faults.js';
import { withOwnMounts } from './own-mounts.js';
import { needsOf, replayLineOf, type TargetPlan } from './plan.js';
import { targetText } from './report.js';
import { Trial, type TrialResult } from './trial.js';
import { verdictOf } from './verdict.js';

/** @throws VarveError INVALID_CONFIG for a mistake in the module, or a broker that does not work before the first fault */
export function runLive(
  ...[plan, seed, planned, savedIn, onProgress]: Parameters<typeof runLiveHere>
): Promise<TrialResult> {
  if (!needsOf(plan.faults).hasDisks) return runLiveHere(plan, seed, planned, savedIn, onProgress);
  return withOwnMounts('runLive', [plan, seed, planned, savedIn], onProgress);
}

/** Like `runLive`, in this process and its mount namespace. */
export async function runLiveHere(
  plan: TargetPlan,
  seed: number,
  planned: readonly TargetStrike[],
  savedIn: string,
  onProgress: (text: string) => void,
): Promise<TrialResult> {
  const { file, setting, faults, records, outageMs, keep } = plan;
  const cleanup = new Cleanup();
  try {
    const [folder, needs] = [cleanup.folder(), needsOf(faults)];
    const cluster = await TargetCluster.start({ ...plan, ...needs, folder, cleanup, onWait: onProgress });
    const onDisks = needs.hasDisks ? cluster.contexts : [];
    const strikes = planned.map((one) => ({
      ...one,
      forMs: outageMs ?? one.forMs,
    }));
    const trial = new Trial(cluster, folder, records, onProgress);
    const result = await trial.run(strikes).catch((error: unknown) => {
      if (!(error instanceof VarveError) || error.code !== 'INVALID_CONFIG') throw error;
      throw new VarveError(
        error.code,
        `${error.message}\n(${save(folder, onDisks, savedIn) ?? `logs are in ${savedIn}`})`,
      );
    });
    const report = { setting, seed, replay: replayLineOf(plan, seed), ...result };
    const isFailed = verdictOf(report).exitCode !== 0;
    if (!isFailed && !keep) return report;
    const story = { title: `varve torture --target ${file}`, isFailed, text: targetText(report) };
    const problem = save(folder, onDisks, savedIn, () => writeTimeline(folder, story, report, trial.timeline.data));
    if (problem === undefined) return report;
    const { kind, message } = report.failure ?? { kind: 'tool', message: '' };
    return {
      ...report,
      names: report.failure ? report.names : ['save'],
      failure: { kind, message: `${message}\n${problem}`.trim() },
    };
  } finally {
    await cleanup.finish();
  }
}

/** Saves the run's files, and the data on the nodes' disks in place of their images. @returns why saving failed */
function save(
  folder: string,
  onDisks: TargetCluster['contexts'],
  savedIn: string,
  prepare?: () => void,
): string | undefined {
  try {
    prepare?.();
    mkdirSync(savedIn, { recursive: true });
    for (const name of readdirSync(folder)) if (!name.startsWith('machine-')) copy(join(folder, name), savedIn);
    for (const { node } of onDisks) copy(node.data, join(savedIn, `node-${node.id}`));
    return undefined;
  } catch (error) {
    return `cannot save the run's files in ${savedIn}: ${(error as Error).message}`;
  }
}

/** Unlike `fs.cp`, cp keeps preallocated files sparse, and accepts sockets. */
function copy(path: string, folder: string): void {
  const { status, stderr, error } = spawnSync('cp', ['-R', path, folder], { encoding: 'utf8' });
  if (status !== 0) throw error ?? new Error(stderr.trim());
}
