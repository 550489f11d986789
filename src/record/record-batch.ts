/**
 * The header of a record batch: Kafka's RecordBatch, magic 2, byte for byte (KIP-98). All integers are big-endian.
 *
 *   position  0              8        12       16    17     21      23           27
 *             +--------------+--------+--------+-----+------+-------+------------+
 *             | base offset  | length | leader |magic| crc  | attri-| last off-  |
 *             | i64          | i32    | epoch  | i8  | u32  | butes | set delta  |
 *             |              |        | i32    | = 2 |      | i16   | i32        |
 *             +--------------+--------+--------+-----+------+-------+------------+
 *             27             35              43            51         53         57        61
 *             +--------------+---------------+-------------+----------+----------+---------+------------
 *             | base         | max           | producer    | producer | base     | record  | records …
 *             | timestamp    | timestamp     | id          | epoch    | sequence | count   |
 *             | i64 (ms)     | i64 (ms)      | i64         | i16      | i32      | i32     |
 *             +--------------+---------------+-------------+----------+----------+---------+------------
 *
 *   length      counts the bytes after itself: the whole batch is 12 + length.
 *   crc         CRC32C of everything from `attributes` to the end. Base offset and leader epoch lie outside it, so the
 *               leader stamps them without touching it (`stampBatch`).
 *   attributes  bits 0–2 codec (0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd), 3 timestamps are log-append time,
 *               4 transactional, 5 control batch, 6 base timestamp is a delete horizon; the rest unused.
 *   records     drawn in record-visitor.ts; with a codec, the whole section is compressed as one piece.
 *
 * Offsets and timestamps are JavaScript numbers, put together from two 32-bit halves. Whatever does not fit exactly
 * (and an offset below 0) is CORRUPT_BATCH.
 *
 * The field readers (`…At`) trust their caller to have checked that a whole header lies at `pos`.
 */
import { VarveError } from '../errors/errors.js';
import { COMPRESSIONS, type Compression } from './types.js';
import { unboxed } from './unboxed.js';

export const BASE_OFFSET_AT = 0;
export const LENGTH_AT = 8;
export const EPOCH_AT = 12;
export const MAGIC_AT = 16;
export const CRC_AT = 17;
export const ATTRIBUTES_AT = 21;
export const LAST_OFFSET_DELTA_AT = 23;
export const BASE_TIMESTAMP_AT = 27;
export const MAX_TIMESTAMP_AT = 35;
export const PRODUCER_ID_AT = 43;
export const PRODUCER_EPOCH_AT = 51;
export const BASE_SEQUENCE_AT = 53;
export const RECORD_COUNT_AT = 57;

export const BATCH_HEADER_BYTES = 61;
/** The bytes that a batch's `length` field does not count: the base offset and the field itself. */
export const LENGTH_OVERHEAD = 12;
/** The position of the first byte that the CRC covers. */
export const CRC_START = ATTRIBUTES_AT;

export const MAGIC = 2;

export const CODEC_MASK = 0x07;
export const LOG_APPEND_TIME_BIT = 0x08;
export const TRANSACTIONAL_BIT = 0x10;
export const CONTROL_BIT = 0x20;
/**
 * If set, the base timestamp is the time from which the batch's tombstones may be removed (KIP-534). Timestamp deltas
 * still count from it.
 */
export const DELETE_HORIZON_BIT = 0x40;

const TWO_32 = 0x1_0000_0000;
/** The magnitude of the high 32 bits of ±2^53, the limit of safe integers. */
const HIGH_LIMIT = 0x20_0000;

/** The fields of a record batch's header. */
export interface BatchHeader {
  readonly baseOffset: number;
  readonly lastOffset: number;
  /** Bytes of the whole batch, header included. */
  readonly size: number;
  readonly epoch: number;
  readonly crc: number;
  readonly attributes: number;
  readonly codec: number;
  readonly isControl: boolean;
  readonly isTransactional: boolean;
  readonly isLogAppendTime: boolean;
  readonly lastOffsetDelta: number;
  readonly baseTimestamp: number;
  readonly maxTimestamp: number;
  /** The producer id; −1 if there is none. */
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
  readonly recordCount: number;
}

