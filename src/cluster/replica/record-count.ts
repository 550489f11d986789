/** How many committed records a log holds, without reading it. Compaction and transaction markers make that an upper bound. */
import type { Log } from '../../log/log.js';
import { gapBefore } from './trailing-gap.js';

/** A record count up to this may consist of transaction markers and log start batches alone, so the tail is read to find out. */
const MAYBE_EMPTY = 4;

export function recordCountOf(log: Log): number {
  const { start, highWatermark: end, hidden } = log;
  const offsets = hidden.toDense(end) - hidden.toDense(start);
  // Raft's batches take offsets until the topic becomes dense. Each leader epoch begins with one.
  const sparseEnd = Math.min(end, hidden.nextFrom(start));
  const raftBatches = new Set(log.configurations.map(({ offset }) => offset));
  for (let at = start; at < sparseEnd; at = Math.max(at + 1, log.endForEpoch(log.epochAt(at)).end))
    if (at > start || (at === 0 && log.epochAt(0) > 0)) raftBatches.add(at);
  const count = offsets - [...raftBatches].filter((offset) => offset >= start && offset < sparseEnd).length;
  return Math.max(0, count > 0 && count <= MAYBE_EMPTY ? Math.min(count, offsets - gapBefore(log, end)) : count);
}
