/**
 * Compacts one batch.
 *
 * A record is removed if its key has a later record, its transaction was aborted, or it is a tombstone (null value) whose batch's
 * delete horizon has passed. The first compaction that keeps a tombstone sets attribute bit 6 and stores the horizon as the base
 * timestamp (KIP-534). An obsolete transaction marker expires in the same way. Retained records keep their offset, timestamp,
 * key, value and headers; the batch keeps its offsets, leader epoch, producer fields, timestamp type and codec.
 *
 * Other control batches, keyless records, records beyond the offset map and undecodable batches are left unchanged.
 *
 * The caller must have checked the batch's structure and CRC.
 */
import { VarveError } from '../../errors/errors.js';
import { completeBatch } from '../../record/batch-header.js';
import { codecFor, compress } from '../../record/codecs.js';
import { emptied } from '../../record/empty-batch.js';
import {
  DEFAULT_DECOMPRESSION_LIMITS,
  MAX_LEVEL_4_BATCH_BYTES,
  MAX_STORED_BATCH_BYTES,
  outputBoundBytes,
} from '../../record/limits.js';
import { decodeMarker } from '../../record/transaction-marker.js';
import { COMPRESSIONS } from '../../record/types.js';
import {
  ATTRIBUTES_AT,
  BASE_TIMESTAMP_AT,
  BATCH_HEADER_BYTES,
  CODEC_MASK,
  DELETE_HORIZON_BIT,
  LOG_APPEND_TIME_BIT,
  MAX_TIMESTAMP_AT,
  RECORD_COUNT_AT,
  attributesAt,
  baseOffsetAt,
  codecAt,
  compressionOf,
  deleteHorizonAt,
  isControlAt,
  isTransactionalAt,
  lastOffsetAt,
  maxTimestampAt,
  producerIdAt,
  recordCountAt,
  writeInt64,
} from '../../record/record-batch.js';
import { sizeOfVarint, writeVarint } from '../../record/varint.js';
import type { OffsetMap } from './offset-map.js';
import { type KeyedRecord, RecordSection } from './record-section.js';

/** Yield to the event loop after this many records, since even a small batch may hold millions. */
export const RECORDS_PER_PAUSE = 1024;
/** The most that a re-encoded varint can grow: from one byte to ten. */
const MAX_GROWTH_BYTES = 9;

/** Whether a transactional batch was aborted. Asked only about transactions that have ended. */
export type AbortedBatches = (producerId: number, baseOffset: number) => boolean;

export interface CompactionRules {
  readonly map: OffsetMap;
  /** The offset map covers only the records below this offset. */
  readonly mapEnd: number;
  /** Milliseconds since the epoch. Undefined while the clock is in doubt: no delete horizon is then set, and none passes. */
  readonly now: number | undefined;
  readonly deleteRetentionMs: number;
  /** Tombstones from this offset on stay, even after their horizon. */
  readonly keepsTombstonesFrom?: number | undefined;
  /** True for a batch that is needed to detect its producer's duplicates. */
  readonly isProducersLast: (producerId: number, baseOffset: number) => boolean;
  readonly isAborted: AbortedBatches;
  /** Whether a transaction marker at the current position may be removed. Default: false. */
  readonly mayRemoveMarker?: () => boolean;
  /** Called periodically within a batch to yield to the event loop. */
  readonly pause?: () => Promise<void> | undefined;
}

export interface CompactedBatch {
  /** The compacted batch. Undefined if it is removed; the caller must then fill its offsets with an empty batch. */
  readonly bytes: Buffer | undefined;
  readonly kept: number;
  readonly removed: number;
  /** Offset after the last tombstone removed because its horizon had passed; 0: none. */
  readonly tombstonesRemovedTo: number;
}

interface Kept {
  /** Start and end positions of each run of retained records. */
  readonly runs: readonly number[];
  readonly count: number;
  readonly maxTimestamp: number;
}

/** Whether the batch's keys belong in the offset map. */
export function isJudged(buf: Buffer, pos: number, isAborted: AbortedBatches): boolean {
  if (isControlAt(buf, pos) || recordCountAt(buf, pos) === 0) return false;
  return !isTransactionalAt(buf, pos) || !isAborted(producerIdAt(buf, pos), baseOffsetAt(buf, pos));
}

/** Returns the keyed records of the batch at buf[pos, end), or none if the batch cannot be decoded. */
export async function keysOf(buf: Buffer, pos: number, end: number): Promise<Iterable<KeyedRecord>> {
  return (await RecordSection.of(buf, pos, end))?.keys() ?? [];
}

