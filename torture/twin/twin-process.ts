/**
 * State shared by the simulated disk, its segments and its journal: one simulated process with a data directory open.
 *
 * This file has no clock, timers or randomness. Each slow call goes to the scheduler, which decides when it completes;
 * its effect then applies atomically. `faults` is consulted before every call that can fail. Once the process is dead,
 * pending calls have no effect and their promises never settle.
 */
import { StoreHealth } from '../../src/disk/store-health.js';
import { VarveError } from '../../src/errors/errors.js';
import type { TwinFile } from './twin-file.js';
import { type TwinDirectory, type TwinFileSystem, TwinSystemError } from './twin-file-system.js';

export type TwinOperation =
  | 'open'
  | 'create'
  | 'read'
  | 'write'
  | 'sync'
  | 'sync-directory'
  | 'make-directory'
  | 'rename'
  | 'unlink'
  | 'truncate'
  /** A segment grows, or the journal needs space. */
  | 'allocate'
  /** Pages are read ahead of need. */
  | 'touch'
  /** The journal's thread wakes up. */
  | 'wake';

export interface TwinCall {
  readonly operation: TwinOperation;
  readonly path: string;
  /** Bytes read, written or allocated; 0 where there are none. */
  readonly bytes: number;
}

export interface TwinScheduler {
  /** The current time in milliseconds; only differences count. */
  now(): number;
  /** Runs `task` once, later: never inside this call. When, and in which order among other calls, is the scheduler's choice. */
  complete(call: TwinCall, task: () => void): void;
  /** Runs `task` once, when `ms` have passed. */
  after(ms: number, task: () => void): void;
}

/** Consulted before each call takes effect. Returns the error to fail it with, if any. */
export type TwinFaults = (call: TwinCall) => 'EIO' | 'ENOSPC' | undefined;

export class TwinProcess {
  readonly fileSystem: TwinFileSystem;
  readonly scheduler: TwinScheduler;
  /** The path shown in messages. */
  readonly root: string;
  readonly health: StoreHealth;
  readonly #faults: TwinFaults | undefined;
  #isDead = false;
  #underWay = 0;
  #idle: (() => void) | undefined;

  constructor(fileSystem: TwinFileSystem, scheduler: TwinScheduler, root: string, faults: TwinFaults | undefined) {
    this.fileSystem = fileSystem;
    this.scheduler = scheduler;
    this.root = root;
    this.health = new StoreHealth(root);
    this.#faults = faults;
  }

  get isDead(): boolean {
    return this.#isDead;
  }

  die(): void {
    this.#isDead = true;
  }

  /** A synchronous call on the JavaScript thread. */
  callNow(operation: TwinOperation, path: string, bytes: number): void {
    if (this.#isDead) throw new VarveError('CLOSED', `${path}: the process is dead`);
    const errno = this.#faults?.({ operation, path, bytes });
    if (errno !== undefined) throw new TwinSystemError(errno, SYSCALLS[operation]);
  }

  /** A call on another thread: its effect happens when the scheduler says so. */
  call<T>(operation: TwinOperation, path: string, bytes: number, effect: () => T): Promise<T> {
    this.#underWay++;
    return new Promise<T>((resolve, reject) => {
      this.scheduler.complete({ operation, path, bytes }, () => {
        if (this.#isDead) return;
        try {
          this.callNow(operation, path, bytes);
          resolve(effect());
        } catch (error) {
          reject(error);
        }
        if (--this.#underWay === 0) this.#idle?.();
      });
    });
  }

  /** Syncs what was written to the file before the sync began. After a failure those pages are lost. */
  async syncFile(path: string, file: TwinFile, from = 0, writtenBytes = 0): Promise<void> {
    const mark = file.beginSync();
    try {
      await this.call('sync', path, writtenBytes, () => file.finishSync(mark, from));
    } catch (error) {
      file.failSync(mark);
      throw error;
    }
  }

  async syncDirectory(path: string, directory: TwinDirectory): Promise<void> {
    const mark = this.fileSystem.beginDirectorySync();
    await this.call('sync-directory', path, 0, () => this.fileSystem.finishDirectorySync(directory, mark));
  }

  /** Resolves when no call is under way. */
  async whenIdle(): Promise<void> {
    while (this.#underWay > 0) {
      await new Promise<void>((resolve) => {
        this.#idle = resolve;
      });
    }
  }
}

/** System call names as in node:fs. disk-errors.ts uses them to classify ENOSPC. */
const SYSCALLS: Readonly<Record<TwinOperation, string>> = {
  open: 'open',
  create: 'open',
  read: 'read',
  write: 'write',
  sync: 'fsync',
  'sync-directory': 'fsync',
  'make-directory': 'mkdir',
  rename: 'rename',
  unlink: 'unlink',
  truncate: 'ftruncate',
  allocate: 'fallocate',
  touch: 'madvise',
  wake: 'futex',
};
