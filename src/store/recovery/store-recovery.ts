/**
 * Recovers a data directory when it is opened:
 *
 *   1. Read the checkpoint (or its second copy, if that is newer or the only valid one,
 *      while the journal files that it counts on are all there).
 *   2. Find the partition directories. It is an error if one that the checkpoint or the journal refers to is missing: a
 *      replica without its files is damaged, not new.
 *   3. After a clean stop, recovery ends here.
 *   4. Otherwise replay the journal from the checkpoint on, match files to segments, rewrite what only the page cache has
 *      (unsure-pages.ts), write and sync the journalled bytes, then scan each log from its durable mark (log-recovery.ts).
 *
 * The caller then writes a checkpoint of the result, starts a new journal file, and only then lets anybody use the logs.
 *
 * With thousands of partitions, opening is bound by the number of calls per log, not by bytes. So each log's directory is listed
 * once, and after a crash its journaled bytes are written, scanned and fsynced in one go. Sizes and reads of up to 64 KiB come
 * straight from the kernel's caches (`RWF_NOWAIT`); a call that would wait is repeated on the thread pool.
 */
import { crashPoint } from '../../diagnostics/crash-points.js';
import type { DirectoryEntry, Disk } from '../../disk/disk.js';
import { journalFileName, parseJournalFileName } from '../../disk/journal-format.js';
import { type JournalEnd, type JournalGroup, JournalReader } from '../../disk/journal-reader.js';
import { VarveError } from '../../errors/errors.js';
import {
  CHECKPOINT_FILE,
  type Checkpoint,
  decodeCheckpoint,
  PREVIOUS_CHECKPOINT_FILE,
  peekSequence,
} from '../../journal/checkpoint.js';
import { type LogState, logKey, newLogState } from '../../journal/log-state.js';
import { LogFold } from '../../journal/replay.js';
import { readTails } from '../../journal/tail-witness.js';
import {
  aliasesAmong,
  logFileName,
  parseDeletedDirectory,
  parsePartitionDirectory,
  partitionDirectory,
  sourceOfDerived,
} from '../../segment/file-names.js';
import { isDiscardedLogFile } from './own-files.js';
import { isLongTopic } from '../../conventions/topic-name.js';
import { type DirectoryMeta, JOURNAL_DIRECTORY } from './data-directory.js';
import { inParallel, PARALLEL_FILES } from '../../concurrency/in-parallel.js';
import { type RewritePlan, rewriteJournalled } from './journal-rewrite.js';
import { type ResolvedFiles, recoverLog, resolveFiles } from './log-recovery.js';
import { readTopicName } from './topic-name-file.js';
import { writeUnsurePages } from './unsure-pages.js';
import { cleanReport, type RecoveryReport } from '../../log/recovery-report.js';

/**
 * How many small logs are recovered at once. Each takes little memory and waits for the disk several times, so more concurrency keeps the
 * event loop busy.
 */
export const PARALLEL_SMALL_LOGS = 32;
const SMALL_BYTES = 1024 * 1024;

/** A point in the journal's chain: where the next group starts, and the checksum of the one before it. */
export interface JournalPosition {
  readonly lsn: number;
  readonly checksum: number;
}

type Listing = readonly DirectoryEntry[];

export interface StoreRecovery {
  readonly states: Map<string, LogState>;
  readonly reports: Map<string, RecoveryReport>;
  /** The last checkpoint's sequence number; 0: none. */
  readonly sequence: number;
  readonly checkpointFile: string | undefined;
  /** Where the journal's chain ended: the next group continues it. */
  readonly journalEnd: JournalPosition;
  readonly nextJournalFile: number;
  readonly journalFiles: readonly string[];
  /** Files to delete once a checkpoint of this result is durable. */
  readonly leftOver: readonly string[];
  /** Each log directory's remaining files, by `logKey`. A listing stays accurate until its log is opened. */
  readonly listings: Map<string, Listing>;
  /** Directories of deleted logs, which the journal may still mention until a new journal file is started. */
  readonly deleted: readonly string[];
}

