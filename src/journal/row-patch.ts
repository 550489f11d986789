/**
 * The difference between two checkpoint rows of one log. Its size depends on what changed, not on the number of
 * segments or epochs.
 */
import { isDeepStrictEqual } from 'node:util';
import type { LogState, SegmentState } from './log-state.js';

/** One edit of a list. Splices are applied in order, each to the result of the one before. */
type Splice = [at: number, removed: number, added: unknown[]];

export interface RowPatch {
  /** The log's `logKey`. */
  readonly key: string;
  /** New values of fields; null removes one. */
  readonly set: Record<string, unknown>;
  readonly splices: Record<string, Splice[]>;
}

type SortKey = (item: unknown, index: number) => number;

/** The list fields of a checkpoint row, each with its sort key. */
const LISTS = new Map<string, SortKey>([
  ['segments', (segment) => (segment as SegmentState).base],
  ['epochs', (epoch) => (epoch as number[])[0]!],
  ['configurations', (configuration) => (configuration as number[])[0]!],
  ['hidden', (offset, index) => (index === 0 ? -1 : (offset as number))],
]);
/** The most items passed to one `splice` call; more could overflow the stack. */
const SPLICE_ITEMS = 10_000;

/** @param before the previous row; undefined for a new log */
export function diffRows(key: string, before: LogState | undefined, after: LogState): RowPatch {
  const patch: RowPatch = { key, set: {}, splices: {} };
  for (const field of Object.keys({ ...before, ...after }) as (keyof LogState)[]) {
    const [old, value, sortKey] = [before?.[field], after[field], LISTS.get(field)];
    if (sortKey !== undefined && Array.isArray(old) && Array.isArray(value)) {
      const splices = diffLists(old, value, sortKey);
      if (splices.length > 0) patch.splices[field] = splices;
    } else if (old !== value) {
      patch.set[field] = value ?? null;
    }
  }
  return patch;
}

function diffLists(before: readonly unknown[], after: readonly unknown[], sortKey: SortKey): Splice[] {
  const splices: Splice[] = [];
  let open: Splice | undefined;
  for (let i = 0, j = 0; i < before.length || j < after.length; ) {
    if (before[i] === after[j] || isDeepStrictEqual(before[i], after[j])) {
      open = undefined;
      i++;
      j++;
      continue;
    }
    if (open === undefined || open[2].length === SPLICE_ITEMS) {
      open = [j, 0, []];
      splices.push(open);
    }
    if (j === after.length || (i < before.length && sortKey(before[i], i) <= sortKey(after[j], j))) {
      open[1]++;
      i++;
    } else {
      open[2].push(after[j++]);
    }
  }
  return splices;
}

/** Changes the row in place. The caller validates the result. */
export function applyPatch(row: Record<string, unknown>, { set, splices }: RowPatch): void {
  for (const [field, value] of Object.entries(set)) {
    if (value === null) delete row[field];
    else row[field] = value;
  }
  for (const field of LISTS.keys()) {
    for (const [at, removed, added] of splices[field] ?? []) (row[field] as unknown[]).splice(at, removed, ...added);
  }
}
