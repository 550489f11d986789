/**
 * Decodes record batches into records.
 *
 *   forEachRecord / decodeBatch             synchronous
 *   forEachRecordAsync / decodeBatchAsync   decompression runs off the event loop
 *
 * The bytes are untrusted: every length is checked before it is used, decompression is bounded (limits.ts), and any fault throws
 * CORRUPT_BATCH, UNSUPPORTED_CODEC or BATCH_TOO_LARGE. The CRC is checked only on request (`checkCrc`), since stored batches were
 * checked on arrival.
 *
 * Keys and values are views of the bytes given (or of the decompressed bytes): they keep all of these alive, and over a
 * mapped segment they must never be written to. `copy: true` copies the records of a batch once.
 */
import { VarveError } from '../errors/errors.js';
import { checkOptionNames, invalid } from '../errors/arguments.js';
import { asBuffer, Views } from './bytes.js';
import { codecFor } from './codecs.js';
import { type DecompressionLimits, limitsOf } from './limits.js';
import { BATCH_HEADER_BYTES, codecAt, compressionOf } from './record-batch.js';
import { NO_HEADERS, type RecordVisitor, readHeaders, visitRecords } from './record-visitor.js';
import type { Record } from './types.js';
import { checkExtent, checkFields, hasValidCrc } from './validate-batch.js';

/** How record batches are decoded. */
export interface DecodeOptions {
  /** Whether to verify each batch's CRC. Default false. */
  readonly checkCrc?: boolean;
  /** Whether the records are copies instead of views of the input. Default false. */
  readonly copy?: boolean;
  /** Decompression limits. Omitted fields keep their defaults (64 MiB of output). */
  readonly limits?: Partial<DecompressionLimits>;
}

const NAMES: readonly (keyof DecodeOptions)[] = ['checkCrc', 'copy', 'limits'];
const NO_OPTIONS: DecodeOptions = Object.freeze({});
/** Decoding imposes no batch size limit, since the bytes are in memory already. */
const ANY_SIZE = Number.MAX_SAFE_INTEGER;

/** The location of a batch's records after decompression. */
interface Section {
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
}

/**
 * Visits the records of the batch at `pos`.
 * @returns the position after the batch
 */
export function forEachRecord(
  bytes: Uint8Array,
  pos: number,
  limit: number,
  visit: RecordVisitor,
  options: DecodeOptions = NO_OPTIONS,
): number {
  const buf = given(bytes);
  const size = checkBatch(buf, pos, limit, options);
  const section = sectionSync(buf, pos, size, options);
  visitRecords(buf, pos, section.bytes, section.start, section.end, visit);
  return pos + size;
}

/** Like `forEachRecord`, but decompresses off the event loop. */
export async function forEachRecordAsync(
  bytes: Uint8Array,
  pos: number,
  limit: number,
  visit: RecordVisitor,
  options: DecodeOptions = NO_OPTIONS,
): Promise<number> {
  const buf = given(bytes);
  const size = checkBatch(buf, pos, limit, options);
  const section = await sectionAsync(buf, pos, size, options);
  visitRecords(buf, pos, section.bytes, section.start, section.end, visit);
  return pos + size;
}

/** All records of the batch at `pos`. */
export function decodeBatch(
  bytes: Uint8Array,
  pos = 0,
  limit = bytes?.length,
  options: DecodeOptions = NO_OPTIONS,
): Record[] {
  const records: Record[] = [];
  forEachRecord(bytes, pos, limit, collector(records), options);
  return records;
}

/** Like `decodeBatch`, but decompresses off the event loop. */
export async function decodeBatchAsync(
  bytes: Uint8Array,
  pos = 0,
  limit = bytes?.length,
  options: DecodeOptions = NO_OPTIONS,
): Promise<Record[]> {
  const records: Record[] = [];
  await forEachRecordAsync(bytes, pos, limit, collector(records), options);
  return records;
}

/** @throws VarveError INVALID_ARGUMENT */
function given(bytes: Uint8Array): Buffer {
  if (bytes instanceof Uint8Array) return asBuffer(bytes);
  throw invalid('bytes', bytes, 'a Uint8Array of record batches');
}

/** A visitor that adds the records from offset `from` on to `records`, until that holds `most`. */
export function collector(records: Record[], from = -Infinity, most = Infinity): RecordVisitor {
  const views = new Views();
  return (
    offset,
    timestamp,
    bytes,
    keyStart,
    keyLength,
    valueStart,
    valueLength,
    headerCount,
    headersStart,
    headersEnd,
  ) => {
    if (offset < from) return true;
    records.push({
      offset,
      timestamp,
      key: views.of(bytes, keyStart, keyLength),
      value: views.of(bytes, valueStart, valueLength),
      headers: headerCount === 0 ? NO_HEADERS : readHeaders(bytes, headerCount, headersStart, headersEnd),
    });
    return records.length < most;
  };
}

function checkBatch(buf: Buffer, pos: number, limit: number, options: DecodeOptions): number {
  if (options !== NO_OPTIONS) checkOptionNames(options, NAMES);
  const size = checkExtent(buf, pos, limit, ANY_SIZE);
  // Check the CRC first, so that corruption is not reported as some other error.
  if (options.checkCrc && !hasValidCrc(buf, pos, size)) {
    throw new VarveError('CORRUPT_BATCH', `record batch at position ${pos} (${size} bytes): its CRC32C does not match`);
  }
  checkFields(buf, pos);
  return size;
}

function sectionSync(buf: Buffer, pos: number, size: number, options: DecodeOptions): Section {
  const compression = compressionOf(codecAt(buf, pos))!;
  if (compression === 'none') return plainSection(buf, pos, size, options);
  const packed = buf.subarray(pos + BATCH_HEADER_BYTES, pos + size);
  const bytes = codecFor(compression).decompressSync(packed, limitsOf(options.limits));
  return { bytes, start: 0, end: bytes.length };
}

async function sectionAsync(buf: Buffer, pos: number, size: number, options: DecodeOptions): Promise<Section> {
  const compression = compressionOf(codecAt(buf, pos))!;
  if (compression === 'none') return plainSection(buf, pos, size, options);
  const packed = buf.subarray(pos + BATCH_HEADER_BYTES, pos + size);
  const bytes = await codecFor(compression).decompress(packed, limitsOf(options.limits));
  return { bytes, start: 0, end: bytes.length };
}

function plainSection(buf: Buffer, pos: number, size: number, options: DecodeOptions): Section {
  if (!options.copy) return { bytes: buf, start: pos + BATCH_HEADER_BYTES, end: pos + size };
  const bytes = Buffer.from(buf.subarray(pos + BATCH_HEADER_BYTES, pos + size));
  return { bytes, start: 0, end: bytes.length };
}