export async function recoverStore(
  disk: Disk,
  path: string,
  meta: DirectoryMeta,
  cleanMark: number | undefined,
  bootId: string,
): Promise<StoreRecovery> {
  const root = await disk.readDirectory('');
  const hasJournal = root.some((entry) => entry.name === JOURNAL_DIRECTORY);
  const journalFiles = (await disk.readDirectory(JOURNAL_DIRECTORY))
    .map((entry) => entry.name)
    .filter((name) => parseJournalFileName(name) !== undefined);
  const numbers = journalFiles.map((name) => parseJournalFileName(name)!);
  const { checkpoint, file: checkpointFile } = await loadCheckpoint(disk, path, meta, numbers);
  const deleted = findDeleted(root);
  const states = await findLogs(disk, path, root, checkpoint, deleted);
  const isClean = checkpoint !== undefined && isMarked(checkpoint, cleanMark);
  if (!hasJournal) {
    // The journal may be missing only after a clean stop, or before the first checkpoint.
    if (checkpoint !== undefined && !isClean) throw lostJournal(`${path}/${JOURNAL_DIRECTORY}/ is missing`);
    await disk.makeDirectory(JOURNAL_DIRECTORY);
  }
  const reader = new JournalReader(disk, JOURNAL_DIRECTORY, Buffer.from(meta.directoryId, 'hex'));
  const reports = new Map<string, RecoveryReport>();
  const listings = new Map<string, Listing>();
  let end: JournalPosition | undefined;
  if (isClean) {
    for (const [key, state] of states) reports.set(key, cleanReport(state, checkpoint.sequence));
    const [found] = await both(reader.end(checkpoint.journalFile), listLogs(disk, states, listings));
    end = checkBeginning(found, checkpoint, path);
  } else {
    const pageCacheSurvived = bootId !== '' && checkpoint?.bootId === bootId;
    end = await recoverLogs(disk, path, { states, reports, listings }, pageCacheSurvived, reader, checkpoint, deleted);
  }
  const atOpening = { lsn: checkpoint?.journalLsn ?? 0, checksum: checkpoint?.journalChecksum ?? 0 };
  return {
    states,
    reports,
    sequence: checkpoint?.sequence ?? 0,
    checkpointFile,
    journalEnd: end ?? atOpening,
    nextJournalFile: Math.max(0, lastJournalFile(checkpoint), ...numbers) + 1,
    journalFiles,
    leftOver: takeLeftOver(states, listings),
    listings,
    deleted: [...deleted.values()],
  };
}

/**
 * Whether the clean-shutdown marker covers this checkpoint. It also covers a later one from an interrupted opening,
 * which accepted no appends.
 */
function isMarked({ sequence, journalStarted }: Checkpoint, cleanMark: number | undefined): boolean {
  return sequence === cleanMark || (cleanMark !== undefined && sequence > cleanMark && journalStarted !== true);
}

async function loadCheckpoint(
  disk: Disk,
  path: string,
  meta: DirectoryMeta,
  journalFiles: readonly number[],
): Promise<{ readonly checkpoint?: Checkpoint; readonly file?: string }> {
  const [current, previous] = [await disk.readFile(CHECKPOINT_FILE), await disk.readFile(PREVIOUS_CHECKPOINT_FILE)];
  // Compare both copies, since a checkpoint file that has lost its last deltas looks valid on its own.
  const isOutdated = (peekSequence(current) ?? Number.POSITIVE_INFINITY) < (peekSequence(previous) ?? 0);
  let firstError: unknown;
  for (const file of isOutdated ? [PREVIOUS_CHECKPOINT_FILE] : [CHECKPOINT_FILE, PREVIOUS_CHECKPOINT_FILE]) {
    const bytes = file === CHECKPOINT_FILE ? current : previous;
    if (bytes === undefined) continue;
    try {
      const checkpoint = decodeCheckpoint(bytes, `${path}/${file}`);
      if (checkpoint.directoryId !== meta.directoryId) {
        throw new VarveError(
          'DIRECTORY_MISMATCH',
          `${path}/${file} belongs to directory ${checkpoint.directoryId}, not to this one`,
        );
      }
      if (file === PREVIOUS_CHECKPOINT_FILE && !hasAllFrom(checkpoint.journalFile, journalFiles)) {
        throw new VarveError(
          'CORRUPT_CHECKPOINT',
          `${path}/${CHECKPOINT_FILE} cannot be read, and the journal no longer reaches back to the previous checkpoint; restore the directory from a backup, or replace this replica`,
          { cause: firstError },
        );
      }
      return { checkpoint, file };
    } catch (error) {
      // The format version is outside the checksum. An unknown one is damage if the second copy is valid: an opening writes both.
      const isUnreadable =
        error instanceof VarveError && (error.code === 'CORRUPT_CHECKPOINT' || peekSequence(bytes) === undefined);
      if (!isUnreadable) throw error;
      firstError ??= error;
      if (file === PREVIOUS_CHECKPOINT_FILE) throw error;
    }
  }
  if (firstError !== undefined) throw firstError;
  return {};
}

