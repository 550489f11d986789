/**
 * The scrubber's read rate. A pass is spread over its interval. On a quiet disk it runs ahead, and while writes keep the disk busy it
 * pauses for as long as that lead lasts. It then reads just enough to end in time.
 */
const MIB = 1024 * 1024;

/** The share of the interval after which a pass is to end. */
const ENDS_AT = { quiet: 0.75, busy: 0.95 };
/** On a quiet disk, a small store need not wait for days. */
const QUIET_BYTES_PER_SECOND = MIB;

export interface PassProgress {
  readonly intervalMs: number;
  /** The time since the pass began, including the time for which the node was down. */
  readonly ageMs: number;
  readonly totalBytes: number;
  readonly leftBytes: number;
  readonly isDiskBusy: boolean;
}

/** @returns bytes per second: 0 to pause, and Infinity once the pass is due to end */
export function scrubRate({ intervalMs, ageMs, totalBytes, leftBytes, isDiskBusy }: PassProgress): number {
  const passMs = intervalMs * (isDiskBusy ? ENDS_AT.busy : ENDS_AT.quiet);
  if (ageMs >= passMs) return Number.POSITIVE_INFINITY;
  const evenRate = (1000 * leftBytes) / (passMs - ageMs);
  if (!isDiskBusy) return Math.max(evenRate, QUIET_BYTES_PER_SECOND);
  const isAhead = leftBytes < totalBytes * (1 - ageMs / passMs);
  return isAhead ? 0 : evenRate;
}
