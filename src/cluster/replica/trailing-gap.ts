/**
 * The gap before an offset: how many client-visible offsets directly below it hold no record, because control batches or
 * compaction took them. A consumer whose position is in that gap has read everything below the offset, so it has no lag, and
 * has missed nothing if the offset is the log start.
 *
 * The gap before the log start has been deleted, so each log start batch carries it in a header. Every result is a lower bound:
 * what is corrupted or too far away counts as records.
 */
import { VarveError } from '../../errors.js';
import type { Log } from '../../log/log.js';
import { decodeControlBatch, decodeLogStart, int64Header, int64Of, stampAt } from '../../record/control-batch.js';
import {
  BATCH_HEADER_BYTES,
  baseOffsetAt,
  batchSizeAt,
  isControlAt,
  recordCountAt,
} from '../../record/record-batch.js';
import type { Header } from '../../record/types.js';
import { validateStoredBatch } from '../../record/validate-batch.js';

const GAP_KEY = 'varve.gap';
const MAX_GAP_BATCHES = 1000;
/** How far from the log start its log start batch is looked for. */
const MAX_SEARCH_BYTES = 4 * 1024 * 1024;

/** @param offset a raw offset from the log start to the high watermark */
export function gapBefore(log: Log, offset: number): number {
  let gap = 0;
  try {
    for (let end = offset, batches = 0; end > log.start; batches++) {
      const [batch] = log.viewsFrom(end - 1, 1, 'end').views;
      if (batch === undefined || batches === MAX_GAP_BATCHES) return gap;
      if (!isControlAt(batch, 0) && recordCountAt(batch, 0) !== 0) return gap;
      validateStoredBatch(batch, 0, batch.length, batch.length);
      const base = Math.max(baseOffsetAt(batch, 0), log.start);
      if (base >= end) return gap;
      if (stampAt(batch, 0) === undefined) gap += end - base;
      end = base;
    }
    return gap + gapBeforeStart(log);
  } catch (error) {
    if (error instanceof VarveError && error.code !== 'INVARIANT_BROKEN') return gap;
    throw error;
  }
}

/** The headers of the batch that moves the log start to `offset`. */
export function gapHeaders(log: Log, offset: number): Header[] {
  const gap = gapBefore(log, offset);
  return gap === 0 ? [] : [int64Header(GAP_KEY, gap)];
}

function gapBeforeStart(log: Log): number {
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
        if (decodeLogStart(view, at) === log.start) return int64Of(decodeControlBatch(view, at).headers, GAP_KEY) ?? 0;
      }
    }
    offset = nextOffset;
  }
  return 0;
}
