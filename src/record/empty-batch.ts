/**
 * Batches without records. Compaction leaves them in place of removed batches, so that every offset stays covered. An
 * emptied producer batch keeps its producer id, epoch and sequence, which are needed to detect duplicates.
 *
 * The layout is that of Kafka's log cleaner: record count 0, no codec, base timestamp −1. An empty batch that replaces
 * transaction markers has the transactional bit, and no producer (open-transactions.ts).
 */
import { completeBatch, writeBatchHeader } from './batch-header.js';
import {
  ATTRIBUTES_AT,
  BASE_TIMESTAMP_AT,
  BATCH_HEADER_BYTES,
  CODEC_MASK,
  DELETE_HORIZON_BIT,
  RECORD_COUNT_AT,
  TRANSACTIONAL_BIT,
  attributesAt,
  isControlAt,
  isTransactionalAt,
  producerIdAt,
  recordCountAt,
  writeInt64,
} from './record-batch.js';

/** The largest last offset delta: it is an i32. */
export const MAX_LAST_OFFSET_DELTA = 0x7fff_ffff;

const NO_TIMESTAMP = -1;

/** A batch without records that covers the offsets [baseOffset, lastOffset]. */
export function encodeEmptyBatch(baseOffset: number, lastOffset: number, epoch: number, hadMarkers = false): Buffer {
  const batch = Buffer.alloc(BATCH_HEADER_BYTES);
  writeBatchHeader(batch, {
    baseOffset,
    epoch,
    attributes: hadMarkers ? TRANSACTIONAL_BIT : 0,
    lastOffsetDelta: lastOffset - baseOffset,
    baseTimestamp: NO_TIMESTAMP,
    maxTimestamp: NO_TIMESTAMP,
    recordCount: 0,
    producer: undefined,
  });
  return completeBatch(batch);
}

/** True for a placeholder batch, which covers offsets whose records are gone. */
export function isEmptyAt(buf: Buffer, pos: number): boolean {
  return recordCountAt(buf, pos) === 0 && producerIdAt(buf, pos) < 0 && !isControlAt(buf, pos);
}

/** True for an empty batch that replaces removed transaction markers. */
export function hasRemovedMarkersAt(buf: Buffer, pos: number): boolean {
  return isTransactionalAt(buf, pos) && isEmptyAt(buf, pos);
}

/**
 * Returns the batch at `pos` without its records, keeping its offsets, epoch, producer fields and max timestamp. It is
 * no longer transactional, so it needs no marker; its transaction must have ended.
 */
export function emptied(buf: Buffer, pos: number): Buffer {
  const batch = Buffer.from(buf.subarray(pos, pos + BATCH_HEADER_BYTES));
  batch.writeInt16BE(attributesAt(buf, pos) & ~(CODEC_MASK | DELETE_HORIZON_BIT | TRANSACTIONAL_BIT), ATTRIBUTES_AT);
  writeInt64(batch, BASE_TIMESTAMP_AT, NO_TIMESTAMP);
  batch.writeInt32BE(0, RECORD_COUNT_AT);
  return completeBatch(batch);
}
