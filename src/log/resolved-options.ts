/**
 * Applies defaults to store and log options, validates them once and freezes them. Every error names the option, the
 * given value and the allowed values.
 */
import { MEASURED } from '../disk/direct-flush.js';
import { isDeepStrictEqual } from 'node:util';
import { checkDiskChoice } from '../disk/disk-backend.js';
import { checkTrace } from '../disk/trace.js';
import { VarveError } from '../errors/errors.js';
import { checkInteger, checkOptionNames, invalid } from '../errors/arguments.js';
import { MAX_STORED_BATCH_BYTES } from '../record/limits.js';
import type { Cleanup, LogOptions, StoreOptions } from './options.js';

const KIB = 1024;
const MIB = 1024 * KIB;
const GIB = 1024 * MIB;
const DAY_MS = 24 * 60 * 60 * 1000;
const MAX_MS = 100 * 365 * DAY_MS;

const DEFAULT_STORE_OPTIONS: StoreOptions = {
  create: false,
  journalFileBytes: 64 * MIB,
  journalMaxBytes: GIB,
  journalGroupMaxBytes: 4 * MIB,
  asyncMaxMs: 50,
  asyncMaxBytes: 8 * MIB,
  directFlushBytes: 256 * KIB,
  relaxedDirectFlushBytes: MIB,
  directMarkMaxMs: 50,
  pendingMaxBytes: 64 * MIB,
  maxOpenFiles: 1024,
  checkpointIntervalMs: 5000,
  maxMappedSegments: 1024,
  compactionBufferBytes: 64 * MIB,
  compactionBytesPerSecond: 0,
  reserveBytes: 66 * MIB,
};

/** A temporary store never fsyncs, so checkpoints are cheap, direct flushes are free, and the journal can be small. */
const TEMPORARY_STORE_OPTIONS: StoreOptions = {
  ...DEFAULT_STORE_OPTIONS,
  journalFileBytes: 512 * KIB,
  journalMaxBytes: 2 * MIB,
  directFlushBytes: 16 * KIB,
  relaxedDirectFlushBytes: 16 * KIB,
  reserveBytes: 0,
};

/** The reserve's size beyond one journal file: room for a checkpoint with index files, and a few segments. */
const RESERVE_BESIDE_JOURNAL_BYTES = 2 * MIB;

export const DEFAULT_LOG_OPTIONS: Readonly<LogOptions> = {
  flush: 'sync',
  segmentBytes: 256 * MIB,
  segmentMs: 7 * DAY_MS,
  segmentJitterMs: 0,
  retentionMs: -1,
  retentionBytes: -1,
  indexIntervalBytes: 4096,
  maxBatchBytes: MIB,
  producerIdExpirationMs: DAY_MS,
  cleanup: 'delete',
  minCleanableDirtyRatio: 0.5,
  minCompactionLagMs: 0,
  maxCompactionLagMs: -1,
  deleteRetentionMs: DAY_MS,
};

/** Options that need a reopen: they determine Raft's commit rule, a segment's mapping size and its index layout. */
const FIXED_WHILE_OPEN = ['flush', 'segmentBytes', 'indexIntervalBytes'] as const;

/** The options to apply to an open log: `wanted`, but with the current values of those that need a reopen. */
export function liveOptions(current: LogOptions, wanted: LogOptions): LogOptions {
  return frozen({ ...wanted, ...Object.fromEntries(FIXED_WHILE_OPEN.map((name) => [name, current[name]])) });
}

let lastFrozen: LogOptions | undefined;

/**
 * Freezes the options. Every append reads them, so the partitions of a topic share one object. Spread copies are avoided: V8 gives each
 * frozen one its own hidden class, and a thousand logs then miss every inline cache.
 */
function frozen(options: LogOptions): LogOptions {
  if (lastFrozen === undefined || !isDeepStrictEqual(options, lastFrozen))
    lastFrozen = Object.freeze(Object.fromEntries(Object.entries(options))) as unknown as LogOptions;
  return lastFrozen;
}

const CLEANUPS: readonly Cleanup[] = ['delete', 'compact', 'compact,delete'];

