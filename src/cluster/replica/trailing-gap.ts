/**
 * The gap before an offset: how many client-visible offsets directly below it hold no record, because control batches or
 * compaction took them. A consumer whose position is in that gap has read everything below the offset, so it has no lag, and
 * has missed nothing if the offset is the log start.
 *
 * The gap before the log start has been deleted, so each log start batch carries it in a header. Every result is a lower bound:
 * what is corrupted or too far away counts as records.
 */
import { VarveError } from '../../errors/errors.js';
import type { Log } from '../../log/log.js';
import { decodeControlBatch, decodeLogStart, int64Header, int64Of, isRaftBatchAt } from '../../record/control-batch.js';
import { isLossGapAt, LOSS_GAP } from '../../record/loss-gap.js';
import {
  BATCH_HEADER_BYTES,
  baseOffsetAt,
  batchSizeAt,
  isControlAt,
  recordCountAt,
} from '../../record/record-batch.js';
import type { Header } from '../../record/types.js';
import { validateStoredBatch } from '../../record/validate-batch.js';

/** A kind of offset gap: which batches it consists of, and the header that carries its size. */
interface GapKind {
  readonly key: string;
  /** Whether every batch of this kind takes one offset or is the gap of a loss, so that longer batches can be ruled out without reading them. */
  readonly isSingle: boolean;
  includes(batch: Buffer): boolean;
}

const NO_RECORDS: GapKind = {
  key: 'varve.gap',
  isSingle: false,
  includes: (batch) => isControlAt(batch, 0) || recordCountAt(batch, 0) === 0,
};
/** The gap of a loss counts too: kafkajs would fetch it in a busy loop until a record follows it. */
const RAFT_BATCHES: GapKind = {
  key: 'varve.raft',
  isSingle: true,
  includes: (batch) => isRaftBatchAt(batch, 0) || isLossGapAt(batch, 0),
};

const MAX_GAP_BATCHES = 1000;
/** How far from the log start to search for the control batch that set it. */
const MAX_SEARCH_BYTES = 4 * 1024 * 1024;

/** @param offset a raw offset from the log start to the high watermark */
export function gapBefore(log: Log, offset: number): number {
  return measure(log, offset, NO_RECORDS);
}

/** How many of the offsets directly below `offset` are taken by Raft's control batches. */
export function raftBatchesBefore(log: Log, offset: number): number {
  return measure(log, offset, RAFT_BATCHES);
}

function measure(log: Log, offset: number, kind: GapKind): number {
  let gap = 0;
  try {
    for (let end = offset, batches = 0; end > log.start; ) {
      if (log.hidden.nextFrom(end - 1) === end - 1) {
        end--;
        continue;
      }
      if (kind.isSingle && ![end - 1, end - LOSS_GAP].includes(log.baseOf(end - 1) ?? end)) return gap;
      const [batch] = log.viewsFrom(end - 1, 1, 'end').views;
      if (batch === undefined || batches++ === MAX_GAP_BATCHES || !kind.includes(batch)) return gap;
      validateStoredBatch(batch, 0, batch.length, batch.length);
      const base = Math.max(baseOffsetAt(batch, 0), log.start);
      if (base >= end) return gap;
      gap += end - base;
      end = base;
    }
    return gap + gapBeforeStart(log, kind);
  } catch (error) {
    if (error instanceof VarveError && error.code !== 'INVARIANT_BROKEN') return gap;
    throw error;
  }
}

/** The headers of the batch that moves the log start to `offset`. */
export function gapHeaders(log: Log, offset: number): Header[] {
  return [NO_RECORDS, RAFT_BATCHES].flatMap((kind) => {
    const gap = measure(log, offset, kind);
    return gap === 0 ? [] : [int64Header(kind.key, gap)];
  });
}

function gapBeforeStart(log: Log, { key }: GapKind): number {
  if (log.start === 0) return 0;
  for (let offset = log.start, left = MAX_SEARCH_BYTES; offset < log.end && left > 0; ) {
    const { views, nextOffset } = log.viewsFrom(offset, left, 'end');
    if (views.length === 0) break;
    for (const view of views) {
      left -= view.length;
      for (let at = 0; at < view.length; at += batchSizeAt(view, at)) {
        if (at + BATCH_HEADER_BYTES > view.length || batchSizeAt(view, at) < BATCH_HEADER_BYTES) return 0;
        if (!isControlAt(view, at) || recordCountAt(view, at) === 0) continue;
        validateStoredBatch(view, at, view.length, view.length);
        if (decodeLogStart(view, at) === log.start) return int64Of(decodeControlBatch(view, at).headers, key) ?? 0;
      }
    }
    offset = nextOffset;
  }
  return 0;
}
