/** Offers a read's batches for acquisition, and extracts the acquired ones. No record is decoded or copied. */
import { type PartitionRead, readBatchHeader } from '../../../main.js';
import type { Delivery, Offer } from '../../../share/main.js';

const HEADER_BYTES = 61;

interface Batch {
  readonly first: number;
  readonly last: number;
  /** The batch's byte range in the read. */
  readonly from: number;
  readonly to: number;
}

export class OfferedBatches {
  readonly bytes: number = 0;
  /** The number of offsets in the batches, whether or not they are available for acquisition. */
  readonly offsets: number = 0;
  readonly #read: PartitionRead;
  readonly #batches: Batch[] = [];

  /** @param isWhole whether to offer whole batches, even if that is more than was asked for */
  constructor(read: PartitionRead, offer: Offer, isWhole: boolean) {
    this.#read = read;
    const cursor = new ViewCursor(read.views);
    const aborted = read.abortedTransactions;
    const aborting = new Set<number>();
    let nextAborted = 0;
    for (let at = 0; at < read.bytes && !offer.isFull; ) {
      const pieces = cursor.slice(at, at + HEADER_BYTES);
      const header = readBatchHeader(pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces), 0);
      const { baseOffset: first, lastOffset: last, producerId } = header;
      const size = Math.max(header.size, HEADER_BYTES);
      while (nextAborted < aborted.length && aborted[nextAborted]!.firstOffset <= last)
        aborting.add(aborted[nextAborted++]!.producerId);
      if (header.isControl) aborting.delete(producerId);
      else if (header.recordCount > 0 && !(header.isTransactional && aborting.has(producerId))) {
        offer.add(first, last, undefined, isWhole);
        this.#batches.push({ first, last, from: at, to: at + size });
        this.bytes += size;
        this.offsets += last - first + 1;
      }
      at += size;
    }
    offer.skipTo(read.nextOffset);
  }

  /** The bytes of the batches that contain any of the granted records. */
  covering(granted: readonly Delivery[]): Buffer[] {
    const spans: [from: number, to: number][] = [];
    let next = 0;
    for (const { first, last, from, to } of this.#batches) {
      while (next < granted.length && granted[next]![1] < first) next++;
      if (next === granted.length) break;
      if (granted[next]![0] > last) continue;
      if (spans.at(-1)?.[1] === from) spans.at(-1)![1] = to;
      else spans.push([from, to]);
    }
    const cursor = new ViewCursor(this.#read.views);
    return spans.flatMap(([from, to]) => cursor.slice(from, to));
  }
}

/** Presents consecutive buffers as one byte sequence, from which ranges are taken in ascending order. */
class ViewCursor {
  readonly #views: readonly Buffer[];
  #index = 0;
  /** The position at which the current buffer begins. */
  #base = 0;

  constructor(views: readonly Buffer[]) {
    this.#views = views;
  }

  slice(from: number, to: number): Buffer[] {
    const views = this.#views;
    while (this.#index < views.length && this.#base + views[this.#index]!.length <= from)
      this.#base += views[this.#index++]!.length;
    const pieces: Buffer[] = [];
    for (let [i, base] = [this.#index, this.#base]; i < views.length && base < to; base += views[i++]!.length)
      pieces.push(views[i]!.subarray(Math.max(0, from - base), to - base));
    return pieces;
  }
}
