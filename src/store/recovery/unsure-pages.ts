/**
 * Rewrites bytes that an earlier process left only in the page cache, under a relaxed flush mode. Their write-back may
 * have failed, after which the kernel treats the pages as clean and may drop them. They are rewritten before any other
 * change to their files; journalled bytes are rewritten from the journal (journal-rewrite.ts).
 */
import type { Disk } from '../../disk/disk.js';
import { maxFolioBytes } from '../../disk/folio-size.js';
import type { LogFold } from '../../journal/replay.js';
import { BATCH_HEADER_BYTES, batchSizeAt } from '../../record/record-batch.js';
import { logFileName } from '../../segment/file-names.js';
import type { ResolvedFiles } from './log-recovery.js';

const CHUNK_BYTES = 4 * 1024 * 1024;
/** The size of the first read after a file's durable position. Most files have little data there. */
const FIRST_LOOK_BYTES = 4096;
const LOOK_BYTES = 1024 * 1024;

/** Rewrites a log's bytes that may exist only in the page cache. @returns the paths of the written files, which the caller must sync */
export async function writeUnsurePages(
  disk: Disk,
  directory: string,
  fold: LogFold,
  { segments, tail }: Pick<ResolvedFiles, 'segments' | 'tail'>,
): Promise<string[]> {
  const { segmentBase = 0, position = 0 } = fold.mark ?? {};
  const written: string[] = [];
  for (const segment of [...segments, ...tail]) {
    // A checkpoint has synced everything below the durable mark.
    if (segment.base < segmentBase) continue;
    const path = `${directory}/${logFileName(segment)}`;
    const from = segment.base === segmentBase ? position : 0;
    const to = await endOfBatches(disk, path, from);
    if ((await writeAgain(disk, path, from, to, true)) > 0) written.push(path);
  }
  return written;
}

/**
 * Reads [from, to) of a file and rewrites it, to be synced later. A direct write evicts each folio that it touches as a
 * whole, so all of a folio is read before any of it is written. Folios are aligned to their size.
 * @returns the bytes written: fewer if the file is shorter
 */
export async function writeAgain(
  disk: Pick<Disk, 'readFile' | 'writeFile'>,
  path: string,
  from: number,
  to: number,
  anew: boolean,
  folioBytes = maxFolioBytes(),
): Promise<number> {
  const readBytes = anew ? Math.max(CHUNK_BYTES, folioBytes) : CHUNK_BYTES;
  let position = from;
  while (position < to) {
    const limit = position - (position % readBytes) + readBytes;
    const bytes = await disk.readFile(path, position, Math.min(limit, to) - position);
    if (bytes === undefined || bytes.length === 0) break;
    await disk.writeFile(path, position, bytes, { syncLater: true, anew });
    position += bytes.length;
  }
  return position - from;
}

/** Finds the end of the batches by their length fields, since zeros may be record data as well as unused space. */
export async function endOfBatches(disk: Disk, path: string, from: number): Promise<number> {
  for (let at = from, look = FIRST_LOOK_BYTES; ; look = Math.min(2 * look, LOOK_BYTES)) {
    const bytes = (await disk.readFile(path, at, look)) ?? Buffer.alloc(0);
    let next = 0;
    while (next + BATCH_HEADER_BYTES <= bytes.length && batchSizeAt(bytes, next) >= BATCH_HEADER_BYTES)
      next += batchSizeAt(bytes, next);
    if (next === 0) return at;
    at += next;
  }
}
