/** Keeps a data directory usable for the user whom its service runs as, although operators run commands on it with sudo. */
import { accessSync, constants, existsSync, lchownSync, lstatSync, readdirSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { VarveError } from '../errors/errors.js';
import { shellWord } from '../input/terminal-text.js';
import { JOURNAL_DIRECTORY } from '../store/recovery/data-directory.js';
import { isLogFile, isStoreEntry } from '../store/recovery/own-files.js';

/** The files beside the store's own: docs/internals/format.md. */
const NODE_FILE = /^(?:LOCK|(?:meta|founding|lineage|level|unfinished|scrubber)\.json)$/;

/** Yields the directory, and what Varve has created in it. A folder comes before its files, and symbolic links in it are not followed. */
function* ownEntries(directory: string): Generator<string> {
  yield directory;
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    const isJournal = entry.name === JOURNAL_DIRECTORY;
    const finalName = entry.name.replace(/\.tmp$/, '');
    if (!isJournal && !isStoreEntry(finalName) && !NODE_FILE.test(finalName)) continue;
    const path = join(directory, entry.name);
    yield path;
    if (!entry.isDirectory()) continue;
    for (const name of readdirSync(path))
      if (isJournal ? /^\d+\.wal/.test(name) : isLogFile(name)) yield join(path, name);
  }
}

/**
 * Checks that this user can read and write the files of a data directory. Otherwise a node would fail whenever it first needs one.
 * A directory that is missing or cannot be listed for another reason is left to the store, which says more about it.
 * @throws VarveError DIRECTORY_MISMATCH
 */
export function checkDataAccess(directory: string): void {
  if (process.getuid === undefined || process.getuid() === 0) return;
  try {
    for (const path of ownEntries(directory)) {
      // A running node deletes files while `varve doctor` looks at them.
      if (existsSync(path) || path === directory) accessSync(path, constants.R_OK | constants.W_OK);
    }
  } catch (cause) {
    const { code, path } = cause as NodeJS.ErrnoException;
    if (code !== 'EACCES') return;
    const [uid, gid, word] = [process.getuid(), process.getgid!(), shellWord(directory)];
    const remedy = `sudo chown -R ${uid}:${gid} ${word} && sudo chmod -R u+rwX ${word}`;
    const message = `user ${uid} cannot read and write ${path}. If that is the node's user, check the folders above it, and run: ${remedy}`;
    throw new VarveError('DIRECTORY_MISMATCH', message, { cause });
  }
}

/**
 * Runs a command that writes to a data directory. If root runs it in another user's directory, that user gets the files afterwards.
 * The command itself keeps root's rights, since it may need them for a backup or a key.
 */
export async function keepingOwner<T>(given: string, command: () => Promise<T>): Promise<T> {
  if (process.getuid?.() !== 0) return command();
  const directory = resolve(given);
  const missing: string[] = [];
  let existing = directory;
  for (; !existsSync(existing); existing = dirname(existing)) missing.push(existing);
  const { uid, gid } = statSync(existing);
  if (uid === 0) return command();
  try {
    return await command();
  } finally {
    try {
      for (const path of [...ownEntries(directory), ...missing]) {
        const stats = lstatSync(path);
        // A file with a second name may be one of the system's.
        if (stats.uid === 0 && (stats.isDirectory() || stats.nlink === 1)) lchownSync(path, uid, gid);
      }
    } catch {
      // The command's outcome matters more. The next start names any file that is left.
    }
  }
}
