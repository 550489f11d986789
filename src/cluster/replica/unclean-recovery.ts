/**
 * Reports the data loss of an unclean recovery, in which an operator lets the voter with the longest log lead after a
 * majority lost acknowledged records (docs/guides/troubleshooting.md). All logs agree up to the end of that log, so
 * exactly the records acknowledged beyond it are lost.
 */
import { VarveError } from '../../errors/errors.js';
import type { Log } from '../../log/log.js';
import type { UncleanStart } from '../../raft/types.js';
import { maxTimestampAt } from '../../record/record-batch.js';
import type { UncleanRecovery } from '../status.js';

export function uncleanRecoveryOf(
  log: Log,
  { end, isAlone }: Pick<UncleanStart, 'end' | 'isAlone'>,
  epoch: number,
): UncleanRecovery {
  return { epoch, lostFrom: log.hidden.toDense(end), keptUntilMs: timestampBefore(log, end), isAlone };
}

export function describeLoss({
  lostFrom,
  isLossless,
  isCopying,
}: Pick<UncleanRecovery, 'lostFrom' | 'isLossless' | 'isCopying'>): string {
  const loss = isLossless ? 'no committed record is lost' : `acknowledged records from offset ${lostFrom} on are lost`;
  return isCopying ? `${loss}; it serves once the new replicas have their copies` : loss;
}

/** The error for a replica that has committed more than the new leader. Only an operator may discard those records. */
export function fenced(name: string, why: Error): VarveError {
  return new VarveError(
    'NOT_LEADER',
    `${name}: this replica is stopped, because the leader's log lacks records that were committed here (${why.message}). To discard them and follow the leader, start this node with uncleanRecovery 'longest-log', or give the topic that setting`,
  );
}

/** Max timestamp of the batch that ends at `end`; -1 if there is none, or it cannot be read. */
export function timestampBefore(log: Log, end: number): number {
  if (end <= log.start) return -1;
  try {
    const [batch] = log.viewsFrom(end - 1, 1, 'end').views;
    return batch === undefined ? -1 : maxTimestampAt(batch, 0);
  } catch (error) {
    if (error instanceof VarveError && error.code === 'CORRUPT_LOG') return -1;
    throw error;
  }
}
