/** Starts three `varve node` processes for one test, and runs `varve` commands against them as an operator would. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { onTestFinished } from 'vitest';
import { Cleanup } from '../../../harness/cleanup.js';
import type { LaunchOptions } from '../../../harness/cluster/launcher.js';
import { BenchCluster } from '../../../bench/cluster/cluster.js';
import { compiled } from '../../../harness/package-root.js';

/** These tests take about ten seconds of CPU time each, so they are opt-in. */
export const notAsked = process.env['PROCESSES'] === '1' ? undefined : 'only with PROCESSES=1';

export interface Ended {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface RealCluster {
  readonly cluster: BenchCluster;
  /** Runs a command to its end. */
  varve(...args: string[]): Promise<Ended>;
}

/** @param prepare creates what the nodes run on, in a folder that is removed when the test ends */
export async function startRealCluster(
  prepare: (folder: string) => Promise<Pick<LaunchOptions, 'disks' | 'flags'>>,
): Promise<RealCluster> {
  const cleanup = new Cleanup();
  onTestFinished(() => cleanup.finish());
  const folder = cleanup.folder();
  const cluster = await BenchCluster.start({ folder, cleanup, ...(await prepare(folder)) });
  onTestFinished(async () => {
    for (const id of cluster.nodeIds) await cluster.node(id).kill();
    await cluster.stop();
  });
  return { cluster, varve: (...args) => varve(...args, '--broker', cluster.brokers.join(',')) };
}

function varve(...args: string[]): Promise<Ended> {
  return promisify(execFile)(process.execPath, [compiled('src/cli/main.js'), ...args]).then(
    ({ stdout, stderr }) => ({ code: 0, stdout, stderr }),
    ({ code, stdout, stderr }: Ended) => ({ code, stdout, stderr }),
  );
}
