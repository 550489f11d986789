/** The public calls of backups. Each loads its code when it is first used, since that includes most of a node's. */
import { optionsAtCall, pathAtCall } from '../system/options-at-call.js';
import type { BackupOptions } from './create-backup.js';
import type { BackupManifest } from './manifest.js';
import type { RestoreOptions } from './restore-backup.js';
import type { SurvivorOptions, SurvivorReport } from './survivor.js';

/**
 * Backs up a running cluster: docs/guides/operations.md. If some partitions have no leader or cannot be read, the backup of the
 * rest is finished and marked as incomplete, and the first one's error is thrown.
 * @throws VarveError INVALID_ARGUMENT if the directory is not empty; TIMEOUT, also if no consistent cut can be copied;
 *   NOT_AUTHORIZED, UNSUPPORTED_VERSION, DISK_FULL, DISK_FAILED, OBJECT_STORE_UNAVAILABLE, UNKNOWN_TOPIC, CORRUPT_LOG, NOT_LEADER; the
 *   signal's reason
 */
export async function createBackup(options: BackupOptions): Promise<BackupManifest> {
  const given = optionsAtCall(options);
  return (await import('./create-backup.js')).createBackup(given);
}

/**
 * Verifies a backup and restores it: docs/guides/operations.md. After a failure the data directory is empty again.
 * @throws VarveError INVALID_BACKUP, INVALID_ARGUMENT, DIRECTORY_MISMATCH if the data directory is in use; DISK_FULL, DISK_FAILED,
 *   OBJECT_STORE_UNAVAILABLE
 */
export async function restoreBackup(options: RestoreOptions): Promise<BackupManifest> {
  const given = optionsAtCall(options);
  return (await import('./restore-backup.js')).restoreBackup(given);
}

/**
 * Checks that a backup is complete and that every checksum matches. Needs no cluster.
 * @param directory a path, or the URL of an object store
 * @param options `backup`: which backup of the object store; default: the newest
 * @throws VarveError INVALID_BACKUP, UNSUPPORTED_VERSION, OBJECT_STORE_UNAVAILABLE
 */
export async function verifyBackup(directory: string, options?: { readonly backup?: string }): Promise<BackupManifest> {
  const given = optionsAtCall(options);
  const path = pathAtCall(directory);
  return (await import('./verify-backup.js')).verifyBackup(path, given);
}

/**
 * The last resort when a majority of the disks is lost and there is no newer backup: docs/guides/troubleshooting.md.
 * @throws VarveError DIRECTORY_LOCKED while the node runs; CHANGE_FAILED if it never joined a cluster; DIRECTORY_MISSING,
 *   CORRUPT_LOG, DISK_FULL, DISK_FAILED
 */
export async function continueFromSurvivor(options: SurvivorOptions): Promise<SurvivorReport> {
  const given = optionsAtCall(options);
  return (await import('./survivor.js')).continueFromSurvivor(given);
}
