/**
 * Opens a data directory, up to the point where the journal can start. Each step is durable before the next: the lock (taken when the
 * disk was opened), meta.json, recovery, and a checkpoint of the recovered state.
 *
 * The store then starts a journal file, writes that checkpoint again and removes the clean-shutdown marker (`markStarted`). Only then
 * can logs be opened. An opening that is interrupted earlier leaves the marker in place.
 *
 * What can go wrong: DIRECTORY_MISSING, DIRECTORY_MISMATCH, CORRUPT_CHECKPOINT, CORRUPT_JOURNAL, CORRUPT_LOG (files gone),
 * DISK_FULL, DISK_FAILED; INVALID_ARGUMENT for settings that do not fit the disk.
 */
import { crashPoint } from '../diagnostics/crash-points.js';
import type { Disk } from '../disk/disk.js';
import { isDiskFull } from '../disk/disk-errors.js';
import type { Environment } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { CHECKPOINT_FILE, type Checkpoint, encodeCheckpoint, Format } from '../journal/checkpoint.js';
import {
  JOURNAL_DIRECTORY,
  checkMeta,
  checkOwner,
  type DirectoryMeta,
  META_FILE,
  neverFormatted,
  readCleanMark,
  readMeta,
  writeMeta,
} from './recovery/data-directory.js';
import { CheckpointFiles } from './checkpoint-files.js';
import { removeDeleted } from './log-removal.js';
import { CLEAN_FILE } from './recovery/own-files.js';
import type { StoreOptions } from '../log/options.js';
import { recoverStore, type StoreRecovery } from './recovery/store-recovery.js';
import { type SpaceBounds, surplusJournalFiles } from './space-plan.js';

/** A segment's first allocation. */
const FIRST_CHUNK_BYTES = 64 * 1024;

/** A store's dependencies, supplied by store.ts or by the simulator. */
export interface StoreRuntime {
  readonly disk: Disk;
  /** The directory's path, for messages. */
  readonly path: string;
  /** The machine's boot id, or '' if unknown. An unchanged id means that the page cache has survived (disk/boot-id.ts). */
  readonly bootId: string;
  /** The source of time and timers. Default: `systemEnvironment`. */
  readonly environment?: Environment;
}

export type ResolvedRuntime = Required<StoreRuntime>;

export interface OpenedDirectory {
  readonly meta: DirectoryMeta;
  /** The result of recovery. `sequence` is that of the checkpoint which records it. */
  readonly found: StoreRecovery;
  /** The checkpoint files, for use after `markStarted`. */
  readonly files: CheckpointFiles;
  /** Records in the checkpoint that the journal has started. Call it once the journal's first file is on disk. */
  readonly markStarted: () => Promise<void>;
}

