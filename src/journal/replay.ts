/**
 * Replay: folds the journal's records after a checkpoint into the state of each log, in memory. Truncations cut what
 * came before them, so that of all journalled bytes only those that survive every later truncation are written.
 *
 * A record is already in the checkpoint if its generation is older than the checkpoint's, or the same with offsets below the
 * checkpoint's durable position. The first journal file to replay usually begins with such records. After them, a log's records must
 * be contiguous.
 *
 * A durable mark (direct flush) moves the durable end without carrying bytes, since those were synced in the segment. So the
 * journalled data may have gaps, each of which ends at a mark. A mark covers only its gap: journalled bytes before it may still be missing
 * from the segment. The start of a leader epoch, a configuration and a hidden batch are always journalled.
 *
 * Records of one log that are not contiguous cause CORRUPT_JOURNAL, since the journal has one order and a sync covers all that
 * precedes it.
 */
import type { JournalRecord } from '../disk/journal-format.js';
import { VarveError } from '../errors/errors.js';
import { EpochIndex } from '../index/epoch-index.js';
import { BATCH_HEADER_BYTES, baseOffsetAt, batchSizeAt, epochAt } from '../record/record-batch.js';
import type { SegmentName } from '../segment/file-names.js';
import { ConfigurationHistory } from './configuration-history.js';
import { HiddenBatches } from './hidden-batches.js';
import {
  decodeHardState,
  decodeLogStart,
  decodeRelaxed,
  decodeReset,
  decodeSwap,
  decodeTombstonesRemoved,
  decodeTruncation,
  RecordType,
} from './journal-records.js';
import { type LogState, type ProducersInRow, producersInRow } from './log-state.js';

/** A range of journalled bytes that no truncation removed: its position in a segment, and the journal record that holds it. */
export interface Piece {
  readonly segmentBase: number;
  readonly position: number;
  readonly length: number;
  /** The number of bytes at the start of the record's payload that the checkpoint already covers. */
  readonly skip: number;
  readonly startOffset: number;
  readonly endOffset: number;
  /** The index of the record among the log's records in journal order, from 0. */
  readonly record: number;
}

/** A segment after replay. `tag` is −1 if it is newer than the checkpoint; its file is then looked up on disk. */
export interface FoldedSegment {
  readonly base: number;
  readonly tag: number;
  /** The segment's length in bytes; −1 if it extends as far as its whole batches go. */
  readonly length: number;
  /** Set for a segment made by compaction, whose files are complete. */
  readonly compacted?: { readonly maxTimestamp: number };
}

export interface DurablePoint {
  readonly segmentBase: number;
  readonly position: number;
  readonly offset: number;
}

export class LogFold {
  readonly state: LogState;
  term: number;
  vote: number;
  forgot: number | undefined;
  logStart: number;
  hwFloor: number;
  generation: number;
  relaxed: boolean;
  compactedTo: number;
  tombstonesRemovedTo: number;
  producersEmptyBelow: number;
  producers: ProducersInRow | undefined;
  remote: string | undefined;
  segments: FoldedSegment[];
  pieces: Piece[] = [];
  /** Epochs of all batches up to `durable`, including those below the log start. */
  readonly epochs: EpochIndex;
  /** The membership history, which covers the same range as `epochs`. */
  readonly configurations: ConfigurationHistory;
  readonly hidden: HiddenBatches;
  /** Segments that truncations removed, or compaction replaced. */
  readonly removed: SegmentName[] = [];
  /** The checkpoint's durable position, lowered by truncations. No data below it is replayed from the journal. */
  mark: DurablePoint | undefined;
  /** The end points of direct flushes that no truncation has cut off, in order. */
  directEnds: DurablePoint[] = [];
  /** The number of this log's journal records that were read; `appliedCount` counts those that were applied. */
  recordCount = 0;
  appliedCount = 0;
  #tail: DurablePoint | undefined;
  /** True until a record moves the log end; until then, records may already be covered by the checkpoint. */
  #maybeCovered = true;

