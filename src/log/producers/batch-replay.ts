/**
 * Replays stored batches to derive producer state and aborted transactions, checking their CRC and order. Corrupted ranges are
 * skipped; recovery or the scrubber reports them.
 */
import { scanBatches } from '../../disk/addon.js';
import { SCAN_STRIDE } from '../../disk/batch-scan.js';
import type { Disk } from '../../disk/disk.js';
import { VarveError } from '../../errors/errors.js';
import type { Segment } from '../../segment/segment.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';

/** Bytes read at a time: more than the largest batch, so that a batch always fits. */
const PIECE_BYTES = MAX_STORED_BATCH_BYTES + 1024 * 1024;
const ALL_BATCHES = 0x7fff_ffff;
const ANY = -1;

/** Receives the position and offset (−1 if unknown) at which corruption begins. */
export type FaultVisitor = (segment: Segment, position: number, offset: number) => void;

/**
 * Calls `visit` for the batches with records in [from, to). The first batch may begin below `from`, because the start
 * of a log that was reset may lie inside a batch.
 * @returns false if a segment file was missing: removed by retention or compaction meanwhile, or lost
 */
export async function replayBatches(
  disk: Disk,
  segments: readonly Segment[],
  from: number,
  to: number,
  visit: (bytes: Buffer, position: number) => void,
  onFault: FaultVisitor = () => {},
): Promise<boolean> {
  let isWhole = true;
  for (const segment of [...segments]) {
    if (segment.end <= from || segment.base >= to) continue;
    const start = from <= segment.base ? 0 : await positionOf(segment, from);
    const visitWanted: SegmentVisitor = (bytes, position, baseOffset, lastOffset) => {
      if (lastOffset >= from && baseOffset < to) visit(bytes, position);
    };
    const found = await replaySegment(disk, segment, start, visitWanted, onFault);
    if (!found) onFault(segment, 0, segment.base);
    isWhole &&= found;
  }
  return isWhole;
}

/** The position of the batch that holds `offset`, or 0 if corruption prevents the lookup. */
async function positionOf(segment: Segment, offset: number): Promise<number> {
  try {
    await segment.prepareLookup(offset);
    return segment.positionOf(offset);
  } catch (error) {
    if (!(error instanceof VarveError) || error.code !== 'CORRUPT_LOG') throw error;
    return 0;
  }
}

type SegmentVisitor = (bytes: Buffer, position: number, baseOffset: number, lastOffset: number) => void;

async function replaySegment(
  disk: Disk,
  segment: Segment,
  start: number,
  visit: SegmentVisitor,
  onFault: FaultVisitor,
): Promise<boolean> {
  const { length } = segment;
  let position = start;
  let offset = start === 0 ? segment.base : ANY;
  while (position < length) {
    const bytes = await disk.readFile(segment.path, position, Math.min(PIECE_BYTES, length - position));
    if (bytes === undefined) return false;
    const { validEnd, batches } = scanBatches(bytes, 0, bytes.length, offset, ANY, ALL_BATCHES);
    for (let i = 0; i < batches.length; i += SCAN_STRIDE) {
      const lastOffset = batches[i + 3]!;
      visit(bytes, batches[i]!, batches[i + 2]!, lastOffset);
      offset = lastOffset + 1;
    }
    position += validEnd;
    if (validEnd > 0) continue;
    const fault = position;
    onFault(segment, fault, offset);
    const damage = segment.damaged.find((range) => fault >= range.from && fault < range.to);
    if (damage === undefined) break;
    position = damage.to;
    offset = ANY;
  }
  return true;
}
