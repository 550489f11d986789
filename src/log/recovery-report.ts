/**
 * Reports what recovery found in a log, and every change it made on disk: bytes truncated or rewritten, files set aside, indexes
 * rebuilt.
 */
import type { LogState } from '../journal/log-state.js';
import type { DamagedRange } from '../segment/segment.js';

/** A position in a log, as a byte of a segment and as an offset. */
export interface LogPosition {
  /** The base offset of the segment, which names its file. */
  readonly segmentBaseOffset: number;
  /** The byte position in the segment file. */
  readonly position: number;
  /** Offset of the record at that position. */
  readonly offset: number;
}

/** A torn write: bytes discarded after a segment's last whole batch. */
export interface CutBytes {
  /** The base offset of the segment, which names its file. */
  readonly segmentBaseOffset: number;
  readonly position: number;
  /** Bytes discarded, up to the last non-zero one. Preallocated space is not counted. */
  readonly bytes: number;
  readonly reason: string;
}

/** A range that was durable and is now corrupted. It is kept, but not served. */
export interface DamageReport {
  /** The base offset of the segment, which names its file. */
  readonly segmentBaseOffset: number;
  readonly position: number;
  /** Where the damaged range ends: the next position that is known to be a batch boundary. */
  readonly endPosition: number;
  /** First and last offset of the records in the range, where they are known. */
  readonly baseOffset?: number;
  readonly lastOffset?: number;
  readonly reason: string;
}

/** The result of a log's recovery at opening. */
export interface RecoveryReport {
  readonly clean: boolean;
  /** After an unclean stop: true if no reboot or remount was detected. It does not prove unflushed data intact. */
  readonly pageCacheSurvived: boolean;
  /** Sequence number of the checkpoint that recovery began with; 0: there was none. */
  readonly checkpoint: number;
  /** Journal groups read after the checkpoint, for all logs of the data directory; 0 after a clean stop. */
  readonly journalGroups: number;
  /** The log's journal records that the checkpoint did not cover. */
  readonly replayedRecords: number;
  /** Bytes that were written from the journal into the log's segments. */
  readonly replayedBytes: number;
  /**
   * The position up to which the log was durable before the stop: a fault below it is corruption, a fault beyond it a torn write.
   * Undefined for a log that held nothing durable.
   */
  readonly durableMark: LogPosition | undefined;
  /** Bytes cut after the last whole batch (a torn write): the sum of `cuts`. */
  readonly truncatedBytes: number;
  readonly cuts: readonly CutBytes[];
  /** Bytes of whole batches beyond the durable mark that recovery kept, by rewriting and syncing them. */
  readonly rewrittenBytes: number;
  /** Segment files that recovery renamed and then deleted, because they were truncated away or not part of the log. */
  readonly setAside: readonly string[];
  /** Segments whose index files were rebuilt. */
  readonly rebuiltIndexes: number;
  /** Corrupted ranges at or below the durable mark. Kept, but not served. */
  readonly damaged: readonly DamageReport[];
  /**
   * Acknowledged records may be lost: the log has a relaxed flush mode and cannot prove that it kept its tail (an embedded log
   * never can after an unclean stop), or it ends below a known high watermark. True until the replica has caught up with a leader.
   */
  readonly mayHaveForgotten: boolean;
}

/** The report for a cleanly closed or new log. */
export function cleanReport(state: LogState, checkpoint = 0): RecoveryReport {
  const last = state.segments.at(-1);
  return {
    clean: true,
    pageCacheSurvived: true,
    checkpoint,
    journalGroups: 0,
    replayedRecords: 0,
    replayedBytes: 0,
    durableMark: last && { segmentBaseOffset: last.base, position: last.length, offset: state.end },
    truncatedBytes: 0,
    cuts: [],
    rewrittenBytes: 0,
    setAside: [],
    rebuiltIndexes: 0,
    damaged: damageOf(state),
    mayHaveForgotten: state.forgot !== undefined,
  };
}

export function damageOf(state: LogState): DamageReport[] {
  return state.segments.flatMap(({ base, damaged }) => damageReports(base, damaged ?? []));
}

export function damageReports(segmentBaseOffset: number, damaged: readonly DamagedRange[]): DamageReport[] {
  return damaged.map((range) => {
    const { from, to, reason } = range;
    return { segmentBaseOffset, position: from, endPosition: to, ...offsetsOf(range), reason };
  });
}

export function offsetsOf({ startOffset, endOffset }: Pick<DamagedRange, 'startOffset' | 'endOffset'>): {
  readonly baseOffset?: number;
  readonly lastOffset?: number;
} {
  return {
    ...(startOffset !== undefined && { baseOffset: startOffset }),
    ...(endOffset !== undefined && { lastOffset: endOffset - 1 }),
  };
}
