/**
 * A bounded pool of descriptors for a portable store's segment files, which are reopened on demand.
 *
 * Invariant: a file with unsynced writes keeps its descriptor, even after its segment is closed. The kernel reports a
 * write-back error to the descriptors that were open at the time, so a later one might miss it.
 */
import fs from 'node:fs';
import { sep } from 'node:path';
import { VarveError } from '../errors/errors.js';
import { isOutOfFiles } from './disk-errors.js';
import { type BlockingCalls, OPEN_FLAGS } from './file-calls.js';
import type { StoreHealth } from './store-health.js';

/** One segment's file. Only `SegmentDescriptors` changes it. */
export interface PooledFile {
  /** The file's absolute path; undefined once it was deleted. */
  target: string | undefined;
  /** The relative path at which the file was opened, for error messages. */
  readonly path: string;
  readonly isWritable: boolean;
  fd: number | undefined;
  /** The file as it was when its descriptor was evicted. */
  evicted?: Pick<fs.BigIntStats, 'ino' | 'size'> | undefined;
  isDirty: boolean;
  isClosed: boolean;
  /** The number of unfinished thread-pool calls on this file. They run one at a time. */
  calls: number;
  lastCall: Promise<unknown>;
}

export class SegmentDescriptors {
  readonly #calls: BlockingCalls;
  readonly #health: StoreHealth;
  readonly #maxOpen: number;
  readonly #skipsSyncs: boolean;
  /** Files of open segments, and files that still have a descriptor. */
  readonly #files = new Set<PooledFile>();
  /** Files with a descriptor, least recently used first. */
  readonly #open = new Set<PooledFile>();
  #isClosed = false;

  constructor(calls: BlockingCalls, health: StoreHealth, maxOpen: number, skipsSyncs: boolean) {
    this.#calls = calls;
    this.#health = health;
    this.#maxOpen = maxOpen;
    this.#skipsSyncs = skipsSyncs;
  }

  get openCount(): number {
    return this.#open.size;
  }

  open(path: string, target: string, how: 'read' | 'write' | 'create'): PooledFile {
    const isWritable = how !== 'read';
    const file: PooledFile = {
      target,
      path,
      isWritable,
      fd: undefined,
      // Treat a writable file as dirty, since an earlier process may have left unsynced writes.
      isDirty: isWritable && !this.#skipsSyncs,
      isClosed: false,
      calls: 0,
      lastCall: Promise.resolve(),
    };
    this.#openDescriptor(file, how === 'create' ? fs.constants.O_CREAT | fs.constants.O_EXCL : 0);
    this.#files.add(file);
    return file;
  }

  /** The file's descriptor for reading, which is valid until the next call of this class. */
  forReading(file: PooledFile): number {
    if (file.fd === undefined) return this.#openDescriptor(file, 0);
    this.#open.delete(file);
    this.#open.add(file);
    return file.fd;
  }

  forWriting(file: PooledFile): number {
    const fd = this.forReading(file);
    file.isDirty = !this.#skipsSyncs;
    return fd;
  }

  /** Runs `call` after the earlier calls on this file. The file's descriptor is not closed while calls are pending. */
  async use(file: PooledFile, call: () => Promise<unknown>): Promise<void> {
    file.calls++;
    const running = file.lastCall.then(call).finally(() => {
      file.calls--;
      this.#dropIfDone(file);
    });
    file.lastCall = running.catch(() => {});
    await running;
  }

  /** Syncs what was written to the file before the call. Never rejects: a failure fails the whole store instead. */
  sync(file: PooledFile): Promise<void> {
    return this.use(file, async () => {
      if (!file.isDirty) return;
      file.isDirty = false;
      if (this.#health.failure !== undefined) return;
      await this.#calls.syncInBackground(file.fd!, file.target!).catch((error) => this.#failSync(file, error));
    });
  }

  release(file: PooledFile): void {
    file.isClosed = true;
    this.#dropIfDone(file);
  }

  /**
   * Closes all descriptors of files at or under `from`, as Windows requires, and runs `change`, which renames it to
   * `to` or deletes it. `change` must be synchronous, so that no file is reopened meanwhile.
   */
  async move(from: string, to: string | undefined, change: () => void): Promise<void> {
    const prefix = from + sep;
    for (;;) {
      const files = [...this.#files].filter(({ target }) => target === from || target?.startsWith(prefix));
      const busy = files.filter((file) => file.calls > 0 || (file.isDirty && to !== undefined));
      if (busy.length > 0) {
        await Promise.all(busy.map((file) => (to === undefined ? file.lastCall : this.sync(file))));
        continue;
      }
      for (const file of files) this.#closeDescriptor(file);
      change();
      for (const file of files) file.target = to && to + file.target!.slice(from.length);
      return;
    }
  }

  /** Closes the files without syncing them. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const file of this.#files) {
      while (file.calls > 0) await file.lastCall;
      this.#closeDescriptor(file);
    }
  }

  #openDescriptor(file: PooledFile, extraFlags: number): number {
    if (this.#isClosed) throw new VarveError('CLOSED', `${file.path}: the data directory was closed`);
    if (file.target === undefined) throw new VarveError('DISK_FAILED', `${file.path} was deleted`);
    const flags = OPEN_FLAGS[file.isWritable ? 'r+' : 'r'] | extraFlags;
    while (this.#open.size >= this.#maxOpen && this.#evict());
    while (file.fd === undefined) {
      try {
        file.fd = this.#calls.open(file.target, flags);
      } catch (error) {
        if (!isOutOfFiles(error) || !this.#evict()) throw error;
      }
    }
    this.#open.add(file);
    try {
      checkNotReplaced(file);
    } catch (error) {
      this.#closeDescriptor(file);
      throw error;
    }
    file.evicted = undefined;
    return file.fd;
  }

  /** Closes an idle descriptor, preferring one without unsynced writes. Returns false if all are in use. */
  #evict(): boolean {
    let victim: PooledFile | undefined;
    for (const file of this.#open) {
      if (file.calls > 0) continue;
      if (victim === undefined || !file.isDirty) victim = file;
      if (!file.isDirty) break;
    }
    if (victim === undefined) return false;
    try {
      const { ino, size } = fs.fstatSync(victim.fd!, { bigint: true });
      victim.evicted = { ino, size };
      if (victim.isDirty && this.#health.failure === undefined) this.#calls.sync(victim.fd!, victim.target!);
    } catch (error) {
      this.#failSync(victim, error);
    }
    this.#closeDescriptor(victim);
    return true;
  }

  #failSync(file: PooledFile, error: unknown): void {
    this.#health.fail(this.#health.finalFailure('fdatasync', file.path, error));
  }

  #dropIfDone(file: PooledFile): void {
    if (file.isClosed && file.calls === 0 && !file.isDirty) this.#closeDescriptor(file);
  }

  #closeDescriptor(file: PooledFile): void {
    const { fd } = file;
    file.fd = undefined;
    file.isDirty = false;
    this.#open.delete(file);
    if (file.isClosed) this.#files.delete(file);
    if (fd !== undefined) fs.closeSync(fd);
  }
}

/** Inode numbers are not stable on FAT and some network file systems, so the size must differ too. */
function checkNotReplaced({ fd, path, evicted }: PooledFile): void {
  if (evicted === undefined) return;
  const { ino, size } = fs.fstatSync(fd!, { bigint: true });
  if (ino === evicted.ino || size === evicted.size) return;
  throw new VarveError(
    'DISK_FAILED',
    `${path} is not the file that the store has opened: it was replaced while in use; close the store and restore the original file`,
  );
}