/** True when the journal has every file from `first` on. */
function hasAllFrom(first: number, files: readonly number[]): boolean {
  const needed = files.filter((number) => number >= first).sort((a, b) => a - b);
  return needed.every((number, i) => number === first + i);
}

/** Directories of deleted logs, by `logKey`. */
function findDeleted(root: Listing): Map<string, string> {
  const found = new Map<string, string>();
  for (const { name, isDirectory } of root) {
    const parsed = isDirectory ? parseDeletedDirectory(name) : undefined;
    if (parsed !== undefined) found.set(logKey(parsed.topicId, parsed.partition), name);
  }
  return found;
}

async function findLogs(
  disk: Disk,
  path: string,
  root: Listing,
  checkpoint: Checkpoint | undefined,
  deleted: ReadonlyMap<string, string>,
): Promise<Map<string, LogState>> {
  const states = new Map<string, LogState>();
  const listed = new Set(checkpoint?.logs.map(({ topicId, partition }) => logKey(topicId, partition)));
  for (const { name, isDirectory } of root) {
    const parsed = isDirectory ? parsePartitionDirectory(name) : undefined;
    if (parsed === undefined) continue;
    const key = logKey(parsed.topicId, parsed.partition);
    const topic = isLongTopic(parsed.topic) && !listed.has(key) ? await readTopicName(disk, path, name) : parsed.topic;
    if (topic !== undefined) states.set(key, newLogState(topic, parsed.partition, parsed.topicId));
  }
  if (checkpoint === undefined && states.size > 0) {
    throw new VarveError(
      'CORRUPT_CHECKPOINT',
      `${path} holds partitions but no ${CHECKPOINT_FILE}; restore the file from a backup, or replace this replica`,
    );
  }
  for (const state of checkpoint?.logs ?? []) {
    const key = logKey(state.topicId, state.partition);
    if (deleted.has(key)) continue;
    if (!states.has(key)) throw missingDirectory(path, partitionDirectory(state.topic, state.partition, state.topicId));
    states.set(key, state);
  }
  return states;
}

function listLogs(disk: Disk, states: ReadonlyMap<string, LogState>, listings: Map<string, Listing>): Promise<void> {
  return inParallel(states, PARALLEL_FILES, async ([key, state]) => {
    listings.set(key, await disk.readDirectory(directoryOf(state)));
  });
}

/** Like `Promise.all`, but waits for both even if one fails. */
async function both<A, B>(first: Promise<A>, second: Promise<B>): Promise<[A, B]> {
  await Promise.allSettled([first, second]);
  return [await first, await second];
}

