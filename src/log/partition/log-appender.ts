/**
 * Appending to one log: a run of batches is checked, stamped, stored once at the log end, indexed, and submitted to the
 * journal. All or nothing, and nothing on this path waits.
 *
 * What can go wrong: DISK_FULL refuses one append and changes nothing; any other failure below fails the whole store.
 */

import type { FlushMode } from '../../disk/disk.js';
import { isDiskFull } from '../../disk/disk-errors.js';
import { isMapped } from '../../disk/mapped-buffers.js';
import { invariant, VarveError } from '../../errors/errors.js';
import { holdsConfiguration } from '../../journal/configuration-history.js';
import { encodeLogStart, encodeReset, RecordType } from '../../journal/journal-records.js';
import { type ControlKind, deletesAllBefore, encodeControlBatch } from '../../record/control-batch.js';
import { encodeLossGap, LOSS_GAP } from '../../record/loss-gap.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';
import {
  baseOffsetAt,
  batchSizeAt,
  epochAt,
  hasProducerAt,
  isControlAt,
  lastOffsetAt,
  lastOffsetDeltaAt,
  maxTimestampAt,
} from '../../record/record-batch.js';
import { encodeMarker, type TransactionResult } from '../../record/transaction-marker.js';
import type { Header } from '../../record/types.js';
import { checkStructure } from '../../record/validate-batch.js';
import { validateRecords } from '../../record/validate-records.js';
import type { Segment } from '../../segment/segment.js';
import { checkExpectedOffset, unexpectedEnd } from '../expected-offset.js';
import type { AppendedRange } from '../log.js';
import type { PartitionProducers } from '../producers/partition-producers.js';
import type { BatchTail } from '../segments/batch-tail.js';
import type { LogSegments } from '../segments/log-segments.js';
import {
  checkEpoch,
  checkMarkerArguments,
  checkProduced,
  checkReplicated,
  checkRunArguments,
  checkRunSize,
  checkSizes,
  stampProduced,
  validateStored,
} from './batch-run.js';
import type { LogCursors } from './log-cursors.js';
import { DELETION_BYTES, type LogGate, type LogHost, type SpaceClaim } from './log-host.js';
import type { LogJournal } from './log-journal.js';
import type { LogParts } from './log-parts.js';

const LOW_DISK_SEGMENT_BYTES = 4 * 1024 * 1024;

/** Where a run comes from: a producer, the partition's leader, or Raft. A run that includes a control batch counts as Raft's. */
type Origin = 'producer' | 'leader' | 'control';

interface Stored {
  readonly segment: Segment;
  readonly position: number;
}

export class LogAppender {
  readonly #name: string;
  readonly #host: LogHost;
  readonly #gate: LogGate;
  readonly #cursors: LogCursors;
  readonly #journal: LogJournal;
  readonly #segments: LogSegments;
  readonly #producers: PartitionProducers;
  readonly #tail: BatchTail;
  readonly #flush: FlushMode;
  readonly #parts: Pick<LogParts, 'options'>;
  readonly #onStored: (baseOffset: number, mode: FlushMode) => void;
  readonly #onCut: () => void;

  /**
   * @param onStored called whenever the log end has moved
   * @param onCut called when a reset of the log is durable
   */
  constructor(
    parts: LogParts,
    tail: BatchTail,
    onStored: (baseOffset: number, mode: FlushMode) => void,
    onCut: () => void,
  ) {
    this.#name = parts.name;
    this.#host = parts.host;
    this.#gate = parts.gate;
    this.#cursors = parts.cursors;
    this.#journal = parts.journal;
    this.#segments = parts.segments;
    this.#producers = parts.producers;
    this.#tail = tail;
    this.#flush = parts.options.flush;
    this.#parts = parts;
    this.#onStored = onStored;
    this.#onCut = onCut;
  }

