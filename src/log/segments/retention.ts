/**
 * Decides when the active segment rolls and how far retention may delete. Pure: `now` is a Unix time in milliseconds
 * (store-clock.ts).
 *
 * A segment's age counts from its largest timestamp, or from its last append if that is earlier, so a record dated in the future
 * cannot keep it forever. Only whole, rolled segments below the high watermark are deleted.
 */
import type { TimedSegment } from '../log.js';
import type { LogOptions } from '../options.js';

export type { TimedSegment };

/**
 * Time from a segment's first append to its roll: `segmentMs` minus a per-segment jitter, so that partitions created
 * together do not roll together. `maxCompactionLagMs` caps it, since only rolled segments can be compacted.
 */
export function rollAfterMs(options: LogOptions, log: string, base: number): number {
  const jitter = options.segmentJitterMs === 0 ? 0 : hash(`${log} ${base}`) % (options.segmentJitterMs + 1);
  const { cleanup, maxCompactionLagMs } = options;
  const cap = cleanup.includes('compact') && maxCompactionLagMs >= 0 ? maxCompactionLagMs : Number.POSITIVE_INFINITY;
  return Math.max(1, Math.min(options.segmentMs - jitter, cap));
}

export function isDueToRoll(segment: TimedSegment, rollAfter: number, now: number): boolean {
  return segment.length > 0 && now - segment.firstAppend >= rollAfter;
}

/**
 * Whether the active segment is entirely past retention. Do not call this on every append: a producer that sends old timestamps
 * would get a segment for each batch.
 */
export function hasExpired(segment: TimedSegment, options: LogOptions, now: number, aheadMs = 0): boolean {
  return segment.length > 0 && isExpired(segment, options, now, aheadMs);
}

/** The offset up to which retention may delete, at most `maxSegments` at once; the log start if nothing is due. */
export function retentionPoint(
  segments: readonly TimedSegment[],
  options: LogOptions,
  log: { readonly start: number; readonly highWatermark: number },
  now: number,
  maxSegments = Number.POSITIVE_INFINITY,
  aheadMs = 0,
  sizeBytes = segments.reduce((sum, { length }) => sum + length, 0),
): number {
  if (!deletes(options)) return log.start;
  let bytes = sizeBytes;
  let point = log.start;
  let count = 0;
  for (const segment of segments) {
    if (segment.isActive || segment.end > log.highWatermark || count === maxSegments) break;
    bytes -= segment.length;
    const isSurplus = options.retentionBytes >= 0 && bytes >= options.retentionBytes;
    if (!isSurplus && !isExpired(segment, options, now, aheadMs)) break;
    point = Math.max(point, segment.end);
    count++;
  }
  return point;
}

/** Whether retention applies. A log that is only compacted keeps the last record of every key forever. */
function deletes({ cleanup }: LogOptions): boolean {
  return cleanup.includes('delete');
}

/** @param aheadMs how far a test has moved `now` past the producers' clocks, so that new records do not expire */
function isExpired(segment: TimedSegment, options: LogOptions, now: number, aheadMs: number): boolean {
  const { retentionMs } = options;
  if (retentionMs < 0 || !deletes(options)) return false;
  return now - writtenAt(segment, aheadMs) > retentionMs;
}

/** The time from which a segment's age counts. */
export function writtenAt(segment: TimedSegment, aheadMs = 0, maxTimestamp: number = datingTimestamp(segment)): number {
  const { lastAppend, dating } = segment;
  const time = maxTimestamp < 0 ? lastAppend : Math.min(maxTimestamp + aheadMs, lastAppend);
  return Math.max(time, dating?.at ?? time);
}

/** Leaves out control batches, if the whole segment was read for that (record-dates.ts). */
function datingTimestamp({ recordDate, maxTimestamp, length, isActive }: TimedSegment): number {
  if (recordDate === undefined || recordDate.length !== length) return maxTimestamp;
  // A rolled segment without records must not hold up the later ones. An active one has none after it.
  return recordDate.maxTimestamp ?? (isActive ? maxTimestamp : 0);
}

/** As `writtenAt`, for a record that cannot be corrected later. While the segment's date is in doubt, the latest candidate counts. */
export function finalWrittenAt(segment: TimedSegment, aheadMs = 0, newestRecord?: number): number {
  const { dating, maxTimestamp } = segment;
  const time = writtenAt(segment, aheadMs, newestRecord);
  if (dating?.doubt === undefined) return time;
  return Math.max(time, dating.notBefore!, Number.isFinite(maxTimestamp) ? maxTimestamp : time);
}

/** FNV-1a, 32 bits. */
function hash(text: string): number {
  let value = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) value = Math.imul(value ^ text.charCodeAt(i), 0x01000193);
  return value >>> 0;
}
