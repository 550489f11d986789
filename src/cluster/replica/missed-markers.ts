/**
 * Detects a follower that missed a transaction marker: it was away in mid-transaction, and the leader has since
 * compacted away the records and the marker. The follower must not keep those records, which would stay undecided or
 * count as part of the producer's next transaction.
 */
import type { Log } from '../../log/log.js';
import { hasRemovedMarkersAt } from '../../record/empty-batch.js';
import { OpenTransactions } from '../../record/open-transactions.js';
import type { ReceivedAppend } from '../wire/raft-codec.js';

export class MissedMarkerError extends Error {}

/**
 * @param from offset of the first record that the log lacks
 * @throws MissedMarkerError: the log has to be copied anew
 */
export function checkMarkers(log: Log, { body, batches }: ReceivedAppend, from: number): void {
  if (!batches.some(({ isEmpty, position }) => isEmpty && hasRemovedMarkersAt(body, position))) return;
  const producers = log.producerState.describe().filter(({ transactionStart }) => transactionStart >= 0);
  const open = new OpenTransactions(producers.map(({ producerId }) => producerId));
  for (const { start, end, position } of batches) {
    if (end <= from || open.add(body, position)) continue;
    throw new MissedMarkerError(
      `the leader has removed transaction markers at offsets ${start} to ${end - 1}, which this replica still needs: its log is copied anew`,
    );
  }
}
