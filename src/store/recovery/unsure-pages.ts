/**
 * Bytes that an earlier process left in the page cache alone, under a relaxed flush: a write-back of them may have failed, after which the
 * kernel takes them for clean and would let them go. They are written again before anything else is done to their files; what the journal
 * holds is written from there (journal-rewrite.ts).
 */
import type { Disk } from '../../disk/disk.js';
import type { LogFold } from '../../journal/replay.js';
import { BATCH_HEADER_BYTES, batchSizeAt } from '../../record/record-batch.js';
import { logFileName } from '../../segment/file-names.js';
import type { ResolvedFiles } from './log-recovery.js';

/** Pages are cached in runs of at most 2 MiB, which begin at a multiple of their size: one that is written here goes as a whole. */
const CHUNK_BYTES = 4 * 1024 * 1024;
/** Most files have little behind the mark. */
const FIRST_LOOK_BYTES = 64 * 1024;
const LOOK_BYTES = 1024 * 1024;

/** @returns the paths of the files that were written, and are to be synced */
export async function writeUnsurePages(
  disk: Disk,
  directory: string,
  fold: LogFold,
  { segments, tail }: Pick<ResolvedFiles, 'segments' | 'tail'>,
): Promise<string[]> {
  const { segmentBase = 0, position = 0 } = fold.mark ?? {};
  const written: string[] = [];
  for (const segment of [...segments, ...tail]) {
    // Below the mark a checkpoint has synced everything.
    if (segment.base < segmentBase) continue;
    const path = `${directory}/${logFileName(segment)}`;
    const from = segment.base === segmentBase ? position : 0;
    if (await writeAgain(disk, path, from, await endOfBatches(disk, path, from))) written.push(path);
  }
  return written;
}

async function writeAgain(disk: Disk, path: string, from: number, to: number): Promise<boolean> {
  for (let position = from; position < to; ) {
    const limit = position - (position % CHUNK_BYTES) + CHUNK_BYTES;
    const bytes = await disk.readFile(path, position, Math.min(limit, to) - position);
    // The last batch broke off.
    if (bytes === undefined || bytes.length === 0) return position > from;
    await disk.writeFile(path, position, bytes, { syncLater: true, anew: true });
    position += bytes.length;
  }
  return to > from;
}

/** By the lengths that they state: their records may be zeros, as what lies behind the last one is. */
async function endOfBatches(disk: Disk, path: string, from: number): Promise<number> {
  for (let at = from, look = FIRST_LOOK_BYTES; ; look = LOOK_BYTES) {
    const bytes = (await disk.readFile(path, at, look)) ?? Buffer.alloc(0);
    let next = 0;
    while (next + BATCH_HEADER_BYTES <= bytes.length && batchSizeAt(bytes, next) >= BATCH_HEADER_BYTES)
      next += batchSizeAt(bytes, next);
    if (next === 0) return at;
    at += next;
  }
}
