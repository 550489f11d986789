// Times a run. On a busy machine, only its CPU time says what it costs.
import { readFileSync } from 'node:fs';

const TICKS_PER_SECOND = 100;

/** The user and system time of this process and of the descendants that were waited for: fields 14 to 17 in proc_pid_stat(5). */
function cpuSeconds() {
  const fromThird = readFileSync('/proc/self/stat', 'utf8').split(') ').at(-1).split(' ');
  return fromThird.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0) / TICKS_PER_SECOND;
}

export async function timed(work) {
  const beganMs = performance.now();
  const cpuBefore = cpuSeconds();
  const result = await work();
  const tookMs = performance.now() - beganMs;
  return { result, tookMs, text: `${Math.round(tookMs / 1000)} s (${Math.round(cpuSeconds() - cpuBefore)} s of CPU)` };
}
