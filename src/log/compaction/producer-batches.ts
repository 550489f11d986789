/**
 * Tracks each producer's last five batches. Deduplication needs them, so compaction keeps their headers even when all their
 * records are removed. It also keeps the last marker, whose epochs fence older producers and coordinators.
 */

/**
 * How many batches are remembered per producer, which has at most five requests in flight (KIP-98). A duplicate of an older batch cannot
 * be told from a gap.
 */
export const REMEMBERED_BATCHES = 5;

export class ProducerBatches {
  readonly #last = new Map<number, number[]>();
  readonly #lastMarkers = new Map<number, number>();

  /** Batches must be added in offset order. */
  add(producerId: number, baseOffset: number): void {
    const batches = this.#last.get(producerId);
    if (batches === undefined) {
      this.#last.set(producerId, [baseOffset]);
    } else {
      if (batches.length === REMEMBERED_BATCHES) batches.shift();
      batches.push(baseOffset);
    }
  }

  addMarker(producerId: number, offset: number): void {
    this.#lastMarkers.set(producerId, offset);
  }

  isLast(producerId: number, baseOffset: number): boolean {
    if (this.#lastMarkers.get(producerId) === baseOffset) return true;
    return this.#last.get(producerId)?.includes(baseOffset) ?? false;
  }
}