async function foldJournal(
  groups: AsyncGenerator<JournalGroup, JournalEnd | undefined>,
  folds: ReadonlyMap<string, LogFold>,
  deleted: ReadonlyMap<string, string>,
  path: string,
): Promise<{ readonly end: JournalEnd | undefined; readonly journalGroups: number }> {
  for (let journalGroups = 0; ; journalGroups++) {
    const next = await groups.next();
    if (next.done) return { end: next.value, journalGroups };
    for (const record of next.value.records) {
      const key = logKey(record.topicId, record.partition);
      const fold = folds.get(key);
      if (deleted.has(key)) continue;
      if (fold === undefined) throw missingDirectory(path, `…-${record.partition}.${record.topicId}`);
      fold.apply(record);
    }
  }
}

async function recoverLogs(
  disk: Disk,
  path: string,
  { states, reports, listings }: Pick<StoreRecovery, 'states' | 'reports' | 'listings'>,
  pageCacheSurvived: boolean,
  reader: JournalReader,
  checkpoint: Checkpoint | undefined,
  deleted: ReadonlyMap<string, string>,
): Promise<JournalPosition | undefined> {
  const firstFile = checkpoint?.journalFile ?? 0;
  const folds = new Map<string, LogFold>();
  for (const [key, state] of states) folds.set(key, new LogFold(state));
  const [folded] = await both(
    foldJournal(reader.groups(firstFile), folds, deleted, path),
    listLogs(disk, states, listings),
  );
  const { journalGroups } = folded;
  checkStarted(folded.end, checkpoint, path);
  const end = checkBeginning(folded.end, checkpoint, path);
  if (end !== undefined) await reader.refuseShortened(end, checkpoint?.journalFileBytes ?? 0);
  await syncLast(disk, end);
  crashPoint('recovery');
  const resolved = new Map<string, ResolvedFiles>();
  const plans = new Map<string, RewritePlan>();
  await inParallel(folds, PARALLEL_FILES, async ([key, fold]) => {
    const directory = directoryOf(fold.state);
    const files = await resolveFiles(disk, directory, listings.get(key)!, fold);
    const written =
      pageCacheSurvived && fold.relaxed ? await writeUnsurePages(disk, directory, fold, files) : undefined;
    resolved.set(key, written === undefined ? files : { ...files, written });
    const paths = new Map(files.segments.map((segment) => [segment.base, `${directory}/${logFileName(segment)}`]));
    plans.set(key, { pieces: fold.pieces, paths });
  });
  const finishRewrite = await rewriteJournalled(disk, reader.groups(firstFile), plans, pageCacheSurvived);
  crashPoint('recovery');
  const context = { pageCacheSurvived, checkpoint: checkpoint?.sequence ?? 0, journalGroups };
  const tails =
    checkpoint?.opening === undefined
      ? undefined
      : readTails(disk.volatileFile, checkpoint.directoryId, checkpoint.opening);
  const recover = async ([key, fold]: readonly [string, LogFold]): Promise<void> => {
    const witnessed = tails === undefined ? 'unsupported' : (tails.get(key) ?? 'missing');
    const directory = directoryOf(fold.state);
    await finishRewrite(key);
    const { state, report } = await recoverLog(disk, directory, fold, resolved.get(key)!, context, witnessed);
    if (!hasSameNames(listings.get(key)!, state, report)) listings.set(key, await disk.readDirectory(directory));
    states.set(key, state);
    reports.set(key, report);
  };
  const small = [...folds].filter(([, fold]) => isSmall(fold));
  const large = [...folds].filter(([, fold]) => !isSmall(fold));
  await inParallel(small, PARALLEL_SMALL_LOGS, recover);
  await inParallel(large, PARALLEL_FILES, recover);
  return end;
}

/** Whether the log has little to scan. With a relaxed flush mode, any amount may be missing from the journal. */
function isSmall({ state, relaxed, mark, durable }: LogFold): boolean {
  if (relaxed) return false;
  if (durable === undefined) return true;
  const skipped = state.segments.at(-1)?.index === undefined ? 0 : (mark?.position ?? 0);
  return durable.segmentBase === (mark?.segmentBase ?? 0) && durable.position - skipped <= SMALL_BYTES;
}

