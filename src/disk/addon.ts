/**
 * The one file that loads the native addon. Importing it never fails; the first use on a platform without an addon, or
 * with a missing or broken build, throws `UNSUPPORTED_PLATFORM` and says what to do. `crc32c`, `scanBatches`
 * and `walkRecords` work without it.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type ErrorCode, VarveError } from '../errors/errors.js';
import { addonFiles, requireNative, VARVE_PACKAGE } from '../system/package-files.js';
import { nativeError } from './disk-errors.js';
import type { Crc32c, ScanBatches, ScanEnd, ScanResult, WalkRecords } from './batch-scan.js';
import type { JournalStats, SegmentStats } from './disk.js';
import * as portable from './portable-scans.js';

declare const store: unique symbol;
declare const segment: unique symbol;
declare const trace: unique symbol;
/** An open data directory with its threads. */
export type NativeStoreHandle = { readonly [store]: never };
export type NativeSegmentHandle = { readonly [segment]: never };
export type NativeTraceHandle = { readonly [trace]: never };

/** A raw trace event, decoded by src/disk/trace.ts. */
export interface NativeTraceEvent {
  readonly kind: number;
  readonly path: string;
  readonly text: string;
  readonly directory: 0 | 1;
  readonly asked: 0 | 1;
  readonly file: number;
  readonly sync: number;
  readonly error: number;
  readonly position: number;
  readonly length: number;
  readonly bytes?: Buffer;
}

/** The addon's exports. It validates numeric arguments; the classes in this folder wrap it. */
interface Addon {
  configure(makeError: (code: ErrorCode, message: string, errno: number) => VarveError): void;
  readonly crc32cImplementation: string;
  crc32c(bytes: Uint8Array, start: number, end: number, seed: number): number;
  scanBatches(
    bytes: Uint8Array,
    start: number,
    limit: number,
    expectedOffset: number,
    minEpoch: number,
    maxBatches: number,
    endsOnly: 0 | 1,
  ): { end: number; validEnd: number; batches: Float64Array };
  /** Validates a batch's records (native/src/record/record_walk.h). Returns the max timestamp; undefined if invalid. */
  walkRecords(
    bytes: Uint8Array,
    start: number,
    end: number,
    count: number,
    baseTimestamp: number,
    needsKeys: 0 | 1,
  ): number | undefined;
  /** See native/src/record/decoders.h. */
  decodeGzip(packed: Uint8Array, out: Uint8Array, maxBytes: number): number | undefined;
  decodeZstd(packed: Uint8Array, out: Uint8Array, maxBytes: number): number | undefined;

  openStore(root: string, maxOpenFiles: number, trace: NativeTraceHandle | undefined): NativeStoreHandle;
  closeStore(store: NativeStoreHandle): Promise<void>;
  /** The error that failed the store, if any. */
  storeFailed(store: NativeStoreHandle): VarveError | undefined;
  /** Fails the store permanently: nothing more is written or synced. */
  failStore(store: NativeStoreHandle, message: string): void;
  allocateFile(store: NativeStoreHandle, path: string, bytes: number): Promise<void>;
  allocateFileSync(path: string, bytes: number): void;
  /** Rewrites bytes of a file, bypassing the page cache. Not traced. */
  writeAnew(store: NativeStoreHandle, path: string, position: number, bytes: Uint8Array): Promise<void>;
  /** A file's size from the kernel's caches; −1 if it is not cached (cached-files.ts). */
  cachedSize(path: string): number;
  readCached(path: string, position: number, length: number, into: Uint8Array): number;
  /** Returns 0 if no one else has this file open or mapped, in any process, and EAGAIN if someone does. Another errno means unknown. */
  checkSoleUser(fd: number): number;
  /** Punches a hole, where the file system can. Not traced. */
  releaseBlocks(store: NativeStoreHandle, fd: number, from: number, to: number): Promise<void>;

