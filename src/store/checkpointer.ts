/**
 * Writes checkpoints in the background: at an interval, and as soon as the journal is half full.
 *
 *   1. Capture the number of the journal file being written, then the state of every log that has changed since the last
 *      checkpoint (all records in older files were submitted before, so the captured states cover them). An unchanged log
 *      costs one comparison, and keeps its row. A partial checkpoint captures only the changed logs with the oldest rows;
 *      the others keep their rows, and the journal files that they need.
 *   2. Flush the journal: what was captured is durable.
 *   3. Per changed log: sync its dirty segments, write the indexes of sealed ones, set aside files that truncations
 *      removed, write the producer snapshot that a roll made due and the epoch file, sync the directory. Now the segments
 *      need no journal.
 *   4. Write the changed rows to the checkpoint files (checkpoint-files.ts).
 *   5. Recycle the journal files that no row needs, delete what was set aside.
 *
 * On a full disk the checkpoint is retried later, and the old one stays valid until then. Any other failure fails the store.
 */
import { crashPoint } from '../diagnostics/crash-points.js';
import type { Disk, Journal } from '../disk/disk.js';
import type { Environment } from '../system/environment.js';
import { type CheckpointHead, encodeLogState } from '../journal/checkpoint.js';
import { type LogState, logKey } from '../journal/log-state.js';
import type { CommitQueue } from '../log/partition/commit-queue.js';
import { inParallel } from '../concurrency/in-parallel.js';
import type { PartitionLog } from '../log/partition/partition-log.js';
import type { SnapshotWork } from '../log/producers/partition-producers.js';
import type { SegmentWork } from '../log/segments/segment-writeback.js';
import { deletedDirectory } from '../segment/file-names.js';
import type { CheckpointFiles } from './checkpoint-files.js';
import { removeDeleted } from './log-removal.js';
import { EPOCH_FILE } from './recovery/own-files.js';
import { TimeSlice } from './time-slice.js';
import { invariant } from '../errors/errors.js';

const PARALLEL_LOGS = 4;
/**
 * How many logs are synced in parallel at close, or when the journal is full. A busy disk serves each request in turn, so it takes
 * this many tails of logs to outweigh one journal group of a few MiB.
 */
const PARALLEL_LOGS_MAX = 16;
/** The number of parallel syncs is chosen anew after this many logs. */
const STEP_LOGS = 128;
/** A partial checkpoint covers 1/PARTS of the changed logs, but at least PART_LOGS of them. */
const PART_LOGS = 32;
const PARTS = 8;
/**
 * The most leader-epoch files that one checkpoint writes. They serve only tools, cost two fsyncs each, and a failover
 * outdates thousands. The rest wait until their log changes again or is closed.
 */
const EPOCH_FILES = 32;
/** The most directories of deleted logs that one checkpoint removes. Each costs an fsync. */
const TOMBSTONES = 64;

export interface CheckpointerParts {
  readonly environment: Environment;
  readonly disk: Disk;
  readonly files: CheckpointFiles;
  readonly journal: Journal;
  readonly queue: CommitQueue;
  readonly directoryId: string;
  readonly bootId: string;
  readonly journalLsn: number;
  readonly journalChecksum: number;
  readonly journalFileBytes: number;
  /** The sequence number and first journal file of the checkpoint written at opening. */
  readonly sequence: number;
  readonly journalFile: number;
  readonly logs: ReadonlyMap<string, PartitionLog>;
  /** The states of logs that are not open. */
  readonly states: Map<string, LogState>;
  /** The journal bytes, not covered by a checkpoint, at which appends wait. */
  readonly journalMaxBytes: () => number;
}

/** A journal position. Each record submitted before it is in a file before `journalFile`, or covered by a captured state. */
interface Place {
  readonly journalFile: number;
  /** Journal bytes submitted before this position. Known once they are durable. */
  coveredBytes: number;
}

/** How a checkpoint shares the disk: behind the journal, as its equal, or without it. */
type Pace = 'patient' | 'urgent' | 'closing';

interface LogWork {
  readonly log: PartitionLog;
  readonly work: SegmentWork;
  readonly state: LogState;
  /** The log's `stateKey` when its state was captured. */
  readonly stateKey: string;
  /** The producer snapshot that is due. */
  readonly snapshot: SnapshotWork | undefined;
}

