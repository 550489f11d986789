/** Waits until every record that a load stored in the topic is readable. */
import { setTimeout as delay } from 'node:timers/promises';
import type { TopicReader } from './cluster.js';

/** The wait ends after this long without a new record. */
const GIVE_UP_MS = 30_000;
/** After a failure, this long without a new record means that no more are coming. */
const QUIET_MS = 300;
/** The quiet period is longer for acks=0, where the records in flight are unknown. */
const QUIET_UNACKNOWLEDGED_MS = 600;
/** Without a failure every record is expected, so a stalled disk must not be taken for a loss. */
const QUIET_EXACT_MS = 20_000;
const POLL_MS = 3;

export interface Expectation {
  /** The minimum end offset that the topic must reach. */
  readonly least: number;
  /** True if no send failed, so the end is exactly `least`. Otherwise wait for a quiet period. */
  readonly isExact: boolean;
  /** Some records were sent under acks: 0. */
  readonly hasUnacknowledged: boolean;
}

/** The topic's committed end, once no more of the load's records can arrive. */
export async function settledEnd(
  cluster: TopicReader,
  topic: string,
  expected: Expectation,
  partition = 0,
): Promise<number> {
  const quietMs = expected.isExact ? QUIET_EXACT_MS : expected.hasUnacknowledged ? QUIET_UNACKNOWLEDGED_MS : QUIET_MS;
  let end = -1;
  let movedAt = performance.now();
  for (;;) {
    const now = await cluster.endOffset(topic, partition);
    if (now !== end) movedAt = performance.now();
    end = now;
    if (expected.isExact && end >= expected.least) return end;
    const isQuiet = performance.now() - movedAt > quietMs;
    if (isQuiet && (!expected.isExact || expected.hasUnacknowledged)) return end;
    if (performance.now() - movedAt > GIVE_UP_MS) return end;
    await delay(POLL_MS);
  }
}
