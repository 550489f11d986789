/**
 * Validates the records in a producer's batches before they are stored, as a Kafka broker does. An undecodable batch
 * would stop every consumer of its partition, and a wrong max timestamp (Sarama sends −1) would break lookups by time
 * and retention.
 *
 * Compressed records are decompressed for the check, but stored as received.
 */
import { walkRecords } from '../disk/addon.js';
import { VarveError } from '../errors/errors.js';
import { withNewCrc } from './batch-header.js';
import { asBuffer } from './bytes.js';
import { codecFor } from './codecs.js';
import { DEFAULT_DECOMPRESSION_LIMITS } from './limits.js';
import {
  ATTRIBUTES_AT,
  attributesAt,
  BATCH_HEADER_BYTES,
  baseTimestampAt,
  batchSizeAt,
  codecAt,
  compressionOf,
  LOG_APPEND_TIME_BIT,
  MAX_TIMESTAMP_AT,
  maxTimestampAt,
  recordCountAt,
  stampBatch,
  writeInt64,
} from './record-batch.js';
import { visitRecords } from './record-visitor.js';
import { validateProducedBatch } from './validate-batch.js';

/** The most records that are decoded to explain a fault. The decoder is many times slower than `walkRecords`, and runs on the event loop. */
const MAX_DESCRIBED_RECORDS = 1_000_000;

/** Batch buffers that this process built from validated records, and whether all their records have keys. */
const validRuns = new WeakMap<Buffer, boolean>();

/** Marks batches as valid, so that `validateRecords` need not decompress them. They must not change afterwards. */
export function noteValidRecords(run: Buffer, hasKeys: boolean): Buffer {
  validRuns.set(run, hasKeys);
  return run;
}

/**
 * Validates the records of batches that passed `validateProducedBatch`, and corrects their max timestamps in place. All
 * batches together are held to the decompression limit of one batch, which bounds the time that an append takes.
 * @throws VarveError INVALID_BATCH, UNSUPPORTED_CODEC, BATCH_TOO_LARGE
 */
export function validateRecords(buf: Buffer, start: number, end: number, needsKeys: boolean, name: string): void {
  const hasKeys = validRuns.get(buf);
  if (hasKeys !== undefined && (hasKeys || !needsKeys)) return;
  let limits = DEFAULT_DECOMPRESSION_LIMITS;
  for (let pos = start, next = 0; pos < end; pos = next) {
    next = pos + batchSizeAt(buf, pos);
    const compression = compressionOf(codecAt(buf, pos))!;
    let [bytes, from, to] = [buf, pos + BATCH_HEADER_BYTES, next];
    if (compression !== 'none') {
      bytes = codecFor(compression).decompressSync(buf.subarray(from, to), limits, true);
      [from, to] = [0, bytes.length];
      if (next < end) limits = { ...limits, maxBytes: Math.max(1, limits.maxBytes - to) };
    }
    const count = recordCountAt(buf, pos);
    const maxTimestamp = walkRecords(bytes, from, to, count, baseTimestampAt(buf, pos), needsKeys);
    if (maxTimestamp === undefined) {
      const fault = describeFault(buf.subarray(pos, pos + BATCH_HEADER_BYTES), bytes.subarray(from, to), needsKeys);
      throw new VarveError('INVALID_BATCH', `${name}: record batch at position ${pos}: ${fault}`);
    }
    if (maxTimestamp === maxTimestampAt(buf, pos) || (attributesAt(buf, pos) & LOG_APPEND_TIME_BIT) !== 0) continue;
    writeInt64(buf, pos + MAX_TIMESTAMP_AT, maxTimestamp);
    withNewCrc(buf.subarray(pos, next));
  }
}

/** Explains an invalid batch by decoding it, since `walkRecords` gives no reason. */
function describeFault(givenHeader: Buffer, records: Buffer, needsKeys: boolean): string {
  const header = Buffer.from(givenHeader);
  stampBatch(header, 0, 0, 0);
  let fault = 'a length or timestamp of a record is out of range';
  if (recordCountAt(header, 0) > MAX_DESCRIBED_RECORDS) return `${fault}, or a key that the log needs is missing`;
  try {
    visitRecords(header, 0, records, 0, records.length, (index, _timestamp, _bytes, _keyStart, keyLength) => {
      if (!needsKeys || keyLength >= 0) return true;
      fault = `record ${index} has no key, but the log is compacted (cleanup): set a key, which may be empty`;
      return false;
    });
  } catch (error) {
    return (error as Error).message;
  }
  return fault;
}

/**
 * Gives all records of a producer's batches the broker's time instead of their own, in place: Kafka's LogAppendTime. Nothing is
 * decompressed.
 * @param timestamp milliseconds since 1970
 * @throws VarveError CORRUPT_BATCH, INVALID_BATCH, UNSUPPORTED_CODEC, INVALID_ARGUMENT
 */
export function stampLogAppendTime(batches: Uint8Array, timestamp: number): void {
  if (!(batches instanceof Uint8Array) || !Number.isSafeInteger(timestamp) || timestamp < 0) {
    throw new VarveError('INVALID_ARGUMENT', 'expected a Uint8Array of record batches and milliseconds since 1970');
  }
  const buf = asBuffer(batches);
  for (let pos = 0, next = 0; pos < buf.length; pos = next) {
    // Validate first, so that the new CRC cannot hide corruption.
    next = pos + validateProducedBatch(buf, pos, buf.length, Number.MAX_SAFE_INTEGER);
    buf.writeInt16BE(attributesAt(buf, pos) | LOG_APPEND_TIME_BIT, pos + ATTRIBUTES_AT);
    writeInt64(buf, pos + MAX_TIMESTAMP_AT, timestamp);
    withNewCrc(buf.subarray(pos, next));
  }
}