/** Compacts the batch at buf[pos, end). */
export async function compactBatch(
  buf: Buffer,
  pos: number,
  end: number,
  rules: CompactionRules,
): Promise<CompactedBatch> {
  if (isControlAt(buf, pos)) return compactControl(buf, pos, end, rules);
  const count = recordCountAt(buf, pos);
  if (count === 0) return withoutRecords(buf, pos, rules);
  if (!isJudged(buf, pos, rules.isAborted)) return withoutRecords(buf, pos, rules);
  const judged = await judge(buf, pos, end, rules);
  if (judged === undefined) return unchanged(buf, pos, end);
  const { section, kept, hasTombstones, tombstonesRemovedTo } = judged;
  if (kept.count === 0) return withoutRecords(buf, pos, rules, tombstonesRemovedTo);
  const removed = count - kept.count;
  // A tombstone must outlive the records it deletes, so a batch beyond the offset map gets its delete horizon in a later pass.
  const isReached = lastOffsetAt(buf, pos) < rules.mapEnd;
  const setsHorizon = hasTombstones && isReached && rules.now !== undefined && horizonOf(buf, pos, rules) === undefined;
  if (removed === 0 && !setsHorizon) return unchanged(buf, pos, end);
  const isLast = isProducersLast(buf, pos, rules);
  const newHorizon = setsHorizon ? rules.now + rules.deleteRetentionMs : undefined;
  let bytes = await rewrite(buf, pos, section, kept, newHorizon, isLast, rules);
  // Timestamp deltas from the horizon take more bytes, and the batch must not outgrow the readers' size limit.
  const maxBytes = end - pos > MAX_LEVEL_4_BATCH_BYTES ? MAX_STORED_BATCH_BYTES : MAX_LEVEL_4_BATCH_BYTES;
  if (bytes.length > maxBytes && setsHorizon) {
    bytes = await rewrite(buf, pos, section, kept, undefined, isLast, rules);
  }
  if (bytes.length > Math.max(maxBytes, end - pos)) {
    // Only the delete horizon made the batch too large, so leave it unset. The tombstones then stay, which is harmless.
    if (removed === 0) return unchanged(buf, pos, end);
    const what = `removing ${removed} of ${count} records grows it from ${end - pos} to ${bytes.length} bytes: the producer compressed it better`;
    throw new VarveError('BATCH_TOO_LARGE', `compaction of the batch at offset ${baseOffsetAt(buf, pos)}: ${what}`);
  }
  return { bytes, kept: kept.count, removed, tombstonesRemovedTo };
}

async function compactControl(buf: Buffer, pos: number, end: number, rules: CompactionRules): Promise<CompactedBatch> {
  const isNeeded =
    rules.mayRemoveMarker?.() !== true ||
    producerIdAt(buf, pos) < 0 ||
    decodeMarker(buf, pos) === undefined ||
    isProducersLast(buf, pos, rules);
  const horizon = horizonOf(buf, pos, rules);
  if (isNeeded || rules.now === undefined || (horizon !== undefined && rules.now < horizon))
    return unchanged(buf, pos, end);
  if (horizon !== undefined) return withoutRecords(buf, pos, rules);
  const section = (await RecordSection.of(buf, pos, end))!;
  const kept = { runs: [0, section.bytes.length], count: 1, maxTimestamp: maxTimestampAt(buf, pos) };
  const bytes = await rewrite(buf, pos, section, kept, rules.now + rules.deleteRetentionMs, true, rules);
  return { bytes, kept: 1, removed: 0, tombstonesRemovedTo: 0 };
}

/** How far a delete horizon may lie beyond one that is set now. A later one comes from a clock that was ahead. */
const HORIZON_MARGIN_MS = 86_400_000;

/** A batch's delete horizon; undefined if it has none, or one that must be set again. */
function horizonOf(buf: Buffer, pos: number, { now, deleteRetentionMs }: CompactionRules): number | undefined {
  const horizon = deleteHorizonAt(buf, pos);
  if (horizon === undefined || now === undefined) return horizon;
  return horizon > now + deleteRetentionMs + HORIZON_MARGIN_MS ? undefined : horizon;
}

interface Judgement {
  readonly section: RecordSection;
  readonly kept: Kept;
  /** Whether any retained record is a tombstone. */
  readonly hasTombstones: boolean;
  readonly tombstonesRemovedTo: number;
}

/** Decides which records of a batch stay; undefined when they do not decode. */
async function judge(buf: Buffer, pos: number, end: number, rules: CompactionRules): Promise<Judgement | undefined> {
  const horizon = horizonOf(buf, pos, rules);
  const isAwaited = lastOffsetAt(buf, pos) >= (rules.keepsTombstonesFrom ?? Number.POSITIVE_INFINITY);
  const tombstonesStay = isAwaited || horizon === undefined || rules.now === undefined || rules.now < horizon;
  const section = await RecordSection.of(buf, pos, end);
  if (section === undefined) return undefined;
  const kept = { runs: [] as number[], count: 0, maxTimestamp: Number.NEGATIVE_INFINITY };
  let hasTombstones = false;
  let tombstonesRemovedTo = 0;
  let seen = 0;
  for (const record of section.records()) {
    if (++seen % RECORDS_PER_PAUSE === 0) await rules.pause?.();
    const { offset, key, isTombstone } = record;
    const isMapped = key !== undefined && offset < rules.mapEnd;
    if (isMapped && offset < rules.map.get(key)) continue;
    if (isMapped && isTombstone && !tombstonesStay) {
      tombstonesRemovedTo = offset + 1;
      continue;
    }
    if (kept.runs.at(-1) === record.start) kept.runs[kept.runs.length - 1] = record.end;
    else kept.runs.push(record.start, record.end);
    kept.count++;
    kept.maxTimestamp = Math.max(kept.maxTimestamp, record.timestamp);
    hasTombstones ||= isTombstone;
  }
  return { section, kept, hasTombstones, tombstonesRemovedTo };
}

