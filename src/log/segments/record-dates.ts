/**
 * Dates the segments of a restored or migrated log by their records alone.
 *
 * A segment's largest timestamp includes its control batches. Those carry the time of the import, or of a later election, and would keep
 * old records for a whole further retention period. So the segment that holds retention up is read, as far as its records have expired.
 * The result is kept in memory only, and without it the segment is merely deleted later.
 */
import type { Environment } from '../../system/environment.js';
import { isControlAt, maxTimestampAt, recordCountAt } from '../../record/record-batch.js';
import { hasValidCrc } from '../../record/validate-batch.js';
import type { Segment } from '../../segment/segment.js';
import { writtenAt } from './retention.js';

/** The event loop gets a turn after this many bytes. */
const SLICE_BYTES = 256 * 1024;

interface Store {
  readonly environment: Environment;
}

/** A store reads one segment at a time, however many partitions a switch has opened. */
const lastReads = new WeakMap<Store, Promise<unknown>>();

/** @param cutoff the time before which records have expired @throws VarveError CORRUPT_LOG */
export async function dateByRecords(
  store: Store,
  segments: readonly Segment[],
  highWatermark: number,
  cutoff: number,
): Promise<void> {
  for (const segment of [...segments]) {
    if (segment.end > highWatermark) return;
    if (writtenAt(segment) < cutoff) continue;
    const read = Promise.resolve(lastReads.get(store)).then(() => readExpired(store, segment, cutoff));
    lastReads.set(store, Promise.allSettled([read]));
    await read;
    if (writtenAt(segment) >= cutoff) return;
  }
}

async function readExpired(store: Store, segment: Segment, cutoff: number): Promise<void> {
  segment.recordDate ??= { length: 0, maxTimestamp: undefined };
  const { recordDate: date, length, maxTimestamp } = segment;
  const mayHaveExpired = (): boolean => date.length < length && (date.maxTimestamp ?? -1) < cutoff;
  // A truncation takes the date away from its segment.
  const isCurrent = (): boolean => !segment.isClosed && segment.recordDate === date;
  if (!isCurrent() || !mayHaveExpired()) return;

  // Usually a record has the largest timestamp. The time index leads to it, which spares reading the segment.
  await segment.prepareLookup();
  if (!isCurrent()) return;
  const from = segment.positionOf(segment.lookupTimestamp(maxTimestamp));
  for await (const batch of batchesOf(store, segment, from, length, isCurrent)) {
    if (maxTimestampAt(batch, 0) < maxTimestamp) continue;
    if (hasRecords(batch)) Object.assign(date, { length, maxTimestamp });
    break;
  }

  for await (const batch of batchesOf(store, segment, date.length, length, () => isCurrent() && mayHaveExpired())) {
    // A record without a timestamp is as old as its segment.
    const timestamp = maxTimestampAt(batch, 0) < 0 ? segment.lastAppend : maxTimestampAt(batch, 0);
    if (hasRecords(batch)) date.maxTimestamp = Math.max(date.maxTimestamp ?? timestamp, timestamp);
    date.length += batch.length;
  }
}

async function* batchesOf(
  store: Store,
  segment: Segment,
  from: number,
  to: number,
  goesOn: () => boolean,
): AsyncGenerator<Buffer> {
  for (let position = from, warmed = from; position < to && goesOn(); ) {
    if (position >= warmed) {
      await segment.warm(position, SLICE_BYTES);
      await new Promise<void>((resolve) => store.environment.nextTurn(resolve));
      warmed = position + SLICE_BYTES;
      continue;
    }
    const batch = segment.batchAt(position, segment.checkedEnd(position, -1));
    // A corrupted timestamp must not delete anything.
    if (!hasValidCrc(batch, 0, batch.length)) throw segment.corrupt(position, 'its CRC is wrong');
    position += batch.length;
    yield batch;
  }
}

function hasRecords(batch: Buffer): boolean {
  return !isControlAt(batch, 0) && recordCountAt(batch, 0) > 0;
}
