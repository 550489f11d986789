/**
 * Restores the lost parts of a segment from replicas that have compacted them. Replicas retain different records, but compaction
 * preserves offsets and batch boundaries, so one can stand in for another. A run of removed batches is clipped to the lost range.
 *
 * Independently compacted logs cannot always be combined: one may have removed a tombstone whose key the other still holds. So
 * wherever parts of two logs meet, the earlier part must be compacted up to every tombstone removed from the later part.
 *
 * Data below the log start is not requested, since peers may have deleted it. Its hidden batches are recreated, because a
 * follower that is sent this part has to count them.
 */
import { ChainWriter } from '../compaction/chain-writer.js';
import type { OffsetTranslation } from '../../journal/hidden-batches.js';
import { ControlKind, encodeControlBatch } from '../../record/control-batch.js';
import { hasRemovedMarkersAt, isEmptyAt } from '../../record/empty-batch.js';
import { baseOffsetAt, batchSizeAt, epochAt, lastOffsetAt } from '../../record/record-batch.js';
import type { CompactedFile } from '../compaction/compacted-file.js';
import type { BatchSource, Compaction, OfferedBatches, Refusal } from '../log.js';
import { type LostParts, type LostRange, refuseBatches } from './lost-parts.js';
import type { MarkerCheck } from './marker-check.js';
import type { StoredBatch } from '../segments/segment-batches.js';

export interface RepairedLog extends Compaction {
  /** The first offset that readers see. */
  readonly start: number;
  /** The log's first stored offset. */
  readonly physicalStart: number;
  readonly segmentBase: number;
  readonly hidden: OffsetTranslation;
  /** The leader epoch at an offset; undefined below the log start. */
  readonly epochAt: (offset: number) => number | undefined;
}

export class CompactedParts implements LostParts {
  readonly #log: RepairedLog;
  readonly #output: CompactedFile;
  readonly #source: BatchSource;
  readonly #chain: ChainWriter;
  readonly #markers: MarkerCheck;
  /** The compaction progress (`compactedTo`) of the data that precedes the next batch. */
  #compactedBelow: number;
  #lastEpoch = 0;
  #compactedTo: number;
  #tombstonesRemovedTo: number;
  batches = 0;
  bytes = 0;

  constructor(log: RepairedLog, output: CompactedFile, source: BatchSource, markers: MarkerCheck) {
    this.#markers = markers;
    this.#log = log;
    this.#output = output;
    this.#source = source;
    this.#chain = new ChainWriter(log.segmentBase, (bytes, _base, last) => output.add(bytes, last));
    this.#compactedBelow =
      log.segmentBase > Math.max(log.start, log.physicalStart) ? log.compactedTo : Number.POSITIVE_INFINITY;
    this.#compactedTo = log.compactedTo;
    this.#tombstonesRemovedTo = log.tombstonesRemovedTo;
  }

  /** The log's compaction state after the repair. */
  get compaction(): Compaction {
    return { compactedTo: this.#compactedTo, tombstonesRemovedTo: this.#tombstonesRemovedTo };
  }

  keep({ bytes, position, end, baseOffset, lastOffset, epoch }: StoredBatch): void {
    this.#add(Buffer.from(bytes.subarray(position, end)), baseOffset, lastOffset, epoch);
    if (lastOffset >= this.#log.start) this.#compactedBelow = Math.min(this.#compactedBelow, this.#log.compactedTo);
  }

  async fetch(range: LostRange): Promise<void> {
    const { startOffset, endOffset: end } = range;
    await this.#markers.lookBeyond(range);
    const { start, epochAt: epochOf } = this.#log;
    for (let offset = Math.max(startOffset, Math.min(start, end)); offset < end; offset = this.#chain.next) {
      const lost = { offset, end, bytes: undefined, epochAt: epochOf, from: this.#chain.next };
      const { bytes, ...compaction } = await this.#source.batches({ offset, end, form: 'any' }, (offered) => {
        return refuseBatches(offered.bytes, lost) ?? this.#refuse(offset, end, offered);
      });
      for (let at = 0; at < bytes.length; at += batchSizeAt(bytes, at)) this.#take(bytes, at, end);
      this.#note(compaction);
      this.bytes += bytes.length;
      await this.#output.writeSome();
    }
    // If the whole range is below the log start, nothing was fetched, so fill it with empty batches.
    this.#fillTo(end, this.#lastEpoch);
  }

  finish(): void {
    this.#chain.finish();
  }

  #take(bytes: Buffer, at: number, end: number): void {
    const { next } = this.#chain;
    const base = Math.max(baseOffsetAt(bytes, at), next);
    const last = Math.min(lastOffsetAt(bytes, at), end - 1);
    const epoch = epochAt(bytes, at);
    this.#fillTo(base, Math.min(epoch, Math.max(this.#lastEpoch, 0)));
    const isEmpty = isEmptyAt(bytes, at);
    this.#add(
      isEmpty ? undefined : bytes.subarray(at, at + batchSizeAt(bytes, at)),
      base,
      last,
      epoch,
      hasRemovedMarkersAt(bytes, at),
    );
    this.batches++;
  }

  /** Fills deleted offsets up to `end` with empty batches, and recreates the hidden control batches among them. */
  #fillTo(end: number, epoch: number): void {
    const { hidden } = this.#log;
    for (let next = this.#chain.next; next < end; next = this.#chain.next) {
      const gapEnd = Math.min(end, hidden.nextFrom(next));
      if (gapEnd > next) {
        this.#add(undefined, next, gapEnd - 1, epoch);
      } else {
        const batch = encodeControlBatch(
          ControlKind.LeaderChange,
          Buffer.alloc(0),
          next,
          epoch,
          -1,
          hidden.below(next),
        );
        this.#add(batch, next, next, epoch);
      }
    }
  }

  #add(bytes: Buffer | undefined, baseOffset: number, lastOffset: number, epoch: number, hadMarkers = false): void {
    this.#chain.add(bytes, baseOffset, lastOffset, epoch, hadMarkers);
    if (bytes !== undefined) this.#markers.add(bytes, 0);
    this.#lastEpoch = epoch;
  }

  /** Checks that a replica's offered batches are compatible with the local data before and after them. */
  #refuse(
    offset: number,
    end: number,
    { bytes, compactedTo, tombstonesRemovedTo }: OfferedBatches,
  ): Refusal | undefined {
    const hides = (tombstonesTo: number, from: number, compactedBelow: number): boolean =>
      tombstonesTo > Math.max(from, compactedBelow);
    if (hides(Math.min(tombstonesRemovedTo, end), offset, this.#compactedBelow)) {
      return {
        fault: 'history',
        why: 'it has removed tombstones whose keys may still have older records on this node',
      };
    }
    if (hides(this.#log.tombstonesRemovedTo, end, compactedTo)) {
      return { fault: 'history', why: 'it may still have records whose tombstones were removed on this node' };
    }
    return this.#markers.refuse(bytes, end);
  }

  #note({ compactedTo, tombstonesRemovedTo }: Compaction): void {
    this.#compactedBelow = Math.min(this.#compactedBelow, compactedTo);
    this.#compactedTo = Math.min(this.#compactedTo, compactedTo);
    this.#tombstonesRemovedTo = Math.max(this.#tombstonesRemovedTo, Math.min(tombstonesRemovedTo, this.#chain.next));
  }
}
