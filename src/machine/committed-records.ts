/** Reads the committed records of a state machine's log in steps, each small enough for one turn of the event loop. */
import { VarveError } from '../errors/errors.js';
import { findCorruption } from '../log/repair/corruption.js';
import { forEachRecord } from '../record/decode.js';
import { isLossGapAt } from '../record/loss-gap.js';
import { baseOffsetAt, batchSizeAt, isControlAt, lastOffsetAt } from '../record/record-batch.js';
import type { RecordVisitor } from '../record/record-visitor.js';
import type { CommittedLog } from './machine-log.js';
import { MachineRecord } from './machine-record.js';

/** Bytes read per turn of the event loop. */
export const STEP_BYTES = 512 * 1024;
/** The most records per event-loop turn, except that a batch is never split. */
const STEP_RECORDS = 4096;
const LOSS = Buffer.of(MachineRecord.Loss);

/** Receives one record. `value` and `body` are views of the log: never write to them, and copy what is kept. */
export type VisitRecord = (offset: number, timestamp: number, value: Buffer, body: Buffer | undefined) => void;

/**
 * Prefetches the data for the next step, off the event loop. Errors surface in the read itself.
 * @param isUrgent true by default, since new commands wait until the older ones are applied
 * @returns undefined if the data is already in memory
 */
export function warmStep(
  log: CommittedLog,
  offset: number,
  maxBytes = STEP_BYTES,
  isUrgent = true,
): Promise<unknown> | undefined {
  return log.warm(offset, maxBytes, isUrgent)?.catch(() => undefined);
}

/**
 * Visits the records of one step, which ends before a corrupted batch. A step that begins with one fails.
 * @returns where the next step begins
 * @throws VarveError CORRUPT_LOG, CLOSED and other read errors
 */
export function visitStep(log: CommittedLog, offset: number, visit: VisitRecord): number {
  return scanStep(log, offset, STEP_BYTES, (at, timestamp, bytes, key, keyLength, start, length) => {
    // The first batch may begin below the offset asked for.
    if (at < offset || length <= 0) return;
    const body = keyLength < 0 ? undefined : bytes.subarray(key, key + keyLength);
    visit(at, timestamp, bytes.subarray(start, start + length), body);
  });
}

/** Like `visitStep`, but passes byte positions instead of views, and starts at the batch that holds `offset`. `isOver` ends it early. */
export function scanStep(
  log: CommittedLog,
  offset: number,
  maxBytes: number,
  visit: RecordVisitor,
  isOver?: () => boolean,
): number {
  // The log does not verify recently appended batches. Ask it before the read: afterwards, a batch that was read unverified may have become
  // old enough to be reported as verified.
  const isVerifiedByLog = log.verifiesFrom(offset);
  const { views, nextOffset } = log.viewsFrom(offset, maxBytes);
  const intactEnd = isVerifiedByLog ? undefined : checkBatches(log, offset, views);
  for (const view of views) {
    for (let at = 0; at < view.length; at += batchSizeAt(view, at)) {
      const baseOffset = baseOffsetAt(view, at);
      if (baseOffset - offset >= STEP_RECORDS || (baseOffset > offset && isOver?.())) return baseOffset;
      // The step ends after a gap, by the limit above, so its records' offsets stay close together.
      if (baseOffset >= offset && isLossGapAt(view, at)) visit(baseOffset, 0, LOSS, 0, -1, 0, LOSS.length, 0, 0, 0);
      else if (!isControlAt(view, at)) forEachRecord(view, at, view.length, visit);
      if (intactEnd !== undefined && lastOffsetAt(view, at) + 1 === intactEnd) return intactEnd;
    }
  }
  return nextOffset;
}

/**
 * Applying a corrupted record would make this replica's state diverge silently.
 * @returns the offset of the first corrupted batch, if there is one @throws VarveError CORRUPT_LOG if that is the first batch
 */
function checkBatches(log: CommittedLog, offset: number, views: readonly Buffer[]): number | undefined {
  const corruption = findCorruption(views, offset);
  if (corruption === undefined || corruption.offset > offset) return corruption?.offset;
  log.suspect(corruption.offset);
  throw new VarveError(
    'CORRUPT_LOG',
    `${log.fileOf(corruption.offset)}: the batch at offset ${corruption.offset} is corrupted: ${corruption.fault}. Nothing was deleted; restore this replica from a peer or a backup`,
  );
}
