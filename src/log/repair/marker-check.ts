/**
 * Keeps a repair from combining a transaction's records with a part of the log from which compaction has removed its
 * marker (src/record/open-transactions.ts). Other corrupted ranges are checked when they are repaired.
 */
import type { Disk } from '../../disk/disk.js';
import { VarveError } from '../../errors/errors.js';
import { hasRemovedMarkersAt } from '../../record/empty-batch.js';
import { OpenTransactions } from '../../record/open-transactions.js';
import { batchSizeAt, isControlAt, lastOffsetAt, producerIdAt } from '../../record/record-batch.js';
import type { Segment } from '../../segment/segment.js';
import type { Refusal } from '../log.js';
import { type BatchExtent, segmentBatches } from '../segments/segment-batches.js';
import type { LostRange } from './lost-parts.js';

export class MarkerCheck {
  readonly #disk: Disk;
  readonly #segment: BatchExtent;
  readonly #later: readonly BatchExtent[];
  #open = new OpenTransactions();
  /**
   * The producers with a marker between the lost range and the next batch from which compaction removed markers;
   * undefined if there is no such batch.
   */
  #endedLater: Set<number> | undefined;

  private constructor(disk: Disk, segment: BatchExtent, later: readonly BatchExtent[]) {
    this.#disk = disk;
    this.#segment = segment;
    this.#later = later;
  }

  /** Reads the log up to the segment that is repaired. */
  static async before(disk: Disk, segments: readonly Segment[], segment: Segment): Promise<MarkerCheck> {
    const extents = segments.map(({ path, base, end, length }) => ({ path, base, end, length }));
    const index = segments.indexOf(segment);
    const check = new MarkerCheck(disk, segment, extents.slice(index + 1));
    for (const extent of extents.slice(0, Math.max(0, index))) {
      if (!(await check.#walk(extent, (bytes, at) => check.add(bytes, at)))) check.#open = new OpenTransactions();
    }
    return check;
  }

  /** Adds the next batch of the repaired segment. */
  add(bytes: Buffer, position: number): void {
    this.#open.add(bytes, position);
  }

  /** Scans the log after a lost range for transaction markers. Call this before checking offered batches. */
  async lookBeyond({ to, endOffset }: LostRange): Promise<void> {
    const { path, end, length } = this.#segment;
    const ended = new Set<number>();
    this.#endedLater = undefined;
    const visit = (bytes: Buffer, at: number): boolean => {
      if (isControlAt(bytes, at)) ended.add(producerIdAt(bytes, at));
      if (hasRemovedMarkersAt(bytes, at)) this.#endedLater = ended;
      return this.#endedLater === undefined;
    };
    for (const extent of [{ path, end, length, position: to, base: endOffset }, ...this.#later]) {
      if (!(await this.#walk(extent, visit))) return;
    }
  }

  refuse(offered: Buffer, end: number): Refusal | undefined {
    const open = new OpenTransactions(this.#open.producerIds);
    let isLast = false;
    for (let at = 0; at < offered.length; at += batchSizeAt(offered, at)) {
      if (!open.add(offered, at))
        return { fault: 'history', why: 'it has removed markers of transactions that still have records on this node' };
      isLast = lastOffsetAt(offered, at) + 1 >= end;
    }
    const ended = this.#endedLater;
    if (!isLast || ended === undefined || [...open.producerIds].every((id) => ended.has(id))) return undefined;
    return { fault: 'history', why: 'it still has records of transactions whose markers were removed on this node' };
  }

  /** @returns false if it ended early: at corruption, or because `visit` returned false */
  async #walk(extent: BatchExtent, visit: (bytes: Buffer, position: number) => unknown): Promise<boolean> {
    try {
      for await (const { bytes, position } of segmentBatches(this.#disk, extent)) {
        if (visit(bytes, position) === false) return false;
      }
      return true;
    } catch (error) {
      if (error instanceof VarveError && error.code === 'CORRUPT_LOG') return false;
      throw error;
    }
  }
}
