/** The interface through which a backup is written, and its implementation for a local folder. See store-target.ts for object stores. */
import { createHash } from 'node:crypto';
import { type FileHandle, open, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { VarveError } from '../errors.js';
import { makeRoot } from '../store/store.js';
import { onFiles } from './files.js';
import { type BackupLog, type BackupManifest, fileOf, writeManifest } from './manifest.js';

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
  begin(start: number, end: number): number;
  /** @param isOriginal whether compaction has left the batches as they were written */
  append(batches: Buffer, isOriginal: boolean): Promise<boolean>;
  /** Makes what was appended durable. */
  sync(): Promise<boolean>;
  /** Closes the file or awaits the uploads after a run of appends, even if that run failed. */
  pause(): Promise<void>;
  /** Discards the log's copy. The next call must be `begin`. */
  remove(): Promise<void>;
}

/** @throws VarveError INVALID_ARGUMENT unless the directory is missing or empty */
export async function folderTarget(directory: string): Promise<BackupTarget> {
  if (typeof directory !== 'string' || directory === '') {
    throw new VarveError('INVALID_ARGUMENT', 'the backup directory is missing: expected a path');
  }
  await makeRoot(directory);
  const names = await onFiles(directory, () => readdir(directory), 'INVALID_ARGUMENT');
  const other = names.find((name) => name !== 'lost+found');
  if (other !== undefined)
    throw new VarveError('INVALID_ARGUMENT', `${directory} is not empty (${other}): give each backup a new directory`);
  return {
    sinkOf: (log) => new FileSink(join(directory, fileOf(log))),
    finish: (manifest) => writeManifest(directory, manifest).then(() => manifest),
  };
}

class FileSink implements LogSink {
  readonly #path: string;
  #file: FileHandle | undefined;
  #isCreated = false;
  #hash = createHash('sha256');
  #bytes = 0;

  constructor(path: string) {
    this.#path = path;
  }

  get summary(): LogSink['summary'] {
    return { bytes: this.#bytes, sha256: this.#hash.copy().digest('hex') };
  }

  begin(start: number): number {
    this.#isCreated = false;
    this.#hash = createHash('sha256');
    this.#bytes = 0;
    return start;
  }

  append(batches: Buffer): Promise<boolean> {
    this.#hash.update(batches);
    this.#bytes += batches.length;
    return this.#withFile((file) => file.appendFile(batches));
  }

  sync(): Promise<boolean> {
    return this.#withFile((file) => file.sync());
  }

  async pause(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    await onFiles(this.#path, async () => file?.close());
  }

  async remove(): Promise<void> {
    await this.pause();
    await onFiles(this.#path, () => rm(this.#path, { force: true }));
  }

  #withFile(action: (file: FileHandle) => Promise<void>): Promise<boolean> {
    return onFiles(this.#path, async () => {
      this.#file ??= await open(this.#path, this.#isCreated ? 'a' : 'wx', 0o600);
      this.#isCreated = true;
      await action(this.#file);
      return true;
    });
  }
}
