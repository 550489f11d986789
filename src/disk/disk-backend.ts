/**
 * The backend behind a data directory's disk (native-disk.ts): segments, the journal, the lock, and platform-specific
 * calls. Two implementations share one file format: the addon (native-backend.ts) and node:fs (portable-backend.ts).
 *
 * `path` is relative to the data directory; `file` and `target` are absolute.
 */
import type { VarveError } from '../errors/errors.js';
import { addon, addonLoads } from './addon.js';
import type { Journal, JournalOptions, OpenSegmentOptions, SegmentFile, SegmentOptions, SegmentStats } from './disk.js';
import type { FileCalls } from './file-calls.js';
import { invalid } from '../errors/arguments.js';

/** 'native': the addon. 'portable': TypeScript on node:fs. 'auto': the addon if it loads. */
export type DiskChoice = 'native' | 'portable' | 'auto';

/** Called with the error of a segment operation before it is thrown. */
export type OnError = (error: unknown) => void;

export interface BackendJournal extends Journal {
  /** Whether the journal waits for disk space or descriptors, which it does until `stopWaiting` is called. */
  readonly waitsOutShortages: boolean;
}

export interface DiskBackend {
  readonly files: FileCalls;
  /** How many files may stay open while their sync is deferred. */
  readonly maxUnsyncedFiles: number;
  /** The first failed write or sync. */
  readonly failure: VarveError | undefined;
  /** Fails the store: nothing is written or synced from now on. */
  fail(message: string): void;
  /** Writes bytes, bypassing the page cache. Undefined if the backend cannot. */
  readonly writeAnew: ((target: string, position: number, bytes: Uint8Array) => Promise<void>) | undefined;
  /** Runs `remove`, which deletes these files durably. Their disk space may be freed later. */
  freeGradually(targets: readonly string[], remove: () => Promise<void>): Promise<void>;
  /** The synchronous form of `files.rename`. A backend omits it if a rename may have to wait until the file is not in use. */
  renameSync?(from: string, to: string): void;
  allocateFile(target: string, bytes: number): Promise<void>;
  allocateFileSync(target: string, bytes: number): void;
  reclaim(how: 'at-once' | 'incrementally'): void;
  createSegment(path: string, file: string, options: SegmentOptions, onError: OnError): SegmentFile;
  /** Opens a segment file. `options.size` is required if it is writable. */
  openSegment(path: string, file: string, options: OpenSegmentOptions, onError: OnError): SegmentFile;
  stats(): SegmentStats;
  openJournal(target: string, options: JournalOptions): BackendJournal;
  /** Closes the journal, ends what runs in the background, and releases the lock. */
  close(): Promise<void>;
}

/**
 * Chooses a store's backend: the caller's choice, or else VARVE_DISK. On Linux, only 'auto' falls back to the portable
 * one.
 * @throws VarveError UNSUPPORTED_PLATFORM when the addon is needed and does not load; INVALID_ARGUMENT
 */
export function chooseBackend({
  disk: given,
  temporary,
}: {
  readonly disk?: DiskChoice | undefined;
  readonly temporary?: boolean | undefined;
}): 'native' | 'portable' {
  const fromEnvironment = process.env['VARVE_DISK'] || undefined;
  checkDiskChoice('VARVE_DISK', fromEnvironment);
  // A temporary store skips fsyncs, which the addon deliberately does not support.
  if (temporary) return 'portable';
  const byDefault = given ?? (process.platform === 'linux' ? 'native' : 'portable');
  const choice = given === 'native' || given === 'portable' ? given : (fromEnvironment ?? byDefault);
  if (choice === 'auto') return addonLoads() ? 'native' : 'portable';
  if (choice === 'native') addon();
  return choice;
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkDiskChoice(name: string, value: unknown): asserts value is DiskChoice | undefined {
  if (value === undefined || value === 'native' || value === 'portable' || value === 'auto') return;
  throw invalid(name, value, "'native', 'portable' or 'auto'");
}