/** Parses a cleanup policy. Accepts the policies in either order, joined by a comma or a plus. Undefined if invalid. */
export function cleanupFrom(given: unknown): Cleanup | undefined {
  const words = String(given).split(/[,+]/).sort().join(',');
  return CLEANUPS.find((cleanup) => cleanup === words);
}

/** An inclusive range of allowed values. */
export type Range = readonly [min: number, max: number];

export const STORE_RANGES = {
  journalFileBytes: [64 * KIB, GIB],
  journalGroupMaxBytes: [4 * KIB, 64 * MIB],
  /** The journal's limit must also hold at least two journal files. */
  journalMaxBytes: [128 * KIB, 1024 * GIB],
  asyncMaxMs: [1, 60_000],
  asyncMaxBytes: [4 * KIB, GIB],
  /** 0 turns direct flushes off. */
  directFlushBytes: [0, GIB],
  relaxedDirectFlushBytes: [0, GIB],
  directMarkMaxMs: [1, 10_000],
  pendingMaxBytes: [4 * KIB, 4 * GIB],
  maxOpenFiles: [1, 1_000_000],
  checkpointIntervalMs: [1, 3_600_000],
  maxMappedSegments: [1, 1_000_000],
  compactionBufferBytes: [4 * KIB, 16 * GIB],
  compactionBytesPerSecond: [0, 1024 * GIB],
  reserveBytes: [0, 64 * GIB],
} as const satisfies Readonly<Partial<Record<keyof StoreOptions, Range>>>;

export const LOG_RANGES = {
  segmentBytes: [MIB, GIB],
  segmentMs: [1, MAX_MS],
  /** The jitter must also be at most segmentMs. */
  segmentJitterMs: [0, MAX_MS],
  retentionMs: [-1, MAX_MS],
  retentionBytes: [-1, Number.MAX_SAFE_INTEGER],
  indexIntervalBytes: [64, MIB],
  maxBatchBytes: [KIB, MAX_STORED_BATCH_BYTES],
  producerIdExpirationMs: [60_000, MAX_MS],
  minCompactionLagMs: [0, MAX_MS],
  maxCompactionLagMs: [-1, MAX_MS],
  deleteRetentionMs: [0, MAX_MS],
} as const satisfies Readonly<Partial<Record<keyof LogOptions, Range>>>;

const STORE_OPTION_NAMES = [...Object.keys(DEFAULT_STORE_OPTIONS), 'clusterId', 'nodeId', 'trace', 'disk', 'temporary'];
const LOG_SETTINGS = Object.keys(DEFAULT_LOG_OPTIONS) as (keyof LogOptions)[];
/** All log option names, including those in OpenLogOptions. */
const LOG_OPTION_NAMES = [...LOG_SETTINGS, 'topicId', 'replicated', 'usesReserve'];

/** @throws VarveError INVALID_ARGUMENT */
export function resolveStoreOptions(given: Partial<StoreOptions>): StoreOptions {
  checkOptionNames(given, STORE_OPTION_NAMES);
  const options = {
    ...(given.temporary ? TEMPORARY_STORE_OPTIONS : DEFAULT_STORE_OPTIONS),
    ...withoutUndefined(given),
  };
  checkBackend(options);
  if (given.reserveBytes === undefined && !given.temporary)
    options.reserveBytes = options.journalFileBytes + RESERVE_BESIDE_JOURNAL_BYTES;
  checkRanges(options, STORE_RANGES);
  checkTrace(options.trace);
  checkJournalSize(options, given.journalMaxBytes === undefined);
  if (given.pendingMaxBytes === undefined) options.pendingMaxBytes = defaultPendingMaxBytes(options.reserveBytes);
  else checkPending(options);
  return Object.freeze(options);
}

function checkBackend({ disk, temporary = false }: StoreOptions): void {
  checkDiskChoice('disk', disk);
  if (typeof temporary !== 'boolean') throw invalid('temporary', temporary, 'true or false');
  if (temporary && disk === 'native') {
    throw new VarveError('INVALID_ARGUMENT', "a temporary store runs on the portable backend: remove disk: 'native'");
  }
}

type Threshold = 'directFlushBytes' | 'relaxedDirectFlushBytes';