  constructor(state: LogState) {
    this.state = state;
    this.term = state.term;
    this.vote = state.vote;
    this.forgot = state.forgot;
    this.logStart = state.logStart;
    this.hwFloor = state.hwFloor;
    this.generation = state.generation;
    this.relaxed = state.relaxed;
    this.compactedTo = state.compactedTo ?? 0;
    this.tombstonesRemovedTo = state.tombstonesRemovedTo ?? 0;
    this.producersEmptyBelow = state.producersEmptyBelow ?? 0;
    this.producers = producersInRow(state);
    this.remote = state.remote;
    this.epochs = EpochIndex.fromEntries(state.epochs.map(([epoch, startOffset]) => ({ epoch, startOffset })));
    this.configurations = ConfigurationHistory.fromRows(state.configurations);
    this.hidden = new HiddenBatches(state.hidden);
    const last = state.segments.at(-1);
    this.segments = state.segments.map((segment) => ({ ...segment }));
    if (last !== undefined) {
      this.segments[this.segments.length - 1] = { base: last.base, tag: last.tag, length: -1 };
      this.mark = { segmentBase: last.base, position: last.length, offset: state.end };
      this.#tail = this.mark;
    }
  }

  /** The point up to which the log was durable when the journal ended. */
  get durable(): DurablePoint | undefined {
    return this.#tail;
  }

  apply(record: JournalRecord): void {
    const ordinal = this.recordCount++;
    switch (record.type) {
      case RecordType.Batches:
        this.#applyBatches(record, ordinal);
        break;
      case RecordType.DurableMark:
        this.#applyMark(record);
        break;
      case RecordType.HardState: {
        const { term, vote, forgot } = decodeHardState(record.payload);
        // Skip a hard state that is older than the checkpoint's term.
        if (term < this.term) break;
        if (term > this.term || vote !== 0) this.vote = vote;
        this.term = term;
        this.forgot = forgot;
        this.appliedCount++;
        break;
      }
      case RecordType.Truncation:
        this.#applyTruncation(record);
        break;
      case RecordType.LogStart:
        // Skip a record from an older generation: after a reset, the log may start below it.
        if (record.generation < this.generation) break;
        this.logStart = Math.max(this.logStart, decodeLogStart(record.payload));
        this.tombstonesRemovedTo = Math.max(this.tombstonesRemovedTo, decodeTombstonesRemoved(record.payload));
        this.hwFloor = Math.max(this.hwFloor, record.hwFloor);
        this.appliedCount++;
        break;
      case RecordType.Remote:
        if (record.generation < this.generation) break;
        this.remote = record.payload.toString() || undefined;
        this.appliedCount++;
        break;
      case RecordType.Relaxed:
        this.relaxed = decodeRelaxed(record.payload);
        this.appliedCount++;
        break;
      case RecordType.Swap:
        this.#applySwap(record);
        break;
      case RecordType.Reset:
        this.#applyReset(record);
        break;
      default:
        throw this.#corrupt(`unknown record type ${record.type}`);
    }
  }

  #applyBatches(record: JournalRecord, ordinal: number): void {
    if (!this.#moves(record)) return;
    const tail = this.#tail;
    const { segmentBaseOffset: segmentBase, lastOffset } = record;
    // The journal merges adjacent appends into one record, so a record may begin below the checkpoint's durable
    // position. That position and the record's end are both batch boundaries.
    const isFirst = this.#maybeCovered && tail !== undefined && segmentBase === tail.segmentBase;
    const skip = isFirst ? Math.max(0, tail.position - record.position) : 0;
    const position = record.position + skip;
    const length = record.payload.length - skip;
    const startOffset = tail?.offset ?? segmentBase;
    const joins =
      tail !== undefined && segmentBase === tail.segmentBase
        ? position === tail.position
        : segmentBase === startOffset && position === 0;
    if (!joins || length <= 0 || lastOffset < startOffset) throw this.#apart('batches', segmentBase, position);
    this.#extendTo({ segmentBase, position: position + length, offset: lastOffset + 1 }, startOffset);
    this.pieces.push({ segmentBase, position, length, skip, startOffset, endOffset: lastOffset + 1, record: ordinal });
    this.#noteEpochs(record, skip);
    this.configurations.noteBatches(record.payload, skip, record.payload.length);
    this.hidden.noteBatches(record.payload, skip, record.payload.length);
  }

