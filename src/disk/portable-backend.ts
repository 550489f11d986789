/**
 * The backend that needs no addon: segments and journal on node:fs, for macOS, Windows, and Linux without a build. It writes the
 * same files and keeps the same promises as the addon, with more CPU time, and with appends that write on the event loop.
 */
import { relative } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { VarveError } from '../errors/errors.js';
import { lockDirectory } from './directory-lock.js';
import type { JournalOptions, OpenSegmentOptions, SegmentFile, SegmentOptions, SegmentStats } from './disk.js';
import type { BackendJournal, DiskBackend, OnError } from './disk-backend.js';
import { isMissing, isOutOfFiles } from './disk-errors.js';
import {
  blockingCalls,
  type FileCalls,
  fileCalls,
  resizeWithZerosSync,
  withoutSyncs,
  writeZeros,
} from './file-calls.js';
import { PortableJournal } from './portable-journal.js';
import { PortableJournalHost } from './portable-journal-host.js';
import { PortableSegment, type SegmentContext } from './portable-segment.js';
import { SegmentDescriptors } from './segment-descriptors.js';
import { StoreHealth } from './store-health.js';
import type { Trace } from './trace.js';
import { attachTrace, tracedBlockingCalls, tracedFileCalls } from './traced-files.js';

/** The pauses between retries on a file that is open elsewhere. */
const BUSY_PAUSES_MS = [1, 2, 5, 10, 20, 50, 100, 200, 400, 800, 1600, 3200];

export interface PortableOptions {
  readonly maxOpenFiles: number;
  /** The store is temporary, so nothing is synced, and no space is reserved. */
  readonly isTemporary: boolean;
  readonly trace: Trace | undefined;
}

export class PortableBackend implements DiskBackend {
  readonly files: FileCalls;
  /** No file stays open for a later sync, since an open file cannot be renamed on Windows. */
  readonly maxUnsyncedFiles = 0;
  readonly writeAnew = undefined;
  readonly #root: string;
  readonly #health: StoreHealth;
  readonly #segments: Omit<SegmentContext, 'onError'>;
  readonly #host: PortableJournalHost;
  readonly #isTemporary: boolean;
  readonly #unlock: () => void;
  #journal: PortableJournal | undefined;

  /** @throws VarveError DIRECTORY_LOCKED */
  static async open(root: string, options: PortableOptions): Promise<PortableBackend> {
    if (options.trace !== undefined) await attachTrace(options.trace.handle, root);
    return new PortableBackend(root, options, await lockDirectory(root, options.isTemporary));
  }

  private constructor(root: string, { maxOpenFiles, isTemporary, trace }: PortableOptions, unlock: () => void) {
    const health = new StoreHealth(root);
    const blocking = trace === undefined ? blockingCalls : tracedBlockingCalls(trace.handle);
    const descriptors = new SegmentDescriptors(blocking, health, maxOpenFiles, isTemporary);
    const durable = trace === undefined ? fileCalls : tracedFileCalls(trace.handle);
    const files = isTemporary ? withoutSyncs(durable) : durable;
    this.files = {
      ...files,
      rename: (from, to) => whenNotBusy(() => descriptors.move(from, to, () => blocking.rename(from, to))),
      unlink: (path) => whenNotBusy(() => descriptors.move(path, undefined, () => blocking.unlink(path))),
      rmdir: (path) => whenNotBusy(() => files.rmdir(path)),
    };
    this.#root = root;
    this.#health = health;
    this.#segments = { health, descriptors, files, blocking };
    this.#host = new PortableJournalHost(root, this.files, health, isTemporary);
    this.#isTemporary = isTemporary;
    this.#unlock = unlock;
  }

  get failure(): VarveError | undefined {
    return this.#health.failure;
  }

  fail(message: string): void {
    this.#health.fail(new VarveError('DISK_FAILED', message));
  }

  freeGradually(_targets: readonly string[], remove: () => Promise<void>): Promise<void> {
    return remove();
  }

  /** Writes real zeros, since a hole would reserve no space. */
  async allocateFile(target: string, bytes: number): Promise<void> {
    if (this.#isTemporary) return;
    let isKept = false;
    try {
      const file = await this.files.open(target, 'r+').catch((error: unknown) => {
        if (isMissing(error)) return this.files.open(target, 'wx');
        throw error;
      });
      try {
        const { size } = await file.stat();
        await (size > bytes ? file.truncate(bytes) : writeZeros(file, size, bytes)).catch(async (error: unknown) => {
          await file.truncate(Math.min(size, bytes));
          isKept = size > 0;
          throw error;
        });
      } finally {
        await file.close();
      }
    } catch (error) {
      if (!isKept && !isOutOfFiles(error)) await this.files.unlink(target).catch(() => {});
      throw this.#health.systemFailure('allocation', relative(this.#root, target), error);
    }
  }

  allocateFileSync(target: string, bytes: number): void {
    try {
      if (!this.#isTemporary) resizeWithZerosSync(target, bytes);
    } catch (error) {
      throw this.#health.systemFailure('allocation', relative(this.#root, target), error);
    }
  }

  /** There is nothing to reclaim, since views are copies and keep no file alive. */
  reclaim(): void {}

  createSegment(path: string, file: string, { reserveBytes }: SegmentOptions, onError: OnError): SegmentFile {
    return PortableSegment.create({ ...this.#segments, onError }, path, file, reserveBytes);
  }

  openSegment(path: string, file: string, options: OpenSegmentOptions, onError: OnError): SegmentFile {
    return PortableSegment.open({ ...this.#segments, onError }, path, file, options);
  }

  stats(): SegmentStats {
    const openFiles = this.#segments.descriptors.openCount;
    return { mappedSegments: 0, mappedBytes: 0, openFiles, heldMappings: 0, pinnedDeletedBytes: 0 };
  }

  openJournal(_target: string, options: JournalOptions): BackendJournal {
    if (this.#journal !== undefined) {
      throw new VarveError('INVARIANT_BROKEN', `the journal of ${this.#root} is open already`);
    }
    this.#journal = new PortableJournal(this.#host, options.path, options);
    return this.#journal;
  }

  async close(): Promise<void> {
    try {
      await this.#journal?.close();
    } finally {
      try {
        await this.#journal?.stop();
        await this.#host.close();
        await this.#segments.descriptors.close();
      } finally {
        this.#unlock();
      }
    }
  }
}

/**
 * Retries a rename or deletion, which Windows refuses while the file is briefly open for a read or in a virus scanner.
 */
async function whenNotBusy(change: () => Promise<void>): Promise<void> {
  for (const pauseMs of BUSY_PAUSES_MS) {
    try {
      return await change();
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code !== 'EPERM' && code !== 'EBUSY') throw error;
    }
    await setTimeout(pauseMs);
  }
  return change();
}
