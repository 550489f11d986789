/**
 * The producer and transaction state of one log, and the snapshots that let the log open without replaying all its batches.
 *
 * A snapshot is taken at the high watermark, when a checkpoint finds that the log has rolled or grown enough since the last one,
 * before retention removes what an older one would need, and at a clean close. A small one that only shortens the replay goes
 * into the log's checkpoint row, where it costs no fsync; the others are files.
 *
 * Truncations never go below the high watermark, so they never invalidate a snapshot or require deleting one. Changes above it
 * are undone in memory (producer-state.ts).
 *
 * Opening: 1. snapshots beyond the log end (records were lost) are deleted; 2. the newest valid one is loaded, which also gives a
 * lower bound for the high watermark; 3. later batches are replayed. Without a usable one the whole log is. `emptyBelow` of the
 * log's checkpoint row stands for an empty snapshot: a log without producer ids writes no files and replays only what no
 * checkpoint covers.
 *
 * If corrupted batches could not be replayed, a replica's state has *gaps*: it writes no snapshot, and derives the state again
 * after the repair (`fillGaps`). An unreplicated log continues with the partial state.
 *
 * The state of deleted batches is lost if the log is reset to the leader's log start, crashes between the deletion and the next
 * snapshot, or can read neither snapshot. A snapshot that is followed by deleted batches is ignored, because stale state would
 * reject a valid producer, whereas an unknown producer is always accepted.
 */
import { crashPoint } from '../../diagnostics/crash-points.js';
import type { DirectoryEntry, Disk, Journal } from '../../disk/disk.js';
import { VarveError } from '../../errors/errors.js';
import type { AbortedTransaction } from '../../index/txn-index.js';
import { HiddenBatches, type OffsetTranslation } from '../../journal/hidden-batches.js';
import { type LogState, type ProducersInRow, producersInRow } from '../../journal/log-state.js';
import { baseOffsetAt, batchSizeAt, hasProducerAt } from '../../record/record-batch.js';
import type { Header } from '../../record/types.js';
import { isCompacted, parseTxnIndexFileName } from '../../segment/file-names.js';
import type { SegmentList } from '../../segment/segment-list.js';
import type { AppendedRange, LogProducers, ProducerDescription } from '../log.js';
import { AbortedTransactions, type TxnFilesWork } from './aborted-transactions.js';
import { type FaultVisitor, replayBatches } from './batch-replay.js';
import type { ProducerMemory } from './producer-memory.js';
import { minBytesToOffload, seedHeaders, seedsAt } from './producer-seeds.js';
import { decodeSnapshot, encodeSnapshot, parseSnapshotFileName, snapshotFileName } from './producer-snapshot.js';
import { ProducerState } from './producer-state.js';

/** The newest snapshot, and the previous one as a fallback. */
const KEPT_SNAPSHOTS = 2;
const NO_SNAPSHOT = -1;
/**
 * A snapshot is due when opening would replay more bytes than both this limit and a size proportional to the number of producers, so that
 * snapshots stay a small part of the writes.
 */
const REPLAY_BYTES = 128 * 1024;
const REPLAY_BYTES_PER_PRODUCER = 2048;
const MAX_IN_ROW_BYTES = 2048;
/** Batches appended while the state is rebuilt are buffered up to this size, and otherwise read again. */
const MAX_MEANWHILE_BYTES = 8 * 1024 * 1024;

export interface ProducersContext {
  readonly disk: Disk;
  readonly directory: string;
  readonly listing: readonly DirectoryEntry[];
  readonly state: LogState;
  readonly segments: SegmentList;
  readonly replicated: boolean;
  readonly now: number | undefined;
  readonly memory: ProducerMemory;
  /** Called where the replay finds corruption. */
  readonly onFault?: FaultVisitor;
}

/** The starting point of a replay: an optional snapshot, and the offset to continue from. */
interface Origin {
  readonly from: number;
  /** The snapshot, kept encoded because decoded entries would use heap that no memory limit accounts for. */
  readonly snapshot?: Buffer;
}

interface Derived {
  readonly origin: Origin;
  readonly state: ProducerState;
  readonly aborted: AbortedTransactions;
}

type LogFiles = Pick<ProducersContext, 'disk' | 'directory' | 'segments' | 'memory'> &
  Pick<LogState, 'topicId' | 'partition'>;

/** The active segment's base offset and length when the last producer snapshot was taken. */
interface SnapshotMark {
  readonly base: number;
  readonly length: number;
  /** The high watermark was below the log end, so the snapshot does not cover the whole segment. */
  readonly wasBehind: boolean;
}

