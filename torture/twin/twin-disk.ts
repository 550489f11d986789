/**
 * The simulated disk ("twin"): the native disk's interface and file contents, in memory and deterministic.
 * docs/internals/testing.md describes how it is tested.
 *
 * Each cold-path call makes the same system calls as in src/disk/native-disk.ts. Each system call is one scheduler
 * event, so a crash or a fault can occur between any two.
 *
 * Errors and their codes are those of the native disk.
 */
import type {
  DirectoryEntry,
  Disk,
  FreeSpace,
  Journal,
  JournalOptions,
  NewFile,
  OpenSegmentOptions,
  SegmentOptions,
  SegmentStats,
  VolatileFile,
  WriteOptions,
} from '../../src/disk/disk.js';
import { diskError, isOutOfFiles } from '../../src/disk/disk-errors.js';
import { isNatural, PortableJournal } from '../../src/disk/portable-journal.js';
import { SharedCalls } from '../../src/disk/shared-calls.js';
import { VarveError } from '../../src/errors/errors.js';
import { type Choose, PAGE_BYTES, TwinFile } from './twin-file.js';
import { TwinDirectory, type TwinFileSystem, TwinSystemError } from './twin-file-system.js';
import { twinJournalHost } from './twin-journal-host.js';
import { type TwinFaults, type TwinOperation, TwinProcess, type TwinScheduler } from './twin-process.js';
import { TwinSegment } from './twin-segment.js';
import { twinWrite } from './twin-write.js';

const MAX_RESERVE_BYTES = 2 ** 40;
const DESCRIPTOR_RETRY_MS = 50;

export interface TwinDiskOptions {
  readonly scheduler: TwinScheduler;
  readonly faults?: TwinFaults;
  /** The path shown in messages. Default '/twin'. */
  readonly root?: string;
  /** Content of the lock file. Default 1. */
  readonly processId?: number;
}

export class TwinDisk implements Disk {
  readonly volatileFile: VolatileFile;
  readonly #fileSystem: TwinFileSystem;
  readonly #process: TwinProcess;
  readonly #segments = new Set<TwinSegment>();
  readonly #directorySyncs = new SharedCalls((path) => this.#finally(path, () => this.#syncEntries(path)));
  /** Files awaiting a sync, by path. */
  readonly #unsynced = new Map<string, TwinFile>();
  lender: Disk['lender'];
  #journal: PortableJournal | undefined;
  #closing: Promise<void> | undefined;

  /** @throws VarveError DIRECTORY_LOCKED */
  constructor(fileSystem: TwinFileSystem, options: TwinDiskOptions) {
    const { root = '/twin', processId = 1 } = options;
    if (fileSystem.lockedBy !== undefined) {
      throw new VarveError(
        'DIRECTORY_LOCKED',
        `the data directory ${root} is open already; close it there, or use another directory`,
      );
    }
    fileSystem.lockedBy = this;
    this.#fileSystem = fileSystem;
    this.volatileFile = fileSystem.volatileFile;
    this.#process = new TwinProcess(fileSystem, options.scheduler, root, options.faults);
    const lock = (fileSystem.find('LOCK', 'open') as TwinFile | undefined) ?? fileSystem.createFile('LOCK');
    lock.truncate(0);
    lock.write(0, Buffer.from(`${processId}\n`));
  }

