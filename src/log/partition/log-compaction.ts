/** Implements `CompactibleLog`: tracks a log's compaction progress, and swaps in compacted or repaired segments. */
import { isDiskFull } from '../../disk/disk-errors.js';
import { VarveError, invariant } from '../../errors/errors.js';
import type { AbortedTransaction } from '../../index/txn-index.js';
import type { LogState } from '../../journal/log-state.js';
import type { BatchTail } from '../segments/batch-tail.js';
import type { CompactibleLog, SegmentSwap } from '../compaction/compaction-pass.js';
import type { CompactionReport } from '../compaction-report.js';
import type { Compaction, CompactionLimits } from '../log.js';
import type { LogParts } from './log-parts.js';
import type { CompactedSegment, LogSegments } from '../segments/log-segments.js';
import type { Segment } from '../../segment/segment.js';
import type { LogOptions } from '../options.js';
import { crashPoint } from '../../diagnostics/crash-points.js';
import { encodeLogStart, encodeSwap, RecordType, type Swap } from '../../journal/journal-records.js';

export class LogCompaction implements CompactibleLog {
  readonly #parts: LogParts;
  readonly #tail: BatchTail;
  readonly limits: () => CompactionLimits | undefined;
  #compactedTo: number;
  #tombstonesRemovedTo: number;
  #history = 0;

  constructor(
    parts: LogParts,
    tail: BatchTail,
    { compactedTo = 0, tombstonesRemovedTo = 0 }: LogState,
    limits: () => CompactionLimits | undefined,
  ) {
    this.limits = limits;
    this.#parts = parts;
    this.#tail = tail;
    this.#compactedTo = compactedTo;
    this.#tombstonesRemovedTo = tombstonesRemovedTo;
  }

  get options(): LogOptions {
    return this.#parts.options;
  }

  get segments(): LogSegments {
    return this.#parts.segments;
  }

  get isClosed(): boolean {
    return this.#parts.gate.isClosed;
  }

  get history(): number {
    return this.#history;
  }

  get start(): number {
    return this.#parts.cursors.start;
  }

  get compactedTo(): number {
    return this.#compactedTo;
  }

  get compactableTo(): number {
    const { producers, cursors } = this.#parts;
    return Math.min(producers.lastStableOffset, cursors.durable);
  }

  /** Compaction may have removed tombstones below this offset. */
  get tombstonesRemovedTo(): number {
    return this.#tombstonesRemovedTo;
  }

  async run(): Promise<CompactionReport> {
    const { name, gate, host, journal, segments, cursors, options } = this.#parts;
    gate.checkAccepting();
    if (!options.cleanup.includes('compact')) {
      throw new VarveError(
        'INVALID_ARGUMENT',
        `${name}: compact() needs a compacted log, but this one has cleanup '${options.cleanup}': open it with cleanup 'compact' or 'compact,delete' to keep only the last record of each key`,
      );
    }
    try {
      await host.exclusive(async () => {
        if (!gate.isClosed) segments.roll(cursors.generation);
      });
    } catch (error) {
      // On a full disk the roll fails, and the active segment is simply not compacted.
      if (!isDiskFull(error)) throw host.fail(error);
    }
    // Only durable records can be compacted.
    await journal.flush();
    return host.compact(this);
  }

  abortedBetween(from: number, to: number): Promise<readonly AbortedTransaction[]> {
    return this.#parts.producers.abortedBetween(from, to);
  }

  get hasGaps(): boolean {
    return this.#parts.producers.hasGaps;
  }

  knowsProducer(producerId: number): boolean {
    return this.#parts.producers.knows(producerId);
  }