export interface SnapshotWork {
  readonly offset: number;
  readonly bytes: Buffer;
  readonly txnFiles: TxnFilesWork;
  readonly mark: SnapshotMark;
}

export class PartitionProducers implements LogProducers {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #log: LogFiles;
  readonly #segments: SegmentList;
  #state: ProducerState;
  #aborted: AbortedTransactions;
  /** Set if the producer state is incomplete because the replay skipped corrupted batches: the point to replay from after a repair. */
  #gaps: Origin | undefined;
  /** Batches appended while `fillGaps` runs. Set to undefined if the buffer overflows or the log is truncated. */
  #meanwhile: Buffer[] | undefined;
  #meanwhileBytes = 0;
  /** Counts truncations and resets. */
  #cuts = 0;
  /** Offsets of the snapshot files, newest last. */
  #snapshots: number[];
  #inRow: ProducersInRow | undefined;
  #field: LogState['producers'];
  #mark: SnapshotMark = { base: 0, length: 0, wasBehind: false };
  #isClosed = false;
  #emptyBelow: number;
  #highWatermark: number;

  private constructor(
    log: LogFiles,
    { state, aborted }: Derived,
    snapshots: number[],
    emptyBelow: number,
    highWatermark: number,
    gaps: Origin | undefined,
  ) {
    this.#gaps = gaps;
    this.#disk = log.disk;
    this.#directory = log.directory;
    this.#log = log;
    this.#segments = log.segments;
    this.#state = state;
    this.#aborted = aborted;
    this.#snapshots = snapshots;
    this.#emptyBelow = emptyBelow;
    this.#highWatermark = highWatermark;
  }