function unchanged(buf: Buffer, pos: number, end: number): CompactedBatch {
  return { bytes: buf.subarray(pos, end), kept: recordCountAt(buf, pos), removed: 0, tombstonesRemovedTo: 0 };
}

function isProducersLast(buf: Buffer, pos: number, rules: CompactionRules): boolean {
  const producerId = producerIdAt(buf, pos);
  return producerId >= 0 && rules.isProducersLast(producerId, baseOffsetAt(buf, pos));
}

/** Returns the compaction result for a batch whose records are all removed. */
function withoutRecords(buf: Buffer, pos: number, rules: CompactionRules, tombstonesRemovedTo = 0): CompactedBatch {
  return {
    bytes: isProducersLast(buf, pos, rules) ? emptied(buf, pos) : undefined,
    kept: 0,
    removed: recordCountAt(buf, pos),
    tombstonesRemovedTo,
  };
}

/**
 * Rebuilds the batch from the retained records, with the delete horizon, if any, as its base timestamp. A producer's
 * last batches keep their max timestamp, because the producer state records it.
 */
async function rewrite(
  buf: Buffer,
  pos: number,
  section: RecordSection,
  kept: Kept,
  horizon: number | undefined,
  keepsMaxTimestamp: boolean,
  rules: CompactionRules,
): Promise<Buffer> {
  const records = horizon === undefined ? copied(section.bytes, kept) : await rebased(section, kept, horizon, rules);
  let codec = codecAt(buf, pos);
  let packed = await compress(codecFor(compressionOf(codec)!), records);
  if (records.length > outputBoundBytes(DEFAULT_DECOMPRESSION_LIMITS, packed.length)) {
    // The output exceeds the compression ratio that readers allow, so use LZ4, which cannot exceed it.
    codec = COMPRESSIONS.indexOf('lz4');
    packed = await compress(codecFor('lz4'), records);
  }
  const batch = Buffer.allocUnsafe(BATCH_HEADER_BYTES + packed.length);
  buf.copy(batch, 0, pos, pos + BATCH_HEADER_BYTES);
  packed.copy(batch, BATCH_HEADER_BYTES);
  batch.writeInt32BE(kept.count, RECORD_COUNT_AT);
  const attributes = (attributesAt(buf, pos) & ~CODEC_MASK) | codec;
  batch.writeInt16BE(attributes, ATTRIBUTES_AT);
  if (horizon !== undefined) {
    batch.writeInt16BE(attributes | DELETE_HORIZON_BIT, ATTRIBUTES_AT);
    writeInt64(batch, BASE_TIMESTAMP_AT, horizon);
  }
  if (!keepsMaxTimestamp && (attributes & LOG_APPEND_TIME_BIT) === 0) {
    writeInt64(batch, MAX_TIMESTAMP_AT, kept.maxTimestamp);
  }
  return completeBatch(batch);
}

function bytesOf({ runs }: Kept): number {
  let bytes = 0;
  for (let i = 0; i < runs.length; i += 2) bytes += runs[i + 1]! - runs[i]!;
  return bytes;
}

/** Copies the retained records unchanged, which is valid because the base offset and base timestamp stay the same. */
function copied(section: Buffer, kept: Kept): Buffer {
  const { runs } = kept;
  const records = Buffer.allocUnsafe(bytesOf(kept));
  for (let i = 0, at = 0; i < runs.length; i += 2) at += section.copy(records, at, runs[i], runs[i + 1]);
  return records;
}

/** Re-encodes the records against a new base timestamp. */
async function rebased(section: RecordSection, kept: Kept, base: number, rules: CompactionRules): Promise<Buffer> {
  const { runs } = kept;
  const records = Buffer.allocUnsafe(bytesOf(kept) + kept.count * 2 * MAX_GROWTH_BYTES);
  let at = 0;
  for (let i = 0, seen = 0; i < runs.length; i += 2) {
    for (const { attributes, timestamp, afterTimestamp, end } of section.records(runs[i], runs[i + 1])) {
      if (++seen % RECORDS_PER_PAUSE === 0) await rules.pause?.();
      const delta = timestamp - base;
      at = writeVarint(records, at, 1 + sizeOfVarint(delta) + (end - afterTimestamp));
      records[at++] = attributes;
      at = writeVarint(records, at, delta);
      at += section.bytes.copy(records, at, afterTimestamp, end);
    }
  }
  return records.subarray(0, at);
}
