/**
 * Reads a replica using the offsets that clients see. The log's raw offsets also count hidden control batches: see
 * src/journal/hidden-batches.ts. The caller has checked that the replica may be read.
 */
import { VarveError } from '../../errors/errors.js';
import type { Isolation, ReadViewsResult } from '../../log/log.js';
import { type AbortedRange, withMarkers } from '../../record/aborted-records.js';
import { encodeEmptyBatch, MAX_LAST_OFFSET_DELTA } from '../../record/empty-batch.js';
import { BATCH_HEADER_BYTES, baseOffsetAt, batchSizeAt, recordCountAt } from '../../record/record-batch.js';
import type { ObjectCache } from '../../tier/object-cache.js';
import type { Replica } from '../replica/replica.js';
import { type BatchSource, denseViews, isGapAt } from './dense-views.js';
import { blockSource, isRemote, type RemotePosition, remotePosition } from './remote-reads.js';
import type { PartitionRead } from './types.js';

/** One read, with the defaults filled in. */
export interface ReadRequest {
  readonly offset: number;
  readonly maxBytes: number;
  readonly isolation: Isolation;
  readonly fromFollower?: boolean;
  /** Leaves out Raft's control batches and the batches that compaction has emptied. */
  readonly skipsGaps?: boolean;
}

export type Writable<T> = { -readonly [Name in keyof T]: T[Name] };

const NO_TRANSACTIONS: readonly AbortedRange[] = Object.freeze([]);
/** A read is extended across at most this many batches without records. */
const MAX_EMPTY_BATCHES = 10_000;

/** The raw offset at which a read stops: the last stable offset or the high watermark, depending on the isolation. */
export function limitOf({ log, name }: Replica, isolation: Isolation): number {
  if (isolation === 'read_uncommitted') return log.highWatermark;
  if (!log.producerState.hasGaps) return log.lastStableOffset;
  throw new VarveError(
    'CORRUPT_LOG',
    `${name}: transactions cannot be decided until corrupted batches are repaired. The isolation read_uncommitted reads the intact ones`,
  );
}

export function isInRange({ firstOffset, log: { hidden, end } }: Replica, offset: number): boolean {
  return offset >= firstOffset && offset <= hidden.toDense(end);
}

function outOfRange({ name, firstOffset, log: { hidden, end } }: Replica, offset: number): VarveError {
  return new VarveError(
    'OFFSET_OUT_OF_RANGE',
    `${name}: offset ${offset} is out of range: the log holds [${firstOffset}, ${hidden.toDense(end)}); continue from its start or end`,
  );
}

/** @returns the bytes that a read would return; Infinity if waiting cannot add any, or there are certainly `enough` */
export function availableBytes(replica: Replica, request: ReadRequest, enough: number, cache: ObjectCache): number {
  const { log } = replica;
  const { maxBytes, isolation, skipsGaps = false } = request;
  if (!isInRange(replica, request.offset)) return Number.POSITIVE_INFINITY;
  const offset = remotePosition(replica, cache, request.offset, skipsGaps);
  if (typeof offset !== 'number') return offset instanceof Promise ? 0 : Number.POSITIVE_INFINITY;
  const from = log.hidden.toRaw(offset);
  const limit = limitOf(replica, isolation);
  if (from >= limit) return 0;
  if (enough <= BATCH_HEADER_BYTES) return Number.POSITIVE_INFINITY;
  const { views, nextOffset } = viewsOf(log, from, maxBytes, isolation);
  const bytes = lengthOf(views);
  return nextOffset < limit || bytes >= maxBytes ? Number.POSITIVE_INFINITY : bytes;
}

/** Loads the data that a read needs, off the event loop. Returns undefined if it is in memory already. A failure shows at the read itself. */
export function warm(replica: Replica, { offset, maxBytes }: ReadRequest): Promise<void> | undefined {
  const { log } = replica;
  if (isRemote(replica, offset)) return undefined;
  return log.warm(log.hidden.toRaw(offset), maxBytes)?.catch(() => {});
}

/**
 * Synchronous unless aborted transactions have to be looked up. It never waits for the object store: see `PartitionRead.loading`.
 * @throws VarveError OFFSET_OUT_OF_RANGE, OBJECT_STORE_UNAVAILABLE; for corruption, what `Replica.readFailure` says
 */
export function readReplica(
  replica: Replica,
  request: ReadRequest,
  cache: ObjectCache,
): PartitionRead | Promise<PartitionRead> {
  const { offset, skipsGaps = false } = request;
  if (!isInRange(replica, offset)) throw outOfRange(replica, offset);
  const position = remotePosition(replica, cache, offset, skipsGaps);
  if (position instanceof Promise) return { ...readOf(replica, offset, offset, { views: [] }), loading: position };
  if (typeof position !== 'number') return readRemote(replica, request, position);
  try {
    return readLog(replica, request, position, cache);
  } catch (error) {
    throw replica.readFailure(error);
  }
}

