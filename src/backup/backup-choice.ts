/** Chooses a backup of an object store when none is named. */
import { VarveError } from '../errors/errors.js';
import type { ObjectStore } from '../objects/object-store.js';
import { type BackupEntry, findBackup, listBackups, readStored, type StoredBackup } from './stored-backups.js';
import { succeeds } from './succession.js';

/** How many backups an error names. */
const LISTED_MAX = 10;

/**
 * As `findBackup`, but its default must succeed every older complete backup. After a node has come back empty, the newest backup is empty
 * too, and only the operator knows which is wanted.
 * @throws VarveError INVALID_BACKUP
 */
export async function findBackupToRestore(store: ObjectStore, id: string | undefined): Promise<StoredBackup> {
  const chosen = await findBackup(store, id);
  if (id !== undefined) return chosen;
  const entries = (await listBackups(store)).filter(({ state }) => state === 'complete').reverse();
  const rivals: BackupEntry[] = [];
  for (const entry of entries.filter((each) => each.id < chosen.id)) {
    const older = await readStored(store, entry.id);
    if (older !== undefined && !succeeds(chosen, older)) rivals.push(entry);
  }
  if (rivals.length === 0) return chosen;
  const named = [...entries.filter((each) => each.id === chosen.id), ...rivals.slice(0, LISTED_MAX)].map(describe);
  const more = rivals.length > LISTED_MAX ? ` and ${rivals.length - LISTED_MAX} more` : '';
  const why = 'it is of another cluster with the same id, ends earlier, or lacks topics';
  throw new VarveError(
    'INVALID_BACKUP',
    `the newest backup in ${store.location} does not replace all older ones, since ${why}. Choose one with --backup: ${named.join(', ')}${more}`,
  );
}

function describe({ id, bytes = 0 }: BackupEntry): string {
  return `${id} (${(bytes / 2 ** 20).toFixed(1)} MiB)`;
}