export class Checkpointer {
  /** False while an erasure (erasure.ts) deletes the journal files that checkpoints free, so that none is reused. */
  recyclesFiles = true;
  readonly #parts: CheckpointerParts;
  #sequence: number;
  #journalFile: number;
  /** The position up to which the last checkpoint covers all logs. */
  #covered: Place;
  #coveredTicket = 0;
  #count = 0;
  #takenCount = 0;
  /** The contents of each log's leader-epoch file as last written, by log directory. */
  readonly #epochFiles = new Map<string, LogState['epochs']>();
  /** Each log's `stateKey` when a checkpoint last captured it. */
  readonly #stateKeys = new WeakMap<PartitionLog, string>();
  /** The journal position that each log's checkpoint row covers. Default: `#covered`. */
  readonly #places = new WeakMap<PartitionLog, Place>();
  /** Logs that no checkpoint has looked at since they were opened, with the state that they were opened with. */
  readonly #openedWith = new WeakMap<PartitionLog, LogState>();
  /** The emptied directories of deleted logs, each with the last journal file that may refer to it, once known. */
  readonly #tombstones = new Map<string, number | undefined>();

  constructor(parts: CheckpointerParts) {
    this.#parts = parts;
    this.#sequence = parts.sequence;
    this.#journalFile = parts.journalFile;
    this.#covered = { journalFile: parts.journalFile, coveredBytes: 0 };
  }

  get sequence(): number {
    return this.#sequence;
  }

  /** The first journal file that the last checkpoint needs. */
  get firstJournalFile(): number {
    return this.#journalFile;
  }

  /** Checkpoints written since the store was opened, the one at opening not counted. */
  get count(): number {
    return this.#count;
  }

  /** Changed logs captured, summed over all checkpoints. */
  get takenCount(): number {
    return this.#takenCount;
  }

  /** Journal bytes that no checkpoint covers, as the commit queue estimates them. */
  get uncoveredBytes(): number {
    return this.#parts.queue.journalledBytes - this.#covered.coveredBytes;
  }

  /** True when nothing was submitted that the last checkpoint does not cover. */
  get isIdle(): boolean {
    return this.#parts.journal.lastTicket === this.#coveredTicket;
  }

  /** Whether the journal has moved on from a file that no checkpoint has freed. */
  get holdsOldFiles(): boolean {
    return this.#journalFile < this.#parts.journal.currentFileNumber;
  }

  /** Registers a newly opened log. If it still matches its checkpoint row, the next checkpoint skips it. */
  opened(log: PartitionLog, state: LogState): void {
    if (!log.recovery.clean || log.segments.writeback.hasNews) return;
    this.#stateKeys.set(log, log.stateKey);
    this.#openedWith.set(log, state);
  }

  deleted(directory: string): void {
    this.#epochFiles.delete(directory);
    this.#tombstones.set(deletedDirectory(directory), undefined);
  }

