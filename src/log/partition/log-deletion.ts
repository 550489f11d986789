/**
 * Deletes the start of a log, for retention or on request:
 *
 *   1. The producer state of the segments to delete is saved in a snapshot.
 *   2. A journal record says where the log starts: durable before anything is deleted.
 *   3. The log start moves, and whole segments below it are deleted. Views of them stay valid.
 *
 * An embedded log takes step 1 first. A replicated log takes step 2 first, synchronously with the call, because its order relative to
 * the high watermark matters.
 *
 * An embedded log whose records are all deleted first rolls its active segment, which could not be deleted otherwise.
 */
import { isDiskFull } from '../../disk/disk-errors.js';
import { VarveError } from '../../errors/errors.js';
import { encodeLogStart, RecordType } from '../../journal/journal-records.js';
import type { LogHealth } from './log-health.js';
import type { LogParts } from './log-parts.js';
import { checkOffset, type LogReader } from './log-reader.js';

/**
 * Deleting all records frees the active segment only from this size on. Otherwise a program that deletes each record after reading it
 * would create a file for each.
 */
const ROLLED_BYTES = 1024 * 1024;

/** Whether a log that starts at `offset` has no records, but enough deleted ones on disk to be worth freeing. */
export function holdsOnlyDeleted({ replicated, cursors, segments }: LogParts, offset: number): boolean {
  const { all, active } = segments.list;
  return !replicated && offset === cursors.end && active.place + active.length - all[0]!.place >= ROLLED_BYTES;
}

export async function deleteBefore(
  parts: LogParts,
  reader: LogReader,
  health: LogHealth,
  offset: number,
): Promise<void> {
  const { name, gate, host, cursors, journal, segments, producers, replicated } = parts;
  gate.checkAccepting();
  checkOffset(offset, name);
  const { start, highWatermark } = cursors;
  if (!Number.isInteger(offset) || offset < 0 || offset > highWatermark) {
    throw new VarveError(
      'OFFSET_OUT_OF_RANGE',
      `${name}: deleteBefore(${offset}): expected an offset from ${start} to the high watermark ${highWatermark}`,
    );
  }
  if (offset < start || (offset === start && !holdsOnlyDeleted(parts, offset))) return;
  if (!replicated) {
    await host.exclusive(async () => {
      gate.checkOpen();
      if (holdsOnlyDeleted(parts, offset)) roll(parts);
      await saveProducersBefore(parts, offset);
    });
    gate.checkOpen();
  }
  cursors.startSubmitted = Math.max(cursors.startSubmitted, offset);
  const { resets } = cursors;
  // The deletion is obsolete if the log start has reached the offset meanwhile, or if the log was emptied and the offset now means other records.
  const isObsolete = (): boolean => (offset <= cursors.start && cursors.start > start) || resets !== cursors.resets;
  await journal.record(RecordType.LogStart, encodeLogStart(offset));
  await host.exclusive(async () => {
    // A closed log must keep matching its checkpoint row; the next opening deletes the segments.
    gate.checkOpen();
    if (replicated && !isObsolete()) await saveProducersBefore(parts, offset);
    if (isObsolete()) return;
    const { list } = segments;
    cursors.moveStart(offset, list.all[list.indexOf(offset)]!.base);
    reader.wakeBelowStart();
    await segments.removeBelow(offset);
    await producers.removeBelow(segments.list.all[0]!.base);
    health.noteCut();
  });
  host.spaceFreed();
}

function roll({ host, segments, cursors }: LogParts): void {
  try {
    host.space.withSpace('freeing', () => segments.roll(cursors.generation));
  } catch (error) {
    // A full disk is ignored: the older segments can be deleted without the roll, and the next round of retention tries to roll again.
    if (!isDiskFull(error)) throw error;
  }
}

/** Snapshots the producer state before the segments below `offset` are deleted. */
async function saveProducersBefore({ host, segments, producers }: LogParts, offset: number): Promise<void> {
  const { list } = segments;
  try {
    await producers.saveBefore(list.all[list.indexOf(offset)]!.base, host.journal);
  } catch (error) {
    // Continue without the snapshot on a full disk, since deletion frees space. A crash before the next checkpoint would lose the
    // producers that appear only in the deleted segments.
    if (!isDiskFull(error)) throw host.fail(error);
  }
}