  appendProduced(
    given: Uint8Array,
    start: number,
    end: number,
    epoch = this.#currentEpoch,
    expectedOffset?: number,
  ): AppendedRange {
    this.#gate.checkAccepting();
    const bytes = checkRunArguments(given, start, end, this.#name);
    checkEpoch(epoch, this.#cursors.lastEpoch, this.#name);
    checkExpectedOffset(expectedOffset);
    const { queue } = this.#host;
    if (queue.overloaded) {
      throw new VarveError(
        'OVERLOADED',
        `${this.#name}: ${queue.pendingBytes} bytes are waiting for the disk, twice the limit (pendingMaxBytes); await whenWritable() before appending`,
      );
    }
    if (!isMapped(bytes)) return this.#produce(bytes, start, end, epoch, expectedOffset);
    // Copy the bytes, since a read-only view from a read cannot be modified in place.
    const copy = Buffer.from(bytes.subarray(start, end));
    return this.#produce(copy, 0, copy.length, epoch, expectedOffset);
  }

  /** Appends a locally built batch. Its CRC and keys need no check, and it has already passed throttling. */
  appendBuilt(batch: Buffer, expectedOffset?: number): AppendedRange {
    this.#gate.checkAccepting();
    this.#gate.checkSpace(batch.length);
    checkStructure(batch, 0, batch.length, this.#parts.options.maxBatchBytes);
    return this.#stampAndStore(batch, 0, batch.length, this.#currentEpoch, expectedOffset);
  }

  appendControl(
    kind: ControlKind,
    value: Uint8Array,
    epoch: number,
    hide: boolean,
    headers?: readonly Header[],
    isAfterLoss = false,
  ): AppendedRange {
    this.#gate.checkAccepting();
    this.#checkEpochOrder(epoch);
    const { end } = this.#cursors;
    const baseOffset = isAfterLoss ? end + LOSS_GAP : end;
    const { count } = this.#cursors.hidden;
    // Once one control batch carries the count of hidden batches, all later ones do, so deletion never removes the
    // latest count.
    const stamp = hide || count > 0 ? count : undefined;
    const batch = encodeControlBatch(kind, value, baseOffset, epoch, this.#host.environment.now(), stamp, headers);
    const run = isAfterLoss ? Buffer.concat([encodeLossGap(end, epoch), batch]) : batch;
    this.#storeControl(run, 0, run.length, baseOffset + 1);
    return { baseOffset, lastOffset: baseOffset };
  }

  appendMarker(
    producerId: number,
    producerEpoch: number,
    result: TransactionResult,
    coordinatorEpoch: number,
    epoch = this.#currentEpoch,
  ): AppendedRange {
    this.#gate.checkAccepting();
    checkMarkerArguments(producerId, producerEpoch, result, coordinatorEpoch, this.#name);
    checkEpoch(epoch, this.#cursors.lastEpoch, this.#name);
    this.#producers.checkMarker(producerId, producerEpoch, coordinatorEpoch, this.#name);
    const baseOffset = this.#cursors.end;
    const marker = { result, coordinatorEpoch };
    const batch = encodeMarker(producerId, producerEpoch, marker, baseOffset, epoch, this.#host.environment.now());
    this.#store(batch, 0, batch.length, baseOffset + 1, 'sync');
    return { baseOffset, lastOffset: baseOffset };
  }

  appendReplicated(bytes: Buffer, start: number, end: number, maxEpoch: number, isValidated: boolean): AppendedRange {
    this.#gate.checkAccepting();
    checkRunSize(bytes, start, end, this.#name);
    if (!isValidated) validateStored(bytes, start, end);
    const { end: logEnd, lastEpoch } = this.#cursors;
    const baseOffset = this.#holdsLogStart(bytes, start) ? baseOffsetAt(bytes, start) : logEnd;
    const { endOffset, hasControl } = checkReplicated(bytes, start, end, baseOffset, lastEpoch, maxEpoch, this.#name);
    // Accept control batches even on a full disk, because they replicate the deletions that free space.
    if (hasControl) {
      // A long run consists mostly of ordinary records, even if it has a control batch. So journal space must be reserved for it, or it
      // could stall the journal.
      if (end - start > DELETION_BYTES) this.#gate.checkSpace(end - start, true, true);
      this.#storeControl(bytes, start, end, endOffset);
    } else {
      this.#gate.checkSpace(end - start, true);
      this.#store(bytes, start, end, endOffset, this.#flush, 'leader');
      const { list } = this.#segments;
      // A reader may still be in an earlier segment, and each replica of a compacted log reads its own copy.
      if (this.#parts.options.cleanup === 'delete' && !list.hasReader) list.active.file.markStandby?.();
    }
    return { baseOffset, lastOffset: endOffset - 1 };
  }

  /** Whether the log is empty after a truncation or reset, and its start lies inside this batch. */
  #holdsLogStart(bytes: Buffer, at: number): boolean {
    const { list } = this.#segments;
    const { start, end } = this.#cursors;
    const mayExtendBack = start === end && list.all.length === 1 && list.active.length === 0;
    return mayExtendBack && baseOffsetAt(bytes, at) < start && lastOffsetAt(bytes, at) >= start;
  }

  /**
   * Makes an empty log's segment begin at `base`, the base offset of its first batch. An earlier, refused append may have left a
   * different base, because the batch that holds the log start can differ between replicas.
   * @throws VarveError DISK_FULL
   */
  #beginAt(base: number): void {
    const cursors = this.#cursors;
    const { active } = this.#segments.list;
    if (active.length > 0 || base === active.base) return;
    const { segment, removed } = this.#host.space.withSpace('freeing', () =>
      this.#segments.reset(base, cursors.generation + 1),
    );
    cursors.extendBack(base);
    // Forget the positions of deleted batches, which the new batch may overlap.
    this.#tail.truncate(0);
    const reset = {
      logStart: cursors.start,
      segment,
      removed,
      epochs: cursors.epochs.entries.map(({ epoch, startOffset }) => [epoch, startOffset] as const),
      configurations: cursors.configurations.rows(),
      ...cursors.hidden.row(),
    };
    const { generation, start } = cursors;
    this.#journal.submit(RecordType.Reset, encodeReset(reset), (error) => {
      if (error !== undefined || generation !== cursors.generation) return;
      // This record also completes any preceding reset, whose own completion is now ignored as stale.
      cursors.truncationDurable(start);
      this.#onCut();
    });
  }

  get #currentEpoch(): number {
    return Math.max(this.#cursors.lastEpoch, 0);
  }

  #checkEpochOrder(epoch: number): void {
    const { lastEpoch } = this.#cursors;
    invariant(epoch >= lastEpoch, () => `${this.#name}: epoch ${epoch} after epoch ${lastEpoch}`);
  }

  #produce(bytes: Buffer, start: number, end: number, epoch: number, expectedOffset?: number): AppendedRange {
    checkRunSize(bytes, start, end, this.#name);
    this.#gate.checkSpace(end - start);
    this.#checkEpochOrder(epoch);
    if (checkProduced(bytes, start, end, MAX_STORED_BATCH_BYTES)) {
      const duplicate = this.#producers.check(bytes, start, end, this.#name);
      if (duplicate !== undefined) return duplicate;
    }
    const { maxBatchBytes, cleanup } = this.#parts.options;
    // Check the size after deduplication: the limit may have been higher when the original was stored.
    if (end - start > maxBatchBytes) checkSizes(bytes, start, end, maxBatchBytes);
    validateRecords(bytes, start, end, cleanup !== 'delete', this.#name);
    return this.#stampAndStore(bytes, start, end, epoch, expectedOffset);
  }

  #stampAndStore(bytes: Buffer, start: number, end: number, epoch: number, expectedOffset?: number): AppendedRange {
    const baseOffset = this.#cursors.end;
    if (expectedOffset !== undefined) {
      const denseEnd = this.#cursors.hidden.toDense(baseOffset);
      if (expectedOffset !== denseEnd) throw unexpectedEnd(this.#name, expectedOffset, denseEnd);
    }
    const endOffset = stampProduced(bytes, start, end, baseOffset, epoch);
    this.#store(bytes, start, end, endOffset, this.#flush);
    return { baseOffset, lastOffset: endOffset - 1 };
  }

  /** Stores batches that include a control batch. They are synced in every flush mode, and accepted on a full disk. */
  #storeControl(bytes: Buffer, start: number, end: number, endOffset: number): void {
    const isConfiguration = holdsConfiguration(bytes, start, end);
    // A control batch that deletes all earlier records starts a new segment, or it would keep the old segment on disk.
    if (deletesAllBefore(bytes, start)) this.#rollForDeletion();
    // Recovery reads configurations and hidden-batch counts from the journal, since the segment may be deleted before a checkpoint.
    // To force such a batch into the journal, submit a redundant log start record first: the batch after one is never flushed
    // directly.
    const { configurations, hidden, startSubmitted } = this.#cursors;
    const hasStamp = hidden.check(bytes, start, end, this.#name);
    if (isConfiguration || hasStamp)
      this.#journal.submit(RecordType.LogStart, encodeLogStart(startSubmitted), () => {});
    this.#store(bytes, start, end, endOffset, 'sync', 'control');
    if (isConfiguration) configurations.noteBatches(bytes, start, end);
  }

  #rollForDeletion(): void {
    try {
      this.#host.space.withSpace('freeing', () => this.#segments.roll(this.#cursors.generation));
    } catch (error) {
      // If no new segment can be created, the older segments are still deleted. A later deletion frees the active one.
      if (!isDiskFull(error)) throw error;
    }
  }

  /**
   * Rolls a large active segment of a queue or table when the disk is low. Their logs free space by appending deletions, but only rolled
   * segments can be removed. Without the roll, the dead records in the active segment would stay on disk.
   */
  #rollIfDiskIsLow(claim: SpaceClaim): void {
    const isLarge = this.#segments.list.active.length > LOW_DISK_SEGMENT_BYTES;
    if (!isLarge || this.#host.space.headroom.level === 'ample' || !this.#gate.usesHeadroom) return;
    try {
      this.#host.space.withSpace(claim, () => this.#segments.roll(this.#cursors.generation));
      // The old segment's preallocated space can take no more appends, and would otherwise stay in use until the next checkpoint.
      this.#segments.releaseTails();
    } catch (error) {
      // The append may still fit into the active segment.
      if (!isDiskFull(error)) throw error;
    }
  }

  /** Stores a run of stamped, checked batches that starts at the log end; all or nothing. */
  #store(
    bytes: Buffer,
    start: number,
    end: number,
    endOffset: number,
    mode: FlushMode,
    origin: Origin = 'producer',
  ): void {
    const baseOffset = baseOffsetAt(bytes, start);
    this.#beginAt(baseOffset);
    const claim = this.#gate.claimOf(end - start, origin === 'control');
    this.#rollIfDiskIsLow(claim);
    const { segment, position } = this.#storeBytes(bytes, start, end, endOffset, origin, claim);
    invariant(position === segment.length, () => `${segment.path}: stored at ${position}, expected ${segment.length}`);
    this.#index(segment, bytes, start, end);
    segment.end = endOffset;
    this.#cursors.extend(endOffset);
    this.#journal.submitBatches(segment, position, end - start, mode);
    this.#onStored(baseOffset, mode);
  }

  /** @throws VarveError DISK_FULL (nothing changed) */
  #storeBytes(bytes: Buffer, start: number, end: number, endOffset: number, origin: Origin, claim: SpaceClaim): Stored {
    const length = end - start;
    // If no new segment can be created, the active one may grow beyond `segmentBytes` for an append that may be a deletion.
    // A follower allows that for a long append too, since a deletion may come after it in the leader's log.
    const mayOverflow = claim !== 'records' && (origin !== 'producer' || length <= DELETION_BYTES);
    const append = (): Stored => {
      const segment = this.#segments.roomFor(length, endOffset, this.#cursors.generation, mayOverflow);
      return { segment, position: segment.file.append(bytes, start, end) };
    };
    try {
      return this.#host.space.withSpace(claim, append, length);
    } catch (error) {
      throw isDiskFull(error) ? error : this.#host.fail(error);
    }
  }

  /** Indexes the batches of a run that was stored at the end of the segment. */
  #index(segment: Segment, bytes: Buffer, start: number, end: number): void {
    const { hidden } = this.#cursors;
    const indexes = segment.loadedIndexes!;
    let position = segment.length;
    for (let pos = start; pos < end; ) {
      const size = batchSizeAt(bytes, pos);
      const baseOffset = baseOffsetAt(bytes, pos);
      this.#cursors.noteEpoch(epochAt(bytes, pos), baseOffset);
      this.#tail.push(baseOffset, segment.place + position, segment.lastAppend);
      if (hasProducerAt(bytes, pos)) this.#producers.apply(bytes, pos, hidden.count);
      else if (isControlAt(bytes, pos)) {
        this.#cursors.controlEnd = Math.max(this.#cursors.controlEnd, lastOffsetAt(bytes, pos) + 1);
        hidden.noteBatches(bytes, pos, pos + size);
        this.#producers.seed(bytes, pos);
      }
      const lastOffset = baseOffset + lastOffsetDeltaAt(bytes, pos);
      const maxTimestamp = maxTimestampAt(bytes, pos);
      indexes.add(position, lastOffset, maxTimestamp);
      segment.sealBuilder?.add(bytes, pos, size, lastOffset, maxTimestamp);
      position += size;
      pos += size;
    }
    segment.length = position;
    segment.maxTimestamp = Math.max(segment.maxTimestamp, indexes.maxTimestamp);
    segment.dirty = true;
  }
}