/** Reads from the local log. @param at the request's offset, or a later one if offsets without records were skipped */
function readLog(
  replica: Replica,
  request: ReadRequest,
  at: number,
  cache: ObjectCache,
): PartitionRead | Promise<PartitionRead> {
  const { log } = replica;
  const from = log.hidden.toRaw(at);
  const { stored, to, batches } = readBatches(log, request, from, limitOf(replica, request.isolation));
  const read = readOf(replica, request.offset, log.hidden.toDense(to), batches);
  if (request.isolation === 'read_uncommitted' || stored.length === 0 || !log.producerState.hasAborted) return read;
  const base = baseOffsetAt(stored[0]!, 0);
  return log.producerState.abortedBetween(base, to).then((aborted) => {
    // Recheck the log start, since a concurrent deletion would also have dropped the range's aborted transactions.
    if (from < log.start) {
      if (isRemote(replica, at)) return readReplica(replica, request, cache);
      throw outOfRange(replica, request.offset);
    }
    return { ...read, abortedTransactions: shownAborted(log, aborted, stored, Math.min(base, log.start)) };
  });
}

/** Reads from one block of the remote log. All its transactions had ended before it was uploaded. */
function readRemote(replica: Replica, request: ReadRequest, { reader, block, from }: RemotePosition): PartitionRead {
  const source = blockSource(replica, block);
  const { stored, to, batches } = readBatches(source, request, from, block.end);
  const read = readOf(replica, request.offset, block.hidden.toDense(to), batches);
  reader.noteRead(block, to, replica.log.start, read.bytes > request.maxBytes);
  if (request.isolation === 'read_uncommitted') return read;
  const base = baseOffsetAt(stored[0]!, 0);
  const aborted = block.aborted.filter(({ firstOffset, lastOffset }) => firstOffset < to && lastOffset >= base);
  return { ...read, abortedTransactions: shownAborted(source, aborted, stored, Math.min(base, block.object.base)) };
}

/** Reads the batches in the raw offsets [from, to), and returns them both as stored and as rewritten for the client. */
function readBatches(
  source: BatchSource,
  { maxBytes, isolation, skipsGaps = false }: ReadRequest,
  from: number,
  limit: number,
): { stored: Buffer[]; to: number; batches: Pick<PartitionRead, 'views' | 'release'> } {
  const { hidden } = source;
  if (from === limit) return { stored: [], to: from, batches: { views: [] } };
  let { views: added, nextOffset: to } = viewsOf(source, from, maxBytes, isolation);
  const stored = [...added];
  // Read on until there is a record: kafkajs never advances past a response with only the empty batches that compaction
  // leaves.
  for (let count = 0; to < limit && count < MAX_EMPTY_BATCHES && !hasRecords(source, added, skipsGaps); count++) {
    ({ views: added, nextOffset: to } = viewsOf(source, to, 1, isolation));
    stored.push(...added);
  }
  const batches = hidden.count === 0 && !skipsGaps ? { views: stored } : denseViews(source, stored, from, skipsGaps);
  if (batches.views.length > 0) return { stored, to, batches };
  const offset = hidden.toDense(from);
  if (hidden.toDense(to) <= offset) return { stored, to, batches };
  // The range has no records for consumers. An empty batch moves the consumer past it.
  const last = Math.min(hidden.toDense(to) - 1, offset + MAX_LAST_OFFSET_DELTA);
  return { stored, to, batches: { views: [encodeEmptyBatch(offset, last, source.epochAt(to - 1))] } };
}

function readOf(
  { log, firstOffset }: Replica,
  offset: number,
  nextOffset: number,
  batches: Pick<PartitionRead, 'views' | 'release'>,
): PartitionRead {
  const read: Writable<PartitionRead> = {
    offset,
    bytes: lengthOf(batches.views),
    nextOffset,
    highWatermark: log.hidden.toDense(log.highWatermark),
    lastStableOffset: log.hidden.toDense(log.lastStableOffset),
    logStart: firstOffset,
    abortedTransactions: NO_TRANSACTIONS,
    views: batches.views,
  };
  if (batches.release !== undefined) read.release = batches.release;
  return read;
}

/**
 * Translates aborted transactions to client offsets.
 * @param lowest the lowest raw offset that can be translated; a transaction that began earlier is reported as beginning there
 */
function shownAborted(
  { hidden }: BatchSource,
  aborted: readonly (AbortedRange & { readonly lastOffset: number })[],
  stored: readonly Buffer[],
  lowest: number,
): AbortedRange[] {
  return withMarkers(aborted, stored).map(({ producerId, firstOffset }) => {
    return { producerId, firstOffset: hidden.toDense(Math.max(firstOffset, lowest)) };
  });
}

function viewsOf(source: BatchSource, from: number, maxBytes: number, isolation: Isolation): ReadViewsResult {
  return source.viewsFrom(from, maxBytes, isolation === 'read_committed' ? 'stable' : 'committed');
}

/** Whether the batches hold any record. Also true for a corrupted header, which the consumer then reports. */
function hasRecords({ hidden }: BatchSource, views: readonly Buffer[], skipsGaps: boolean): boolean {
  for (const view of views) {
    for (let at = 0; at < view.length; at += batchSizeAt(view, at)) {
      if (at + BATCH_HEADER_BYTES > view.length || batchSizeAt(view, at) < BATCH_HEADER_BYTES) return true;
      if (skipsGaps && isGapAt(view, at)) continue;
      const base = baseOffsetAt(view, at);
      if (recordCountAt(view, at) !== 0 && hidden.nextFrom(base) !== base) return true;
    }
  }
  return false;
}

function lengthOf(views: readonly Buffer[]): number {
  let bytes = 0;
  for (const view of views) bytes += view.length;
  return bytes;
}
