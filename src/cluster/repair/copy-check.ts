/** Reads a peer's copy of a log's offsets, to prove that the local one is not the last that is intact. */
import { VarveError } from '../../errors/errors.js';
import type { Log } from '../../log/log.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';
import { baseOffsetAt, lastOffsetAt } from '../../record/record-batch.js';
import { validateStoredBatch } from '../../record/validate-batch.js';
import type { RepairPeer } from './peer-batches.js';

/** @throws VarveError unless the peer has intact batches from its log start, or ours if that is later, to beyond our log end */
export async function checkCopy(log: Log, peer: RepairPeer): Promise<void> {
  const end = log.end + 1;
  for (let offset = await firstHeld(log, peer); offset < end; ) {
    const { bytes } = await peer.ask(log, { offset, end, form: 'any' });
    let at = 0;
    do {
      const size = validateStoredBatch(bytes, at, bytes.length, MAX_STORED_BATCH_BYTES);
      if (baseOffsetAt(bytes, at) > offset || lastOffsetAt(bytes, at) < offset)
        throw new VarveError('CORRUPT_BATCH', `node ${peer.id} has sent no batch for offset ${offset}`);
      offset = lastOffsetAt(bytes, at) + 1;
      at += size;
    } while (at < bytes.length);
  }
}

/** Finds the first of the log's offsets that retention has not deleted on the peer, by bisection. */
async function firstHeld(log: Log, peer: RepairPeer): Promise<number> {
  let [low, high] = [log.start, log.end];
  for (let offset = low; low < high; offset = Math.floor((low + high) / 2)) {
    try {
      await peer.ask(log, { offset, end: offset + 1, form: 'any' });
      high = offset;
    } catch (error) {
      if (!(error instanceof VarveError) || error.code !== 'OFFSET_OUT_OF_RANGE') throw error;
      low = offset + 1;
    }
  }
  return low;
}