/**
 * Decodes a header without validating it, except that numbers must be representable: see validate-batch.ts.
 * @throws VarveError CORRUPT_BATCH when fewer than 61 bytes are there, or an offset or timestamp is not representable
 */
export function readBatchHeader(buf: Buffer, pos: number): BatchHeader {
  if (pos < 0 || pos + BATCH_HEADER_BYTES > buf.length) {
    throw new VarveError(
      'CORRUPT_BATCH',
      `record batch at position ${pos}: a header needs ${BATCH_HEADER_BYTES} bytes, but only ${Math.max(0, buf.length - pos)} remain`,
    );
  }
  const attributes = attributesAt(buf, pos);
  const baseOffset = baseOffsetAt(buf, pos);
  const lastOffsetDelta = int32At(buf, pos + LAST_OFFSET_DELTA_AT);
  return {
    baseOffset,
    lastOffset: baseOffset + lastOffsetDelta,
    size: batchSizeAt(buf, pos),
    epoch: epochAt(buf, pos),
    crc: crcAt(buf, pos),
    attributes,
    codec: attributes & CODEC_MASK,
    isControl: (attributes & CONTROL_BIT) !== 0,
    isTransactional: (attributes & TRANSACTIONAL_BIT) !== 0,
    isLogAppendTime: (attributes & LOG_APPEND_TIME_BIT) !== 0,
    lastOffsetDelta,
    baseTimestamp: baseTimestampAt(buf, pos),
    maxTimestamp: maxTimestampAt(buf, pos),
    producerId: producerIdAt(buf, pos),
    producerEpoch: producerEpochAt(buf, pos),
    baseSequence: baseSequenceAt(buf, pos),
    recordCount: recordCountAt(buf, pos),
  };
}

/** An inlinable `readInt32BE` for hot paths. Node's version has argument checks that prevent inlining. */
function int32At(buf: Buffer, at: number): number {
  if (!(at >= 0 && at + 4 <= buf.length)) return buf.readInt32BE(at);
  return (buf[at]! << 24) | (buf[at + 1]! << 16) | (buf[at + 2]! << 8) | buf[at + 3]!;
}

function int16At(buf: Buffer, at: number): number {
  if (!(at >= 0 && at + 2 <= buf.length)) return buf.readInt16BE(at);
  return ((buf[at]! << 24) >> 16) | buf[at + 1]!;
}

export function baseOffsetAt(buf: Buffer, pos: number): number {
  const high = int32At(buf, pos + BASE_OFFSET_AT);
  if (high < 0 || high >= HIGH_LIMIT) throw unrepresentable(buf, pos + BASE_OFFSET_AT, 'base offset');
  return high * TWO_32 + (int32At(buf, pos + BASE_OFFSET_AT + 4) >>> 0);
}

/** Bytes of the whole batch as its length field says; nothing is checked (it may be negative or huge). */
export function batchSizeAt(buf: Buffer, pos: number): number {
  return LENGTH_OVERHEAD + int32At(buf, pos + LENGTH_AT);
}

export function epochAt(buf: Buffer, pos: number): number {
  return int32At(buf, pos + EPOCH_AT);
}

export function magicAt(buf: Buffer, pos: number): number {
  return buf.readInt8(pos + MAGIC_AT);
}

export function crcAt(buf: Buffer, pos: number): number {
  return int32At(buf, pos + CRC_AT) >>> 0;
}

export function attributesAt(buf: Buffer, pos: number): number {
  return int16At(buf, pos + ATTRIBUTES_AT);
}

/** Number of the codec: 0–7, of which 5–7 are unknown. */
export function codecAt(buf: Buffer, pos: number): number {
  return attributesAt(buf, pos) & CODEC_MASK;
}

