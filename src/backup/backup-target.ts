/** The interface through which a backup is written, and its implementation for a local folder. See store-target.ts for object stores. */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { lockDirectory } from '../disk/directory-lock.js';
import { VarveError } from '../errors/errors.js';
import { makeRoot } from '../store/store.js';
import { FileSink } from './file-sink.js';
import { onFiles } from './files.js';
import { type BackupLog, type BackupManifest, fileOf, LOG_FILE, MANIFEST_FILE, writeManifest } from './manifest.js';

/** Locked while a backup writes the directory, and removed after its manifest. So it also marks a directory that may be resumed. */
const LOCK_FILE = 'LOCK';

export interface BackupTarget {
  sinkOf(log: Pick<BackupLog, 'topicId' | 'partition'>): LogSink;
  /** Makes the backup complete. @returns the manifest as it was written */
  finish(manifest: BackupManifest): Promise<BackupManifest>;
  /** Cleans up after a backup that failed before `finish` was called. */
  abandon?(): Promise<void>;
}

/**
 * Stores one log's batches. If `append` or `sync` returns false, the log no longer matches the chunks reused from an earlier backup, and
 * the caller must call `remove`.
 */
export interface LogSink {
  /** The size and checksum of the log's copy. Valid after `sync`. */
  readonly summary: Pick<BackupLog, 'bytes' | 'sha256'>;
  /** @returns the offset from which the sink needs batches: `start`, or later if an earlier backup has the first ones */
  begin(start: number, end: number): number | Promise<number>;
  /** @param isOriginal whether compaction has left the batches as they were written */
  append(batches: Buffer, isOriginal: boolean): Promise<boolean>;
  /** Makes what was appended durable. */
  sync(): Promise<boolean>;
  /** Closes the file or awaits the uploads after a run of appends, even if that run failed. */
  pause(): Promise<void>;
  /** Discards the log's copy. The next call must be `begin`. */
  remove(): Promise<void>;
}

/**
 * @param compacted the ids of the compacted topics
 * @throws VarveError INVALID_ARGUMENT unless the directory is missing, is empty, or holds an interrupted backup
 */
export async function folderTarget(directory: string, compacted: ReadonlySet<string>): Promise<BackupTarget> {
  if (typeof directory !== 'string' || directory === '') {
    throw new VarveError('INVALID_ARGUMENT', 'the backup directory is missing: expected a path');
  }
  await makeRoot(directory);
  await leftOversIn(directory);
  const unlock = await lockDirectory(directory, false).catch((cause: VarveError) => {
    if (cause.code !== 'DIRECTORY_LOCKED') throw cause;
    throw new VarveError('INVALID_ARGUMENT', `${directory} is in use: give each backup a new directory`, { cause });
  });
  // Another backup may have finished here before the lock was taken.
  const leftOvers = await leftOversIn(directory).catch((error: unknown) => {
    unlock();
    throw error;
  });
  const remove = (name: string): Promise<void> => onFiles(directory, () => rm(join(directory, name), { force: true }));
  return {
    sinkOf: (log) => new FileSink(join(directory, fileOf(log)), compacted.has(log.topicId)),
    async finish(manifest) {
      try {
        const needed = new Set(manifest.logs.map(fileOf));
        for (const name of leftOvers) if (!needed.has(name)) await remove(name);
        await writeManifest(directory, manifest);
      } finally {
        unlock();
      }
      await remove(LOCK_FILE);
      return manifest;
    },
    abandon: async () => unlock(),
  };
}

/** The logs' files that an interrupted backup has left. @throws VarveError INVALID_ARGUMENT if the directory has anything else */
async function leftOversIn(directory: string): Promise<string[]> {
  const names = await onFiles(directory, () => readdir(directory), 'INVALID_ARGUMENT');
  const isOwn = (name: string): boolean => LOG_FILE.test(name) || name === LOCK_FILE || name === `${MANIFEST_FILE}.tmp`;
  const isInterrupted = names.includes(LOCK_FILE);
  const other = names.find((name) => name !== 'lost+found' && !(isInterrupted && isOwn(name)));
  if (other === undefined) return names.filter((name) => LOG_FILE.test(name));
  throw new VarveError('INVALID_ARGUMENT', `${directory} is not empty (${other}): give each backup a new directory`);
}