export async function openDirectory(
  runtime: ResolvedRuntime,
  options: StoreOptions,
  bounds: SpaceBounds,
): Promise<OpenedDirectory> {
  const { disk, path, bootId } = runtime;
  const meta = await readOrFormat(runtime, options, bounds);
  const cleanMark = await readCleanMark(disk);
  const found = await recoverStore(disk, path, meta, cleanMark, bootId);
  crashPoint('recovery');
  const sequence = found.sequence + 1;
  const checkpoint: Checkpoint = {
    sequence,
    directoryId: meta.directoryId,
    bootId,
    journalFile: found.nextJournalFile,
    journalLsn: found.journalEnd.lsn,
    journalChecksum: found.journalEnd.checksum,
    opening: sequence,
    journalFileBytes: bounds.journalFileBytes.min,
    logs: [...found.states.values()],
  };
  // Write the checkpoint twice, so that both files are from this opening. An older one would be useless: the files that
  // its journal records name may be gone, and recovery raised the generations without a journal record. The second copy
  // states that the journal has started, before anything is acknowledged, so a missing journal is detected as a loss.
  const first = encodeCheckpoint(checkpoint, Format.Open);
  const second = encodeCheckpoint({ ...checkpoint, journalStarted: true }, Format.Open);
  // Keep the old checkpoint only if it was the valid one, so that a corrupted file cannot replace the only good copy.
  await disk.replaceFile(CHECKPOINT_FILE, first, { keepPrevious: found.checkpointFile === CHECKPOINT_FILE });
  crashPoint('recovery');
  await disk.removeFiles(found.leftOver);
  const surplus = await surplusJournalFiles(disk, options, bounds, found.journalFiles);
  return {
    meta,
    found: { ...found, sequence, journalFiles: found.journalFiles.filter((name) => !surplus.includes(name)) },
    files: new CheckpointFiles(disk, sequence, new Map(found.states), [second.length, first.length]),
    markStarted: async () => {
      crashPoint('recovery');
      await disk.replaceFile(CHECKPOINT_FILE, second, { keepPrevious: true });
      // Remove the shared-memory file of log ends only now, because an interrupted opening would need it again.
      disk.volatileFile.remove();
      if (cleanMark !== undefined) await disk.removeFiles([CLEAN_FILE]);
      for (const name of surplus) disk.dropFile(`${JOURNAL_DIRECTORY}/${name}`);
      for (const directory of found.deleted) await removeDeleted(disk, directory, sequence);
    },
  };
}

/** Reads meta.json, or formats the directory when that is asked for. */
async function readOrFormat(
  { disk, path, environment }: ResolvedRuntime,
  options: StoreOptions,
  bounds: SpaceBounds,
): Promise<DirectoryMeta> {
  checkOwner(options);
  const meta = await readMeta(disk, path);
  await checkFits(disk, path, bounds, meta === undefined);
  if (meta !== undefined) {
    checkMeta(meta, options, path);
    return meta;
  }
  if (!options.create) throw neverFormatted(path);
  return writeMeta(disk, path, {
    clusterId: options.clusterId ?? environment.randomBytes(16).toString('hex'),
    nodeId: options.nodeId ?? 1,
    directoryId: environment.randomBytes(16).toString('hex'),
  });
}

/**
 * Checks that the settings fit the disk, before anything is changed. A new store must fit into the free space. An existing store is
 * compared with the disk's total size, since its files already occupy their space.
 * @throws VarveError INVALID_ARGUMENT (can never fit), DISK_FULL (does not fit beside the disk's other contents)
 */
async function checkFits(disk: Disk, path: string, bounds: SpaceBounds, isNew: boolean): Promise<void> {
  const journalFileBytes = bounds.journalFileBytes.min;
  const reserveBytes = bounds.reserveBytes.min;
  const needed = 2 * journalFileBytes + reserveBytes + FIRST_CHUNK_BYTES;
  const { freeBytes, totalBytes } = await disk.freeSpace();
  if (needed <= (isNew ? freeBytes : totalBytes)) return;
  if (needed <= totalBytes && canAllocate(disk, needed)) return;
  const sum = `two files of journalFileBytes (${journalFileBytes}), reserveBytes (${reserveBytes}) and a segment's first ${FIRST_CHUNK_BYTES} bytes need ${needed} bytes`;
  if (needed > totalBytes) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `${path}: ${sum}, but the whole file system has ${totalBytes}: reduce journalFileBytes or reserveBytes, or use a larger disk`,
    );
  }
  throw new VarveError(
    'DISK_FULL',
    `${path}: ${sum}, but the file system has ${freeBytes} bytes free: free some space, or reduce journalFileBytes or reserveBytes`,
  );
}

/** Root may get more than the file system reports as free. The file has a name that an interrupted format may leave behind. */
function canAllocate(disk: Disk, bytes: number): boolean {
  const path = `${META_FILE}.tmp`;
  try {
    disk.allocateFileSync(path, bytes);
    return true;
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    return false;
  } finally {
    disk.dropFile(path);
  }
}
