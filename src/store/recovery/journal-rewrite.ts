/**
 * Recovery's second pass over the journal: writes the bytes that survived all truncations into their segments. Adjacent
 * pieces are merged into large writes, in bounded memory. The files are synced later, after all other changes to them
 * (log-recovery.ts).
 */
import type { Disk } from '../../disk/disk.js';
import type { JournalGroup } from '../../disk/journal-reader.js';
import { logKey } from '../../journal/log-state.js';
import type { Piece } from '../../journal/replay.js';
import { inParallel, PARALLEL_FILES } from '../../concurrency/in-parallel.js';

const FLUSH_BYTES = 8 * 1024 * 1024;
const TOTAL_BYTES = 64 * 1024 * 1024;

/** The writes for one log: its surviving journalled ranges in journal order, and the file of each segment. */
export interface RewritePlan {
  readonly pieces: readonly Piece[];
  /** Path of the .log file by segment base; pieces of segments without one are dropped (they lie below the log start). */
  readonly paths: ReadonlyMap<number, string>;
}

interface Run {
  readonly position: number;
  readonly parts: Buffer[];
  bytes: number;
}

/**
 * @param plans by `logKey`
 * @param anew true if the page cache has survived, so it may hold bytes that an earlier process failed to write back
 * @returns a function that writes one log's buffered pieces, and must be called before that log's files are read.
 *   Writing is deferred because only so many files can stay open until their sync
 */
export async function rewriteJournalled(
  disk: Disk,
  groups: AsyncIterable<JournalGroup>,
  plans: ReadonlyMap<string, RewritePlan>,
  anew: boolean,
): Promise<(key: string) => Promise<void>> {
  const cursors = new Map<string, { record: number; piece: number }>();
  const runs = new Map<string, Run>();
  let total = 0;
  let piecesLeft = 0;
  for (const { pieces } of plans.values()) piecesLeft += pieces.length;

  const flush = async (path: string): Promise<void> => {
    const run = runs.get(path);
    if (run === undefined) return;
    runs.delete(path);
    total -= run.bytes;
    const bytes = run.parts.length === 1 ? run.parts[0]! : Buffer.concat(run.parts);
    await disk.writeFile(path, run.position, bytes, { syncLater: true, anew });
  };

  for await (const { records } of groups) {
    for (const record of records) {
      const key = logKey(record.topicId, record.partition);
      const plan = plans.get(key);
      if (plan === undefined) continue;
      const cursor = cursors.get(key) ?? { record: 0, piece: 0 };
      cursors.set(key, cursor);
      const piece = plan.pieces[cursor.piece];
      if (piece === undefined || piece.record !== cursor.record++) continue;
      cursor.piece++;
      piecesLeft--;
      const path = plan.paths.get(piece.segmentBase);
      if (path === undefined) continue;
      const bytes = record.payload.subarray(piece.skip, piece.skip + piece.length);
      let run = runs.get(path);
      if (run !== undefined && run.position + run.bytes !== piece.position) {
        await flush(path);
        run = undefined;
      }
      if (run === undefined) {
        run = { position: piece.position, parts: [], bytes: 0 };
        runs.set(path, run);
      }
      run.parts.push(bytes);
      run.bytes += bytes.length;
      total += bytes.length;
      if (run.bytes >= FLUSH_BYTES) await flush(path);
      if (total >= TOTAL_BYTES) await inParallel([...runs.keys()], PARALLEL_FILES, flush);
    }
    // The first pass has already validated the rest of the journal.
    if (piecesLeft === 0) break;
  }
  return async (key) => {
    for (const path of plans.get(key)!.paths.values()) await flush(path);
  };
}