  /**
   * Kills the process, or the whole machine.
   *
   * @returns the surviving file system, on which a new disk can be opened: the same one after a kill (the page cache
   *   survives), a new one after a power cut
   */
  crash(
    how: { readonly kind: 'process' } | { readonly kind: 'power'; readonly choose: Choose; readonly torn?: boolean },
  ) {
    this.#process.die();
    if (this.#fileSystem.lockedBy === this) this.#fileSystem.lockedBy = undefined;
    if (how.kind === 'process') return this.#fileSystem;
    return this.#fileSystem.afterPowerCut(how.choose, { torn: how.torn ?? false });
  }

  async readDirectory(path: string): Promise<DirectoryEntry[]> {
    const target = this.#locate(path);
    try {
      return await this.#call('read', target, 0, () =>
        [...this.#fileSystem.directory(target, 'scandir').entries]
          .map(([name, node]) => {
            const isDirectory = node instanceof TwinDirectory;
            return { name, isDirectory, isFile: !isDirectory };
          })
          .sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0)),
      );
    } catch (error) {
      if (isMissing(error)) return [];
      throw this.#error(error, target);
    }
  }

  async makeDirectory(path: string): Promise<void> {
    const target = this.#locate(path);
    if (target === '') return;
    try {
      await this.#call('make-directory', target, 0, () => this.#fileSystem.createDirectory(target));
    } catch (error) {
      const { code } = error as TwinSystemError;
      if (code === 'ENOENT') {
        await this.makeDirectory(parentOf(target));
        return this.makeDirectory(target);
      }
      if (code !== 'EEXIST') throw this.#error(error, target);
    }
    await this.#syncDirectories([parentOf(target)]);
  }

  async readFile(path: string, position = 0, length?: number): Promise<Buffer | undefined> {
    const target = this.#locate(path);
    try {
      return await this.#call('read', target, length ?? 0, () => this.#read(target, position, length));
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw this.#error(error, target);
    }
  }

  readFileSync(path: string, position = 0, length?: number): Buffer | undefined {
    const target = this.#locate(path);
    try {
      this.#process.callNow('read', target, length ?? 0);
      return this.#read(target, position, length);
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw this.#error(error, target);
    }
  }

  async fileSize(path: string): Promise<number | undefined> {
    const target = this.#locate(path);
    try {
      return await this.#call('read', target, 0, () => {
        const node = this.#fileSystem.find(target, 'stat');
        return node instanceof TwinDirectory ? PAGE_BYTES : node?.size;
      });
    } catch (error) {
      throw this.#error(error, target);
    }
  }

  async replaceFile(path: string, bytes: Uint8Array, options: { keepPrevious?: boolean } = {}): Promise<void> {
    const target = this.#locate(path);
    await this.#replace(target, bytes, options.keepPrevious ?? false);
    await this.#syncDirectories([parentOf(target)]);
  }

  async replaceFiles(files: readonly NewFile[]): Promise<void> {
    for (const { path, bytes } of files) await this.#replace(this.#locate(path), bytes, false);
    await this.#syncDirectories(files.map(({ path }) => parentOf(this.#locate(path))));
  }

  /** Replaces a file, without syncing the directory. */
  async #replace(target: string, bytes: Uint8Array, keepPrevious: boolean): Promise<void> {
    const temporary = `${target}.tmp`;
    try {
      const file = await this.#call('create', temporary, 0, () => {
        const found = this.#fileSystem.find(temporary, 'open');
        if (found instanceof TwinDirectory) throw new TwinSystemError('EISDIR', 'open');
        found?.truncate(0);
        return found ?? this.#fileSystem.createFile(temporary);
      });
      if (bytes.length > 0) await this.#writeTemporary(temporary, file, bytes);
      await this.#finally(temporary, () => this.#process.syncFile(temporary, file));
      if (keepPrevious) {
        await this.#call('rename', target, 0, () => {
          if (this.#fileSystem.find(target, 'rename') === undefined) return;
          this.#fileSystem.rename(target, `${target}.previous`);
        });
      }
      await this.#call('rename', temporary, 0, () => this.#fileSystem.rename(temporary, target));
    } catch (error) {
      throw this.#error(error, target);
    }
  }

  async writeFile(
    path: string,
    position: number,
    bytes: Uint8Array,
    { unreferenced = false, syncLater = false, isOptional = false }: WriteOptions = {},
  ): Promise<void> {
    const target = this.#locate(path);
    const created = (await this.fileSize(path)) === undefined;
    await this.#change(target, created, syncLater, async (file) => {
      if (bytes.length === 0) return;
      const writing = isOptional
        ? twinWrite(this.#process, target, file, position, bytes)
        : this.#write(target, file, position, bytes);
      await (unreferenced ? this.#whileUnreferenced(writing, target) : writing);
    });
    if (created) await this.#syncDirectories([parentOf(target)]);
  }

  async truncateFile(path: string, size: number, { syncLater = false } = {}): Promise<void> {
    const target = this.#locate(path);
    const truncate = (file: TwinFile): Promise<void> =>
      this.#call('truncate', target, 0, () => this.#fileSystem.truncate(file, size));
    if (await this.#change(target, false, syncLater, truncate)) return;
    throw new VarveError(
      'DISK_FAILED',
      `truncation of ${this.#process.root}/${target} failed: the file does not exist`,
    );
  }

  async syncFile(path: string): Promise<void> {
    await this.#change(this.#locate(path), false, false, async () => {});
  }

  async hasBytes(path: string, position: number, length: number): Promise<boolean> {
    const target = this.#locate(path);
    try {
      return await this.#call('read', target, length, () => {
        const { file, end } = this.#readable(target, position, length);
        return file.hasBytes(position, end);
      });
    } catch (error) {
      if (isMissing(error)) return false;
      throw this.#error(error, target);
    }
  }

  async rename(from: string, to: string): Promise<void> {
    const source = this.#locate(from);
    const target = this.#locate(to);
    try {
      await this.#call('rename', source, 0, () => this.#fileSystem.rename(source, target));
    } catch (error) {
      throw this.#error(error, source);
    }
    await this.#syncDirectories([parentOf(target), parentOf(source)]);
  }

  async link(existing: string, path: string): Promise<void> {
    const source = this.#locate(existing);
    const target = this.#locate(path);
    try {
      await this.#call('create', target, 0, () => this.#fileSystem.link(source, target));
    } catch (error) {
      throw this.#error(error, target);
    }
  }

  async removeFiles(paths: readonly string[]): Promise<void> {
    const targets = paths.map((path) => this.#locate(path));
    for (const target of targets) {
      try {
        await this.#call('unlink', target, 0, () => this.#fileSystem.unlink(target));
      } catch (error) {
        if (!isMissing(error) && (error as TwinSystemError).code !== 'EISDIR') throw this.#error(error, target);
      }
    }
    await this.#syncDirectories(targets.map(parentOf));
  }

  async removeDirectory(path: string): Promise<void> {
    const target = this.#locate(path);
    try {
      await this.#call('unlink', target, 0, () => this.#fileSystem.removeDirectory(target));
    } catch (error) {
      if (!isMissing(error)) throw this.#error(error, target);
    }
    await this.#syncDirectories([parentOf(target)]);
  }

  async syncDirectory(path: string): Promise<void> {
    await this.#syncDirectories([this.#locate(path)]);
  }

  async freeSpace(): Promise<FreeSpace> {
    this.#locate('');
    return this.#call('read', '', 0, () => this.#fileSystem.freeSpace());
  }

  lacksInodes(): boolean {
    return this.#fileSystem.lacksInodes;
  }

  async allocateFile(path: string, bytes: number): Promise<void> {
    const target = this.#locate(path);
    const file = await this.#call('open', target, 0, () => {
      const found = this.#fileSystem.find(target, 'open') as TwinFile | undefined;
      return found ?? this.#fileSystem.createFile(target);
    }).catch((error: unknown) => Promise.reject(this.#process.health.systemFailure('open', target, error)));
    try {
      await this.#call('allocate', target, bytes, () => {
        this.#fileSystem.takeRange(file, file.size, bytes);
        file.truncate(bytes);
      });
      await this.#process.syncFile(target, file);
      await this.#process.syncDirectory('', this.#fileSystem.directory('', 'fsync'));
    } catch (error) {
      if (file.size === 0) this.dropFile(path);
      throw this.#process.health.systemFailure('fallocate', target, error);
    }
  }

  allocateFileSync(path: string, bytes: number): void {
    const target = this.#locate(path);
    try {
      this.#process.callNow('allocate', target, bytes);
      const found = this.#fileSystem.find(target, 'open') as TwinFile | undefined;
      const file = found ?? this.#fileSystem.createFile(target);
      this.#fileSystem.takeRange(file, file.size, bytes);
      file.truncate(bytes);
    } catch (error) {
      if ((this.#fileSystem.find(target, 'open') as TwinFile | undefined)?.size === 0) this.#fileSystem.unlink(target);
      throw this.#process.health.systemFailure('fallocate', target, error);
    }
  }

  dropFile(path: string): void {
    const target = this.#locate(path);
    try {
      this.#process.callNow('unlink', target, 0);
      this.#fileSystem.unlink(target);
    } catch (error) {
      if (!isMissing(error)) throw this.#error(error, target);
    }
  }

  shrinkFile(path: string, bytes: number): void {
    const target = this.#locate(path);
    try {
      this.#process.callNow('open', target, 0);
      const file = this.#fileSystem.file(target, 'open');
      if (file.size > bytes) file.truncate(bytes);
    } catch (error) {
      if (!isMissing(error)) throw this.#error(error, target);
    }
  }

  /** Does nothing: the simulated disk has no mappings that wait for garbage collection. */
  reclaim(): void {}

  createSegment(path: string, { reserveBytes }: SegmentOptions): TwinSegment {
    const target = this.#locate(path);
    this.#checkReserve(path, reserveBytes);
    try {
      this.#process.callNow('create', target, 0);
      const file = this.#fileSystem.createFile(target);
      return this.#segment(path, file, reserveBytes, 0, true);
    } catch (error) {
      throw this.#process.health.systemFailure('creation', target, error);
    }
  }

  openSegment(path: string, options: OpenSegmentOptions): TwinSegment {
    const { reserveBytes, size, writable, keepTail = false } = options;
    const target = this.#locate(path);
    if (!writable) {
      const file = this.#openNow(target);
      return this.#segment(path, file, reserveBytes, file.size, false);
    }
    if (size === undefined) {
      throw new VarveError('INVALID_ARGUMENT', `${path} cannot be opened for writing without its size`);
    }
    if (!isNatural(size)) throw new VarveError('INVALID_ARGUMENT', `size of ${path} must be a whole number`);
    if (size > reserveBytes) throw new VarveError('INVALID_ARGUMENT', `size of ${path} exceeds reserveBytes`);
    this.#checkReserve(path, reserveBytes);
    const file = this.#openNow(target);
    if (file.size < size) {
      throw new VarveError('INVARIANT_BROKEN', `${path} has ${file.size} bytes; expected at least ${size}`);
    }
    if (file.size > size && !keepTail) {
      try {
        this.#process.callNow('truncate', target, 0);
        this.#fileSystem.truncate(file, size);
      } catch (error) {
        throw this.#process.health.systemFailure('truncation', target, error);
      }
    }
    return this.#segment(path, file, reserveBytes, size, true);
  }

  /** The simulated disk's views are ordinary memory and pin no mappings. */
  stats(): SegmentStats {
    const open = [...this.#segments];
    return {
      mappedSegments: open.length,
      mappedBytes: open.reduce((sum, segment) => sum + segment.allocatedBytes, 0),
      openFiles: open.filter((segment) => segment.isWritable).length,
      heldMappings: 0,
      pinnedDeletedBytes: 0,
    };
  }

  openJournal(options: JournalOptions): Journal {
    const path = this.#locate(options.path);
    if (this.#journal !== undefined) {
      throw new VarveError('INVARIANT_BROKEN', `the journal of ${this.#process.root} is open already`);
    }
    this.#journal = new PortableJournal(twinJournalHost(this.#process), path, options);
    return this.#journal;
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    try {
      await this.#journal?.close();
    } finally {
      await this.#journal?.stop();
      await this.#process.whenIdle();
      if (!this.#process.isDead) this.#fileSystem.lockedBy = undefined;
    }
  }

  #call<T>(operation: TwinOperation, path: string, bytes: number, effect: () => T): Promise<T> {
    const call = (): Promise<T> => this.#process.call(operation, path, bytes, effect);
    const callNow = (): T => {
      this.#process.callNow(operation, path, bytes);
      return effect();
    };
    return operation === 'create' || operation === 'rename' || operation === 'truncate'
      ? this.#lent(call, 0, callNow)
      : call();
  }

  #lent<T>(call: () => Promise<T>, bytes: number, callNow: () => T): Promise<T> {
    return this.lender === undefined ? call() : this.lender(call, bytes, callNow);
  }

  #write(path: string, file: TwinFile, position: number, bytes: Uint8Array): Promise<void> {
    const writeNow = (): void => {
      this.#process.callNow('write', path, bytes.length);
      this.#fileSystem.takeWrite(file, position, position + bytes.length);
      file.write(position, bytes);
    };
    return this.#lent(() => twinWrite(this.#process, path, file, position, bytes), bytes.length, writeNow);
  }

  /** Writes a temporary file, and deletes it if the disk is full. */
  async #writeTemporary(path: string, file: TwinFile, bytes: Uint8Array): Promise<void> {
    try {
      await this.#whileUnreferenced(this.#write(path, file, 0, bytes), path);
    } catch (error) {
      if (isFull(error)) await this.#call('unlink', path, 0, () => this.#fileSystem.unlink(path)).catch(() => {});
      throw error;
    }
  }

  /** Awaits a write of bytes that nothing references yet. A full disk therefore fails only this write, and not the whole store. */
  async #whileUnreferenced(writing: Promise<void>, path: string): Promise<void> {
    try {
      await writing;
    } catch (error) {
      if ((error as TwinSystemError).code !== 'ENOSPC') throw error;
      throw this.#process.health.systemFailure('write', path, error);
    }
  }

  /** Runs a write or sync. A failure, other than a full disk or a failed open, is fatal and blocks all later ones. */
  async #finally<T>(path: string, run: () => Promise<T>): Promise<T> {
    this.#process.health.check();
    try {
      return await run();
    } catch (error) {
      const failure = this.#error(error, path);
      if ((error as TwinSystemError).syscall !== 'open' && !isFull(failure)) this.#process.health.fail(failure);
      throw failure;
    }
  }

  /** Changes a file. Returns false if it does not exist. */
  async #change(
    path: string,
    isNew: boolean,
    syncLater: boolean,
    change: (file: TwinFile) => Promise<void>,
  ): Promise<boolean> {
    try {
      const kept = this.#unsynced.get(path);
      this.#unsynced.delete(path);
      const open = (): TwinFile => (isNew ? this.#fileSystem.createFile(path) : this.#fileSystem.file(path, 'open'));
      const file = kept ?? (await this.#call(isNew ? 'create' : 'open', path, 0, open));
      await this.#finally(path, async () => {
        await change(file);
        if (syncLater) this.#unsynced.set(path, file);
        else await this.#process.syncFile(path, file);
      });
      return true;
    } catch (error) {
      if (isMissing(error)) return false;
      throw this.#error(error, path);
    }
  }

  #read(path: string, position: number, length: number | undefined): Buffer {
    const { file, end } = this.#readable(path, position, length);
    return Buffer.from(file.bytes.subarray(position, end));
  }

  #readable(path: string, position: number, length: number | undefined): { file: TwinFile; end: number } {
    const file = this.#fileSystem.file(path, 'open');
    const available = Math.max(0, file.size - position);
    const end = position + Math.min(length ?? available, available);
    return { file, end };
  }

  #openNow(path: string): TwinFile {
    try {
      this.#process.callNow('open', path, 0);
      return this.#fileSystem.file(path, 'open');
    } catch (error) {
      throw this.#process.health.systemFailure('open', path, error);
    }
  }

  #segment(path: string, file: TwinFile, reserveBytes: number, size: number, writable: boolean): TwinSegment {
    const isDiskClosed = (): boolean => this.#closing !== undefined;
    const onClose = (closed: TwinSegment): void => void this.#segments.delete(closed);
    const process = this.#process;
    const hasKeptTail = file.size > size;
    const parts = { process, isDiskClosed, onClose, path, reserveBytes, file, size, writable, hasKeptTail };
    const segment = new TwinSegment(parts);
    this.#segments.add(segment);
    return segment;
  }

  #checkReserve(path: string, reserveBytes: number): void {
    if (isNatural(reserveBytes) && reserveBytes <= MAX_RESERVE_BYTES) return;
    throw new VarveError('INVALID_ARGUMENT', `reserveBytes of ${path} must be a whole number up to 1 TiB`);
  }

  /** Normalizes and validates a path as the native disk does. */
  #locate(path: string): string {
    if (this.#closing) throw new VarveError('CLOSED', `the data directory ${this.#process.root} was closed`);
    const parts = path.split('/');
    if (path.startsWith('/') || path.includes('\0') || parts.includes('..')) {
      throw new VarveError('INVALID_ARGUMENT', `${JSON.stringify(path)} is not a path inside the data directory`);
    }
    return parts.filter((part) => part !== '' && part !== '.').join('/');
  }

  async #syncDirectories(paths: readonly string[]): Promise<void> {
    for (const path of new Set(paths)) {
      try {
        await this.#directorySyncs.run(path);
      } catch (error) {
        throw this.#error(error, path);
      }
    }
  }

  /**
   * Opens a path in order to sync it. Like the real disk, this waits if file descriptors have run out: the change that needs the sync has
   * already been made, and cannot be undone.
   */
  async #openForSync(path: string): Promise<TwinFile | TwinDirectory> {
    for (;;) {
      try {
        return await this.#call('open', path, 0, () => {
          const found = this.#fileSystem.find(path, 'open');
          if (found === undefined) throw new TwinSystemError('ENOENT', 'open');
          return found;
        });
      } catch (error) {
        if (!isOutOfFiles(error) || this.#closing !== undefined) throw error;
      }
      await new Promise<void>((resolve) => this.#process.scheduler.after(DESCRIPTOR_RETRY_MS, resolve));
    }
  }

  async #syncEntries(path: string): Promise<void> {
    const node = await this.#openForSync(path);
    if (node instanceof TwinFile) await this.#process.syncFile(path, node);
    else await this.#process.syncDirectory(path, node);
  }

  #error(error: unknown, path: string): VarveError {
    return diskError(error, `${this.#process.root}/${path}`);
  }
}

function parentOf(path: string): string {
  const slash = path.lastIndexOf('/');
  return slash < 0 ? '' : path.slice(0, slash);
}

function isFull(error: unknown): boolean {
  return error instanceof VarveError && error.code === 'DISK_FULL';
}

function isMissing(error: unknown): boolean {
  return (error as { code?: unknown }).code === 'ENOENT';
}
