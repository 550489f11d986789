/**
 * The lag of a consumer group in one partition.
 *
 * The distance from the committed offset to the end is not the lag: control batches take offsets (every election adds one to a
 * topic with sparse offsets, every transaction to any topic), and a consumer that has read everything does not commit past them.
 * So the batches after the committed offset are read until some hold records, which are counted. The rest of the log is estimated
 * from its offsets. The result is 0 if no record is left, and otherwise never too low.
 */
import { MAX_STORED_BATCH_BYTES } from './limits.js';
import { baseOffsetAt, isControlAt, lastOffsetAt, recordCountAt } from './record-batch.js';
import { validateStoredBatch } from './validate-batch.js';

/** The size of each read when computing the lag. A lag within this many bytes is counted exactly. */
export const LAG_READ_BYTES = 16 * 1024;

export interface BatchesRead {
  /** Whole batches. The first may begin below the offset that was asked for. */
  readonly body: Buffer;
  readonly nextOffset: number;
  readonly highWatermark: number;
}

/** @param from the committed offset, or the log start if that is higher */
export async function lagFrom(
  from: number,
  read: (offset: number) => Promise<BatchesRead>,
): Promise<{ readonly lag: number; readonly end: number }> {
  for (let offset = from; ; ) {
    const { body, nextOffset, highWatermark: end } = await read(offset);
    let records = 0;
    for (const at of dataBatches(body)) {
      records += Math.min(
        recordCountAt(body, at),
        lastOffsetAt(body, at) + 1 - Math.max(offset, baseOffsetAt(body, at)),
      );
    }
    if (records > 0 || nextOffset >= end || nextOffset <= offset)
      return { lag: records + Math.max(0, end - nextOffset), end };
    offset = nextOffset;
  }
}

/** Positions of the batches that are not control batches. @throws VarveError CORRUPT_BATCH */
export function* dataBatches(body: Buffer): Generator<number> {
  for (let at = 0; at < body.length; ) {
    const size = validateStoredBatch(body, at, body.length, MAX_STORED_BATCH_BYTES);
    if (!isControlAt(body, at)) yield at;
    at += size;
  }
}
