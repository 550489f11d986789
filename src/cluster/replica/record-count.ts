/** Counts a log's committed records without reading it. With compaction or transaction markers, the count is an upper bound. */
import type { Log } from '../../log/log.js';
import { LOSS_GAP } from '../../record/loss-gap.js';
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
  const count =
    offsets - skippedOffsets(log) - [...raftBatches].filter((offset) => offset >= start && offset < sparseEnd).length;
  return Math.max(0, count > 0 && count <= MAYBE_EMPTY ? Math.min(count, offsets - gapBefore(log, end)) : count);
}

/** The offsets that accepted losses have skipped. Each such gap is the first batch of a leader epoch. */
function skippedOffsets(log: Log): number {
  let skipped = 0;
  for (let at = log.start; at + LOSS_GAP <= log.highWatermark; ) {
    const { end } = log.endForEpoch(log.epochAt(at));
    if (end - at >= LOSS_GAP && log.baseOf(at + LOSS_GAP - 1) === at) skipped += LOSS_GAP;
    at = Math.max(at + 1, end);
  }
  return skipped;
}
