/**
 * What a data directory's disk (native-disk.ts) leaves to its backend: segments, the journal, the lock, and the calls that differ
 * between systems. There are two, with the same file format: the addon (native-backend.ts) and node:fs (portable-backend.ts).
 *
 * `path` is relative to the data directory; `file` and `target` are absolute.
 */
import type { VarveError } from '../errors.js';
import { addon, addonLoads } from './addon.js';
import type { Journal, JournalOptions, OpenSegmentOptions, SegmentFile, SegmentOptions, SegmentStats } from './disk.js';
import type { FileCalls } from './file-calls.js';
import { invalid } from '../arguments.js';

/** 'native': the addon. 'portable': TypeScript on node:fs. 'auto': the addon if it loads. */
export type DiskChoice = 'native' | 'portable' | 'auto';

/** Sees the errors of a segment's calls before they are thrown. */
export type OnError = (error: unknown) => void;

export interface BackendJournal extends Journal {
  /** Whether the journal waits for disk space or descriptors, which it does until `stopWaiting` is called. */
  readonly waitsOutShortages: boolean;
}

export interface DiskBackend {
  readonly files: FileCalls;
  /** How many files may stay open because their sync is put off. */
  readonly maxUnsyncedFiles: number;
  /** The first failed write or sync. */
  readonly failure: VarveError | undefined;
  /** Fails the store: nothing is written or synced from now on. */
  fail(message: string): void;
  /** Writes past the page cache, where that is possible. */
  readonly writeAnew: ((target: string, position: number, bytes: Uint8Array) => Promise<void>) | undefined;
  /** Runs `remove`, which deletes these files durably. Their space may come back later. */
  freeGradually(targets: readonly string[], remove: () => Promise<void>): Promise<void>;
  allocateFile(target: string, bytes: number): Promise<void>;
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
 * The backend for a store. VARVE_DISK decides unless the caller names one. On Linux only 'auto' falls back.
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
  // The addon deliberately cannot skip a sync.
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
