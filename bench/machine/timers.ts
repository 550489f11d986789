/** How late this machine's timers fire: the open loop and every timeout depend on them. */
import { setTimeout as delay } from 'node:timers/promises';
import { quantile } from '../../harness/statistics.js';

const TIMERS = 41;
/** The tolerated timer delay. Late timers make the load bursty; a delay up to this adds about a tenth to the latency. */
const LATE_MS = 2;

/** How late a 1 ms timer fires. */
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

/** A warning if late timers make fixed-rate latencies unreliable on this machine; otherwise undefined. */
export function timerDoubt({ p90Ms }: TimerReading): string | undefined {
  if (p90Ms <= LATE_MS) return undefined;
  return `Timers fire up to ${p90Ms.toFixed(1)} ms late, so latencies at a fixed rate are too high by that much`;
}