/** Whether recovery left the file names unchanged: it set nothing aside, wrote no index, and created no segment. */
function hasSameNames(before: Listing, { segments }: LogState, { setAside, rebuiltIndexes }: RecoveryReport): boolean {
  if (setAside.length > 0 || rebuiltIndexes > 0) return false;
  const names = new Set(before.map(({ name }) => name));
  return segments.every((segment) => names.has(logFileName(segment)));
}

/**
 * A killed process may have left unsynced journal records. Recovery renames and removes files based on them, so they must be
 * durable first. Only the last journal file can be unsynced.
 */
async function syncLast(disk: Disk, end: JournalEnd | undefined): Promise<void> {
  const last = end?.files.at(-1);
  if (last !== undefined) await disk.syncFile(`${JOURNAL_DIRECTORY}/${journalFileName(last.fileNumber)}`);
}

/**
 * Checks that the journal begins with the file that the checkpoint names, unless none was in use when the store was
 * opened.
 * @throws VarveError CORRUPT_JOURNAL
 */
function checkBeginning(
  end: JournalEnd | undefined,
  checkpoint: Checkpoint | undefined,
  path: string,
): JournalEnd | undefined {
  const first = end?.files[0];
  if (first === undefined || checkpoint === undefined) return end;
  const { journalFile, journalLsn } = checkpoint;
  if (first.fileNumber === journalFile || first.startLsn === journalLsn) return end;
  throw lostJournal(
    `${path}/${JOURNAL_DIRECTORY}/${journalFileName(journalFile)} is missing or unreadable, but ${journalFileName(first.fileNumber)} continues from it`,
  );
}

/**
 * Checks that the journal exists if the checkpoint says that it had started. Its file is recycled only after a newer
 * checkpoint, so a missing file was lost.
 * @throws VarveError CORRUPT_JOURNAL
 */
function checkStarted(end: JournalEnd | undefined, checkpoint: Checkpoint | undefined, path: string): void {
  const first = end?.files[0]?.fileNumber;
  if (checkpoint?.journalStarted !== true || first === checkpoint.journalFile) return;
  const file = `${path}/${JOURNAL_DIRECTORY}/${journalFileName(checkpoint.journalFile)}`;
  const goesOn = first === undefined ? '' : `, and ${journalFileName(first)} continues from it`;
  throw lostJournal(`${file} is missing or unreadable, though it existed when the checkpoint was written${goesOn}`);
}

/** The highest journal file number that may have been used, even if the file is missing now. */
function lastJournalFile(checkpoint: Checkpoint | undefined): number {
  if (checkpoint === undefined) return 0;
  return checkpoint.journalStarted === true ? checkpoint.journalFile : checkpoint.journalFile - 1;
}

function lostJournal(what: string): VarveError {
  return new VarveError(
    'CORRUPT_JOURNAL',
    `${what}. Acknowledged data may be in it, so nothing was dropped: restore it from a backup, or replace this replica`,
  );
}

/**
 * Removes obsolete files from the directory listings, and returns their paths: files set aside or half written, hard links made for
 * Kafka's tools, and the indexes and seals of deleted segments.
 */
function takeLeftOver(states: ReadonlyMap<string, LogState>, listings: Map<string, Listing>): string[] {
  const files: string[] = [];
  for (const [key, state] of states) {
    const segments = new Set(state.segments.map(logFileName));
    const entries = listings.get(key)!;
    const aliases = aliasesAmong(entries, state.segments);
    const kept: DirectoryEntry[] = [];
    for (const entry of entries) {
      const { name } = entry;
      const source = sourceOfDerived(name);
      const isOrphan = source !== undefined && !segments.has(source);
      if (isOrphan || aliases.has(name) || isDiscardedLogFile(name)) files.push(`${directoryOf(state)}/${name}`);
      else kept.push(entry);
    }
    listings.set(key, kept);
  }
  return files;
}

function directoryOf(state: LogState): string {
  return partitionDirectory(state.topic, state.partition, state.topicId);
}

function missingDirectory(path: string, directory: string): VarveError {
  return new VarveError(
    'CORRUPT_LOG',
    `${path}: the partition directory ${directory} is missing; restore it from a backup, or replace this replica`,
  );
}
