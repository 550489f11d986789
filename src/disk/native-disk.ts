/**
 * The `Disk` of a real data directory. Opening it takes the directory's lock. Infrequent operations use node:fs, and
 * appends use a backend (disk-backend.ts). Each creation, rename and deletion is followed by a directory sync
 * (`#syncDirectories`).
 *
 * What can go wrong: DIRECTORY_MISSING, DIRECTORY_LOCKED, UNSUPPORTED_PLATFORM at opening; DISK_FULL and DISK_FAILED
 * with path and system call from any call; CLOSED after `close`.
 */
import { closeSync, fstatSync, ftruncateSync, lstatSync, openSync, readSync, unlinkSync } from 'node:fs';
import { access, constants, readdir, stat } from 'node:fs/promises';
import { dirname, join, resolve, sep } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { VarveError } from '../errors/errors.js';
import { cachedBytes, cachedSize } from './cached-files.js';
import type {
  DirectoryEntry,
  Disk,
  FreeSpace,
  Journal,
  JournalOptions,
  NewFile,
  OpenSegmentOptions,
  SegmentFile,
  SegmentOptions,
  SegmentStats,
  WriteOptions,
} from './disk.js';
import { type BackendJournal, chooseBackend, type DiskBackend, type DiskChoice } from './disk-backend.js';
import { diskError, isDiskFull, isMissing, isOutOfFiles, shortageOf } from './disk-errors.js';
import {
  FILE_MODE,
  type FileCalls,
  freeSpace,
  hasBytes,
  isZeros,
  lacksInodes,
  OPEN_FLAGS,
  type OpenFile,
  type OpenFlags,
  readRange,
  syncDirectory,
  writeAll,
  writeAllSync,
} from './file-calls.js';
import { NativeBackend } from './native-backend.js';
import { PortableBackend } from './portable-backend.js';
import { SharedCalls } from './shared-calls.js';
import type { Trace } from './trace.js';
import { UnsyncedFiles } from './unsynced-files.js';
import { SharedMemoryFile } from './volatile-file.js';

const DEFAULT_MAX_OPEN_FILES = 1024;
/** The timeout and retry interval when no file descriptor is available. */
const DESCRIPTOR_WAIT_MS = 10_000;
const ASK_AGAIN_MS = 50;
/** Matches paths that need no further checks or normalization, as the store's own do. */
const PLAIN_PATH = /^\w[\w.~-]*(?:\/\w[\w.-]*)?$/;
const SEPARATORS = sep === '/' ? '/' : /[/\\]/;

export interface DiskOptions {
  readonly disk?: DiskChoice | undefined;
  readonly temporary?: boolean | undefined;
  /** The most idle segment file descriptors kept open. Default 1024. */
  readonly maxOpenFiles?: number;
  /** Records file calls and injects faults, for tests (trace.ts). */
  readonly trace?: Trace | undefined;
}

/** Opens and locks an existing data directory. */
export async function openDisk(root: string, options: DiskOptions = {}): Promise<Disk> {
  const absolute = resolve(root);
  const found = await stat(absolute).catch((error: unknown) => {
    if (isMissing(error)) return undefined;
    throw diskError(error, absolute);
  });
  if (!found?.isDirectory()) {
    throw new VarveError('DIRECTORY_MISSING', `${absolute} is not a directory; create it or correct the path`);
  }
  await access(absolute, constants.R_OK | constants.W_OK | constants.X_OK).catch((error: unknown) => {
    throw diskError(error, absolute);
  });
  const { maxOpenFiles = DEFAULT_MAX_OPEN_FILES, temporary: isTemporary = false, trace } = options;
  const backend =
    chooseBackend(options) === 'native'
      ? new NativeBackend(absolute, maxOpenFiles, trace)
      : await PortableBackend.open(absolute, { maxOpenFiles, isTemporary, trace });
  return new DirectoryDisk(absolute, backend, new SharedMemoryFile(found), trace !== undefined);
}