/** A threshold equal to its default, even if set explicitly, means that the device's measured speed decides. */
export function directFlushThresholds(options: StoreOptions): Record<Threshold, number> {
  const of = (name: Threshold): number => (options[name] === DEFAULT_STORE_OPTIONS[name] ? MEASURED : options[name]);
  return { directFlushBytes: of('directFlushBytes'), relaxedDirectFlushBytes: of('relaxedDirectFlushBytes') };
}

function checkJournalSize({ journalFileBytes, journalMaxBytes }: StoreOptions, isDefault: boolean): void {
  const min = 2 * journalFileBytes;
  if (journalMaxBytes >= min) return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `invalid journalMaxBytes ${journalMaxBytes}${isDefault ? ' (the default)' : ''}: expected an integer from ${min} to ${STORE_RANGES.journalMaxBytes[1]}, to hold at least two files of journalFileBytes (${journalFileBytes})`,
  );
}

/** Pending bytes must fit in the reserve on a full disk. Without a reserve, they wait for space. */
function defaultPendingMaxBytes(reserveBytes: number): number {
  const { pendingMaxBytes } = DEFAULT_STORE_OPTIONS;
  return reserveBytes === 0
    ? pendingMaxBytes
    : Math.max(STORE_RANGES.pendingMaxBytes[0], Math.min(pendingMaxBytes, reserveBytes));
}

function checkPending({ pendingMaxBytes, reserveBytes }: StoreOptions): void {
  if (reserveBytes === 0 || pendingMaxBytes <= reserveBytes) return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `pendingMaxBytes ${pendingMaxBytes} exceeds reserveBytes ${reserveBytes}, which must hold the pending data when the disk is full: lower pendingMaxBytes or raise reserveBytes`,
  );
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkLogOptionNames(given: unknown): void {
  checkOptionNames(given, LOG_OPTION_NAMES);
}

/** @throws VarveError INVALID_ARGUMENT */
export function resolveLogOptions(given: Partial<LogOptions>): LogOptions {
  checkLogOptionNames(given);
  if (lastFrozen !== undefined && resolvesTo(given, lastFrozen)) return lastFrozen;
  const all: LogOptions = { ...DEFAULT_LOG_OPTIONS, ...withoutUndefined(given) };
  const options = Object.fromEntries(LOG_SETTINGS.map((name) => [name, all[name]])) as unknown as LogOptions;
  const { flush, minCleanableDirtyRatio } = options;
  if (flush !== 'sync' && flush !== 'async' && flush !== 'none') {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `invalid flush ${JSON.stringify(flush)}: expected 'sync', 'async' or 'none'`,
    );
  }
  const cleanup = cleanupFrom(options.cleanup);
  if (cleanup === undefined) {
    const allowed = CLEANUPS.map((name) => `'${name}'`).join(', ');
    throw new VarveError(
      'INVALID_ARGUMENT',
      `invalid cleanup ${JSON.stringify(options.cleanup)}: expected one of ${allowed}`,
    );
  }
  if (typeof minCleanableDirtyRatio !== 'number' || !(minCleanableDirtyRatio >= 0 && minCleanableDirtyRatio <= 1))
    throw invalid('minCleanableDirtyRatio', minCleanableDirtyRatio, 'a number from 0 to 1');
  checkRanges(options, LOG_RANGES);
  checkInteger('segmentJitterMs', options.segmentJitterMs, 0, options.segmentMs);
  return frozen({ ...options, cleanup });
}

/** Whether `given` resolves to `options`. A fast path, since thousands of partitions share the same options. */
function resolvesTo(given: Partial<LogOptions>, options: LogOptions): boolean {
  return LOG_SETTINGS.every((name) => {
    const value = Object.hasOwn(given, name) ? given[name] : undefined;
    return options[name] === (value === undefined ? DEFAULT_LOG_OPTIONS[name] : value);
  });
}

function checkRanges<K extends string>(
  options: { readonly [Name in NoInfer<K>]: number },
  ranges: Readonly<Record<K, Range>>,
): void {
  for (const [name, range] of Object.entries<Range>(ranges)) checkInteger(name, options[name as K], ...range);
}

/** Drops undefined values, so that `{ key: undefined }` selects the default, as a missing key does. */
function withoutUndefined<T extends object>(given: Partial<T>): Partial<T> {
  return Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined)) as Partial<T>;
}
