/**
 * Serves a peer's repair with batches from the requested offset: the originals or, if allowed, their compacted form. The peer
 * decides whether they are usable.
 */
import { VarveError } from '../../errors/errors.js';
import type { Compaction, Log, WantedBatches } from '../../log/log.js';
import { baseOffsetAt, batchSizeAt, lastOffsetAt } from '../../record/record-batch.js';
import { validateStoredBatch } from '../../record/validate-batch.js';
import { DATA_FRAME_BYTES } from '../../rpc/protocol.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';

export interface FoundBatches extends Compaction {
  readonly views: readonly Buffer[];
}

/** @throws VarveError CORRUPT_LOG, OFFSET_OUT_OF_RANGE if the batches are corrupted or missing here too */
export async function readLostBatches(log: Log, wanted: WantedBatches): Promise<FoundBatches> {
  const { offset, end, form } = wanted;
  const before = log.compaction.compactedTo;
  await log.warm(offset, DATA_FRAME_BYTES);
  const views: Buffer[] = [];
  for (const view of log.viewsFrom(offset, DATA_FRAME_BYTES, 'end').views) {
    if (form === 'original' && !log.isOriginal(baseOffsetAt(view, 0))) break;
    const length = lengthUpTo(view, end, form);
    if (length > 0) views.push(view.subarray(0, length));
    if (length < view.length) break;
  }
  if (views.length > 0 && (form === 'any' || baseOffsetAt(views[0]!, 0) === offset)) {
    const { compactedTo, tombstonesRemovedTo } = log.compaction;
    // Report the lower `compactedTo`, since the batches may have been read before a concurrent compaction finished.
    return { views, compactedTo: Math.min(before, compactedTo), tombstonesRemovedTo };
  }
  throw new VarveError(
    'OFFSET_OUT_OF_RANGE',
    `${log.topic}-${log.partition}: no original batch starts at offset ${offset} on this node`,
  );
}

/** Whether the local copy of the batches from `offset` on is intact. A peer has reported a bad CRC for them. */
export async function isReadable(log: Log, offset: number): Promise<boolean> {
  try {
    await log.warm(offset, DATA_FRAME_BYTES);
    for (const view of log.viewsFrom(offset, DATA_FRAME_BYTES, 'end').views) {
      for (let at = 0; at < view.length; ) at += validateStoredBatch(view, at, view.length, MAX_STORED_BATCH_BYTES);
    }
    return true;
  } catch (error) {
    if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') throw error;
    // Deleted data, a closed log or a lack of descriptors is not corruption.
    return error.code === 'OFFSET_OUT_OF_RANGE' || error.code === 'CLOSED' || error.code === 'DISK_FULL';
  }
}

/** The length of the whole batches below `end`. If compacted batches are allowed, the last one may extend beyond `end`. */
function lengthUpTo(view: Buffer, end: number, form: WantedBatches['form']): number {
  const offsetOf = form === 'any' ? baseOffsetAt : lastOffsetAt;
  let position = 0;
  while (position < view.length && offsetOf(view, position) < end) position += batchSizeAt(view, position);
  return position;
}
