/**
 * The batches that the referee has observed, with their offsets and transaction outcomes. Dense (client-visible)
 * offsets are computed by counting batches from the beginning, independently of the nodes' offset map.
 */
import type { TransactionResult } from '../../src/record/transaction-marker.js';
import { firstWhere } from '../checker/columns.js';

export interface SeenBatch {
  readonly start: number;
  readonly end: number;
  readonly epoch: number;
  readonly crc: number;
  readonly isControl: boolean;
  /** Whether the batch is hidden from clients, and so takes no dense offset. */
  readonly isHidden: boolean;
  readonly hiddenBelow: number;
  /** The batch's producer id; −1 if the producer is not idempotent. */
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly sequence: number;
  readonly isTransactional: boolean;
  /** How the transaction ended. Set only for transaction markers. */
  readonly result: TransactionResult | undefined;
  /** Identifies this batch together with all before it. */
  readonly identity: number;
}

/** Index of the batch that holds the offset, or the first one after it. */
export function indexOf(batches: readonly SeenBatch[], offset: number): number {
  return firstWhere(batches.length, (i) => batches[i]!.end > offset);
}

/** The number of hidden batches up to and including this one. */
export function hiddenThrough(batch: SeenBatch | undefined): number {
  return batch === undefined ? 0 : batch.hiddenBelow + Number(batch.isHidden);
}

export function toDense(batches: readonly SeenBatch[], raw: number): number {
  return raw - hiddenThrough(batches[indexOf(batches, raw) - 1]);
}

/** The lowest raw offset that maps to the given dense offset. Hidden batches may follow it. */
export function lowestRaw(batches: readonly SeenBatch[], dense: number): number {
  const batch = batches[firstWhere(batches.length, (i) => batches[i]!.end - hiddenThrough(batches[i]) >= dense)];
  return dense + (batch?.hiddenBelow ?? hiddenThrough(batches.at(-1)));
}

/** The index of the visible batch that holds a dense offset. */
export function indexOfDense(batches: readonly SeenBatch[], dense: number): number {
  return firstWhere(batches.length, (i) => batches[i]!.end - hiddenThrough(batches[i]) > dense);
}

/** How the transaction of the batch at `index` ended; undefined: it is open. */
export function resultOf(batches: readonly SeenBatch[], index: number): TransactionResult | undefined {
  const { producerId } = batches[index]!;
  for (let at = index + 1; at < batches.length; at++) {
    const batch = batches[at]!;
    if (batch.producerId === producerId && batch.result !== undefined) return batch.result;
  }
  return undefined;
}
