/**
 * One partition's log on one node, as the layers above see it. `PartitionLog` (partition-log.ts) implements it over a
 * `Disk`; src/cluster replicates it; embedded users get it from `Store.openLog`.
 *
 * Cursors, each the end of a gap-free prefix: durable ≤ written ≤ end. With mapped segments bytes are written (in the
 * page cache) as soon as they are accepted, so written = end, except while a journal record is awaited (docs/internals/store.md).
 */
import type { Dating, RecordDate } from '../segment/dating.js';
import type { Configuration } from '../journal/configuration-history.js';
import type { OffsetTranslation } from '../journal/hidden-batches.js';
import type { HardState, LogSpan, LogView } from '../raft/types.js';
import type { AbortedRange } from '../record/aborted-records.js';
import type { ControlKind } from '../record/control-batch.js';
import type { TransactionResult } from '../record/transaction-marker.js';
import type { Compression, Header, Record, RecordInput } from '../record/types.js';
import type { CompactionReport } from './compaction-report.js';
import type { LogOptions } from './options.js';
import type { DamageReport, RecoveryReport } from './recovery-report.js';

export type { Configuration } from '../journal/configuration-history.js';
export type { AbortedRange } from '../record/aborted-records.js';
export { ControlKind } from '../record/control-batch.js';
export type { CutBytes, DamageReport, LogPosition, RecoveryReport } from './recovery-report.js';

/** The offsets that an append's records received. */
export interface AppendedRange {
  readonly baseOffset: number;
  readonly lastOffset: number;
  /** Set for an idempotent producer's retry. The range is that of the original batch, and is acknowledged with it. */
  readonly duplicate?: true;
  /** For a duplicate: the number of hidden control batches before the original batch, including deleted ones. @internal */
  readonly hiddenBelow?: number;
}

/** Size, waiting time and isolation level of a read. */
export interface ReadOptions {
  /** The most bytes to return. At least one whole batch is returned even if it is larger. Default 1 MiB. */
  readonly maxBytes?: number;
  /** Waits until this many bytes are available; 0 returns at once. Default: 1 with `maxWaitMs`, otherwise 0. */
  readonly minBytes?: number;
  /** The longest wait for `minBytes`. Default 0; Infinity waits forever. */
  readonly maxWaitMs?: number;
  /**
   * The isolation level. 'read_committed' ends at the last stable offset, and `read` omits records of aborted transactions. The default,
   * 'read_uncommitted', reads up to the high watermark, whatever the outcome of transactions.
   */
  readonly isolation?: Isolation;
  /** Aborts the wait, and the read rejects with the signal's reason. */
  readonly signal?: AbortSignal;
}

/** Options of `Log.read`. */
export interface RecordReadOptions extends ReadOptions {
  /** The most records to return. There are fewer only at the log's end, at `maxBytes`, or at 64 MiB of decompressed records. Default: no limit. */
  readonly maxRecords?: number;
}

/** Options of `Log.append`. */
export interface LogAppendOptions {
  /** The codec that compresses the batch. Default 'none'. */
  readonly compression?: Compression;
  /**
   * Appends only if the first record gets this offset. Otherwise the call fails with OFFSET_TAKEN, once the record at that offset can
   * be read, or with OFFSET_OUT_OF_RANGE if the log ends before it.
   */
  readonly expectedOffset?: number;
}

/** Where a read ends. 'committed': the high watermark (default); 'stable': the last stable offset; 'end': the log end, for replication. */
export type ReadLimit = 'committed' | 'stable' | 'end';

/** Whether a reader sees records of transactions that have not ended, or were aborted. */
export type Isolation = 'read_uncommitted' | 'read_committed';

/** An idempotent or transactional producer, as one partition knows it. Includes writes that are not committed yet. */
export interface ProducerDescription {
  readonly producerId: number;
  readonly producerEpoch: number;
  /** The producer's last sequence number; −1 if it has written no records in this epoch. */
  readonly lastSequence: number;
  /** The timestamp of the producer's last batch or marker. */
  readonly lastTimestamp: number;
  /** The coordinator epoch of the producer's last marker; −1 if none. */
  readonly coordinatorEpoch: number;
  /** The first offset of the producer's open transaction; −1 if it has none. */
  readonly transactionStart: number;
}

