/** A queue's statistics as its shard keeps them, and as the answers to commands carry them, which are the same on every replica. */
import type { DateOf, LogTime, WallTime } from '../../conventions/log-time.js';
import type { QueueStats } from '../contract/types.js';

export interface StoredStats extends Omit<QueueStats, 'oldestAt'> {
  readonly oldestAt: LogTime | undefined;
}

/** `QueueStats` with a date that the compiler knows to be converted. */
export interface DatedStats extends QueueStats {
  readonly oldestAt: WallTime | undefined;
}

export function datedStats(stats: StoredStats, dateOf: DateOf): DatedStats {
  const { oldestAt } = stats;
  return { ...stats, oldestAt: oldestAt === undefined ? undefined : dateOf(oldestAt) };
}
