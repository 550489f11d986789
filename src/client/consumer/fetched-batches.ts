/**
 * Validates a fetch response: whole batches with valid CRCs, contiguous from the requested position to the next offset. Anything
 * else is an error, so that records are never skipped silently.
 */
import { VarveError } from '../../errors/errors.js';
import { type AbortedRange, AbortedRecords } from '../../record/aborted-records.js';
import { baseOffsetAt, epochAt, isControlAt, lastOffsetAt } from '../../record/record-batch.js';
import { validateStoredBatch } from '../../record/validate-batch.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';
import { Views } from '../../record/bytes.js';
import { forEachRecord } from '../../record/decode.js';
import { NO_HEADERS, type RecordVisitor, readHeaders } from '../../record/record-visitor.js';
import type { Header } from '../../record/types.js';
import type { ConsumerRecord, TopicPartition } from '../options.js';
import { plainClass } from '../plain-class.js';
import type { Fetched } from './partition-reader.js';

/** One partition's fetch response: whole record batches, as stored. */
export interface FetchedBatches {
  /** Record batches (magic 2), oldest first, control batches among them; the first may begin below the position. */
  readonly batches: readonly Buffer[];
  /** The offset to fetch next, after any trailing control batches. */
  readonly nextOffset: number;
  /** End of the committed records when the leader answered. */
  readonly highWatermark: number;
  /** The first offset that the partition still has. */
  readonly logStart: number;
  /** Where the first open transaction begins, or else the high watermark. */
  readonly lastStableOffset?: number;
  /** With 'read_committed': the aborted transactions whose records have to be skipped, if any, sorted by first offset. */
  readonly abortedTransactions?: readonly AbortedRange[];
}

/** @throws VarveError CORRUPT_BATCH, PROTOCOL_ERROR, UNSUPPORTED_CODEC */
export function checkFetched(name: string, position: number, header: readonly unknown[], body: Buffer): FetchedBatches {
  const [highWatermark, logStart, nextOffset, ...transactions] = header;
  if (!isOffset(highWatermark) || !isOffset(logStart) || !isOffset(nextOffset)) {
    throw new VarveError(
      'PROTOCOL_ERROR',
      `${name}: the fetch response lacks its high watermark, log start or next offset`,
    );
  }
  const batches: Buffer[] = [];
  let expected = -1;
  for (let at = 0; at < body.length; ) {
    const size = validateAt(name, position, body, at);
    const first = baseOffsetAt(body, at);
    const last = lastOffsetAt(body, at);
    const joins = expected === -1 ? first <= position && last >= position : first === expected;
    if (!joins) {
      const wanted = expected === -1 ? position : expected;
      throw new VarveError(
        'PROTOCOL_ERROR',
        `${name}: expected offset ${wanted}, but the fetched batch holds ${first} to ${last}`,
      );
    }
    batches.push(body.subarray(at, at + size));
    expected = last + 1;
    at += size;
  }
  if (nextOffset !== (expected === -1 ? position : expected)) {
    throw new VarveError(
      'PROTOCOL_ERROR',
      `${name}: the fetch from offset ${position} reports next offset ${nextOffset}, but its batches end at ${expected}`,
    );
  }
  return { batches, nextOffset, highWatermark, logStart, ...transactionsOf(name, transactions) };
}

function transactionsOf(
  name: string,
  [lastStableOffset, aborted]: readonly unknown[],
): Pick<FetchedBatches, 'lastStableOffset' | 'abortedTransactions'> {
  if (lastStableOffset === undefined) return {};
  const isRange = (range: unknown): boolean => Array.isArray(range) && isOffset(range[0]) && isOffset(range[1]);
  if (!isOffset(lastStableOffset) || !Array.isArray(aborted) || !aborted.every(isRange)) {
    throw new VarveError('PROTOCOL_ERROR', `${name}: the fetch response has malformed transactions`);
  }
  if (aborted.length === 0) return { lastStableOffset };
  return {
    lastStableOffset,
    abortedTransactions: aborted.map(([producerId, firstOffset]) => ({ producerId, firstOffset })),
  };
}

export function isControlBatch(batch: Buffer): boolean {
  return isControlAt(batch, 0);
}

function validateAt(name: string, position: number, body: Buffer, at: number): number {
  try {
    return validateStoredBatch(body, at, body.length, MAX_STORED_BATCH_BYTES);
  } catch (cause) {
    if (!(cause instanceof VarveError)) throw cause;
    throw new VarveError(cause.code, `${name}, fetched from offset ${position}: ${cause.message}`, { cause });
  }
}

function isOffset(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

type Fields = [string, number, number, number, number, Buffer | null, Buffer | null, readonly Header[]];

const Consumed = plainClass<ConsumerRecord, Fields>(
  function (topic, partition, offset, epoch, timestamp, key, value, headers) {
    this.topic = topic;
    this.partition = partition;
    this.offset = offset;
    this.epoch = epoch;
    this.timestamp = timestamp;
    this.key = key;
    this.value = value;
    this.headers = headers;
  },
);

/**
 * Decodes a validated response from the position on, skipping control batches and aborted transactions.
 * @throws VarveError CORRUPT_BATCH, UNSUPPORTED_CODEC
 */
export function recordsOf(
  { topic, partition }: TopicPartition,
  { from, batches, abortedTransactions }: Fetched,
): ConsumerRecord[] {
  const records: ConsumerRecord[] = [];
  const aborted = abortedTransactions && new AbortedRecords(abortedTransactions);
  const views = new Views();
  let epoch = 0;
  const visit: RecordVisitor = (offset, timestamp, bytes, keyAt, keyBytes, valueAt, valueBytes, count, start, end) => {
    if (offset < from.offset) return;
    const key = views.of(bytes, keyAt, keyBytes);
    const value = views.of(bytes, valueAt, valueBytes);
    const headers = count === 0 ? NO_HEADERS : readHeaders(bytes, count, start, end);
    records.push(new Consumed(topic, partition, offset, epoch, timestamp, key, value, headers));
  };
  for (const batch of batches) {
    if (aborted?.skips(batch, 0) || isControlBatch(batch)) continue;
    epoch = epochAt(batch, 0);
    forEachRecord(batch, 0, batch.length, visit);
  }
  return records;
}
