/**
 * Deletes a whole log by atomically renaming its directory. From then on the log does not exist, whatever the
 * checkpoint and journal say. Its files are removed at once; the empty directory stays as long as a journal file that
 * refers to the log may be replayed. Foreign files in it are kept.
 */
import type { DirectoryEntry, Disk } from '../disk/disk.js';
import { isDiskFull } from '../disk/disk-errors.js';
import { deletedDirectory } from '../segment/file-names.js';
import { isLogFile } from './recovery/own-files.js';

/** The length to which a directory name is cut before a suffix is added, so that the result fits the 255 bytes of a file name. */
const KEPT_NAME_LENGTH = 232;

/** Deletes a log that is no longer written to. @throws VarveError DISK_FULL: the log still exists */
export async function deleteLog(disk: Disk, directory: string): Promise<void> {
  // List before the irreversible rename, so that a lack of file descriptors leaves the log intact.
  const files = await disk.readDirectory(directory);
  const deleted = deletedDirectory(directory);
  await disk.rename(directory, deleted);
  try {
    await removeFiles(disk, deleted, files);
  } catch (error) {
    // The log is deleted anyway; the next opening removes its remaining files.
    if (!isDiskFull(error)) throw error;
  }
}

/**
 * Removes a deleted log's directory once nothing refers to it. If it holds foreign files, it is renamed so that
 * recovery ignores it; under its current name it would hide a later replica of the same partition.
 * @param deleted the renamed directory
 * @param sequence the current checkpoint's sequence number, which makes the new name unique
 */
export async function removeDeleted(disk: Disk, deleted: string, sequence: number): Promise<void> {
  const entries = await disk.readDirectory(deleted);
  await removeFiles(disk, deleted, entries);
  if (entries.every(isOwn)) await disk.removeDirectory(deleted);
  else await disk.rename(deleted, `${deleted.slice(0, KEPT_NAME_LENGTH)}.${sequence}.kept`);
}

async function removeFiles(disk: Disk, directory: string, files: readonly DirectoryEntry[]): Promise<void> {
  const paths = files.filter(isOwn).map(({ name }) => `${directory}/${name}`);
  if (paths.length > 0) await disk.removeFiles(paths);
}

function isOwn({ name, isDirectory }: DirectoryEntry): boolean {
  return !isDirectory && isLogFile(name);
}
