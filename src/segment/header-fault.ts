/**
 * Validates the headers of stored batches without reading their records. Every walk checks a header here first, so header
 * accessors never throw.
 */
import {
  BATCH_HEADER_BYTES,
  BASE_OFFSET_AT,
  batchSizeAt,
  lastOffsetDeltaAt,
  MAGIC,
  MAX_TIMESTAMP_AT,
  magicAt,
} from '../record/record-batch.js';

const TWO_32 = 2 ** 32;
/** Bound on the upper 32 bits of a safe integer. */
const HIGH_LIMIT = 2 ** 21;

/**
 * Describes what is wrong with the batch header at `position`; undefined if it is valid and the batch ends by `limit`.
 * @param expected offset that the batch must start at; −1: any
 */
export function headerFault(bytes: Buffer, position: number, limit: number, expected: number): string | undefined {
  if (position + BATCH_HEADER_BYTES > limit) return 'a batch header is truncated';
  const size = batchSizeAt(bytes, position);
  if (size < BATCH_HEADER_BYTES || position + size > limit) return `a batch has an invalid length of ${size} bytes`;
  if (magicAt(bytes, position) !== MAGIC) return `a batch has magic ${magicAt(bytes, position)}`;
  const high = bytes.readUInt32BE(position + BASE_OFFSET_AT);
  const base = high * TWO_32 + bytes.readUInt32BE(position + BASE_OFFSET_AT + 4);
  if (expected >= 0 && base !== expected) return `a batch starts at offset ${base} instead of ${expected}`;
  const delta = lastOffsetDeltaAt(bytes, position);
  if (high >= HIGH_LIMIT || delta < 0 || !Number.isSafeInteger(base + delta + 1)) {
    return `a batch has an invalid offset range ${base} to ${base + delta}`;
  }
  return undefined;
}

/** False if the max timestamp is out of range. */
export function hasMaxTimestampAt(bytes: Buffer, position: number): boolean {
  const high = bytes.readInt32BE(position + MAX_TIMESTAMP_AT);
  return high > -HIGH_LIMIT && high < HIGH_LIMIT;
}
