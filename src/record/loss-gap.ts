/**
 * The offsets that a log skips after an accepted loss, so that no new record gets the offset of a lost one.
 *
 * Suppose a group has committed offset 200, and a recovery keeps only the first 100 records. Without the gap, the next 100 records would
 * get the offsets 100 to 199, and the group would never see them. Leader epochs reveal this only to clients that keep them, and a position
 * may be stored where the cluster cannot correct it. With the gap, every lost position lies before the first new record.
 *
 * The gap is one empty batch, as compaction leaves them, so every client and every release can read past it.
 */
import { encodeEmptyBatch, isEmptyAt } from './empty-batch.js';
import { baseOffsetAt, lastOffsetAt } from './record-batch.js';

/** Nobody knows how many records were lost. This many fit into one batch, and leave an offset's last digits recognizable. */
export const LOSS_GAP = 1_000_000_000;

export function encodeLossGap(baseOffset: number, epoch: number): Buffer {
  return encodeEmptyBatch(baseOffset, baseOffset + LOSS_GAP - 1, epoch);
}

export function isLossGapAt(buf: Buffer, pos: number): boolean {
  return isEmptyAt(buf, pos) && lastOffsetAt(buf, pos) + 1 - baseOffsetAt(buf, pos) === LOSS_GAP;
}
