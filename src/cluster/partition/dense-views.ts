/**
 * Rewrites stored batches to dense offsets, which skip Raft's control batches. Those batches are dropped, and the
 * others get a new base offset, which lies outside the CRC. A large batch becomes 8 new bytes and a view of the rest;
 * runs of small batches are copied, which is cheaper than two entries each in a gathered write.
 *
 * Copies go into pooled memory, since page-faulting a fresh buffer costs twice as much as sending it.
 */
import { VarveError } from '../../errors/errors.js';
import type { Log } from '../../log/log.js';
import { isRaftBatchAt } from '../../record/control-batch.js';
import {
  BATCH_HEADER_BYTES,
  LAST_OFFSET_DELTA_AT,
  LENGTH_AT,
  LENGTH_OVERHEAD,
  recordCountAt,
} from '../../record/record-batch.js';
import { FrameMemory, SMALLEST_BYTES } from '../../rpc/frame-memory.js';
import type { PartitionRead } from './types.js';

/** Batches smaller than this are copied. */
const COPY_BELOW_BYTES = 64 * 1024;
/** A read whose offsets need no change is copied only if gaps cut it into more pieces than this. */
const MAX_UNCOPIED_RUNS = 64;

const memory = new FrameMemory();

/** The part of `Log` that a read needs. A block of the remote log provides it too. */
export type BatchSource = Pick<Log, 'topic' | 'partition' | 'hidden' | 'epochAt' | 'viewsFrom' | 'suspect'>;

/** Consecutive batches: view[start, end) is copied with lowered base offsets, and view[end, restEnd) follows uncopied. */
interface Run {
  readonly view: Buffer;
  readonly start: number;
  readonly end: number;
  readonly restEnd: number;
  /** How many hidden control batches precede this run in the log. */
  readonly hidden: number;
}

/** True for a batch without records for consumers. Some clients (kafka-go) fail on empty ones, or deliver control records. */
export function isGapAt(view: Buffer, position: number): boolean {
  return recordCountAt(view, position) === 0 || isRaftBatchAt(view, position);
}

/**
 * @param skipsGaps whether to also drop the batches that match `isGapAt`, without changing any offset
 * @param stored whole batches, the first of which contains the raw offset `from`
 * @throws VarveError CORRUPT_LOG if the batches are not contiguous
 */
export function denseViews(
  log: BatchSource,
  stored: readonly Buffer[],
  from: number,
  skipsGaps = false,
): Pick<PartitionRead, 'views' | 'release'> {
  const runs = runsOf(log, stored, from, skipsGaps);
  if (runs.length <= MAX_UNCOPIED_RUNS && runs.every(({ hidden }) => hidden === 0))
    return { views: runs.map(({ view, start, end }) => view.subarray(start, end)) };
  const bytes = runs.reduce((sum, { start, end }) => sum + end - start, 0);
  let taken = 4 * bytes >= SMALLEST_BYTES ? memory.take(bytes) : undefined;
  const copies = taken ?? Buffer.allocUnsafe(bytes);
  const views: Buffer[] = [];
  let used = 0;
  let listed = 0;
  for (const run of runs) {
    const copy = copies.subarray(used, used + run.end - run.start);
    used += copy.length;
    copyPatched(run, copy);
    if (run.restEnd === run.end) continue;
    views.push(copies.subarray(listed, used), run.view.subarray(run.end, run.restEnd));
    listed = used;
  }
  if (used > listed) views.push(copies.subarray(listed, used));
  if (taken === undefined) return { views };
  const release = (): void => {
    if (taken !== undefined) memory.give(taken);
    taken = undefined;
  };
  return { views, release };
}

function runsOf(log: BatchSource, views: readonly Buffer[], from: number, skipsGaps: boolean): Run[] {
  const runs: Run[] = [];
  let hidden = log.hidden.below(from);
  let nextHidden = log.hidden.nextFrom(from);
  let expected = -1;
  for (const view of views) {
    const fields = new DataView(view.buffer, view.byteOffset, view.length);
    let start = 0;
    for (let position = 0; position < view.length; ) {
      const size =
        position + BATCH_HEADER_BYTES <= view.length ? LENGTH_OVERHEAD + fields.getInt32(position + LENGTH_AT) : 0;
      const end = position + size;
      if (size < BATCH_HEADER_BYTES || end > view.length) throw corrupt(log, Math.max(from, expected));
      const base = fields.getUint32(position) * 2 ** 32 + fields.getUint32(position + 4);
      if (expected < 0 ? base > from : base !== expected) throw corrupt(log, Math.max(from, expected));
      expected = base + fields.getInt32(position + LAST_OFFSET_DELTA_AT) + 1;
      if (base === nextHidden) {
        if (position > start) runs.push({ view, start, end: position, restEnd: position, hidden });
        hidden++;
        nextHidden = log.hidden.nextFrom(base + 1);
        start = end;
      } else if (skipsGaps && isGapAt(view, position)) {
        if (position > start) runs.push({ view, start, end: position, restEnd: position, hidden });
        start = end;
      } else if (size >= COPY_BELOW_BYTES && hidden > 0) {
        runs.push({ view, start, end: position + LENGTH_AT, restEnd: end, hidden });
        start = end;
      }
      position = end;
    }
    if (start < view.length) runs.push({ view, start, end: view.length, restEnd: view.length, hidden });
  }
  return runs;
}

function copyPatched({ view, start, end, hidden }: Run, copy: Buffer): void {
  if (end - start > LENGTH_AT) view.copy(copy, 0, start, end);
  else for (let i = 0; i < LENGTH_AT; i++) copy[i] = view[start + i]!;
  const fields = new DataView(copy.buffer, copy.byteOffset, copy.length);
  for (let at = 0; at + LENGTH_AT <= copy.length; ) {
    const low = fields.getUint32(at + 4) - hidden;
    fields.setUint32(at + 4, low);
    if (low < 0) fields.setInt32(at, fields.getInt32(at) + Math.floor(low / 2 ** 32));
    if (at + BATCH_HEADER_BYTES > copy.length) return;
    // Advance by at least a batch header: a mapped page that was lost since the first pass reads as zeros, including this length.
    at += Math.max(BATCH_HEADER_BYTES, LENGTH_OVERHEAD + fields.getInt32(at + LENGTH_AT));
  }
}

function corrupt(log: BatchSource, offset: number): VarveError {
  log.suspect(offset);
  const name = `${log.topic}-${log.partition}`;
  return new VarveError('CORRUPT_LOG', `${name}: the batch at log offset ${offset} has a corrupted header`);
}
