/**
 * Lets a replica that has left its partition ask the present members for proof of their copies. Each member reads its own log, so no
 * record crosses the network. It keeps no state: a request covers a few megabytes, and the answer says where to go on.
 */
import type { Place } from '../../controller/moves.js';
import { invariant, VarveError } from '../../errors/errors.js';
import { isMember } from '../../raft/membership.js';
import type { LogEnd } from '../../raft/types.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';
import { validateStoredBatch } from '../../record/validate-batch.js';
import type { Replica } from '../replica/replica.js';

export const COPY_PROOF_CHANNEL = '__copy-proof';

const READ_BYTES = 4 * 1024 * 1024;

export interface ProofRequest extends Place {
  /** The data directory that the placement names. */
  readonly directory: string;
  /** The offset of the configuration that no longer has the asking replica. Whatever that one has acknowledged lies before it. */
  readonly placedAt: number;
  /** The asking replica's last record that may have been acknowledged. */
  readonly last: LogEnd;
  /** The offset from which to check batches. Nothing is read from `placedAt` on. */
  readonly from: number;
}

export type Proof =
  /** The batches below `next` are intact. `isSameHistory` is false if the asking replica's last record is not among them. */
  | { readonly state: 'intact'; readonly next: number; readonly isSameHistory: boolean }
  | { readonly state: 'missing' | 'behind' | 'corrupted' };

export async function proveCopy(replica: Replica | undefined, request: ProofRequest): Promise<Proof> {
  const { directory, placedAt, last } = request;
  if (replica?.host.self.directory !== directory || replica.stopped !== undefined) return { state: 'missing' };
  const { log, host } = replica;
  const firstOffset = (): number => Math.max(request.from, log.start);
  if (firstOffset() < Math.min(placedAt, log.end)) await log.warm(firstOffset(), READ_BYTES);

  // Two replicas that have both left must not delete their logs on each other's word.
  if (!isMember(replica.membership.configuration, host.self)) return { state: 'missing' };
  if (replica.isAbstaining || Math.min(replica.highWatermark, log.durable) <= placedAt) return { state: 'behind' };
  if (log.health !== 'sound') return { state: 'corrupted' };
  // Records that retention has deleted here need no copy.
  const isSameHistory = last.end <= log.start || (last.end <= log.end && log.epochAt(last.end - 1) === last.lastEpoch);
  const from = firstOffset();
  if (from >= placedAt) return { state: 'intact', next: from, isSameHistory };
  try {
    const { views, nextOffset } = log.viewsFrom(from, READ_BYTES, 'end');
    for (const view of views)
      for (let at = 0; at < view.length; ) at += validateStoredBatch(view, at, view.length, MAX_STORED_BATCH_BYTES);
    invariant(nextOffset > from, 'a read below the high watermark returns a batch');
    return { state: 'intact', next: nextOffset, isSameHistory };
  } catch (error) {
    if (!(error instanceof VarveError) || !['CORRUPT_LOG', 'CORRUPT_BATCH'].includes(error.code)) throw error;
    // This starts a repair, for which the asking replica is a source.
    log.suspect(from);
    return { state: 'corrupted' };
  }
}
