/** What a process costs, as the kernel of Linux counts it, without asking the process. */
import { readdirSync, readFileSync } from 'node:fs';

export interface ProcessCost {
  /** CPU time of each thread so far, by name, in milliseconds. */
  readonly cpuMs: ReadonlyMap<string, number>;
  readonly residentBytes: number;
  readonly descriptors: number;
  /** Areas of address space: the kernel allows 65,530 by default. */
  readonly areas: number;
}

export function processCost(pid: number): ProcessCost {
  const cpuMs = new Map<string, number>();
  for (const task of readdirSync(`/proc/${pid}/task`)) {
    const folder = `/proc/${pid}/task/${task}`;
    // Its own time on a CPU in nanoseconds comes first; /proc/…/stat counts in steps of 10 ms.
    const ms = Number(readFileSync(`${folder}/schedstat`, 'utf8').split(' ')[0]) / 1e6;
    const name = Number(task) === pid ? 'event loop' : readFileSync(`${folder}/comm`, 'utf8').trim();
    cpuMs.set(name, (cpuMs.get(name) ?? 0) + ms);
  }
  return {
    cpuMs,
    residentBytes: Number(/^VmRSS:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 1024,
    descriptors: readdirSync(`/proc/${pid}/fd`).length,
    areas: readFileSync(`/proc/${pid}/maps`, 'utf8').split('\n').length - 1,
  };
}

/** How long the main thread has been ready to run without a CPU, in milliseconds; 0 where the system does not say. */
export function runQueueMs(pid: number | undefined): number {
  try {
    return Number(readFileSync(`/proc/${pid}/schedstat`, 'utf8').split(' ')[1]) / 1e6;
  } catch {
    return 0;
  }
}

/** CPU time between two looks, of all threads, in percent of one core. */
export function cpuPercent(before: ProcessCost, after: ProcessCost, elapsedMs: number): number {
  let ms = 0;
  for (const [thread, now] of after.cpuMs) ms += now - (before.cpuMs.get(thread) ?? 0);
  return (100 * ms) / elapsedMs;
}
