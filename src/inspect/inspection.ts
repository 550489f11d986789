/**
 * The result of inspecting a data directory: plain data, printed by `varve inspect`.
 *
 * A finding is `damage` when durable bytes are corrupted or missing, a `note` when it is worth knowing but harmless (a torn
 * write that recovery cuts, an index that is rebuilt).
 */
import type { LogPosition, RecoveryReport } from '../log/log.js';
import type { DamagedRange } from '../segment/segment.js';

export interface Finding {
  readonly severity: 'damage' | 'note';
  /** The file concerned and, where it helps, the position in it. */
  readonly where: string;
  readonly what: string;
  readonly advice: string;
}

export interface CheckpointInspection {
  readonly file: string;
  readonly bytes: number;
  readonly sequence: number;
  readonly logs: number;
  /** The first journal file that is still needed. */
  readonly journalFile: number;
  /** Whether the machine has not been restarted since the checkpoint; undefined if unknown. */
  readonly sameBoot: boolean | undefined;
}

export interface JournalFileInspection {
  readonly name: string;
  readonly bytes: number;
  /** `covered`: the checkpoint no longer needs this file. `spare`: the file is new or recycled, and not written yet. */
  readonly use: 'needed' | 'covered' | 'spare';
}

export interface JournalGroupInspection {
  readonly file: number;
  readonly position: number;
  readonly lsn: number;
  readonly records: readonly {
    readonly type: string;
    readonly log: string;
    readonly bytes: number;
    readonly lastOffset: number;
    readonly generation: number;
  }[];
}

export interface JournalInspection {
  readonly files: readonly JournalFileInspection[];
  readonly groups: number;
  /** Counts by record type. */
  readonly records: Readonly<Record<string, number>>;
  /** Where the journal's valid groups end; undefined if no file is in use, or the journal cannot be read to its end. */
  readonly end: { readonly file: string; readonly position: number; readonly why: string } | undefined;
}

export interface IndexInspection {
  /**
   * The state of an index file. `missing` and `unusable` indexes are rebuilt from the log. `wrong`: an entry contradicts the batches.
   * `rebuilt`: recovery would write this index from the batches, and the file on disk is absent or different.
   */
  readonly state: 'right' | 'missing' | 'unusable' | 'wrong' | 'unchecked' | 'rebuilt';
  readonly entries: number;
}

export interface SegmentInspection {
  readonly file: string;
  readonly base: number;
  readonly tag: number;
  readonly end: number;
  /** The bytes of the segment's whole batches. `fileBytes` is the size of its file. */
  readonly length: number;
  readonly fileBytes: number;
  /** The segment's state. `sealed`: rolled and checkpointed; `rolled`: rolled since the last checkpoint; `active`: takes the next append. */
  readonly state: 'sealed' | 'rolled' | 'active';
  /** The following counts are valid only if every batch was read. */
  readonly verified: boolean;
  readonly batches: number;
  readonly controlBatches: number;
  readonly records: number;
  readonly firstEpoch: number;
  readonly lastEpoch: number;
  /** The smallest timestamp in the segment; −1 if there is none. */
  readonly minTimestamp: number;
  readonly maxTimestamp: number;
  readonly damaged: readonly DamagedRange[];
  readonly index: IndexInspection;
  readonly timeIndex: IndexInspection;
  /** The result of checking the `.seal` file against the headers of all batches. `none`: the segment is not sealed yet. */
  readonly seal: Exclude<IndexInspection['state'], 'rebuilt'> | 'none';
}

export interface PartitionInspection {
  readonly name: string;
  readonly directory: string;
  readonly topicId: string;
  readonly logStart: number;
  readonly end: number;
  readonly highWatermarkFloor: number;
  readonly term: number;
  readonly vote: number;
  readonly generation: number;
  readonly relaxed: boolean;
  readonly epochs: readonly (readonly [epoch: number, start: number])[];
  /** The result of checking `leader-epoch-checkpoint` against the batches. */
  readonly epochFile: 'right' | 'missing' | 'old' | 'unusable';
  readonly durableMark: LogPosition | undefined;
  readonly segments: readonly SegmentInspection[];
  readonly snapshots: number;
  readonly txnIndexes: number;
  /** The recovery report that opening the log would give. */
  readonly recovery: RecoveryReport;
}

export interface DirectoryInspection {
  readonly path: string;
  readonly clusterId: string;
  readonly nodeId: number;
  readonly directoryId: string;
  readonly formatVersion: number;
  /** The pid of the process that has the directory open; 0 if its pid is unknown; undefined if none was detected. */
  readonly openIn: number | undefined;
  /** The directory changed during the inspection, so findings may be spurious. */
  readonly changing: boolean;
  readonly cleanMark: number | undefined;
  readonly checkpoint: CheckpointInspection | undefined;
  readonly previousCheckpoint: CheckpointInspection | undefined;
  readonly reserveBytes: number;
  readonly journal: JournalInspection;
  /** Whether the store was closed cleanly, so that opening needs no recovery. Undefined if opening would be refused; the findings say why. */
  readonly clean: boolean | undefined;
  readonly partitions: readonly PartitionInspection[];
  /** Segments whose batches were not read. */
  readonly skipped: { readonly segments: number; readonly bytes: number };
  readonly findings: readonly Finding[];
}

/** A batch, as `--batches` shows it. */
export interface BatchInspection {
  readonly partition: string;
  readonly file: string;
  readonly position: number;
  readonly bytes: number;
  readonly baseOffset: number;
  readonly lastOffset: number;
  readonly epoch: number;
  readonly records: number;
  readonly compression: string;
  readonly isControl: boolean;
  readonly isTransactional: boolean;
  readonly baseTimestamp: number;
  readonly maxTimestamp: number;
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
}

export interface InspectOptions {
  /** Only this partition: '<topic>-<number>', or the name of its directory. */
  readonly partition?: string;
  /** Whether to read every batch, or none. Default: true if the batches total at most `VERIFY_BYTES`. */
  readonly verify?: boolean;
  /** Only batches that hold this offset are handed to `onBatch`. */
  readonly offset?: number;
  /** Called for each batch of the partitions that are looked at, in order; the bytes are those of the batch. */
  readonly onBatch?: (batch: BatchInspection, bytes: Buffer) => void | Promise<void>;
  readonly onGroup?: (group: JournalGroupInspection) => void;
}