  #applyMark(record: JournalRecord): void {
    if (!this.#moves(record)) return;
    const tail = this.#tail;
    const { segmentBaseOffset: segmentBase, position, lastOffset, epoch } = record;
    const startOffset = tail?.offset ?? segmentBase;
    const joins =
      tail !== undefined && segmentBase === tail.segmentBase
        ? position > tail.position
        : segmentBase === startOffset && position > 0;
    if (!joins || lastOffset < startOffset) throw this.#apart('durable bytes that end', segmentBase, position);
    if (epoch !== this.epochs.lastEpoch) {
      throw this.#corrupt(`a durable mark has epoch ${epoch}, but the last one known is ${this.epochs.lastEpoch}`);
    }
    const end = { segmentBase, position, offset: lastOffset + 1 };
    this.#extendTo(end, startOffset);
    this.directEnds.push(end);
  }

  /** Whether a record moves the log end. False for a record that the checkpoint covers. */
  #moves({ generation, hwFloor, lastOffset }: JournalRecord): boolean {
    if (generation < this.generation) return false;
    if (generation > this.generation) {
      throw this.#corrupt(`batches of generation ${generation} follow generation ${this.generation}`);
    }
    this.hwFloor = Math.max(this.hwFloor, hwFloor);
    return !this.#maybeCovered || this.#tail === undefined || lastOffset >= this.#tail.offset;
  }

  #extendTo(end: DurablePoint, startOffset: number): void {
    const { segmentBase } = end;
    if (this.#tail === undefined || segmentBase !== this.#tail.segmentBase) {
      this.#endLastSegment(this.#tail?.position ?? 0);
      this.segments.push({ base: segmentBase, tag: -1, length: -1 });
    }
    this.mark ??= { segmentBase, position: 0, offset: startOffset };
    this.#tail = end;
    this.#maybeCovered = false;
    this.appliedCount++;
  }

  /** Records the leader epochs of a journal record's batches. The record's own epoch is only that of its last batch. */
  #noteEpochs({ epoch, payload }: JournalRecord, skip: number): void {
    if (epoch <= this.epochs.lastEpoch) return;
    for (let at = skip; at + BATCH_HEADER_BYTES <= payload.length; at += batchSizeAt(payload, at)) {
      if (epochAt(payload, at) > this.epochs.lastEpoch)
        this.epochs.append(epochAt(payload, at), baseOffsetAt(payload, at));
    }
  }

  #applyTruncation(record: JournalRecord): void {
    if (record.generation <= this.generation) return;
    const { to, endSegment, endLength, newTag, removed } = decodeTruncation(record.payload);
    this.generation = record.generation;
    this.appliedCount++;
    this.removed.push(...removed);
    this.segments = this.segments.filter((segment) => segment.base < to);
    if (endSegment !== undefined) {
      const last = this.segments.at(-1);
      if (last?.base !== endSegment.base)
        throw this.#corrupt(`a truncation ends segment ${endSegment.base}, which does not exist`);
      this.segments[this.segments.length - 1] = { ...last, tag: endSegment.tag, length: endLength };
    }
    this.segments.push({ base: to, tag: newTag, length: -1 });
    const kept: Piece[] = [];
    for (const piece of this.pieces) {
      if (piece.endOffset <= to) kept.push(piece);
      else if (piece.startOffset < to) {
        // One record may carry several batches, of which only the first ones survive the truncation.
        kept.push({ ...piece, length: Math.min(piece.length, endLength - piece.position), endOffset: to });
      }
    }
    this.pieces = kept;
    this.directEnds = this.directEnds.filter((end) => end.offset <= to);
    this.#maybeCovered = false;
    this.epochs.truncateTo(to);
    this.configurations.truncateTo(to);
    this.hidden.truncateTo(to);
    const start: DurablePoint = { segmentBase: to, position: 0, offset: to };
    if (this.mark === undefined || this.mark.offset >= to) this.mark = start;
    if (this.#tail === undefined || this.#tail.offset >= to) this.#tail = start;
  }

  /** Drops the log's segments and its journalled pieces. */
  #applyReset(record: JournalRecord): void {
    if (record.generation <= this.generation) return;
    const { logStart, segment, removed, epochs, configurations, hidden } = decodeReset(record.payload);
    this.generation = record.generation;
    this.appliedCount++;
    this.removed.push(...removed);
    this.segments = [{ ...segment, length: -1 }];
    this.pieces = [];
    this.directEnds = [];
    // The log start decreases only after an unclean recovery.
    this.logStart = logStart;
    this.hwFloor = logStart;
    this.epochs.reset(epochs.map(([epoch, startOffset]) => ({ epoch, startOffset })));
    this.configurations.reset(configurations);
    this.hidden.reset(hidden);
    this.compactedTo = 0;
    this.tombstonesRemovedTo = 0;
    this.producersEmptyBelow = 0;
    this.producers = undefined;
    this.remote = undefined;
    this.#maybeCovered = false;
    this.mark = { segmentBase: segment.base, position: 0, offset: segment.base };
    this.#tail = this.mark;
  }

  /**
   * Replays a swap record, which replaces segments with a compacted one. The new segment was synced before the record was written, so
   * neither the files nor the journalled data of the replaced segments are needed. Does nothing if those segments are gone, because
   * the checkpoint covers the swap or they were deleted since. A swap from before a checkpointed truncation is skipped, since newer
   * segments may have reused the names.
   */
  #applySwap(record: JournalRecord): void {
    if (record.generation < this.generation) return;
    const { replaced, tag, length, end, maxTimestamp, tombstonesRemovedTo, compactedTo } = decodeSwap(record.payload);
    const isReplaced = (segment: FoldedSegment): boolean =>
      replaced.some((name) => name.base === segment.base && (segment.tag === -1 || name.tag === segment.tag));
    const first = this.segments.findIndex(isReplaced);
    if (first < 0) return;
    const base = replaced[0]!.base;
    const following = this.segments[first + replaced.length];
    const allThere = replaced.every((name, i) => {
      const segment = this.segments[first + i];
      return segment?.base === name.base && isReplaced(segment);
    });
    // An empty next segment is not in the list yet, so fall back to the log's tail offset.
    if (!allThere || (following?.base ?? this.#tail?.offset) !== end) {
      throw this.#corrupt(
        `a compaction replaces segments from ${base} up to offset ${end}, which do not match the log's segments`,
      );
    }
    this.segments.splice(first, replaced.length, { base, tag, length, compacted: { maxTimestamp } });
    this.removed.push(...replaced);
    this.pieces = this.pieces.filter((piece) => !replaced.some((name) => name.base === piece.segmentBase));
    this.directEnds = this.directEnds.filter((point) => !replaced.some((name) => name.base === point.segmentBase));
    const start: DurablePoint = { segmentBase: base, position: length, offset: end };
    if (this.mark !== undefined && this.mark.segmentBase >= base && this.mark.segmentBase < end) this.mark = start;
    if (this.#tail !== undefined && this.#tail.segmentBase >= base && this.#tail.segmentBase < end) this.#tail = start;
    this.compactedTo = Math.min(this.compactedTo, compactedTo ?? this.compactedTo);
    this.tombstonesRemovedTo = Math.max(this.tombstonesRemovedTo, tombstonesRemovedTo);
    this.appliedCount++;
  }

  /** Sets the final length of the last segment. */
  #endLastSegment(length: number): void {
    const last = this.segments.at(-1);
    if (last !== undefined) this.segments[this.segments.length - 1] = { ...last, length };
  }

  #apart(what: string, segmentBase: number, position: number): VarveError {
    const tail = this.#tail;
    return this.#corrupt(
      `${what} at segment ${segmentBase}, position ${position}, do not continue from segment ${tail?.segmentBase}, position ${tail?.position}`,
    );
  }

  #corrupt(what: string): VarveError {
    const { topic, partition, topicId } = this.state;
    return new VarveError('CORRUPT_JOURNAL', `journal of ${topic}-${partition} (topic id ${topicId}): ${what}`);
  }
}
