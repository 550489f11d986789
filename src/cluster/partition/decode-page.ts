/** Decodes the first records of a `PartitionRead` in bounded memory and time, even if they are tiny or highly compressed. */
import { AbortedRecords } from '../../record/aborted-records.js';
import { Views } from '../../record/bytes.js';
import { forEachRecord } from '../../record/decode.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';
import { baseOffsetAt, batchSizeAt, isControlAt } from '../../record/record-batch.js';
import { NO_HEADERS, type RecordVisitor, readHeaders } from '../../record/record-visitor.js';
import type { Record } from '../../record/types.js';
import { validateStoredBatch } from '../../record/validate-batch.js';
import type { PartitionRead } from './types.js';

const RECORD_OBJECT_BYTES = 256;
const HEADER_OBJECT_BYTES = 160;
const MAX_HEADERS = 16_384;

/** What `decodePage` returns. */
export interface DecodedPage {
  /** The records, with at most 16,384 headers each. */
  readonly records: readonly Record[];
  /** The offset at which to continue reading. */
  readonly nextOffset: number;
  /** The approximate memory that the records take. */
  readonly bytes: number;
  /** The uncompressed size of the batches that were decoded. */
  readonly scannedBytes: number;
}

/**
 * Like `decodeRead`, but stops once the decoded records, or the scanned batches, reach `maxBytes`.
 * @param options with `zeroCopy`, keys, values and headers may be views of the log. Writing to one kills the process.
 * @throws VarveError CORRUPT_BATCH, UNSUPPORTED_CODEC, BATCH_TOO_LARGE
 */
export function decodePage(
  read: PartitionRead,
  maxBytes: number,
  options?: { readonly zeroCopy?: boolean },
): DecodedPage {
  const batches = read.views.length === 1 ? read.views[0]! : Buffer.concat(read.views, read.bytes);
  const aborted = new AbortedRecords(read.abortedTransactions);
  const page = { records: [] as Record[], nextOffset: read.nextOffset, bytes: 0, scannedBytes: 0 };
  const views = new Views();
  let openedBytes = 0;
  let isFull = false;
  const visit: RecordVisitor = (offset, timestamp, bytes, keyAt, keyLength, valueAt, valueLength, count, from, to) => {
    const isInflated = bytes !== batches;
    if (isInflated) openedBytes = bytes.length;
    if (offset < read.offset) return true;
    isFull = page.bytes >= maxBytes;
    if (isFull) {
      page.nextOffset = offset;
      return false;
    }
    // A record of a large inflated batch is copied too, since a view would keep the whole batch alive.
    const isCopied = isInflated ? bytes.length > maxBytes : options?.zeroCopy !== true;
    const shift = isCopied ? keyAt : 0;
    const own = isCopied ? Buffer.from(bytes.subarray(keyAt, to)) : bytes;
    const headerCount = Math.min(count, MAX_HEADERS);
    page.bytes += RECORD_OBJECT_BYTES + HEADER_OBJECT_BYTES * headerCount + to - keyAt;
    page.records.push({
      offset,
      timestamp,
      key: views.of(own, keyAt - shift, keyLength),
      value: views.of(own, valueAt - shift, valueLength),
      headers: count === 0 ? NO_HEADERS : readHeaders(own, headerCount, from - shift, to - shift),
    });
    return true;
  };
  for (let at = 0; at < batches.length && !isFull; at += batchSizeAt(batches, at)) {
    validateStoredBatch(batches, at, batches.length, MAX_STORED_BATCH_BYTES);
    if (page.scannedBytes >= maxBytes) return { ...page, nextOffset: baseOffsetAt(batches, at) };
    openedBytes = batchSizeAt(batches, at);
    if (!aborted.skips(batches, at) && !isControlAt(batches, at)) forEachRecord(batches, at, batches.length, visit);
    page.scannedBytes += openedBytes;
  }
  return page;
}
