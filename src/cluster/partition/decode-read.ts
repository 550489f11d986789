/** Records of a `PartitionRead`, for brokers whose clients do not speak Kafka's batch format. */
import { AbortedRecords } from '../../record/aborted-records.js';
import { decodeBatch } from '../../record/decode.js';
import { batchSizeAt, isControlAt } from '../../record/record-batch.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';
import type { Record } from '../../record/types.js';
import { validateStoredBatch } from '../../record/validate-batch.js';
import type { PartitionRead } from './types.js';

/**
 * Checks and decodes a read: its records from `read.offset` on, without markers and aborted transactions. The records are copies.
 * @throws VarveError CORRUPT_BATCH, UNSUPPORTED_CODEC
 */
export async function decodeRead({ offset, views, bytes, abortedTransactions }: PartitionRead): Promise<Record[]> {
  const batches = Buffer.concat(views, bytes);
  const aborted = new AbortedRecords(abortedTransactions);
  const records: Record[] = [];
  for (let at = 0; at < batches.length; at += batchSizeAt(batches, at)) {
    validateStoredBatch(batches, at, batches.length, MAX_STORED_BATCH_BYTES);
    if (aborted.skips(batches, at) || isControlAt(batches, at)) continue;
    for (const record of decodeBatch(batches, at)) if (record.offset >= offset) records.push(record);
  }
  return records;
}
