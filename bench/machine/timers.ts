/** How late this machine's timers fire: the open loop and every timeout depend on them. */
import { setTimeout as delay } from 'node:timers/promises';
import { quantile } from '../../harness/statistics.js';

const TIMERS = 41;
/** What is due meanwhile comes together: below this, a tenth of a usual latency at a given rate. */
const LATE_MS = 2;

/** Beyond the millisecond that is asked for: by so much half of them, and nine of ten. */
export interface TimerReading {
  readonly medianMs: number;
  readonly p90Ms: number;
}

export async function readTimers(): Promise<TimerReading> {
  const late: number[] = [];
  for (let i = 0; i < TIMERS; i += 1) {
    const start = performance.now();
    await delay(1);
    late.push(Math.max(0, performance.now() - start - 1));
  }
  return { medianMs: quantile(late, 0.5), p90Ms: quantile(late, 0.9) };
}

/** Why latencies at a given rate are not to be trusted here; undefined when there is no reason. */
export function timerDoubt({ p90Ms }: TimerReading): string | undefined {
  if (p90Ms <= LATE_MS) return undefined;
  return `Timers fire up to ${p90Ms.toFixed(1)} ms late, so latencies at a fixed rate are too high by that much`;
}
