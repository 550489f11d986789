/** How long this node takes to answer requests, by frame type: from reading a request to queueing its reply. */
import { FrameType } from '../../rpc/protocol.js';

/** The upper bounds of the latency buckets. One more bucket counts the rest. */
export const LATENCY_BOUNDS_MS: readonly number[] = [
  0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000,
];

export interface Latencies {
  readonly buckets: number[];
  totalMs: number;
}

const empty = (): Latencies => ({ buckets: new Array<number>(LATENCY_BOUNDS_MS.length + 1).fill(0), totalMs: 0 });

export class RequestLatencies {
  /** Latencies by frame type. Produce is present from the start, since alerts watch it. */
  readonly byType = new Map<number, Latencies>([[FrameType.Produce, empty()]]);

  record(type: number, ms: number): void {
    let latencies = this.byType.get(type);
    if (latencies === undefined) {
      latencies = empty();
      this.byType.set(type, latencies);
    }
    let bucket = 0;
    while (bucket < LATENCY_BOUNDS_MS.length && ms > LATENCY_BOUNDS_MS[bucket]!) bucket++;
    latencies.buckets[bucket]!++;
    latencies.totalMs += ms;
  }
}