export function isControlAt(buf: Buffer, pos: number): boolean {
  return (attributesAt(buf, pos) & CONTROL_BIT) !== 0;
}

export function isTransactionalAt(buf: Buffer, pos: number): boolean {
  return (attributesAt(buf, pos) & TRANSACTIONAL_BIT) !== 0;
}

/** The time from which the batch's tombstones may be removed; undefined before their first compaction. */
export function deleteHorizonAt(buf: Buffer, pos: number): number | undefined {
  return (attributesAt(buf, pos) & DELETE_HORIZON_BIT) === 0 ? undefined : baseTimestampAt(buf, pos);
}

export function lastOffsetDeltaAt(buf: Buffer, pos: number): number {
  return int32At(buf, pos + LAST_OFFSET_DELTA_AT);
}

export function lastOffsetAt(buf: Buffer, pos: number): number {
  return baseOffsetAt(buf, pos) + lastOffsetDeltaAt(buf, pos);
}

export function baseTimestampAt(buf: Buffer, pos: number): number {
  return readSafeInt64(buf, pos + BASE_TIMESTAMP_AT, 'base timestamp');
}

export function maxTimestampAt(buf: Buffer, pos: number): number {
  return readSafeInt64(buf, pos + MAX_TIMESTAMP_AT, 'max timestamp');
}

/** Whether the batch has a producer id, as idempotent batches and transaction markers do. Reads only the sign bit. */
export function hasProducerAt(buf: Buffer, pos: number): boolean {
  return buf[pos + PRODUCER_ID_AT]! < 0x80;
}

/** The batch's producer id; −1 if there is none. */
export function producerIdAt(buf: Buffer, pos: number): number {
  return readSafeInt64(buf, pos + PRODUCER_ID_AT, 'producer id');
}

export function producerEpochAt(buf: Buffer, pos: number): number {
  return int16At(buf, pos + PRODUCER_EPOCH_AT);
}

export function baseSequenceAt(buf: Buffer, pos: number): number {
  return int32At(buf, pos + BASE_SEQUENCE_AT);
}

export function recordCountAt(buf: Buffer, pos: number): number {
  return int32At(buf, pos + RECORD_COUNT_AT);
}

/** Name of a codec number; undefined for numbers this build does not know. */
export function compressionOf(codec: number): Compression | undefined {
  return COMPRESSIONS[codec];
}

/** Writes the base offset and leader epoch in place. The CRC covers neither. */
export function stampBatch(buf: Buffer, pos: number, baseOffset: number, epoch: number): void {
  writeInt64(buf, pos + BASE_OFFSET_AT, baseOffset);
  buf.writeInt32BE(epoch, pos + EPOCH_AT);
}

/** Writes an integer of magnitude ≤ 2^53 as i64. */
export function writeInt64(buf: Buffer, at: number, value: number): void {
  // Flooring makes this two's complement for negative values as well: value = high × 2^32 + low with 0 ≤ low < 2^32.
  const high = Math.floor(value / TWO_32);
  buf.writeInt32BE(high, at);
  buf.writeUInt32BE(value - high * TWO_32, at + 4);
}

/**
 * Reads an i64 that must be a safe integer.
 * @throws VarveError CORRUPT_BATCH
 */
function readSafeInt64(buf: Buffer, at: number, what: string): number {
  const high = int32At(buf, at);
  if (high < -HIGH_LIMIT || high >= HIGH_LIMIT) throw unrepresentable(buf, at, what);
  const value = high * TWO_32 + (int32At(buf, at + 4) >>> 0);
  if (value < Number.MIN_SAFE_INTEGER) throw unrepresentable(buf, at, what);
  return unboxed(value);
}

function unrepresentable(buf: Buffer, at: number, what: string): VarveError {
  return new VarveError(
    'CORRUPT_BATCH',
    `record batch: ${what} ${buf.readBigInt64BE(at)} at position ${at} is outside the range of offsets and times (below 2^53)`,
  );
}
