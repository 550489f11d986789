/**
 * Puts a segment that was written anew (compacted or repaired), and whose files are durable, in the place of those it was
 * made from. The record is submitted in the same turn in which the segments change, so whatever the journal holds behind it
 * speaks of the new one: a truncation that follows names it, also above the high watermark. A crash before the record is
 * durable leaves the old segments, whose files stay until a checkpoint covers the record.
 */
import { crashPoint } from '../crash-points.js';
import { encodeSwap, RecordType, type Swap } from '../journal/journal-records.js';
import type { Segment } from '../segment/segment.js';
import type { BatchTail } from './batch-tail.js';
import type { LogParts } from './log-parts.js';
import type { CompactedSegment } from './log-segments.js';

/**
 * In the store's turn. Resolves when the record is durable.
 * @returns false when the segments are no longer there
 */
export async function swapSegments(
  { gate, host, cursors, journal, segments }: LogParts,
  tail: BatchTail,
  replaced: readonly Segment[],
  by: CompactedSegment,
  compaction: Pick<Swap, 'tombstonesRemovedTo' | 'compactedTo'>,
): Promise<boolean> {
  if (gate.isClosed || host.refusal !== undefined || !segments.list.holds(replaced)) return false;
  const { end } = replaced.at(-1)!;
  const { name, length, maxTimestamp } = by;
  const names = replaced.map(({ base, tag }) => ({ base, tag }));
  const swap = { replaced: names, tag: name.tag, length, end, maxTimestamp, ...compaction };
  const durable = journal.record(RecordType.Swap, encodeSwap(swap));
  const shift = segments.swap(replaced, by, cursors.generation);
  tail.moved(end, shift);
  crashPoint('compaction');
  await durable;
  return true;
}