class DirectoryDisk implements Disk {
  readonly volatileFile: SharedMemoryFile;
  readonly #root: string;
  /** The root, with a trailing separator. */
  readonly #prefix: string;
  readonly #backend: DiskBackend;
  readonly #files: FileCalls;
  readonly #directorySyncs = new SharedCalls((directory) => this.#syncDirectory(directory));
  readonly #unsynced: UnsyncedFiles;
  readonly #isTraced: boolean;
  onShortage: Disk['onShortage'];
  lender: Disk['lender'];
  #journal: BackendJournal | undefined;
  #closing: Promise<void> | undefined;

  constructor(root: string, backend: DiskBackend, volatileFile: SharedMemoryFile, isTraced: boolean) {
    this.#isTraced = isTraced;
    this.volatileFile = volatileFile;
    this.#root = root;
    this.#prefix = join(root, '/');
    this.#backend = backend;
    this.#files = backend.files;
    this.#unsynced = new UnsyncedFiles(backend.maxUnsyncedFiles);
  }

  async readDirectory(path: string): Promise<DirectoryEntry[]> {
    try {
      const target = this.#locate(path);
      const listing = readdir(target, { withFileTypes: true });
      // Check for a symlink only after the read, when the inode is cached.
      const entries = await (cachedSize(target) === undefined
        ? listing.finally(() => this.#refuseLink(target))
        : listing);
      return entries
        .map((entry) => ({ name: entry.name, isDirectory: entry.isDirectory(), isFile: entry.isFile() }))
        .sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0));
    } catch (error) {
      if (isMissing(error)) return [];
      this.#noteShortage(error);
      throw diskError(error, this.#locate(path));
    }
  }

