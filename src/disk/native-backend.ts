/** The backend for production: the addon's mapped segments, journal thread and flock. Linux only. */
import { renameSync } from 'node:fs';
import type { VarveError } from '../errors/errors.js';
import { addon, type NativeStoreHandle } from './addon.js';
import { DeletedFiles } from './deleted-files.js';
import { refuseIfHeld } from './directory-lock.js';
import type {
  JournalOptions,
  OpenSegmentOptions,
  SegmentFile,
  SegmentOptions,
  SegmentStats,
  SegmentWriter,
} from './disk.js';
import type { BackendJournal, DiskBackend, OnError } from './disk-backend.js';
import { startCollection } from './external-memory.js';
import { type FileCalls, fileCalls, freeSpace } from './file-calls.js';
import { NativeJournal } from './native-journal.js';
import { NativeSegment } from './native-segment.js';
import type { Trace } from './trace.js';
import { tracedFileCalls } from './traced-files.js';

const WRITERS: Readonly<Record<SegmentWriter, number>> = { mapped: 0, pwrite: 1, cheaper: 2 };

/** The directory of each closed store whose segments are still mapped by readers' views. A reopened store may delete those files. */
const closedStores = new Map<NativeStoreHandle, string>();

function closedStoresAt(root: string): NativeStoreHandle[] {
  for (const store of closedStores.keys()) {
    if (addon().segmentStats(store).mappedSegments === 0) closedStores.delete(store);
  }
  return [...closedStores.keys()].filter((store) => closedStores.get(store) === root);
}

export class NativeBackend implements DiskBackend {
  readonly files: FileCalls;
  readonly maxUnsyncedFiles: number;
  readonly writeAnew: DiskBackend['writeAnew'];
  readonly #native = addon();
  readonly #store: NativeStoreHandle;
  readonly #root: string;
  /** Earlier, closed stores of this directory whose segments are still mapped by views. */
  #earlier: NativeStoreHandle[];
  readonly #deleted: DeletedFiles;
  #journal: NativeJournal | undefined;

  /** @throws VarveError DIRECTORY_LOCKED */
  constructor(root: string, maxOpenFiles: number, trace: Trace | undefined) {
    refuseIfHeld(root);
    const native = this.#native;
    const store = native.openStore(root, maxOpenFiles, trace?.handle);
    const files = trace === undefined ? fileCalls : tracedFileCalls(trace.handle);
    this.#store = store;
    this.#root = root;
    this.#earlier = closedStoresAt(root);
    this.maxUnsyncedFiles = maxOpenFiles;
    this.files = {
      ...files,
      rename: async (from, to) => {
        await files.rename(from, to);
        this.#noteRenamed(from, to);
      },
      unlink: async (path) => {
        await files.unlink(path);
        for (const each of [store, ...this.#earlier]) native.segmentFileRemoved(each, path);
      },
    };
    if (trace === undefined)
      this.writeAnew = (target, position, bytes) => native.writeAnew(store, target, position, bytes);
    this.#deleted = new DeletedFiles({
      freeSpace: () => freeSpace(root),
      releaseBlocks: (fd, from, to) => native.releaseBlocks(store, fd, from, to),
    });
  }

  get failure(): VarveError | undefined {
    return this.#native.storeFailed(this.#store);
  }

  fail(message: string): void {
    this.#native.failStore(this.#store, message);
  }

  freeGradually(targets: readonly string[], remove: () => Promise<void>): Promise<void> {
    return this.#deleted.freeGradually(targets, remove);
  }

  renameSync(from: string, to: string): void {
    renameSync(from, to);
    this.#noteRenamed(from, to);
  }

  #noteRenamed(from: string, to: string): void {
    for (const each of [this.#store, ...this.#earlier]) this.#native.segmentFileRenamed(each, from, to);
  }

  allocateFile(target: string, bytes: number): Promise<void> {
    return this.#native.allocateFile(this.#store, target, bytes);
  }

  allocateFileSync(target: string, bytes: number): void {
    this.#native.allocateFileSync(target, bytes);
  }

  reclaim(how: 'at-once' | 'incrementally'): void {
    startCollection(how);
  }

  createSegment(
    path: string,
    file: string,
    { reserveBytes, writer = 'cheaper' }: SegmentOptions,
    onError: OnError,
  ): SegmentFile {
    const handle = this.#native.createSegment(this.#store, file, reserveBytes, WRITERS[writer]);
    return new NativeSegment(path, reserveBytes, handle, onError);
  }

  openSegment(path: string, file: string, options: OpenSegmentOptions, onError: OnError): SegmentFile {
    const { reserveBytes, size, writable, writer = 'cheaper', keepTail = false } = options;
    const handle = writable
      ? this.#native.openSegment(this.#store, file, reserveBytes, size!, WRITERS[writer], keepTail ? 1 : 0)
      : this.#native.openSegmentReadOnly(this.#store, file);
    return new NativeSegment(path, reserveBytes, handle, onError, writable);
  }

  stats(): SegmentStats {
    const stats = this.#native.segmentStats(this.#store);
    let { pinnedDeletedBytes } = stats;
    this.#earlier = this.#earlier.filter((store) => {
      const left = this.#native.segmentStats(store);
      pinnedDeletedBytes += left.pinnedDeletedBytes;
      return left.mappedSegments > 0;
    });
    return { ...stats, pinnedDeletedBytes };
  }

  openJournal(target: string, options: JournalOptions): BackendJournal {
    this.#journal = new NativeJournal(this.#store, target, options);
    return this.#journal;
  }

  async close(): Promise<void> {
    try {
      await this.#deleted.close();
      await this.#journal?.close();
    } finally {
      await this.#native.closeStore(this.#store);
      closedStores.set(this.#store, this.#root);
    }
  }
}
