/**
 * Recompresses a producer's batches with another codec. Their records and headers stay as they are, so sequences,
 * timestamps and transactions are not affected.
 *
 * Batches that the log would refuse are returned unchanged, so that the log reports the error or recognizes a retry.
 */
import { walkRecords } from '../disk/addon.js';
import { VarveError } from '../errors/errors.js';
import { completeBatch } from './batch-header.js';
import { type Codec, compress } from './codecs.js';
import { DEFAULT_DECOMPRESSION_LIMITS, outputBoundBytes } from './limits.js';
import {
  ATTRIBUTES_AT,
  attributesAt,
  BATCH_HEADER_BYTES,
  baseTimestampAt,
  batchSizeAt,
  CODEC_MASK,
  codecAt,
  compressionOf,
  LOG_APPEND_TIME_BIT,
  MAX_TIMESTAMP_AT,
  recordCountAt,
  writeInt64,
} from './record-batch.js';
import { COMPRESSIONS, type Compression } from './types.js';
import { validateProducedBatch } from './validate-batch.js';
import { noteValidRecords } from './validate-records.js';

export interface Recompression {
  readonly compression: Compression;
  /** The batch size limit, which applies both before and after recompression. */
  readonly maxBatchBytes: number;
  readonly maxRunBytes: number;
  readonly needsKeys: boolean;
}

/** Whether any batch in bytes[start, end) has another codec. The bytes need not be valid. */
export function hasOtherCodec(bytes: Buffer, start: number, end: number, compression: Compression): boolean {
  for (let pos = start; pos + BATCH_HEADER_BYTES <= end; pos += Math.max(BATCH_HEADER_BYTES, batchSizeAt(bytes, pos))) {
    if (compressionOf(codecAt(bytes, pos)) !== compression) return true;
  }
  return false;
}

/**
 * @returns the recompressed batches; the input itself if it is invalid
 * @throws VarveError BATCH_TOO_LARGE if the result exceeds a limit; UNSUPPORTED_PLATFORM if the codec does not load
 */
export async function recompress(
  run: Buffer,
  { compression, maxBatchBytes, maxRunBytes, needsKeys }: Recompression,
  codecFor: (compression: Compression) => Codec,
): Promise<Buffer> {
  const codec = codecFor(compression);
  const batches: Buffer[] = [];
  let limits = DEFAULT_DECOMPRESSION_LIMITS;
  let runBytes = 0;
  for (let pos = 0; pos < run.length; pos += batchSizeAt(run, pos)) {
    let given: Buffer;
    let plain: Buffer;
    try {
      // Validate first, so that the new CRC cannot hide corruption.
      const size = validateProducedBatch(run, pos, run.length, maxBatchBytes);
      given = run.subarray(pos + BATCH_HEADER_BYTES, pos + size);
      plain = await codecFor(compressionOf(codecAt(run, pos))!).decompress(given, limits);
    } catch (error) {
      if (error instanceof VarveError) return run;
      throw error;
    }
    limits = { ...limits, maxBytes: Math.max(1, limits.maxBytes - plain.length) };
    const newest = walkRecords(plain, 0, plain.length, recordCountAt(run, pos), baseTimestampAt(run, pos), needsKeys);
    if (newest === undefined) return run;

    // Compress only the first batch on the event loop, since there may be thousands of small ones.
    const packed = await (pos === 0 ? compress(codec, plain) : codec.compress(plain));
    // Readers refuse a batch that exceeds their decompression limits.
    const isReadable = plain.length <= outputBoundBytes(DEFAULT_DECOMPRESSION_LIMITS, packed.length);
    // Keep the original if compression would push a batch that fits over the size limit.
    const isKept = !isReadable || (plain === given && BATCH_HEADER_BYTES + packed.length > maxBatchBytes);
    const records = isKept ? given : packed;
    const size = BATCH_HEADER_BYTES + records.length;
    runBytes += size;
    if (size > maxBatchBytes) throw tooLarge(compression, `a batch has ${size}`, `${maxBatchBytes} (maxBatchBytes)`);
    if (pos > 0 && runBytes > maxRunBytes) throw tooLarge(compression, `the batches have ${runBytes}`, maxRunBytes);

    const batch = Buffer.concat([run.subarray(pos, pos + BATCH_HEADER_BYTES), records]);
    const attributes = attributesAt(batch, 0);
    if (!isKept) batch.writeInt16BE((attributes & ~CODEC_MASK) | COMPRESSIONS.indexOf(compression), ATTRIBUTES_AT);
    if ((attributes & LOG_APPEND_TIME_BIT) === 0) writeInt64(batch, MAX_TIMESTAMP_AT, newest);
    batches.push(completeBatch(batch));
  }
  return noteValidRecords(batches.length === 1 ? batches[0]! : Buffer.concat(batches), needsKeys);
}

function tooLarge(compression: Compression, what: string, limit: string | number): VarveError {
  const message = `with the topic's compression (${compression}), ${what} bytes, and the limit is ${limit}: send fewer records at once`;
  return new VarveError('BATCH_TOO_LARGE', message);
}