  /**
   * Writes one checkpoint. Calls must not overlap.
   * @param options `closing`: also write the active indexes. `inPart`: if many logs changed, capture only those that hold back
   * the oldest journal file
   */
  async run(options: { readonly closing?: boolean; readonly inPart?: boolean } = {}): Promise<void> {
    const { environment, files, journal, queue, logs, states } = this.#parts;
    const { closing = false, inPart = false } = options;
    // The checkpoint names a journal file, which must exist first.
    await journal.started;
    // At close, appends have stopped, so this flush also advances the high watermark of unreplicated logs to their end.
    if (closing) await journal.flush();
    const journalFile = journal.currentFileNumber;
    const ticket = journal.lastTicket;
    const { acceptedBytes } = queue;
    const sequence = this.#sequence;
    const slice = new TimeSlice(environment);
    // Capturing the logs' states yields to the event loop, so a state may include records submitted after this position. That is
    // safe, since replay skips the records that a state covers.
    const place: Place = { journalFile, coveredBytes: 0 };
    const work: LogWork[] = [];
    const unchanged: PartitionLog[] = [];
    const changed: PartitionLog[] = [];
    for (const log of [...logs.values()]) {
      if (slice.isOver) await slice.next();
      if (closing || !this.#isUnchanged(log)) {
        changed.push(log);
        continue;
      }
      const snapshot = log.captureProducers('roll');
      if (snapshot === undefined) unchanged.push(log);
      else work.push(this.#take(log, snapshot));
    }
    const left = inPart ? this.#leaveNewest(changed) : [];
    for (const log of changed) {
      if (slice.isOver) await slice.next();
      work.push(this.#take(log, log.captureProducers(closing ? 'now' : 'roll'), closing));
    }
    const rows = new Map(states);
    for (const { log, state } of work) rows.set(keyOf(log), state);
    const covered = left.length === 0 ? place : left.map((log) => this.#placeOf(log)).reduce(older);

    try {
      await journal.flush();
      // All that was captured is durable now, so the bytes that bypassed the journal (direct flushes) are known. Later direct flushes
      // are subtracted too, which can only underestimate what the checkpoint covers.
      place.coveredBytes = acceptedBytes - queue.directBytes;
      await this.#makeAllDurable(work, closing);
      invariant(this.#sequence === sequence, 'checkpoints do not overlap');
      invariant(covered.journalFile >= this.#journalFile, 'a checkpoint needs no recycled journal file');
      invariant(covered.journalFile <= journalFile, 'a checkpoint covers only journal files that ended before it');
      const head: CheckpointHead = {
        // A failed checkpoint may be in one of the files, so its number is not used again.
        sequence: ++this.#sequence,
        directoryId: this.#parts.directoryId,
        bootId: this.#parts.bootId,
        journalFile: covered.journalFile,
        journalLsn: this.#parts.journalLsn,
        journalChecksum: this.#parts.journalChecksum,
        journalStarted: true,
        opening: this.#parts.sequence,
        journalFileBytes: this.#parts.journalFileBytes,
      };
      crashPoint('checkpoint');
      await (closing ? files.writeLast(head, rows, slice) : files.write(head, rows, slice));
    } catch (error) {
      for (const each of work) each.log.segments.writeback.giveBack(each.work);
      throw error;
    }

    this.#count++;
    if (left.length === 0) this.#coveredTicket = ticket;
    // Record the journal position of each skipped log explicitly, since it defaults to `#covered`, which is about to change.
    for (const log of left) this.#places.set(log, this.#placeOf(log));
    this.#covered = covered;
    for (; this.#journalFile < covered.journalFile; this.#journalFile++)
      if (this.recyclesFiles) journal.recycle(this.#journalFile);
    for (const log of unchanged) this.#places.set(log, place);
    for (const log of [...unchanged, ...left]) log.segments.writeback.freeNames();
    // Update all positions before removing any file: removal may fail, and no later checkpoint may need a recycled file.
    for (const { log, state, stateKey } of work) {
      this.#places.set(log, place);
      states.set(logKey(state.topicId, state.partition), state);
      this.#stateKeys.set(log, stateKey);
    }
    for (const { log, work: done } of work) {
      const { writeback } = log.segments;
      if (done.aside.length === 0) writeback.freeNames();
      else await writeback.finish(done);
    }
    if (!closing) await this.#removeTombstones();
  }

  /**
   * Removes the directories of deleted logs. Called after a checkpoint, which never overlaps a deletion and so has
   * flushed their records.
   */
  async #removeTombstones(): Promise<void> {
    const { disk, journal } = this.#parts;
    let removed = 0;
    for (const [directory, lastFile] of this.#tombstones) {
      if (lastFile === undefined) {
        // Keep the directory for one more journal file, since a pending record of the deleted log (a durable mark) may be written there.
        this.#tombstones.set(directory, journal.currentFileNumber + 1);
      } else if (lastFile < this.#covered.journalFile && removed++ < TOMBSTONES) {
        await removeDeleted(disk, directory, this.#sequence);
        this.#tombstones.delete(directory);
      }
    }
  }

  #isUnchanged(log: PartitionLog): boolean {
    const state = this.#openedWith.get(log);
    this.#openedWith.delete(log);
    if (log.stateKey !== this.#stateKeys.get(log)) return false;
    // Compare the states too, since opening may have changed the log. That is deferred to here because most logs change
    // before their first checkpoint anyway.
    if (state === undefined || encodeLogState(log.state()).equals(encodeLogState(state))) return true;
    this.#stateKeys.delete(log);
    return false;
  }

  #take(log: PartitionLog, snapshot: SnapshotWork | undefined, closing = false): LogWork {
    this.#takenCount++;
    return takeWork(log, snapshot, closing);
  }

  #placeOf(log: PartitionLog): Place {
    return this.#places.get(log) ?? this.#covered;
  }

  /** Removes the most recently checkpointed logs from `changed`, and returns them. */
  #leaveNewest(changed: PartitionLog[]): PartitionLog[] {
    const count = Math.max(PART_LOGS, Math.ceil(changed.length / PARTS));
    if (count >= changed.length) return [];
    changed.sort((a, b) => this.#placeOf(a).journalFile - this.#placeOf(b).journalFile);
    return changed.splice(count);
  }

  /** Makes one log durable in its own files. @returns its state, which then needs no journal */
  async closeLog(log: PartitionLog): Promise<LogState> {
    await this.#parts.journal.flush();
    const work = takeWork(log, log.captureProducers('now'), true);
    try {
      await this.#parts.journal.flush();
      await this.#makeDurable(work, 'closing', this.#needsEpochs(work));
    } catch (error) {
      log.segments.writeback.giveBack(work.work);
      throw error;
    }
    return work.state;
  }

  /**
   * A checkpoint yields to the journal, so a burst of appends gets nearly the whole disk. Under a lasting load it would then not end
   * before the journal is full. So once a quarter is used, its share of the disk rises with the journal's size.
   */
  async #makeAllDurable(work: readonly LogWork[], closing: boolean): Promise<void> {
    let epochFiles = closing ? work.length : EPOCH_FILES;
    const run = (each: LogWork, pace: Pace): Promise<void> =>
      this.#makeDurable(each, pace, this.#needsEpochs(each) && epochFiles-- > 0);
    if (closing) return inParallel(work, PARALLEL_LOGS_MAX, (each) => run(each, 'closing'));
    for (let from = 0; from < work.length; from += STEP_LOGS) {
      const usedPart = Math.min(1, this.uncoveredBytes / this.#parts.journalMaxBytes());
      const logs = Math.max(PARALLEL_LOGS, Math.ceil(usedPart * PARALLEL_LOGS_MAX));
      const pace = logs > PARALLEL_LOGS ? 'urgent' : 'patient';
      await inParallel(work.slice(from, from + STEP_LOGS), logs, (each) => run(each, pace));
    }
  }

  /** Whether to write the log's leader-epoch file. An unchanged log that was closed cleanly already has it. */
  #needsEpochs({ log, state }: LogWork): boolean {
    return (!log.isUntouched || !log.recovery.clean) && !sameEpochs(this.#epochFiles.get(log.directory), state.epochs);
  }

  #makeDurable({ log, work, snapshot }: LogWork, pace: Pace, needsEpochs: boolean): Promise<void> {
    const closing = pace === 'closing';
    const writeBack = (): Promise<void> => log.segments.writeback.run(work, pace !== 'patient');
    // Fast path: usually a log was only appended to, and there may be thousands.
    if (!closing && !needsEpochs && snapshot === undefined) return writeBack();
    const steps = [writeBack];
    if (snapshot !== undefined) steps.push(() => log.producers.write(snapshot));
    if (needsEpochs) steps.push(() => this.#writeEpochs(log));
    // At close, run the steps in parallel so that they share directory syncs.
    return inParallel(steps, closing ? steps.length : 1, (step) => step());
  }

  async #writeEpochs(log: PartitionLog): Promise<void> {
    const { epochs } = log.state();
    await this.#parts.disk.replaceFile(`${log.directory}/${EPOCH_FILE}`, log.epochFile());
    this.#epochFiles.set(log.directory, epochs);
  }
}

function sameEpochs(a: LogState['epochs'] | undefined, b: LogState['epochs']): boolean {
  return a?.length === b.length && a.every((entry, i) => entry[0] === b[i]![0] && entry[1] === b[i]![1]);
}

function keyOf({ topicId, partition }: PartitionLog): string {
  return logKey(topicId, partition);
}

function older(a: Place, b: Place): Place {
  return b.journalFile < a.journalFile || (b.journalFile === a.journalFile && b.coveredBytes < a.coveredBytes) ? b : a;
}

function takeWork(log: PartitionLog, snapshot: SnapshotWork | undefined, closing: boolean): LogWork {
  const { stateKey, segments, options } = log;
  // Skip a short segment's index files: they have no offset entries, yet would be most of a little-used log's syncs.
  const savesAll = closing && segments.list.active.length > options.indexIntervalBytes;
  return { log, work: segments.writeback.take(savesAll ? 'all' : 'if due'), state: log.state(), stateKey, snapshot };
}
