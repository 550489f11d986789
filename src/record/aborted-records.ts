/** Read-committed filtering of record batches. */
import { hasRemovedMarkersAt } from './empty-batch.js';
import {
  BATCH_HEADER_BYTES,
  batchSizeAt,
  hasProducerAt,
  isControlAt,
  isTransactionalAt,
  lastOffsetAt,
  producerIdAt,
  baseOffsetAt,
} from './record-batch.js';
import { decodeMarker } from './transaction-marker.js';

/** A transaction that was aborted: the producer's transactional records from `firstOffset` to its next abort marker. */
export interface AbortedRange {
  readonly producerId: number;
  readonly firstOffset: number;
}

/**
 * Filters out aborted transactions whose markers compaction has removed from the batches read. They have no records
 * left, and a consumer that waited for their markers would drop the producer's next transactions.
 */
export function withMarkers<T extends { readonly lastOffset: number }>(
  aborted: readonly T[],
  views: readonly Buffer[],
): readonly T[] {
  if (aborted.length === 0) return aborted;
  const gaps: (readonly [first: number, last: number])[] = [];
  for (const view of views) {
    // Tolerate a corrupted header here: the reader will report it.
    for (
      let at = 0;
      at + BATCH_HEADER_BYTES <= view.length;
      at += Math.max(BATCH_HEADER_BYTES, batchSizeAt(view, at))
    ) {
      if (hasRemovedMarkersAt(view, at)) gaps.push([baseOffsetAt(view, at), lastOffsetAt(view, at)]);
    }
  }
  if (gaps.length === 0) return aborted;
  const removed = new Set<T>();
  let next = 0;
  for (const transaction of [...aborted].sort((a, b) => a.lastOffset - b.lastOffset)) {
    while (next < gaps.length && gaps[next]![1] < transaction.lastOffset) next++;
    if (next < gaps.length && gaps[next]![0] <= transaction.lastOffset) removed.add(transaction);
  }
  return aborted.filter((transaction) => !removed.has(transaction));
}

/**
 * Filters out aborted records as Kafka's consumer does. Given batches in offset order, it tracks which producers are
 * inside an aborted transaction, from its first offset to the producer's next abort marker.
 */
export class AbortedRecords {
  /** The aborted ranges, sorted by first offset. */
  readonly #ranges: readonly AbortedRange[];
  #next = 0;
  readonly #aborting = new Set<number>();

  constructor(ranges: readonly AbortedRange[]) {
    this.#ranges = ranges;
  }

  /** Whether this batch's records were aborted. Must be called for every batch, including control batches. */
  skips(bytes: Buffer, position: number): boolean {
    if (!hasProducerAt(bytes, position)) return false;
    const lastOffset = lastOffsetAt(bytes, position);
    const ranges = this.#ranges;
    while (this.#next < ranges.length && ranges[this.#next]!.firstOffset <= lastOffset) {
      this.#aborting.add(ranges[this.#next++]!.producerId);
    }
    const producerId = producerIdAt(bytes, position);
    if (!this.#aborting.has(producerId)) return false;
    if (!isControlAt(bytes, position)) return isTransactionalAt(bytes, position);
    if (decodeMarker(bytes, position)?.result === 'abort') this.#aborting.delete(producerId);
    return false;
  }
}
