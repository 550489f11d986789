/** Keeps the batches that Varve 0.8.0 cannot decompress out of a cluster that may still have such nodes. */
import { FEATURES } from '../conventions/features.js';
import { VarveError } from '../errors/errors.js';
import { BATCH_HEADER_BYTES, batchSizeAt, codecAt, compressionOf } from './record-batch.js';
import { splitSnappyStreams } from './snappy-stream.js';
import { validateProducedBatch } from './validate-batch.js';
import { zstdFramesOf } from './zstd-frame.js';

/**
 * Refuses a batch in bytes[start, end) that has several zstd frames, a skippable one, or several snappy streams. The bytes need not be
 * valid: the log reports any other fault.
 * @throws VarveError UNSUPPORTED_CODEC; CORRUPT_BATCH, INVALID_BATCH
 */
export function refuseSeveralFrames(bytes: Buffer, start: number, end: number, name: string): void {
  for (let pos = start, next = 0; pos + BATCH_HEADER_BYTES <= end; pos = next) {
    next = pos + batchSizeAt(bytes, pos);
    if (next < pos + BATCH_HEADER_BYTES || next > end) return;
    const compression = compressionOf(codecAt(bytes, pos));
    if (compression !== 'zstd' && compression !== 'snappy') continue;
    if (!hasSeveralFrames(compression, bytes.subarray(pos + BATCH_HEADER_BYTES, next))) continue;
    // Corruption has a code of its own, which producers retry.
    validateProducedBatch(bytes, pos, end, Number.MAX_SAFE_INTEGER);
    const level = FEATURES['multi-frame-batches'];
    throw new VarveError(
      'UNSUPPORTED_CODEC',
      `${name}: a ${compression} batch of several frames needs feature level ${level}: finish the upgrade of all nodes`,
    );
  }
}

function hasSeveralFrames(compression: 'zstd' | 'snappy', packed: Buffer): boolean {
  try {
    if (compression === 'snappy') return splitSnappyStreams(packed).streams > 1;
    return zstdFramesOf(packed)[0]?.bytes.length !== packed.length;
  } catch (error) {
    if (error instanceof VarveError) return false;
    throw error;
  }
}
