/**
 * What the TypeScript journal writer needs of the system below it: a clock, files, and the store's health. The portable
 * backend provides it on node:fs and the simulator in memory, so the simulator tests the writer that ships.
 *
 * Paths are relative to the data directory. File calls reject with errors as node:fs gives them (`code`, `syscall`).
 */
import type { StoreHealth } from './store-health.js';

export interface JournalHost {
  readonly health: StoreHealth;
  /** The monotonic time in milliseconds; only differences count. */
  now(): number;
  /** Runs `task` after `ms` milliseconds, unless the store has closed by then. */
  after(ms: number, task: () => void): void;
  /** Resolves when the woken writer may continue. Records submitted until then join its next group. */
  wake(path: string): Promise<void>;
  /** Throws unless the directory can be opened. */
  checkDirectory(path: string): void;
  /** Creates a journal file, which must not exist yet. */
  createFile(path: string): Promise<JournalHandle>;
  openFile(path: string): Promise<JournalHandle>;
  /** @throws VarveError INVARIANT_BROKEN when `to` exists: a journal file is never replaced */
  rename(from: string, to: string): Promise<void>;
  unlink(path: string): Promise<void>;
  syncDirectory(path: string): Promise<void>;
}

/** An open journal file. The host closes those that are still open when the store closes. */
export interface JournalHandle {
  readonly size: number;
  /** Whether a copy of the file is known to share its blocks. */
  readonly isShared: boolean;
  write(position: number, bytes: Uint8Array): Promise<void>;
  writeZeros(from: number, to: number): Promise<void>;
  /** Makes the file `bytes` long, with space reserved for all of it. */
  allocate(bytes: number): Promise<void>;
  truncate(bytes: number): Promise<void>;
  sync(): Promise<void>;
  close(): void;
}

/** A segment as the journal writer sees it. The writer may sync it after the log has closed it. */
export interface JournalSegment {
  readonly path: string;
  readonly size: number;
  /** The segment's size when it was opened, or when the last fsync began. For estimates only. */
  readonly syncedBytes: number;
  readonly isClosed: boolean;
  readonly poisoned: boolean;
  /** Returns a view of the segment's bytes, which stays valid while it is held. */
  view(position: number, length: number): Buffer;
  /** Syncs the file's directory entry, once. Returns false if the directory cannot be opened. */
  syncEntry(): Promise<boolean>;
  /** Makes the bytes from position `from` on durable. Earlier ones may stay unsynced. */
  syncNow(from: number): Promise<void>;
}
