/**
 * Rewrites stored batches to dense offsets: hidden batches are dropped, and the others get a new base offset, which lies
 * outside the CRC. A large batch becomes 8 new bytes and a view of the rest; runs of small batches are copied, which is cheaper
 * than two entries each in a gathered write.
 */
import { VarveError } from '../../errors.js';
import type { Log } from '../../log/log.js';
import {
  BATCH_HEADER_BYTES,
  baseOffsetAt,
  batchSizeAt,
  LENGTH_AT,
  lastOffsetDeltaAt,
  writeInt64,
} from '../../record/record-batch.js';

/** Smaller batches are copied. */
const COPY_BELOW_BYTES = 8192;

/**
 * @param views whole batches, of which the first holds the raw offset `from`
 * @throws VarveError CORRUPT_LOG if their headers do not follow each other
 */
export function denseViews(log: Log, views: readonly Buffer[], from: number): Buffer[] {
  const dense: Buffer[] = [];
  let hidden = log.hidden.below(from);
  let nextHidden = log.hidden.nextFrom(from);
  let expected = -1;
  for (const view of views) {
    let runStart = 0;
    for (let position = 0; position < view.length; ) {
      const size = position + BATCH_HEADER_BYTES <= view.length ? batchSizeAt(view, position) : 0;
      const end = position + size;
      if (size < BATCH_HEADER_BYTES || end > view.length) throw corrupt(log, Math.max(from, expected));
      const base = baseOffsetAt(view, position);
      if (expected < 0 ? base > from : base !== expected) throw corrupt(log, Math.max(from, expected));
      expected = base + lastOffsetDeltaAt(view, position) + 1;
      if (base === nextHidden) {
        if (position > runStart) dense.push(patchedCopy(view, runStart, position, hidden));
        hidden++;
        nextHidden = log.hidden.nextFrom(base + 1);
        runStart = end;
      } else if (size >= COPY_BELOW_BYTES) {
        dense.push(patchedCopy(view, runStart, position + LENGTH_AT, hidden), view.subarray(position + LENGTH_AT, end));
        runStart = end;
      }
      position = end;
    }
    if (runStart < view.length) dense.push(patchedCopy(view, runStart, view.length, hidden));
  }
  return dense;
}

/** A copy of view[start, end) in which the base offset of every batch is lower by `hidden`. */
function patchedCopy(view: Buffer, start: number, end: number, hidden: number): Buffer {
  const copy = Buffer.allocUnsafe(end - start);
  if (end - start > LENGTH_AT) view.copy(copy, 0, start, end);
  // The lower bound only matters if the page is lost between the two passes, and then reads as zeros.
  for (let at = start; at < end; at += Math.max(BATCH_HEADER_BYTES, batchSizeAt(view, at))) {
    writeInt64(copy, at - start, baseOffsetAt(view, at) - hidden);
  }
  return copy;
}

function corrupt(log: Log, offset: number): VarveError {
  log.suspect(offset);
  const name = `${log.topic}-${log.partition}`;
  return new VarveError('CORRUPT_LOG', `${name}: the batch at log offset ${offset} has a corrupted header`);
}