  async makeDirectory(path: string): Promise<void> {
    const target = this.#locate(path);
    if (target === this.#root) return;
    try {
      await this.#files.mkdir(target);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === 'ENOENT') {
        await this.makeDirectory(dirname(path));
        return this.makeDirectory(path);
      }
      if (code !== 'EEXIST') throw diskError(error, target);
      await this.#refuseLink(target).catch((cause: unknown) => {
        throw diskError(cause, target);
      });
    }
    // Sync even if the directory existed: its creator may have crashed before the sync.
    await this.#syncDirectories([dirname(target)]);
  }

  async readFile(path: string, position = 0, length?: number): Promise<Buffer | undefined> {
    const cached = cachedBytes(this.#locate(path), position, length);
    if (cached !== undefined) return Buffer.from(cached);
    return this.#withFile(path, 'r', (file) => readRange(file, position, length));
  }

  readFileSync(path: string, position = 0, length?: number): Buffer | undefined {
    const target = this.#locate(path);
    try {
      const file = openSync(target, OPEN_FLAGS.r);
      try {
        const available = Math.max(0, fstatSync(file).size - position);
        const bytes = Buffer.allocUnsafe(Math.min(length ?? available, available));
        let filled = 0;
        while (filled < bytes.length) {
          const count = readSync(file, bytes, filled, bytes.length - filled, position + filled);
          if (count === 0) break;
          filled += count;
        }
        return bytes.subarray(0, filled);
      } finally {
        closeSync(file);
      }
    } catch (error) {
      if (isMissing(error)) return undefined;
      this.#noteShortage(error);
      throw diskError(error, target);
    }
  }

  async fileSize(path: string): Promise<number | undefined> {
    try {
      const target = this.#locate(path);
      return cachedSize(target) ?? (await stat(target)).size;
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw diskError(error, this.#locate(path));
    }
  }

  async replaceFile(path: string, bytes: Uint8Array, options: { keepPrevious?: boolean } = {}): Promise<void> {
    const target = this.#locate(path);
    await this.#replace(target, bytes, options.keepPrevious ?? false);
    await this.#syncDirectories([dirname(target)]);
  }

  async replaceFiles(files: readonly NewFile[]): Promise<void> {
    for (const { path, bytes } of files) await this.#replace(this.#locate(path), bytes, false);
    await this.#syncDirectories(files.map(({ path }) => dirname(this.#locate(path))));
  }

  /** Like `replaceFile`, but without the directory sync. */
  async #replace(target: string, bytes: Uint8Array, keepPrevious: boolean): Promise<void> {
    const temporary = `${target}.tmp`;
    try {
      const file = await this.#open(temporary, 'w');
      try {
        await this.#writeTemporary(file, bytes, temporary);
        await this.#finally(temporary, () => file.sync());
      } finally {
        await file.close();
      }
      // Between the two renames only `.previous` exists; readers fall back to it.
      if (keepPrevious) await this.#renameIfPresent(target, `${target}.previous`);
      await this.#rename(temporary, target);
    } catch (error) {
      throw diskError(error, target);
    }
  }

  async writeFile(
    path: string,
    position: number,
    bytes: Uint8Array,
    { unreferenced = false, syncLater = false, anew = false, isOptional = false }: WriteOptions = {},
  ): Promise<void> {
    const created = (await this.fileSize(path)) === undefined;
    const target = this.#locate(path);
    const { writeAnew } = this.#backend;
    const isPastCache = anew && !created && writeAnew !== undefined;
    // Write before opening the file for the sync, or that descriptor would report earlier write-back errors.
    if (isPastCache)
      await this.#finally(target, () => this.#lent(() => writeAnew(target, position, bytes), bytes.length));
    await this.#change(path, created ? 'wx' : 'r+', syncLater, async (file) => {
      if (isPastCache) return;
      const writing = isOptional ? writeAll(file, bytes, position) : this.#write(file, target, bytes, position);
      await (unreferenced ? whileUnreferenced(writing, target) : writing);
    });
    if (created) await this.#syncDirectories([dirname(target)]);
  }

  async truncateFile(path: string, size: number, { syncLater = false } = {}): Promise<void> {
    // A truncation within a block that a copy of the file shares takes a new block.
    if (await this.#change(path, 'r+', syncLater, (file) => this.#lent(() => file.truncate(size), 0))) return;
    throw new VarveError('DISK_FAILED', `truncation of ${this.#locate(path)} failed: the file does not exist`);
  }

  async syncFile(path: string): Promise<void> {
    await this.#change(path, 'r+', false, async () => {});
  }

  async hasBytes(path: string, position: number, length: number): Promise<boolean> {
    const cached = cachedBytes(this.#locate(path), position, length);
    if (cached !== undefined) return !isZeros(cached);
    return (await this.#withFile(path, 'r', (file) => hasBytes(file, position, length))) ?? false;
  }

  async rename(from: string, to: string): Promise<void> {
    const source = this.#locate(from);
    const target = this.#locate(to);
    try {
      await this.#rename(source, target);
    } catch (error) {
      throw diskError(error, source);
    }
    await this.#syncDirectories([dirname(target), dirname(source)]);
  }

  async link(existing: string, path: string): Promise<void> {
    const source = this.#locate(existing);
    const target = this.#locate(path);
    try {
      await this.#files.link(source, target);
    } catch (error) {
      throw diskError(error, target);
    }
  }

  async removeFiles(paths: readonly string[]): Promise<void> {
    const targets = paths.map((path) => this.#locate(path));
    await this.#backend.freeGradually(targets, () => this.#unlinkDurably(targets));
  }

  async #unlinkDurably(targets: readonly string[]): Promise<void> {
    for (const target of targets) {
      try {
        await this.#files.unlink(target);
      } catch (error) {
        if (!isMissing(error) && (error as NodeJS.ErrnoException).code !== 'EISDIR') throw diskError(error, target);
      }
    }
    await this.#syncDirectories(targets.map((target) => dirname(target)));
  }

  async removeDirectory(path: string): Promise<void> {
    const target = this.#locate(path);
    try {
      await this.#files.rmdir(target);
    } catch (error) {
      if (!isMissing(error)) throw diskError(error, target);
    }
    await this.#syncDirectories([dirname(target)]);
  }

  async syncDirectory(path: string): Promise<void> {
    await this.#syncDirectories([this.#locate(path)]);
  }

  async freeSpace(): Promise<FreeSpace> {
    return freeSpace(this.#locate(''));
  }

  lacksInodes(): boolean {
    return lacksInodes(this.#root);
  }

  async allocateFile(path: string, bytes: number): Promise<void> {
    await this.#backend.allocateFile(this.#locate(path), bytes);
  }

  allocateFileSync(path: string, bytes: number): void {
    this.#backend.allocateFileSync(this.#locate(path), bytes);
  }

  dropFile(path: string): void {
    const target = this.#locate(path);
    try {
      unlinkSync(target);
    } catch (error) {
      if (!isMissing(error)) throw diskError(error, target);
    }
  }

  shrinkFile(path: string, bytes: number): void {
    const target = this.#locate(path);
    try {
      const file = openSync(target, OPEN_FLAGS['r+']);
      try {
        if (fstatSync(file).size > bytes) ftruncateSync(file, bytes);
      } finally {
        closeSync(file);
      }
    } catch (error) {
      if (!isMissing(error)) throw diskError(error, target);
    }
  }

  reclaim(how: 'at-once' | 'incrementally' = 'at-once'): void {
    this.#backend.reclaim(how);
  }

  createSegment(path: string, options: SegmentOptions): SegmentFile {
    return this.#segment(() => this.#backend.createSegment(path, this.#locate(path), options, this.#noteShortage));
  }

  openSegment(path: string, options: OpenSegmentOptions): SegmentFile {
    const file = this.#locate(path);
    if (options.writable && options.size === undefined) {
      throw new VarveError('INVALID_ARGUMENT', `${path} cannot be opened for writing without its size`);
    }
    return this.#segment(() => this.#backend.openSegment(path, file, options, this.#noteShortage));
  }

  #segment(open: () => SegmentFile): SegmentFile {
    try {
      return open();
    } catch (error) {
      this.#noteShortage(error);
      throw error;
    }
  }

  readonly #noteShortage = (error: unknown): void => {
    if (isOutOfFiles(error)) this.onShortage?.('descriptors');
    else if (shortageOf(error) === 'address-space') this.onShortage?.('address-space');
  };

  stats(): SegmentStats {
    return this.#backend.stats();
  }

  openJournal(options: JournalOptions): Journal {
    this.#journal = this.#backend.openJournal(this.#locate(options.path), options);
    return this.#journal;
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    try {
      await this.#unsynced.close();
    } finally {
      await this.#backend.close().finally(() => this.volatileFile.close());
    }
  }

  /** Resolves a path in the data directory, after validating its names. */
  #locate(path: string): string {
    if (this.#closing) throw new VarveError('CLOSED', `the data directory ${this.#root} was closed`);
    if (sep === '/' && PLAIN_PATH.test(path)) return this.#prefix + path;
    if (path.startsWith('/') || path.includes('\0') || path.split(SEPARATORS).includes('..')) {
      throw new VarveError('INVALID_ARGUMENT', `${JSON.stringify(path)} is not a path inside the data directory`);
    }
    return join(this.#root, path);
  }

  /** Refuses a directory that is a symlink, except the data directory itself. Files are opened with O_NOFOLLOW. */
  async #refuseLink(target: string): Promise<void> {
    if (target === this.#root || !lstatSync(target).isSymbolicLink()) return;
    throw Object.assign(new Error('it is a symbolic link'), { code: 'ELOOP', syscall: 'opendir' });
  }

  /** The one place that syncs directories. */
  async #syncDirectories(directories: readonly string[]): Promise<void> {
    for (const directory of new Set(directories)) {
      try {
        await this.#directorySyncs.run(directory);
      } catch (error) {
        throw diskError(error, directory);
      }
    }
  }

  /**
   * Syncs a directory that has already changed, so a failure cannot be reported as harmless. While the store runs, the
   * call therefore waits indefinitely for a file descriptor.
   */
  async #syncDirectory(directory: string): Promise<void> {
    try {
      await this.#withDescriptor(
        () => this.#finally(directory, () => syncDirectory(directory, this.#files)),
        () => this.#journal?.waitsOutShortages === true && this.#closing === undefined,
      );
    } catch (error) {
      if (!isOutOfFiles(error)) throw error;
      const message = `sync of ${directory} failed: no file descriptor was available for ${DESCRIPTOR_WAIT_MS / 1000} s; close some files or raise the limit (ulimit -n)`;
      this.#backend.fail(message);
      throw new VarveError('DISK_FAILED', message, { cause: error });
    }
  }

  #open(path: string, flags: OpenFlags): Promise<OpenFile> {
    const open = (): Promise<OpenFile> => this.#files.open(path, flags);
    const createNow = (): Promise<OpenFile> => {
      closeSync(openSync(path, OPEN_FLAGS[flags], FILE_MODE));
      return this.#files.open(path, 'r+');
    };
    return this.#withDescriptor(() => this.#lent(open, 0, flags === 'w' ? createNow : undefined));
  }

  #write(file: OpenFile, path: string, bytes: Uint8Array, position: number): Promise<void> {
    return this.#lent(
      () => writeAll(file, bytes, position),
      bytes.length,
      () => writeAllSync(path, bytes, position),
    );
  }

  #rename(from: string, to: string): Promise<void> {
    const renameNow = this.#backend.renameSync?.bind(this.#backend, from, to);
    return this.#lent(() => this.#files.rename(from, to), 0, renameNow);
  }

  #lent<T>(call: () => Promise<T>, bytes: number, callNow?: () => T | Promise<T>): Promise<T> {
    // While file calls are traced, only the asynchronous call is used, since the trace would miss the synchronous one.
    return this.lender === undefined ? call() : this.lender(call, bytes, this.#isTraced ? undefined : callNow);
  }

  /** Retries `run` for a while if the process is out of file descriptors, as after a burst of client connections. */
  async #withDescriptor<T>(run: () => Promise<T>, waitsLonger = (): boolean => false): Promise<T> {
    for (let waited = 0; ; waited += ASK_AGAIN_MS) {
      try {
        return await run();
      } catch (error) {
        this.#noteShortage(error);
        if (!isOutOfFiles(error) || (waited >= DESCRIPTOR_WAIT_MS && !waitsLonger())) throw error;
      }
      await setTimeout(ASK_AGAIN_MS);
    }
  }

  async #renameIfPresent(from: string, to: string): Promise<void> {
    try {
      await this.#rename(from, to);
    } catch (error) {
      if (!isMissing(error)) throw error;
    }
  }

  /** Writes a temporary file. A full disk only abandons the file, and does not fail the store. */
  async #writeTemporary(file: OpenFile, bytes: Uint8Array, path: string): Promise<void> {
    try {
      await whileUnreferenced(this.#write(file, path, bytes, 0), path);
    } catch (error) {
      if (isDiskFull(error)) await this.#files.unlink(path).catch(() => {});
      throw error;
    }
  }

  /** Runs a write or sync, and fails the store if it fails. Throws at once if the store has already failed. */
  async #finally<T>(path: string, run: () => Promise<T>): Promise<T> {
    const failed = this.#backend.failure;
    if (failed) throw failed;
    try {
      return await run();
    } catch (error) {
      const failure = diskError(error, path);
      // A failed open, or DISK_FULL for unreferenced bytes, loses nothing and does not fail the store.
      if ((error as NodeJS.ErrnoException).syscall !== 'open' && !isDiskFull(failure))
        this.#backend.fail(failure.message);
      throw failure;
    }
  }

  /** Applies `change` to a file and syncs it, unless `syncLater` is set. Returns false if the file does not exist. */
  async #change(
    path: string,
    flags: OpenFlags,
    syncLater: boolean,
    change: (file: OpenFile) => Promise<void>,
  ): Promise<boolean> {
    const target = this.#locate(path);
    try {
      const file = this.#unsynced.take(target) ?? (await this.#open(target, flags));
      let isKept = false;
      try {
        await this.#finally(target, async () => {
          await change(file);
          isKept = syncLater && this.#unsynced.keep(target, file);
        });
        if (!isKept) await this.#finally(target, () => file.sync());
      } finally {
        if (!isKept) await file.close();
      }
      return true;
    } catch (error) {
      if (isMissing(error)) return false;
      throw diskError(error, target);
    }
  }

  /** Runs `use` on an open file; undefined if the file does not exist. */
  async #withFile<T>(path: string, flags: OpenFlags, use: (file: OpenFile) => Promise<T>): Promise<T | undefined> {
    const target = this.#locate(path);
    try {
      const file = await this.#open(target, flags);
      try {
        return await use(file);
      } finally {
        await file.close();
      }
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw diskError(error, target);
    }
  }
}

/** Nothing relies on these bytes yet, so a full disk does not fail the store. */
async function whileUnreferenced(writing: Promise<void>, path: string): Promise<void> {
  try {
    await writing;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== 'ENOSPC' && code !== 'EDQUOT') throw error;
    throw new VarveError('DISK_FULL', `write of ${path} failed: ${code}; nothing was changed, free some space`, {
      cause: error,
    });
  }
}
