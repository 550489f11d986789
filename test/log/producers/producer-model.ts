/**
 * A naive model of producer state: a list of the log's contents, scanned from the start for every query. It shares nothing with
 * src/log/producers/producer-state.ts.
 */
import type { Produced } from '../../../torture/images/produced-batch.js';

type Item =
  | (Produced & { readonly kind: 'batch'; readonly base: number; readonly end: number })
  | {
      readonly kind: 'marker';
      readonly base: number;
      readonly end: number;
      readonly producerId: number;
      readonly epoch: number;
      readonly result: 'commit' | 'abort';
      readonly coordinatorEpoch: number;
    };

export interface ModelTransaction {
  readonly producerId: number;
  readonly first: number;
  /** The offset of the transaction's marker; undefined while the transaction is open. */
  marker?: number;
  result?: 'commit' | 'abort';
}

const SEQUENCES = 2 ** 31;

export class ProducerModel {
  items: Item[] = [];

  append(base: number, batch: Produced): void {
    this.items.push({ ...batch, kind: 'batch', base, end: base + batch.count });
  }

  mark(base: number, producerId: number, epoch: number, result: 'commit' | 'abort', coordinatorEpoch: number): void {
    this.items.push({ kind: 'marker', base, end: base + 1, producerId, epoch, result, coordinatorEpoch });
  }

  truncate(to: number): void {
    this.items = this.items.filter((item) => item.base < to);
  }

  get producerIds(): number[] {
    return [...new Set(this.items.map((item) => item.producerId))];
  }

  epochOf(producerId: number): number {
    return this.items.findLast((item) => item.producerId === producerId)?.epoch ?? -1;
  }

  coordinatorEpochOf(producerId: number): number {
    const marker = this.items.findLast((item) => item.kind === 'marker' && item.producerId === producerId);
    return marker?.kind === 'marker' ? marker.coordinatorEpoch : -1;
  }

  /** Returns a producer's batches in its current epoch. */
  batchesOf(producerId: number): Extract<Item, { kind: 'batch' }>[] {
    const epoch = this.epochOf(producerId);
    return this.items.filter(
      (item) => item.kind === 'batch' && item.producerId === producerId && item.epoch === epoch,
    ) as Extract<Item, { kind: 'batch' }>[];
  }

  nextSequence(producerId: number): number {
    const last = this.batchesOf(producerId).at(-1);
    return last === undefined ? 0 : (last.sequence + last.count) % SEQUENCES;
  }

  /** The expected result of appending this batch: an error code, the offsets of its original, or 'new'. */
  verdict(batch: Produced): string | [base: number, last: number] {
    const { producerId, epoch, sequence, count } = batch;
    if (!this.producerIds.includes(producerId)) return 'new';
    const current = this.epochOf(producerId);
    if (epoch < current) return 'PRODUCER_FENCED';
    if (epoch === current) {
      const original = this.batchesOf(producerId)
        .slice(-5)
        .find((known) => known.sequence === sequence && known.count === count);
      if (original !== undefined) return [original.base, original.end - 1];
    }
    if (sequence !== (epoch === current ? this.nextSequence(producerId) : 0)) return 'OUT_OF_ORDER_SEQUENCE';
    const open = this.transactions().some((each) => each.producerId === producerId && each.marker === undefined);
    return open && batch.transactional !== true ? 'INVALID_BATCH' : 'new';
  }

  transactions(): ModelTransaction[] {
    const all: ModelTransaction[] = [];
    for (const item of this.items) {
      const open = all.find((each) => each.producerId === item.producerId && each.marker === undefined);
      if (item.kind === 'batch' && item.transactional && open === undefined) {
        all.push({ producerId: item.producerId, first: item.base });
      }
      if (item.kind === 'marker' && open !== undefined) {
        open.marker = item.base;
        open.result = item.result;
      }
    }
    return all;
  }

  lastStableOffset(highWatermark: number): number {
    const undecided = this.transactions().filter(({ marker }) => marker === undefined || marker >= highWatermark);
    return Math.min(highWatermark, ...undecided.map(({ first }) => first));
  }

  aborted(): ModelTransaction[] {
    return this.transactions().filter(({ result }) => result === 'abort');
  }

  /** Offsets in [from, to) of records with a producer id that a read_committed consumer sees. */
  committedOffsets(from: number, to: number): number[] {
    const offsets: number[] = [];
    for (const item of this.items) {
      if (item.kind !== 'batch') continue;
      const isAborted =
        item.transactional &&
        this.aborted().some(
          (each) => each.producerId === item.producerId && each.first <= item.base && each.marker! > item.base,
        );
      if (isAborted) continue;
      for (let offset = item.base; offset < item.end; offset++) if (offset >= from && offset < to) offsets.push(offset);
    }
    return offsets;
  }
}