/** A log's producer and transaction state. */
export interface LogProducers {
  /** True if this state is incomplete because some batches are corrupted and not yet repaired. */
  readonly hasGaps: boolean;
  /** Whether any aborted transaction is known. */
  readonly hasAborted: boolean;
  /** Aborted transactions with records in the raw offsets [from, to), which lie below the last stable offset. */
  abortedBetween(from: number, to: number): Promise<readonly (AbortedRange & { readonly lastOffset: number })[]>;
  /** Describes one producer, or all. `transactionStart` is a client-visible (dense) offset. */
  describe(producerId?: number): ProducerDescription[];
  /** Encodes producer state as record headers, one for each control batch that moves a tiered log's local start. @internal */
  seedHeaders(localStart: number): Header[];
  /** The fewest bytes that a move of the local start must delete, to outweigh the producer state that it writes. @internal */
  readonly minBytesToOffload: number;
}

/** The result of a zero-copy read. */
export interface ReadViewsResult {
  /** Zero-copy views of whole, consecutive batches; the first may begin below the offset asked for. Never write to them. */
  readonly views: readonly Buffer[];
  /** The offset to read next. */
  readonly nextOffset: number;
  readonly highWatermark: number;
  /** With 'read_committed': the transactions to skip, sorted by first offset, as in Kafka's fetch. */
  readonly abortedTransactions?: readonly AbortedRange[];
}

/** Decoded records. */
export interface ReadResult {
  /** Copies of the records, starting at exactly the requested offset. Control batches are left out. */
  readonly records: readonly Record[];
  /** The offset to read next. It advances past control batches even if `records` is empty. */
  readonly nextOffset: number;
  readonly highWatermark: number;
}

/** How a log is verified. */
export interface VerifyOptions {
  /** Cancels the verification. */
  readonly signal?: AbortSignal;
  /** Read rate limit. Default: none. */
  readonly bytesPerSecond?: number;
  /** Also verifies the active segment, up to its current end. Default false. */
  readonly active?: boolean;
  /** Verifies only the segment that holds this offset. */
  readonly at?: number;
  /**
   * For the scrubber: verifies only segments that begin in [from, to), calling `onSegment` after each. `pause` follows each read, in place
   * of the wait for `bytesPerSecond`. @internal
   */
  readonly part?: {
    readonly from: number;
    readonly to?: number;
    onSegment(end: number, bytes: number): Promise<void>;
    pause?(bytes: number): Promise<void>;
  };
}

/** The result of `Log.verify`. */
export interface VerifyReport {
  /** Segments checked, excluding any deleted meanwhile. */
  readonly segments: number;
  readonly batches: number;
  readonly bytes: number;
  /** Newly found corruption, excluding what recovery or an earlier call reported. */
  readonly damaged: readonly DamageReport[];
  /** Base offsets of valid segments whose seal (checksum file) was unreadable and has been rewritten. */
  readonly resealed: readonly number[];
}

/** A log's corruption status. 'suspect' means that a read failed, and its segment is being verified. */
export type Health = 'sound' | 'suspect' | 'damaged';

/** How far a log has been compacted. This decides whether a repair can combine the batches of two replicas. */
export interface Compaction {
  /** The log is compacted below this offset: each key has at most one record there. */
  readonly compactedTo: number;
  /** Compaction may have removed tombstones below this offset. */
  readonly tombstonesRemovedTo: number;
}

/** The offsets that a repair asks for. */
export interface WantedBatches {
  /** The first offset wanted. Both it and `end` are batch boundaries. */
  readonly offset: number;
  readonly end: number;
  /**
   * The acceptable form of the batches. 'original': as their leader wrote them. 'any': compacted batches too; then the first may begin
   * before `offset`, and the last go beyond `end`.
   */
  readonly form: 'original' | 'any';
}

/** Whole batches from another replica, with that replica's compaction progress. */
export interface OfferedBatches extends Compaction {
  readonly bytes: Buffer;
}

/** Supplies a repair with batches from other replicas. */
export interface BatchSource {
  /**
   * Returns a prefix of the wanted batches; the source chooses its size.
   * @param refuse returns the reason if a replica's batches are unusable, in which case another replica is asked
   * @throws VarveError CORRUPT_LOG when no replica has them
   */
  batches(wanted: WantedBatches, refuse: (offered: OfferedBatches) => Refusal | undefined): Promise<OfferedBatches>;
}

