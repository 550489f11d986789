const SIZE = { first: 32, min: 4, max: 256, step: 4 } as const;
const FAST_MS = 250;
const SLOW_MS = 1000;

/**
 * How many sends a producer may have in flight. A broker still works on sends whose client has timed out, so with a fixed window a slow
 * one would fall behind for good, and be blamed for making no progress.
 */
export class SendWindow {
  size: number = SIZE.first;

  settled(tookMs: number, isAcknowledged: boolean): void {
    if (tookMs > SLOW_MS) this.size = Math.max(SIZE.min, this.size >> 1);
    else if (isAcknowledged && tookMs < FAST_MS) this.size = Math.min(SIZE.max, this.size + SIZE.step);
  }
}
