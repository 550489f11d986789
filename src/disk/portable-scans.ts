/**
 * TypeScript ports of native/src/record/batch_scan.cc and record_walk.cc. They accept and reject exactly the same
 * untrusted bytes.
 */
import table from 'crc-32/crc32c.js';
import { VarveError } from '../errors/errors.js';
import { SCAN_STRIDE, type ScanBatches, type ScanEnd, type WalkRecords } from './batch-scan.js';

const HEADER_BYTES = 61;
/** The size of a batch's base offset and length fields. */
const LENGTH_PREFIX_BYTES = 12;
const CRC_FROM = 21;

export function crc32c(bytes: Uint8Array, start: number, end: number, seed: number): number {
  checkRange('crc32c', bytes, start, end);
  return table.buf(bytes.subarray(start, end), seed) >>> 0;
}

export const scanBatches: ScanBatches = (bytes, start, limit, expectedOffset, minEpoch, maxBatches, endsOnly) => {
  checkRange('scanBatches', bytes, start, limit);
  const rows: number[] = [];
  let end: ScanEnd = 'complete';
  let at = start;
  for (let expected = expectedOffset, lastEpoch = minEpoch; at < limit && rows.length < SCAN_STRIDE * maxBatches; ) {
    end = checkBatch(bytes, at, limit - at);
    if (end !== 'complete') break;
    const baseOffset = int64(bytes, at);
    const epoch = int32(bytes, at + 12);
    if ((expected >= 0 && baseOffset !== expected) || epoch < lastEpoch) {
      end = 'out-of-order';
      break;
    }
    const length = int32(bytes, at + 8) + LENGTH_PREFIX_BYTES;
    const lastOffset = baseOffset + int32(bytes, at + 23);
    rows.push(at, length, baseOffset, lastOffset, epoch, int64(bytes, at + 35));
    at += length;
    expected = lastOffset + 1;
    lastEpoch = epoch;
  }
  if (endsOnly) rows.splice(SCAN_STRIDE, rows.length - 2 * SCAN_STRIDE);
  return { end, validEnd: at, batches: Float64Array.from(rows) };
};

function checkBatch(bytes: Uint8Array, at: number, available: number): ScanEnd {
  if (available < HEADER_BYTES) return 'short';
  if (bytes[at + 16] !== 2) return bytes.subarray(at, at + HEADER_BYTES).some(Boolean) ? 'malformed' : 'short';
  const length = int32(bytes, at + 8) + LENGTH_PREFIX_BYTES;
  if (length < HEADER_BYTES) return 'malformed';
  if (length > available) return 'short';
  const baseOffset = int64(bytes, at);
  const lastDelta = int32(bytes, at + 23);
  const count = int32(bytes, at + 57);
  // Compaction leaves batches with fewer records than offsets, down to none at all.
  if (lastDelta < 0 || count < 0 || count > lastDelta + 1) return 'malformed';
  if (baseOffset < 0 || baseOffset > Number.MAX_SAFE_INTEGER - lastDelta) return 'malformed';
  return crc32c(bytes, at + CRC_FROM, at + length, 0) === int32(bytes, at + 17) >>> 0 ? 'complete' : 'bad-crc';
}

export const walkRecords: WalkRecords = (bytes, start, end, count, baseTimestamp, needsKeys) => {
  checkRange('walkRecords', bytes, start, end);
  const reader = new RecordReader(bytes, start);
  let maxTimestamp = -1;
  for (let index = 0; index < count; index++) {
    reader.end = end;
    const length = reader.varint(32);
    if (!(length > 0 && length <= end - reader.at)) return undefined;
    reader.end = reader.at + length;
    reader.at++; // skip the record's attributes byte
    const delta = reader.varint(64);
    if (!Number.isSafeInteger(delta) || !Number.isSafeInteger(baseTimestamp + delta)) return undefined;
    if (reader.varint(32) !== index || !reader.skipField(!needsKeys) || !reader.skipField(true)) return undefined;
    let headers = reader.varint(32);
    while (headers > 0 && reader.skipField(false) && reader.skipField(true)) headers--;
    if (headers !== 0 || reader.at !== reader.end) return undefined;
    maxTimestamp = Math.max(maxTimestamp, baseTimestamp + delta);
  }
  return reader.at === end ? maxTimestamp : undefined;
};

/** Reads the fields of records, never at or after `end`. */
class RecordReader {
  readonly #bytes: Uint8Array;
  at: number;
  end = 0;

  constructor(bytes: Uint8Array, at: number) {
    this.#bytes = bytes;
    this.at = at;
  }

  /** Reads a varint; NaN if it is truncated or has more than `maxBits`. The sign bit is kept apart, so every safe integer is exact. */
  varint(maxBits: 32 | 64): number {
    if (this.at >= this.end) return Number.NaN;
    let byte = this.#bytes[this.at++]!;
    const isNegative = (byte & 1) === 1;
    let magnitude = (byte & 0x7f) >> 1;
    for (let shift = 7, scale = 64; byte >= 0x80; shift += 7, scale *= 128) {
      if (this.at >= this.end) return Number.NaN;
      byte = this.#bytes[this.at++]!;
      if (maxBits - shift < 7 && byte >> (maxBits - shift) !== 0) return Number.NaN;
      magnitude += (byte & 0x7f) * scale;
    }
    return isNegative ? -magnitude - 1 : magnitude;
  }

  /** Skips a length-prefixed field; a length of −1 means null. */
  skipField(isNullable: boolean): boolean {
    const length = this.varint(32);
    if (length === -1) return isNullable;
    if (!(length >= 0 && length <= this.end - this.at)) return false;
    this.at += length;
    return true;
  }
}

function int32(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
}

function int64(bytes: Uint8Array, at: number): number {
  return int32(bytes, at) * 2 ** 32 + (int32(bytes, at + 4) >>> 0);
}

function checkRange(what: string, bytes: Uint8Array, start: number, end: number): void {
  // `instanceof` is avoided, because under jest the bytes may come from another realm.
  const isBytes = ArrayBuffer.isView(bytes) && bytes.BYTES_PER_ELEMENT === 1;
  if (isBytes && start >= 0 && start <= end && end <= bytes.length) return;
  throw new VarveError('INVALID_ARGUMENT', `${what}: [start, end) is out of bounds`);
}