/** Why another replica's batches were rejected. */
export interface Refusal {
  /** 'bytes': the offered batches are corrupted too. 'history': they are intact, but do not match this log. */
  readonly fault: 'bytes' | 'history';
  readonly why: string;
}

/** The result of `Log.repair`. */
export interface RepairReport {
  readonly segments: number;
  /** Batches fetched from other replicas. */
  readonly batches: number;
  readonly bytes: number;
}

/** What the cluster knows that a replica's compaction must respect. @internal */
export interface CompactionLimits {
  /** False while this node may be wrong to take the topic for a compacted one. */
  mayCleanUp(): boolean;
  /** The first offset that a connected follower still has to receive. */
  keepsTombstonesFrom(): number;
}

/** The segment properties that retention and tiering use. @internal */
export interface TimedSegment {
  readonly base: number;
  readonly end: number;
  readonly length: number;
  readonly isActive: boolean;
  readonly maxTimestamp: number;
  readonly firstAppend: number;
  readonly lastAppend: number;
  readonly dating?: Dating | undefined;
  readonly recordDate?: Readonly<RecordDate> | undefined;
}

/**
 * One partition on this node: a log of record batches. Programs need `append` and `read`. The members that are marked internal are for
 * Varve's replication, and some of them discard records. Only Varve implements this interface.
 */
export interface Log extends Omit<LogView, 'logStart' | 'span' | 'hiddenBelow'> {
  readonly topic: string;
  readonly partition: number;
  /** The topic's UUID, as 32 hex digits without dashes. */
  readonly topicId: string;
  /** The log's options, with defaults filled in. */
  readonly options: LogOptions;
  readonly recovery: RecoveryReport;
  /** The first offset that readers see. */
  readonly start: number;
  /** The first stored offset: a batch boundary at or below `start`, or the log end if the log is empty. */
  readonly physicalStart: number;
  /** The total size of the batches in all segments, which `retentionBytes` limits. */
  readonly sizeBytes: number;
  /** Everything below this offset is in the page cache, and may be acknowledged under a relaxed flush mode. */
  readonly written: number;
  /** Everything below this offset is on disk. */
  readonly durable: number;
  /** Incremented by each truncation. I/O completions from an older generation are ignored. */
  readonly generation: number;
  /** Readers see the records below this offset: those that are committed, or acknowledged in an embedded log. */
  readonly highWatermark: number;
  /** No batch from this offset on is one of Raft's. @internal */
  readonly controlEnd: number;
  /** The first offset of the oldest transaction without a committed marker, or else the high watermark. Compaction stops here. */
  readonly lastStableOffset: number;
  /**
   * The membership history: control batches of kind Configuration, oldest first. The last one is in effect from its append
   * on, committed or not; a truncation that removes it brings the one before back, at once (Raft dissertation §4.1).
   * The first one may lie below `start`: it is the one that the log begins with. Empty: none was ever appended. Every
   * change makes a new array.
   */
  readonly configurations: readonly Configuration[];
  /** Maps this log's offsets to the dense offsets of a `Partition`. @internal */
  readonly hidden: OffsetTranslation;
  /** @internal */
  readonly producerState: LogProducers;

  // ---- replication ----