  static async open(context: ProducersContext): Promise<PartitionProducers> {
    const { disk, directory, state: row, segments, now, memory } = context;
    const log = { disk, directory, segments, memory, topicId: row.topicId, partition: row.partition };
    const names = context.listing.map(({ name }) => name);
    const offsets = names.map(parseSnapshotFileName).filter((offset) => offset !== undefined);
    const emptyBelow = Math.min(row.producersEmptyBelow ?? 0, row.end);
    const snapshots = offsets.filter((offset) => offset <= row.end);
    const useless = offsets.filter((offset) => offset > row.end).map(snapshotFileName);
    const first = segments.all[0]!.base;
    // Ignore a snapshot that is followed by deleted batches. Its stale state could refuse a valid producer, while an unknown
    // producer may start at any sequence (KIP-360).
    const usable = snapshots.filter((offset) => offset >= first && offset >= emptyBelow);
    const inRow = originInRow(row, segments, Math.max(first, emptyBelow, (snapshots.at(-1) ?? NO_SNAPSHOT) + 1));
    let derived = inRow && derive(log, inRow, now);
    for (let i = usable.length - 1; i >= 0 && derived === undefined; i--) {
      const offset = usable[i]!;
      const snapshot = await disk.readFile(`${directory}/${snapshotFileName(offset)}`);
      derived = snapshot && derive(log, { from: offset, snapshot }, now);
      if (derived !== undefined) continue;
      useless.push(snapshotFileName(offset));
      snapshots.splice(snapshots.indexOf(offset), 1);
    }
    derived ??= derive(log, { from: Math.max(first, emptyBelow) }, now)!;
    const { origin, state, aborted } = derived;
    try {
      const stray = names.filter((name) => (parseTxnIndexFileName(name) ?? first) < first);
      const removed = [...useless, ...stray].map((name) => `${directory}/${name}`);
      // The removal of stale files must be durable before their offsets are reused.
      if (removed.length > 0) await disk.removeFiles(removed);

      const known = Math.max(row.hwFloor, origin.snapshot ? origin.from : 0, await committedWith(segments, row));
      const highWatermark = context.replicated ? Math.min(known, row.end) : row.end;
      let hasGaps = false;
      let replayedBytes = 0;
      const apply = applyTo(state, aborted, highWatermark, new HiddenBatches(row.hidden));
      const visit = (bytes: Buffer, position: number): void => {
        replayedBytes += batchSizeAt(bytes, position);
        apply(bytes, position);
      };
      await replayBatches(disk, segments.all, origin.from, row.end, visit, (...fault) => {
        hasGaps = context.replicated;
        context.onFault?.(...fault);
      });
      state.commit(highWatermark);
      const producers = new PartitionProducers(
        log,
        derived,
        snapshots,
        emptyBelow,
        highWatermark,
        hasGaps ? origin : undefined,
      );
      if (origin === inRow) producers.#inRow = producersInRow(row);
      producers.#field = row.producers;
      producers.#mark = {
        base: segments.active.base,
        length: segments.active.length - replayedBytes,
        wasBehind: false,
      };
      return producers;
    } catch (error) {
      state.release();
      throw error;
    }
  }

  /** Rebuilds the producer state after a repair, if corrupted batches had been skipped. */
  async fillGaps(now: number | undefined, hidden: OffsetTranslation): Promise<void> {
    while (this.#gaps !== undefined) {
      const first = this.#segments.all[0]!.base;
      // Ignore the snapshot if batches after it were deleted meanwhile: its stale state could refuse a valid producer.
      const { origin, state, aborted } = derive(
        this.#log,
        this.#gaps.from < first ? { from: first } : this.#gaps,
        now,
      )!;
      const apply = applyTo(state, aborted, this.#highWatermark, hidden);
      const cuts = this.#cuts;
      let isWhole = true;
      let meanwhile: Buffer[] | undefined;
      try {
        // If the buffer of concurrent appends overflows, read them from the log too. Each round has less to read.
        for (let at = origin.from; meanwhile === undefined && isWhole && cuts === this.#cuts; ) {
          const { end } = this.#segments.active;
          this.#meanwhile = [];
          this.#meanwhileBytes = 0;
          await replayBatches(this.#disk, this.#segments.all, at, end, apply, () => {
            isWhole = false;
          });
          meanwhile = this.#meanwhile;
          this.#meanwhile = undefined;
          at = end;
        }
      } finally {
        state.release();
      }
      if (!isWhole || this.#isClosed) return;
      // A truncation may have removed the replayed batches.
      if (meanwhile === undefined) continue;
      for (const bytes of meanwhile) apply(bytes, 0);
      state.commit(this.#highWatermark);
      this.#state.release();
      state.chargeTo(this.#log.memory, this.#log.topicId);
      this.#state = state;
      this.#aborted = aborted;
      this.#gaps = undefined;
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#state.release();
  }

  get hasGaps(): boolean {
    return this.#gaps !== undefined;
  }

  /** The high watermark. On opening, it is at least the checkpoint's high watermark and the snapshot's offset. */
  get highWatermark(): number {
    return this.#highWatermark;
  }

  knows(producerId: number): boolean {
    return this.#state.has(producerId);
  }

  get hasAborted(): boolean {
    return !this.#aborted.isEmpty;
  }

  describe(producerId?: number): ProducerDescription[] {
    return this.#state.describe(producerId);
  }

  check(bytes: Buffer, start: number, end: number, name: string): AppendedRange | undefined {
    return this.#state.check(bytes, start, end, name);
  }

  checkMarker(producerId: number, producerEpoch: number, coordinatorEpoch: number, name: string): void {
    this.#state.checkMarker(producerId, producerEpoch, coordinatorEpoch, name);
  }

  /** Called when a batch with a producer id was stored at the log end. */
  apply(bytes: Buffer, position: number, hiddenBelow: number): void {
    if (this.#meanwhile !== undefined) this.#keep(bytes, position);
    const transaction = this.#state.apply(bytes, position, hiddenBelow);
    if (transaction !== undefined) this.#aborted.add(transaction);
  }

  /** Called when one of Raft's control batches was stored at the log end. Applies any producer state in its header. */
  seed(bytes: Buffer, position: number): void {
    if (this.#meanwhile !== undefined) this.#keep(bytes, position);
    this.#state.seed(seedsAt(bytes, position));
  }

  seedHeaders(localStart: number): Header[] {
    return seedHeaders(this.#state.entriesBelow(Number.POSITIVE_INFINITY), localStart);
  }

  get minBytesToOffload(): number {
    return minBytesToOffload(this.#state.size);
  }

  truncate(offset: number): void {
    this.#cuts++;
    this.#meanwhile = undefined;
    this.#state.truncate(offset);
    this.#aborted.truncate(offset);
  }

  /** Forgets all producers when the log is emptied. Each may then start at any sequence number (KIP-360). */
  reset(logStart: number): void {
    this.#cuts++;
    this.#meanwhile = undefined;
    this.#gaps = undefined;
    this.#inRow = undefined;
    this.#state.clear();
    this.#aborted.truncate(0);
    this.#emptyBelow = 0;
    this.commit(logStart);
  }

  /** Removes the producer state files after the log was emptied. Must finish before the old offsets are reused. */
  async removeFiles(): Promise<void> {
    const snapshots = this.#snapshots.map((offset) => `${this.#directory}/${snapshotFileName(offset)}`);
    const paths = [...snapshots, ...this.#aborted.paths];
    this.#snapshots = [];
    this.#aborted = new AbortedTransactions(this.#log, 0, []);
    if (paths.length > 0) await this.#disk.removeFiles(paths);
  }

  commit(highWatermark: number): void {
    this.#highWatermark = highWatermark;
    this.#state.commit(highWatermark);
  }

  get lastStableOffset(): number {
    return Math.min(this.#highWatermark, this.#state.firstUnstableOffset);
  }

  /** Aborted transactions with records in [from, to), below the last stable offset; by first offset. */
  abortedBetween(from: number, to: number): Promise<AbortedTransaction[]> {
    return this.#aborted.between(from, to);
  }

  /** For the checkpoint row: no batch below this offset contributes to the producer state. */
  get emptyBelow(): number {
    const isEmpty = this.#gaps === undefined && this.#state.isEmpty && this.#aborted.isEmpty;
    if (isEmpty) this.#emptyBelow = this.#highWatermark;
    return this.#emptyBelow;
  }

  /** The small snapshot to store in the checkpoint row, unless a snapshot file is newer. */
  get inRow(): ProducersInRow | undefined {
    return this.#inRow;
  }

  /** The producer snapshot for the log's checkpoint row. An unchanged one is the same array, so checkpoints do not write it again. */
  row(generation: number): Pick<LogState, 'producers'> {
    if (this.#inRow === undefined) return {};
    if (this.#field?.[0] !== generation || this.#field[2] !== this.#inRow[1])
      this.#field = [generation, ...this.#inRow];
    return { producers: this.#field };
  }

  /**
   * Captures the snapshot file to write, if one is due. A small snapshot may update `inRow` instead.
   * @param need 'roll': due if the log has rolled or grown since the last snapshot; 'now': due if the last one is below
   *   the high watermark
   */
  capture(need: 'roll' | 'now'): SnapshotWork | undefined {
    const offset = this.#highWatermark;
    const last = this.#snapshots.at(-1) ?? NO_SNAPSHOT;
    const { base } = this.#segments.all[this.#segments.indexOf(offset)]!;
    const needsFile = this.#aborted.hasRepairs || (need === 'now' ? offset > last : base > Math.max(last, 0));
    if (!(needsFile || this.#isReplayLong()) || this.#gaps !== undefined || this.emptyBelow === offset)
      return undefined;
    const txnFiles = this.#aborted.capture(offset);
    const bytes = encodeSnapshot({
      topicId: this.#log.topicId,
      partition: this.#log.partition,
      offset,
      entries: this.#state.committedEntries(),
      txnFiles: txnFiles.files,
    });
    const { active } = this.#segments;
    const mark = { base: active.base, length: active.length, wasBehind: offset < active.end };
    if (needsFile || bytes.length > MAX_IN_ROW_BYTES || txnFiles.writes.length > 0) {
      this.#inRow = undefined;
      return { offset, bytes, txnFiles, mark };
    }
    this.#inRow = [offset, bytes.toString('base64')];
    this.#mark = mark;
    return undefined;
  }

  #isReplayLong(): boolean {
    if (this.#highWatermark <= (this.#inRow?.[0] ?? this.#snapshots.at(-1) ?? 0)) return false;
    const { base, length, end } = this.#segments.active;
    const mark = this.#mark;
    if (base !== mark.base || (mark.wasBehind && this.#highWatermark === end)) return true;
    return length - mark.length > Math.max(REPLAY_BYTES, REPLAY_BYTES_PER_PRODUCER * this.#state.size);
  }

  /** Writes the snapshot durably. The batches below it, and the journal as of the capture, must already be durable. */
  async write({ offset, bytes, txnFiles, mark }: SnapshotWork): Promise<void> {
    await this.#aborted.write(txnFiles);
    crashPoint('snapshot');
    await this.#disk.replaceFile(`${this.#directory}/${snapshotFileName(offset)}`, bytes);
    this.#aborted.written(txnFiles);
    this.#mark = mark;
    const snapshots = [...this.#snapshots.filter((each) => each !== offset), offset];
    const old = snapshots.splice(0, Math.max(0, snapshots.length - KEPT_SNAPSHOTS));
    this.#snapshots = snapshots;
    if (old.length > 0) await this.#disk.removeFiles(old.map((each) => `${this.#directory}/${snapshotFileName(each)}`));
  }

  /** Ensures that a snapshot covers the segments below `base`. Call it before removing them. */
  async saveBefore(base: number, journal: Journal): Promise<void> {
    const last = this.#snapshots.at(-1) ?? NO_SNAPSHOT;
    const work = last < base ? this.capture('now') : undefined;
    if (work === undefined) return;
    await journal.flush();
    await this.write(work);
  }

  async removeSnapshotsBelow(offset: number): Promise<void> {
    const old = this.#snapshots.filter((each) => each < offset);
    this.#snapshots = this.#snapshots.filter((each) => each >= offset);
    if (old.length > 0) await this.#disk.removeFiles(old.map((each) => `${this.#directory}/${snapshotFileName(each)}`));
  }

  /** Forgets the aborted transactions whose markers compaction removed: those in [from, to) but not in `kept`. */
  async pruneAborted(from: number, to: number, kept: ReadonlySet<number>): Promise<void> {
    const paths = await this.#aborted.prune(from, to, kept);
    if (paths.length > 0) await this.#disk.removeFiles(paths);
  }

  async removeBelow(base: number): Promise<void> {
    const paths = this.#aborted.removeBelow(base);
    if (paths.length > 0) await this.#disk.removeFiles(paths);
  }

  expire(now: number | undefined, idleMs: number): void {
    this.#state.expire(now, this.#log.memory.expirationMs(idleMs));
  }

  #keep(bytes: Buffer, position: number): void {
    const batch = Buffer.from(bytes.subarray(position, position + batchSizeAt(bytes, position)));
    this.#meanwhileBytes += batch.length;
    if (this.#meanwhileBytes > MAX_MEANWHILE_BYTES) this.#meanwhile = undefined;
    else this.#meanwhile?.push(batch);
  }
}

/** Derives the producer state from a replay origin; undefined if the snapshot is corrupted. The caller releases the state. */
function derive(log: LogFiles, origin: Origin, now: number | undefined): Derived | undefined {
  const { from: offset, snapshot } = origin;
  const decoded = snapshot === undefined ? { entries: [], txnFiles: [] } : decodeSnapshot(snapshot, { ...log, offset });
  if (decoded === undefined) return undefined;
  const state = new ProducerState(now, decoded.entries);
  state.chargeTo(log.memory, log.topicId);
  const txnFiles = decoded.txnFiles.filter(({ base }) => base >= log.segments.all[0]!.base);
  return { origin, state, aborted: new AbortedTransactions(log, offset, txnFiles) };
}

/** The checkpoint row's snapshot, unless it is below `lowest`, or compaction may have removed markers after it. */
function originInRow(row: LogState, segments: SegmentList, lowest: number): Origin | undefined {
  const producers = producersInRow(row);
  if (producers === undefined) return undefined;
  const [from, text] = producers;
  if (from < lowest || from > row.end || segments.all.slice(segments.indexOf(from)).some(isCompacted)) return undefined;
  return { from, snapshot: Buffer.from(text, 'base64') };
}

/** The offset below which records must be committed, given the log start: the log start itself, or the end of a batch that spans it. */
async function committedWith(segments: SegmentList, { logStart, end, hwFloor }: LogState): Promise<number> {
  const segment = segments.all[segments.indexOf(logStart)]!;
  if (logStart >= end || logStart <= segment.base || logStart < hwFloor) return logStart;
  try {
    await segment.prepareLookup(logStart - 1);
    return segment.lastOffsetAt(segment.positionOf(logStart - 1)) + 1;
  } catch (error) {
    // The batch is corrupted. The leader will supply the high watermark.
    if (!(error instanceof VarveError) || error.code !== 'CORRUPT_LOG') throw error;
    return logStart;
  }
}

function applyTo(
  state: ProducerState,
  aborted: AbortedTransactions,
  highWatermark: number,
  hidden: OffsetTranslation,
): (bytes: Buffer, position: number) => void {
  return (bytes, position) => {
    if (!hasProducerAt(bytes, position)) return state.seed(seedsAt(bytes, position));
    const offset = baseOffsetAt(bytes, position);
    const transaction = state.apply(bytes, position, hidden.below(offset));
    if (transaction !== undefined) aborted.add(transaction);
    state.commit(Math.min(highWatermark, offset));
  };
}
