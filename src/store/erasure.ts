/**
 * Removes the last copies of records that a log has deleted. Its segments below the log start are gone, but the journal has the same bytes:
 * a journal file is reused without being emptied, so even the current one has old groups after its end.
 *
 *   1. Checkpoints stop handing files back for reuse, and the spare ones are deleted. So each file that is begun from now on is new.
 *   2. The journal moves on, past the files that may have been begun already, to a new one.
 *   3. A checkpoint makes all earlier files unnecessary, and deletes the segments that truncations have set aside.
 *   4. The earlier files are deleted.
 *
 * Only files that a durable checkpoint does not need are deleted, so a crash at any step loses nothing. It leaves old bytes, and the caller
 * starts over.
 */
import type { Disk, Journal } from '../disk/disk.js';
import { parseJournalFileName } from '../disk/journal-format.js';
import { VarveError } from '../errors/errors.js';
import type { PartitionLog } from '../log/partition/partition-log.js';
import { isSetAside, logFileName, parseLogFileName } from '../segment/file-names.js';
import { type Environment, sleep } from '../system/environment.js';
import type { Checkpointer } from './checkpointer.js';
import { JOURNAL_DIRECTORY } from './recovery/data-directory.js';

/** `Journal.currentFileNumber` is the last file that was synced. The journal may be writing the next one, and preparing the one after. */
const BEGUN_FILES = 2;
const POLL_MS = 5;

export interface ErasureParts {
  readonly environment: Environment;
  readonly path: string;
  readonly disk: Disk;
  readonly journal: Journal;
  readonly checkpointer: Checkpointer;
  /** The size that the journal's files should have afterwards. */
  journalFileBytes(): number;
  /** @throws VarveError if the store has failed or is closing */
  checkAccepting(): void;
  lacksSpace(): boolean;
  checkpoint(): Promise<void>;
}

/**
 * Calls must not overlap.
 * @param log undefined if the store does not have it, although its journal may
 * @returns whether no file has a record of the log from before `offset`; false while one of its segments begins earlier
 * @throws VarveError DISK_FULL, DISK_FAILED, CLOSED
 */
export async function eraseBefore(
  parts: ErasureParts,
  log: PartitionLog | undefined,
  offset: number,
): Promise<boolean> {
  const namesOf = async (): Promise<string[]> => {
    if (log === undefined) return [];
    const entries = await parts.disk.readDirectory(log.directory);
    // An emptied log has one segment, which begins at 0 and was never written.
    const { active } = log.segments.list;
    return entries.map(({ name }) => name).filter((name) => active.length > 0 || name !== logFileName(active));
  };
  const isOlder = (name: string): boolean => (parseLogFileName(name)?.base ?? Infinity) < offset;
  if (log?.segments.list.all.some(({ base, length }) => base < offset && length > 0)) return false;
  await renewJournal(parts);
  return !(await namesOf()).some((name) => isOlder(name) || isSetAside(name));
}

/** Replaces all files of the journal by new ones. */
async function renewJournal(parts: ErasureParts): Promise<void> {
  const { environment, journal, checkpointer } = parts;
  await journal.flush();
  checkpointer.recyclesFiles = false;
  try {
    let removedTo = await removeUnneeded(parts);
    const firstNew = journal.currentFileNumber + BEGUN_FILES + 1;
    // The files that are passed through stay nearly empty, so they get the smallest size.
    journal.resize(0);
    while (journal.currentFileNumber < firstNew) {
      if (parts.lacksSpace()) throw noSpace(parts);
      journal.trim(true);
      await sleep(environment, POLL_MS);
      parts.checkAccepting();
      if (checkpointer.firstJournalFile > removedTo) removedTo = await removeUnneeded(parts);
    }
    journal.resize(parts.journalFileBytes());
    await parts.checkpoint();
    // A checkpoint that finds the disk full ends without an error, and leaves the previous one in force.
    if (checkpointer.firstJournalFile < firstNew) throw noSpace(parts);
  } finally {
    checkpointer.recyclesFiles = true;
    parts.checkAccepting();
    journal.resize(parts.journalFileBytes());
    await removeUnneeded(parts);
  }
}

/** Deletes the journal files that the last checkpoint does not need. @returns the first one that it needs */
async function removeUnneeded({ disk, journal, checkpointer }: ErasureParts): Promise<number> {
  const { firstJournalFile } = checkpointer;
  // The journal may keep the name of one spare file. It skips that if the file is gone.
  journal.takeSpares(0);
  const names = (await disk.readDirectory(JOURNAL_DIRECTORY)).map(({ name }) => name);
  const unneeded = names.filter((name) => (parseJournalFileName(name) ?? Infinity) < firstJournalFile);
  await disk.removeFiles(unneeded.map((name) => `${JOURNAL_DIRECTORY}/${name}`));
  return firstJournalFile;
}

function noSpace({ path }: ErasureParts): VarveError {
  return new VarveError('DISK_FULL', `${path}: no room for new journal files: free some space, or raise ulimit -n`);
}