  /** The last persisted term and vote. */
  readonly hardState: HardState;
  /**
   * Journals term and vote (always synced); `done` runs when durable.
   * @throws VarveError INVALID_ARGUMENT, DISK_FAILED, CLOSED
   * @internal
   */
  saveHardState(state: HardState, done: () => void): void;
  /**
   * Appends a producer's batches, bytes[start, end). Validates each one (magic 2, CRC, no control bit, size, every record), corrects
   * a wrong max timestamp, writes base offset and epoch *in place*, then stores and journals them. All or nothing. Views that a read
   * returned are copied first.
   * A retry of one of an idempotent producer's last five batches is not stored again, and returns the original's offsets (KIP-98). A
   * call that mixes such retries with new batches is refused.
   * @param epoch leader epoch, from that of the last record on. Default: `Math.max(log.lastEpoch, 0)`, which is what
   *   embedded users want.
   * @param expectedOffset new batches are stored only at this offset, which does not count hidden batches
   * @throws VarveError INVALID_ARGUMENT, CORRUPT_BATCH, INVALID_BATCH, OUT_OF_ORDER_SEQUENCE, PRODUCER_FENCED,
   *   BATCH_TOO_LARGE, UNSUPPORTED_CODEC, DISK_FULL, DISK_FAILED, CLOSED, OVERLOADED, OFFSET_TAKEN, OFFSET_OUT_OF_RANGE
   */
  appendProduced(bytes: Uint8Array, start: number, end: number, epoch?: number, expectedOffset?: number): AppendedRange;
  /**
   * Appends a control batch; always synced.
   * @param hide whether the batch gets no dense offset. All later control batches of this log are then hidden, too. Default false.
   * @param headers the headers of the batch's record. Default: none
   * @param isAfterLoss whether the gap of record/loss-gap.ts precedes the batch, in the same write. Default false.
   * @internal
   */
  appendControl(
    kind: ControlKind,
    value: Uint8Array,
    epoch: number,
    hide?: boolean,
    headers?: readonly Header[],
    isAfterLoss?: boolean,
  ): AppendedRange;
  /**
   * Appends the marker that ends a producer's transaction in this partition; always synced. The transaction coordinator
   * calls this. A repeated call appends another marker, which has no effect.
   * @param epoch leader epoch; default: that of the last record
   * @throws VarveError PRODUCER_FENCED, COORDINATOR_FENCED, INVALID_ARGUMENT, DISK_FULL, DISK_FAILED, CLOSED
   */
  appendMarker(
    producerId: number,
    producerEpoch: number,
    result: TransactionResult,
    coordinatorEpoch: number,
    epoch?: number,
  ): AppendedRange;
  /**
   * Appends a leader's batches on a follower. The first must start at the log end. Checks structure, CRC, contiguous
   * offsets, and that epochs never decrease or exceed `maxEpoch`.
   * @param isValidated the caller has just checked each batch's structure and CRC
   * @internal
   */
  appendReplicated(bytes: Buffer, start: number, end: number, maxEpoch: number, isValidated?: boolean): AppendedRange;
  /**
   * Truncates the log at offset `to`. Throws INVARIANT_BROKEN below the high watermark. The truncation is journalled
   * before any new byte is stored.
   * @internal
   */
  truncate(to: number): void;
  /**
   * Empties the log of a replica that is behind the leader's log start. It then starts and ends at `logStart`; if that lies
   * inside a batch, the next append brings the whole batch. The epoch and membership histories restart from the arguments.
   * Journalled before any file is touched.
   * @param logStart at or above the high watermark, which moves there
   * @param prevEpoch epoch of the preceding record; −1 if unknown
   * @param hiddenBelow hidden batches below `logStart`. Default 0.
   * @internal
   */
  reset(logStart: number, prevEpoch: number, configuration: Configuration | undefined, hiddenBelow?: number): void;
  /**
   * Like `reset`, but restarts at offset 0 and discards even committed records, for when an unclean recovery has elected a leader
   * that lacks them. The log is empty at once; nothing may be appended before the promise resolves.
   * @param members the start of the membership history. Default: none
   * @internal
   */
  giveUp(members?: Uint8Array): Promise<void>;
  /** Raises the high watermark, never lowers it, and wakes waiting reads. @internal */
  advanceHighWatermark(to: number): void;
  /**
   * Persists the high watermark, so that no crash can lower it. Works on a full disk.
   * @throws VarveError DISK_FAILED, CLOSED
   * @internal
   */
  saveHighWatermark(): Promise<void>;
  /**
   * Advances the log start to `offset` (≤ high watermark), and deletes the whole segments below it. An embedded log
   * that is left without records also frees its active segment, from 1 MiB on.
   * @throws VarveError OFFSET_OUT_OF_RANGE, DISK_FAILED, CLOSED
   */
  deleteBefore(offset: number): Promise<void>;
  /**
   * Offset up to which `retentionMs` and `retentionBytes` allow deletion: whole segments below the high watermark; the log start
   * when there is nothing to delete. An embedded log applies it itself; in a replicated log, the leader does.
   * @param retentionMs takes the place of the log's own
   * @internal
   */
  retentionPoint(retentionMs?: number): number;
  /** The log's segments with their times, oldest first. @internal */
  readonly timedSegments: readonly TimedSegment[];
  /** The time at which ages are judged: now, or earlier while the clock may be ahead. @internal */
  readonly agesAt: number;
  /** How long the log had been idle when it was opened. @internal */
  readonly downtime: Downtime;
  /** @see StoreClock.acceptedNow @internal */
  readonly acceptedNow: number | undefined;
  /** A tiered log's committed upload state, which the log stores as opaque text. A reset removes it. @internal */
  readonly remote: string | undefined;
  /** Replaces `remote` at once, and resolves when that is durable. @throws VarveError DISK_FAILED, CLOSED @internal */
  saveRemote(remote: string | undefined): Promise<void>;
  /** Lets this retention ignore the times of control batches. @throws VarveError CORRUPT_LOG @internal */
  dateByRecords(retentionMs: number): Promise<void>;
  /** Rolls the active segment if all its records are older than `retentionMs`, and it has been in use for `minAgeMs`. @internal */
  rollIfOlder(retentionMs: number, minAgeMs: number): void;
  /** Rolls the active segment unless it is empty. @throws VarveError DISK_FULL, DISK_FAILED, CLOSED @internal */
  roll(): void;
  /** The position in its segment of the batch that holds `offset`, a record of the log. @throws VarveError CORRUPT_LOG @internal */
  positionOf(offset: number): number;
  /**
   * Bytes of the segment that holds `offset`. Nothing checks them, so the caller must.
   * @returns undefined if the log has no such bytes
   * @throws VarveError CORRUPT_LOG, DISK_FAILED, CLOSED
   * @internal
   */
  uncheckedBytes(offset: number, position: number, length: number): Buffer | undefined;
  /** Like `warm`, for `uncheckedBytes`. @internal */
  warmBytes(offset: number, position: number, length: number): Promise<void> | undefined;
  /** Whether `viewsFrom` verifies the batches that it returns from this offset, so that their reader need not. @internal */
  verifiesFrom(offset: number): boolean;
  /** Changes a replicated log's options in place, except those that need a reopen (see `liveOptions`). @internal */
  reconfigure(options: LogOptions): void;
  /** Set by the replica that drives this log. @internal */
  compactionLimits: CompactionLimits | undefined;
  /** Lets segments roll before `segmentBytes`, at the size that `bytes` gives at each append. @internal */
  limitSegments(bytes: () => number): void;
  /** Records durably that the batches just copied come from a log that lacks tombstones below `offset`. @internal */
  noteTombstonesRemoved(offset: number): void;
  /** Called when a group commit moved `durable` or `written`, or `generation` changed. */
  onProgress: (() => void) | undefined;
  /** True while producers should be held back (pendingMaxBytes, the async bound, or the journal limit is reached). */
  readonly throttled: boolean;
  /** Resolves when `throttled` is false. */
  whenWritable(): Promise<void>;

