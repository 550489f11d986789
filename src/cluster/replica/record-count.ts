/** Counts a log's committed records without reading it. With compaction or transaction markers, the count is an upper bound. */
import type { Log } from '../../log/log.js';
import { gapBefore } from './trailing-gap.js';

/** A count up to this may consist of control batches alone, so the log's tail is read to check for real records. */
const MAYBE_EMPTY = 4;

export function recordCountOf(log: Log): number {
  const { start, highWatermark: end, hidden } = log;
  const offsets = hidden.toDense(end) - hidden.toDense(start);
  // Raft's control batches take offsets until the topic switches to dense offsets. Each leader epoch begins with such a
  // batch.
  const sparseEnd = Math.min(end, hidden.nextFrom(start));
  const raftBatches = new Set(log.configurations.map(({ offset }) => offset));
  for (let at = start; at < sparseEnd; at = Math.max(at + 1, log.endForEpoch(log.epochAt(at)).end))
    if (at > start || (at === 0 && log.epochAt(0) > 0)) raftBatches.add(at);
  const count = offsets - [...raftBatches].filter((offset) => offset >= start && offset < sparseEnd).length;
  return Math.max(0, count > 0 && count <= MAYBE_EMPTY ? Math.min(count, offsets - gapBefore(log, end)) : count);
}