  createSegment(store: NativeStoreHandle, path: string, reserveBytes: number, writer: number): NativeSegmentHandle;
  openSegment(
    store: NativeStoreHandle,
    path: string,
    reserveBytes: number,
    size: number,
    writer: number,
    keepTail: number,
  ): NativeSegmentHandle;
  openSegmentReadOnly(store: NativeStoreHandle, path: string): NativeSegmentHandle;
  appendSegment(segment: NativeSegmentHandle, source: Uint8Array, start: number, end: number): number;
  segmentSize(segment: NativeSegmentHandle): number;
  segmentPoisoned(segment: NativeSegmentHandle): boolean;
  copySegment(segment: NativeSegmentHandle, position: number, target: Uint8Array): void;
  segmentCached(segment: NativeSegmentHandle, position: number, length: number): boolean;
  /**
   * An ArrayBuffer over part of a segment's mapping; undefined while views keep `maxHeld` closed segments mapped; null if the runtime
   * forbids external buffers.
   */
  segmentWindow(
    segment: NativeSegmentHandle,
    position: number,
    bytes: number,
    maxHeld: number,
  ): ArrayBuffer | undefined | null;
  /** Changes V8's count of external memory: first up, which may start a garbage collection, then down. */
  adjustExternalMemory(added: number, deducted: number): void;
  /** Whether the bytes are writable. A write to read-only memory would crash the process. */
  isWritable(bytes: Uint8Array): boolean;
  prepareSegment(segment: NativeSegmentHandle, bytes: number): void;
  markSegmentStandby(segment: NativeSegmentHandle): void;
  releaseSegmentTail(segment: NativeSegmentHandle): Promise<void>;
  releaseSegmentAhead(segment: NativeSegmentHandle): boolean;
  releaseSegmentTailSync(segment: NativeSegmentHandle): void;
  touchSegment(segment: NativeSegmentHandle, position: number, length: number, isExact?: 0 | 1): Promise<void>;
  syncSegment(segment: NativeSegmentHandle, isUrgent: 0 | 1): Promise<void>;
  closeSegment(segment: NativeSegmentHandle): void;
  segmentStats(store: NativeStoreHandle): SegmentStats;
  segmentFileRenamed(store: NativeStoreHandle, from: string, to: string): void;
  segmentFileRemoved(store: NativeStoreHandle, path: string): void;

  openJournal(
    store: NativeStoreHandle,
    path: string,
    directoryId: Uint8Array,
    firstFileNumber: number,
    startLsn: number,
    previousChecksum: number,
    fileBytes: number,
    maxGroupBytes: number,
    asyncMaxMs: number,
    asyncMaxBytes: number,
    directFlushBytes: number,
    relaxedDirectFlushBytes: number,
    directMarkMaxMs: number,
    spareFiles: readonly string[],
    /** The journal's progress callback. It receives the current state, so two calls may carry the same values. */
    progress: (
      durableTicket: number,
      error: VarveError | undefined,
      stopped: boolean,
      directBytes: number,
      space: number,
      started: boolean,
    ) => void,
    minFileBytes?: number,
  ): void;
  journalResize(store: NativeStoreHandle, fileBytes: number): void;
  journalTrim(store: NativeStoreHandle, leavesFile: number): void;
  journalTakeSpares(store: NativeStoreHandle, keptSpares: number): string[];
  journalRetry(store: NativeStoreHandle): void;
  registerLog(store: NativeStoreHandle, topicId: Uint8Array, partition: number, awaitsMarks: 0 | 1): number;
  journalAppendStored(
    store: NativeStoreHandle,
    log: number,
    segment: NativeSegmentHandle,
    segmentBaseOffset: number,
    position: number,
    length: number,
    lastOffset: number,
    epoch: number,
    generation: number,
    hwFloor: number,
    mode: number,
  ): number;
  journalAppend(
    store: NativeStoreHandle,
    log: number,
    type: number,
    generation: number,
    epoch: number,
    payload: Uint8Array,
    mode: number,
    hwFloor?: number,
  ): number;
  journalFlush(store: NativeStoreHandle): number;
  journalPlug(store: NativeStoreHandle, isPlugged: 0 | 1): void;
  journalRecycle(store: NativeStoreHandle, fileNumber: number): void;
  journalCurrentFileNumber(store: NativeStoreHandle): number;
  journalStats(store: NativeStoreHandle): JournalStats;
  journalStopWaiting(store: NativeStoreHandle): void;
  journalStop(store: NativeStoreHandle): void;

  /** Binds a TCP socket with SO_REUSEPORT. Returns its file descriptor, or a negative errno. */
  bindSharedPort(ip: string, port: number): number;

  makeTrace(): NativeTraceHandle;
  traceAsk(trace: NativeTraceHandle, kind: number, path: string): number;
  traceRecord(
    trace: NativeTraceHandle,
    kind: number,
    path: string,
    text: string,
    directory: 0 | 1,
    sync: number,
    error: number,
    position: number,
    length: number,
    bytes: Uint8Array | undefined,
  ): number;
  traceNote(trace: NativeTraceHandle, text: string): void;
  traceTake(trace: NativeTraceHandle): NativeTraceEvent[];
  traceSetFault(
    trace: NativeTraceHandle,
    error: number,
    call: number,
    repeat: 0 | 1,
    kinds: number,
    path: string,
  ): void;
  traceCounts(trace: NativeTraceHandle): [calls: number, injected: number];