  // ---- reading ----

  /** Whole batches from `start` (a batch boundary): at most `maxBytes`, but at least one. Blocks; call `warm` first. @internal */
  span(start: number, maxBytes: number): LogSpan;
  /**
   * Returns views of the batches from `offset` up to `limit`, without waiting. A replicated log verifies them: the
   * views end before a corrupted batch, and `health` changes. @throws VarveError CORRUPT_LOG if the first batch is
   * corrupted
   */
  viewsFrom(offset: number, maxBytes: number, limit?: ReadLimit): ReadViewsResult;
  /**
   * Prefetches the data for `viewsFrom`, off the event loop. Returns undefined if it is believed to be in memory. Errors surface
   * in the read itself.
   * @param isUrgent set it if writes wait for this read. Other reads from the disk are slowed while they delay writes
   */
  warm(offset: number, maxBytes: number, isUrgent?: boolean): Promise<void> | undefined;
  /**
   * Zero-copy read below the high watermark, with long poll. Views stay valid for as long as they are held, also after
   * deletion and close; writing to one is forbidden.
   * @throws VarveError INVALID_ARGUMENT, OFFSET_OUT_OF_RANGE, CORRUPT_LOG for a damaged range, DISK_FAILED, CLOSED
   */
  readViews(offset: number, options?: ReadOptions): Promise<ReadViewsResult>;
  /**
   * Reads decoded copies of the records below the high watermark, with long polling. The keys and values of one read share their memory,
   * so copy those that you keep for long.
   * @throws VarveError INVALID_ARGUMENT, OFFSET_OUT_OF_RANGE, CORRUPT_LOG for a damaged range, DISK_FAILED, CLOSED
   */
  read(offset: number, options?: RecordReadOptions): Promise<ReadResult>;
  /**
   * First offset below the high watermark whose record timestamp is ≥ `timestamp`; undefined if there is none.
   * @throws VarveError INVALID_ARGUMENT
   */
  offsetForTimestamp(timestamp: number): Promise<{ readonly offset: number; readonly timestamp: number } | undefined>;

