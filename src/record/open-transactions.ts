/**
 * Tracks which transactions are open in a sequence of batches, to check this invariant of every log:
 *
 *   No transaction is open at an empty batch that replaces removed markers.
 *
 * Compaction removes a marker only where that holds. Code that joins batches from two copies of a log (a follower, a
 * repair, a backup) checks it: a transaction that is open there has records that the other copy has dropped, and its
 * marker may be gone.
 */
import { hasRemovedMarkersAt } from './empty-batch.js';
import { hasProducerAt, isControlAt, isTransactionalAt, producerIdAt } from './record-batch.js';

export class OpenTransactions {
  readonly producerIds: Set<number>;

  constructor(producerIds: Iterable<number> = []) {
    this.producerIds = new Set(producerIds);
  }

  /** Tracks the next batch. @returns false if it replaces removed transaction markers while a transaction is open */
  add(buf: Buffer, pos: number): boolean {
    if (!hasProducerAt(buf, pos)) return this.producerIds.size === 0 || !hasRemovedMarkersAt(buf, pos);
    if (isControlAt(buf, pos)) this.producerIds.delete(producerIdAt(buf, pos));
    else if (isTransactionalAt(buf, pos)) this.producerIds.add(producerIdAt(buf, pos));
    return true;
  }
}