  /** Used only by harness/emulation; see native/src/node/node_emulation.cc. */
  emulateDisk(fsyncUs: number, iops: number, bytesPerSecond: number): void;
  emulatedSync(path: string, writtenBytes: number): number;
  emulatedRead(): number;
  emulatedTotals(): { operations: number; bytes: number; readBytes: number; dirtyBytes: number };
  setAlarm(microseconds: number): void;
}

const SUPPORTED_PLATFORMS = ['linux-x64', 'linux-arm64'];

/** The ways in which a scan ends, in the order of the native enumeration. */
const SCAN_ENDS: readonly ScanEnd[] = ['complete', 'short', 'malformed', 'bad-crc', 'out-of-order'];

let loaded: Addon | undefined;

/** The addon; loaded at the first call. */
export function addon(): Addon {
  loaded ??= load();
  return loaded;
}

function load(): Addon {
  const platform = `${process.platform}-${process.arch}`;
  if (!SUPPORTED_PLATFORMS.includes(platform)) {
    throw unavailable(`is for ${SUPPORTED_PLATFORMS.join(' and ')}, not ${platform}`);
  }
  if (VARVE_PACKAGE === undefined) {
    throw unavailable('cannot be bundled; install varve next to the bundle, or mark it as external');
  }
  const failures: Error[] = [];
  for (const file of addonFiles(VARVE_PACKAGE.root, platform)) {
    try {
      const binding = requireNative(file) as Addon;
      binding.configure(nativeError);
      return binding;
    } catch (error) {
      failures.push(error as Error);
    }
  }
  const [cause] = failures;
  const installer = join(VARVE_PACKAGE.root, 'scripts', 'install.mjs');
  if (cause === undefined && !existsSync(installer)) {
    throw unavailable(
      `is missing from ${VARVE_PACKAGE.root}, which has only a part of the package, as a file tracer leaves it; deploy the whole package`,
    );
  }
  const why = cause
    ? `does not load (${cause.message})`
    : 'is not built (the package has none for this platform, and no compiler has made one)';
  throw unavailable(`${why}; build it with "node ${installer} --force"`, cause);
}

function unavailable(why: string, cause?: Error): VarveError {
  const message = `a store or node needs Varve's native addon, which ${why}. Set VARVE_DISK=portable to run without it, with more CPU time`;
  return new VarveError('UNSUPPORTED_PLATFORM', message, { cause });
}

export function addonLoads(): boolean {
  try {
    addon();
    return true;
  } catch {
    return false;
  }
}

let optional: Addon | null | undefined;

/** The addon, for work that has a slower fallback. Null if it fails to load, or if VARVE_DISK=portable. */
export function optionalAddon(): Addon | null {
  if (optional === undefined) optional = process.env['VARVE_DISK'] !== 'portable' && addonLoads() ? addon() : null;
  return optional;
}

let chosenCrc32c: Addon['crc32c'] | undefined;

export const crc32c: Crc32c = (bytes, start, end, seed = 0) => {
  chosenCrc32c ??= (optionalAddon() ?? portable).crc32c;
  return chosenCrc32c(bytes, start, end, seed);
};

/** The CRC32C implementation that this processor supports: 'sse4.2', 'armv8' or 'table'. */
export function crc32cImplementation(): string {
  return optionalAddon()?.crc32cImplementation ?? 'table';
}

export const scanBatches: ScanBatches = (
  bytes,
  start,
  limit,
  expectedOffset,
  minEpoch,
  maxBatches,
  endsOnly,
): ScanResult => {
  const native = optionalAddon();
  if (native === null) return portable.scanBatches(bytes, start, limit, expectedOffset, minEpoch, maxBatches, endsOnly);
  const scan = native.scanBatches(bytes, start, limit, expectedOffset, minEpoch, maxBatches, endsOnly ? 1 : 0);
  return { end: SCAN_ENDS[scan.end]!, validEnd: scan.validEnd, batches: scan.batches };
};

export const walkRecords: WalkRecords = (bytes, start, end, count, baseTimestamp, needsKeys) => {
  const native = optionalAddon();
  if (native === null) return portable.walkRecords(bytes, start, end, count, baseTimestamp, needsKeys);
  return native.walkRecords(bytes, start, end, count, baseTimestamp, needsKeys ? 1 : 0);
};