  /**
   * Reads every rolled segment from its file and checks each batch, and all of them against the segment's seal. Damage is
   * reported, remembered (reads of the range fail with CORRUPT_LOG from now on, also after a restart), and never cut off. Appends
   * and reads go on meanwhile.
   * @throws VarveError CLOSED, INVALID_ARGUMENT; the signal's reason when it is aborted
   */
  verify(options?: VerifyOptions): Promise<VerifyReport>;
  /** The corrupted ranges found so far by recovery, `verify` or reads. */
  readonly damaged: readonly DamageReport[];
  /** Whether corruption is known or suspected. */
  readonly health: Health;
  /** Called when `health` or `damaged` may have changed. */
  onHealth: (() => void) | undefined;
  /** Called when the log or its store was closed. */
  onClosed: (() => void) | undefined;
  /** Reports a failed read in a replicated log. The segment is verified, and `onHealth` signals the result. @internal */
  suspect(offset: number): void;
  /** The path of the segment that holds an offset, for error messages. @internal */
  fileOf(offset: number): string;
  /**
   * Rewrites each corrupted segment with batches from `source`, and swaps it in once durable. Repaired segments stay repaired if
   * a later one fails.
   * @throws VarveError CORRUPT_LOG if corruption remains; DISK_FULL, DISK_FAILED, CLOSED
   * @internal
   */
  repair(source: BatchSource, signal?: AbortSignal): Promise<RepairReport>;
  /**
   * Whether the batch at `offset` is still as its leader wrote it. False where compaction may have changed it, so that other replicas may
   * hold it in another form.
   * @internal
   */
  isOriginal(offset: number): boolean;
  readonly compaction: Compaction;

  // ---- embedded use: one replica, the high watermark follows durable (sync) or written (async, none) ----

  /**
   * Encodes and appends one batch; resolves when the log's flush mode says it is acknowledged (docs/reference/durability.md). The
   * records and their buffers may be reused at once.
   * @throws VarveError INVALID_ARGUMENT for records that cannot be encoded, BATCH_TOO_LARGE, DISK_FULL (nothing was
   *   appended), DISK_FAILED, LOG_TRUNCATED, CLOSED
   */
  append(records: readonly RecordInput[], options?: LogAppendOptions): Promise<AppendedRange>;
  /** Syncs everything accepted so far, whatever the flush mode. @throws VarveError DISK_FULL if appends wait for space; DISK_FAILED, CLOSED */
  flush(): Promise<void>;
  /**
   * Rolls the active segment and compacts the log now, keeping each key's last record below the high watermark. Waits for any
   * running compaction in the store.
   * @throws VarveError INVALID_ARGUMENT when the log's `cleanup` has no 'compact', DISK_FAILED, CLOSED
   */
  compact(): Promise<CompactionReport>;
  /**
   * Closes the log, after the appends that it has accepted; the store stays open.
   * @throws VarveError DISK_FULL: nothing is lost, but reopening needs free space. DISK_FAILED
   */
  close(): Promise<void>;
  /**
   * Closes the log and deletes its data. Unlike `close`, it needs no free space.
   * @throws VarveError DISK_FULL: closed but not deleted; retry here or with `Store.deleteLog`. DISK_FAILED, CLOSED
   */
  delete(): Promise<void>;
}

/** The time between a log's last append and its opening, by the wall clock. @internal */
export interface Downtime {
  /** 0 if it is unknown. */
  readonly ms: number;
  /** The log's end at the opening. */
  readonly end: number;
}
