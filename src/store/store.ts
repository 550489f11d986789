/** Opens and formats data directories on a real disk. */
import { mkdir, readdir, readFile, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { chooseBackend } from '../disk/disk-backend.js';
import { diskError, isMissing } from '../disk/disk-errors.js';
import { bootId } from '../disk/boot-id.js';
import { syncDirectory } from '../disk/file-calls.js';
import { openDisk } from '../disk/native-disk.js';
import { type Environment, systemEnvironment } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import {
  checkEmpty,
  checkMeta,
  checkNoData,
  checkOwner,
  type DirectoryMeta,
  META_FILE,
  neverFormatted,
  readMeta,
} from './recovery/data-directory.js';
import type { StoreOptions } from '../log/options.js';
import { Store } from './partition-store.js';
import { resolveStoreOptions } from '../log/resolved-options.js';

export { type LogName, type OpenLogOptions, Store, type StoreRuntime, type StoreStats } from './partition-store.js';

/** Throws if a directory with these entries must not be formatted. */
type FormatCheck = (names: readonly string[], path: string) => void;

/**
 * Opens a data directory, recovering it if it was not closed cleanly.
 * @throws VarveError DIRECTORY_MISSING, DIRECTORY_MISMATCH, DIRECTORY_LOCKED, CORRUPT_CHECKPOINT, CORRUPT_JOURNAL,
 *   CORRUPT_LOG, DISK_FULL, DISK_FAILED, INVALID_ARGUMENT, UNSUPPORTED_PLATFORM
 */
export function openStore(path: string, options: Partial<StoreOptions> = {}): Promise<Store> {
  return openChecked(path, options, checkEmpty);
}

/** Like `openStore`, but foreign files do not prevent formatting, since a node starts unattended on whatever volume it is given. */
export function openNodeStore(
  path: string,
  options: Partial<StoreOptions>,
  environment: Environment = systemEnvironment,
): Promise<Store> {
  return openChecked(path, options, checkNoData, environment);
}

async function openChecked(
  path: string,
  options: Partial<StoreOptions>,
  check: FormatCheck,
  environment: Environment = systemEnvironment,
): Promise<Store> {
  const root = rootOf(path);
  const resolved = resolveStoreOptions(options);
  const { create, trace, maxOpenFiles, temporary } = resolved;
  checkOwner(resolved);
  // Choose the backend first, so that a missing addon fails before any directory is created.
  const backend = chooseBackend(resolved);
  await checkRoot(root, create, check);
  if (create) await makeRoot(root, temporary);
  const disk = await openDisk(root, { disk: backend, temporary, trace, maxOpenFiles });
  return Store.open({ disk, path: root, bootId: knownBootId(root), environment }, { ...options, disk: backend });
}

/**
 * Creates and formats an empty data directory for one node of a cluster. A directory already formatted for that node is
 * left as it is.
 */
export async function formatStore(
  path: string,
  owner: { readonly clusterId: string; readonly nodeId: number },
): Promise<void> {
  const root = rootOf(path);
  if (owner?.clusterId === undefined || owner.nodeId === undefined) {
    throw new VarveError('INVALID_ARGUMENT', 'formatting a directory needs { clusterId, nodeId }');
  }
  const { clusterId, nodeId } = owner;
  checkOwner({ clusterId, nodeId });
  const meta = await readOwner(root);
  if (meta !== undefined) return checkMeta(meta, { clusterId, nodeId }, root);
  const store = await openStore(root, { clusterId, nodeId, create: true });
  await store.close();
}

/**
 * The directory's owner; undefined if it is missing or was never formatted. Read-only, whereas opening the store would erase the
 * evidence of a crash.
 * @throws VarveError DIRECTORY_MISMATCH when what is there is of another format, DISK_FAILED
 */
export function readOwner(path: string): Promise<DirectoryMeta | undefined> {
  const root = rootOf(path);
  return readMeta({ readFile: (name) => readIfPresent(join(root, name)) }, root);
}

/** Reads a side file without opening the store; undefined if it or the directory is missing. @throws VarveError DISK_FAILED */
export function readSideFile(path: string, name: string): Promise<Buffer | undefined> {
  return readIfPresent(join(rootOf(path), name));
}

async function readIfPresent(file: string): Promise<Buffer | undefined> {
  try {
    return await readFile(file);
  } catch (error) {
    if (isMissing(error) || (error as NodeJS.ErrnoException).code === 'ENOTDIR') return undefined;
    throw diskError(error, file);
  }
}

function rootOf(path: string): string {
  if (typeof path !== 'string' || path === '') {
    const given = typeof path === 'string' ? 'empty' : String(path);
    throw new VarveError('INVALID_ARGUMENT', `the data directory is ${given}: expected a path`);
  }
  return resolve(path);
}

/** Checks the directory before it is locked, so that a refusal leaves no LOCK file in a foreign directory. */
async function checkRoot(root: string, create: boolean, check: FormatCheck): Promise<void> {
  let names: string[];
  try {
    names = await readdir(root);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' && !create) {
      throw new VarveError(
        'DIRECTORY_MISSING',
        `${root} does not exist: open it with { create: true } to create it, or correct the path`,
      );
    }
    // A missing directory is created or reported later.
    if (code === 'ENOENT' || code === 'ENOTDIR') return;
    throw diskError(error, root);
  }
  if (names.includes(META_FILE)) return;
  if (!create) throw neverFormatted(root);
  check(names, root);
}

/**
 * Creates the directory and its missing parents durably, one at a time. Node's recursive mkdir loops forever if a
 * parent exists but nothing can be created in it, as in /proc.
 */
export async function makeRoot(root: string, isTemporary = false): Promise<void> {
  try {
    const missing: string[] = [];
    for (let path = root; !(await exists(path)); path = dirname(path)) missing.push(path);
    for (const path of missing.reverse()) {
      await mkdir(path).catch((error: NodeJS.ErrnoException) => {
        // The directory may have been created concurrently.
        if (error.code !== 'EEXIST') throw error;
      });
      if (!isTemporary) await syncDirectory(dirname(path));
    }
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === 'ENOSPC' || code === 'EDQUOT' || code === 'ERR_ACCESS_DENIED') throw diskError(error, root);
    throw new VarveError(
      'DIRECTORY_MISSING',
      `cannot create the data directory ${root}: ${message}. Choose a path where this user can create directories`,
      { cause: error },
    );
  }
}

async function exists(path: string): Promise<boolean> {
  try {
    await stat(path);
    return true;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return false;
    throw error;
  }
}

/** The boot id, or '' if unknown. Without one, an unclean stop is treated as a power cut. */
function knownBootId(root: string): string {
  if (process.platform !== 'linux') return '';
  try {
    return bootId(root);
  } catch {
    return '';
  }
}
