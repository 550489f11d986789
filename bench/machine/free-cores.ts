/** The cores that other programs leave to the benchmark. */
import { availableParallelism, cpus } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { stolenMs } from '../../harness/process-cost.js';

const SAMPLE_MS = 300;

/** The busy time of all cores since boot. */
export function busyMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, stolenMs());
}

/** Watches the machine while the benchmark itself is idle. @returns whole cores, and at least one */
export async function readFreeCores(): Promise<number> {
  const [beganMs, before] = [performance.now(), busyMs()];
  await delay(SAMPLE_MS);
  const taken = Math.round((busyMs() - before) / (performance.now() - beganMs));
  // Some systems list no CPUs.
  const all = cpus().length || availableParallelism();
  return Math.max(1, Math.min(availableParallelism(), all - taken));
}