  async swap({ replaced, compacted, tombstonesRemovedTo, markers }: SegmentSwap): Promise<boolean> {
    const { name, host, cursors, segments, producers } = this.#parts;
    return host.exclusive(async () => {
      const { highWatermark } = cursors;
      // Check this before the invariant below, because `giveUp` may have lowered the high watermark.
      if (!segments.list.holds(replaced)) return false;
      // Abandon the swap if compaction was turned off during the pass.
      if (this.options.cleanup === 'delete') return false;
      invariant(replaced.at(-1)!.end <= highWatermark, `${name}: compaction above the high watermark ${highWatermark}`);
      if (markers !== undefined && !(await this.#saveProducers(markers.to))) return false;
      // Raise `#tombstonesRemovedTo` before the swap, so that no reader of the new segment sees the old value.
      this.#tombstonesRemovedTo = Math.max(this.#tombstonesRemovedTo, tombstonesRemovedTo);
      const counts = await swapSegments(this.#parts, this.#tail, replaced, compacted, { tombstonesRemovedTo });
      if (counts && markers !== undefined)
        await producers.pruneAborted(replaced[0]!.base, markers.to, markers.keptAborts);
      return counts;
    });
  }

  /** Snapshots the producer state. Recovery from a snapshot taken before a removed marker would treat that marker's transaction as open. */
  async #saveProducers(markersRemovedTo: number): Promise<boolean> {
    const { gate, host, producers } = this.#parts;
    if (gate.isClosed || producers.hasGaps) return false;
    try {
      await producers.saveBefore(markersRemovedTo, host.journal);
    } catch (error) {
      // Continue without the snapshot on a full disk, since compaction frees space. Until the next checkpoint, recovery would read
      // the whole log.
      if (!isDiskFull(error)) throw error;
    }
    await producers.removeSnapshotsBelow(markersRemovedTo);
    return true;
  }

  /**
   * Replaces a corrupted segment with one built from independently compacted replicas. Needs the store's lock.
   * @param whole the log's compaction state after the swap
   * @returns false when the segment is no longer there
   */
  async swapRepaired(segment: Segment, by: CompactedSegment, whole: Compaction): Promise<boolean> {
    // The segment is gone if the log was emptied or truncated meanwhile. The repair's compaction state then no longer applies.
    if (!this.#parts.segments.list.holds([segment])) return false;
    // Lower the compaction progress before the swap, which is harmless if the swap fails.
    this.#compactedTo = Math.min(this.#compactedTo, whole.compactedTo);
    this.#tombstonesRemovedTo = Math.max(this.#tombstonesRemovedTo, whole.tombstonesRemovedTo);
    const compaction = { compactedTo: this.#compactedTo, tombstonesRemovedTo: whole.tombstonesRemovedTo };
    return swapSegments(this.#parts, this.#tail, [segment], by, compaction);
  }

  noteCompacted(from: number, to: number): void {
    // A repair may have restored uncompacted records below `from` during the pass.
    if (from <= Math.max(this.#compactedTo, this.start)) this.#compactedTo = Math.max(this.#compactedTo, to);
  }

  /** @see Log.noteTombstonesRemoved */
  noteTombstonesRemoved(offset: number): void {
    if (offset <= this.#tombstonesRemovedTo) return;
    const { cursors, journal } = this.#parts;
    this.#tombstonesRemovedTo = offset;
    // A failure is the store's, which reports it.
    journal.submit(RecordType.LogStart, encodeLogStart(cursors.startSubmitted, offset), () => {});
  }

  /** Rewinds the compaction progress after a truncation at `offset`. */
  noteCut(offset: number): void {
    if (offset === 0) this.#history++;
    this.#compactedTo = Math.min(this.#compactedTo, offset);
    this.#tombstonesRemovedTo = Math.min(this.#tombstonesRemovedTo, offset);
  }
}

/**
 * Replaces segments with a durable, compacted or repaired one. The journal record is submitted in the same event-loop turn, so
 * all later records, including truncations above the high watermark, refer to the new segment. A crash before the record is
 * durable restores the old segments, whose files stay until a checkpoint covers it.
 *
 * Needs the store's lock. Resolves when the record is durable.
 * @returns false if the segments are gone
 */
export async function swapSegments(
  { gate, host, cursors, journal, segments }: LogParts,
  tail: BatchTail,
  replaced: readonly Segment[],
  by: CompactedSegment,
  compaction: Pick<Swap, 'tombstonesRemovedTo' | 'compactedTo'>,
): Promise<boolean> {
  if (gate.isClosed || host.whyRefusing() !== undefined || !segments.list.holds(replaced)) return false;
  const { end } = replaced.at(-1)!;
  const { name, length, maxTimestamp } = by;
  const names = replaced.map(({ base, tag }) => ({ base, tag }));
  const swap = { replaced: names, tag: name.tag, length, end, maxTimestamp, ...compaction };
  const durable = journal.record(RecordType.Swap, encodeSwap(swap));
  const shift = segments.swap(replaced, by, cursors.generation);
  tail.moved(end, shift);
  crashPoint('compaction');
  await durable;
  return true;
}
