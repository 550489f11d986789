/**
 * CPU time of whole processes, from /proc/PID/stat. Unlike the per-thread figures of harness/process-cost.ts, it includes
 * threads and child processes that have exited, such as Redis's snapshot writers. The resolution is 10 ms per process.
 */
import { readFileSync } from 'node:fs';
import { processStat } from './server-process.js';

/** USER_HZ is 100 on every architecture that Node.js supports. */
const SECONDS_PER_TICK = 0.01;

/** Returns a function that gives the average number of cores used since this call; undefined without processes. */
export function cpuMeter(pids: () => readonly number[]): () => number | undefined {
  const read = () => {
    const stats = pids().flatMap((pid) => processStat(pid) ?? []);
    return { at: performance.now(), count: stats.length, ticks: stats.reduce((sum, stat) => sum + stat.cpuTicks, 0) };
  };
  const before = read();
  return () => {
    const after = read();
    if (after.count === 0) return undefined;
    return ((after.ticks - before.ticks) * SECONDS_PER_TICK) / ((after.at - before.at) / 1000);
  };
}

/** Resident memory without mapped files; 0 for a process that has exited. */
export function anonymousBytes(pid: number): number {
  try {
    return 1024 * Number(/^RssAnon:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1] ?? 0);
  } catch {
    return 0;
  }
}
