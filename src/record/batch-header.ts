/**
 * Writes the header of a record batch (layout: record-batch.ts). Length and CRC are written last. The CRC covers
 * everything from the attributes on, so any change there requires a new CRC.
 */
import { crc32c } from '../disk/addon.js';
import {
  ATTRIBUTES_AT,
  BASE_SEQUENCE_AT,
  BASE_TIMESTAMP_AT,
  CRC_AT,
  CRC_START,
  LAST_OFFSET_DELTA_AT,
  LENGTH_AT,
  LENGTH_OVERHEAD,
  MAGIC,
  MAGIC_AT,
  MAX_TIMESTAMP_AT,
  PRODUCER_EPOCH_AT,
  PRODUCER_ID_AT,
  RECORD_COUNT_AT,
  stampBatch,
  writeInt64,
} from './record-batch.js';

const NONE = -1;

export interface BatchHeaderFields {
  readonly baseOffset: number;
  readonly epoch: number;
  readonly attributes: number;
  readonly lastOffsetDelta: number;
  /** The batch's base timestamp; −1 for none. */
  readonly baseTimestamp: number;
  readonly maxTimestamp: number;
  readonly recordCount: number;
  /** The producer fields. Default: no producer. */
  readonly producer:
    | { readonly producerId: number; readonly producerEpoch: number; readonly baseSequence: number }
    | undefined;
}

/** Writes a batch header at the start of the buffer, except for its length and CRC. */
export function writeBatchHeader(buf: Buffer, fields: BatchHeaderFields): void {
  stampBatch(buf, 0, fields.baseOffset, fields.epoch);
  buf[MAGIC_AT] = MAGIC;
  buf.writeInt16BE(fields.attributes, ATTRIBUTES_AT);
  buf.writeInt32BE(fields.lastOffsetDelta, LAST_OFFSET_DELTA_AT);
  writeInt64(buf, BASE_TIMESTAMP_AT, fields.baseTimestamp);
  writeInt64(buf, MAX_TIMESTAMP_AT, fields.maxTimestamp);
  writeProducer(buf, fields.producer);
  buf.writeInt32BE(fields.recordCount, RECORD_COUNT_AT);
}

function writeProducer(buf: Buffer, producer: BatchHeaderFields['producer']): void {
  writeInt64(buf, PRODUCER_ID_AT, producer?.producerId ?? NONE);
  buf.writeInt16BE(producer?.producerEpoch ?? NONE, PRODUCER_EPOCH_AT);
  buf.writeInt32BE(producer?.baseSequence ?? NONE, BASE_SEQUENCE_AT);
}

/** Writes the producer fields into a finished batch, which is the whole buffer. */
export function stampProducer(batch: Buffer, producer: NonNullable<BatchHeaderFields['producer']>): Buffer {
  writeProducer(batch, producer);
  return withNewCrc(batch);
}

/** Fills in length and CRC. @returns the batch, which is the whole buffer */
export function completeBatch(batch: Buffer): Buffer {
  batch.writeInt32BE(batch.length - LENGTH_OVERHEAD, LENGTH_AT);
  return withNewCrc(batch);
}

/** Recomputes the CRC of a batch, which is the whole buffer. */
export function withNewCrc(batch: Buffer): Buffer {
  batch.writeUInt32BE(crc32c(batch, CRC_START, batch.length), CRC_AT);
  return batch;
}
