/** Tells from the trace of the key-value workload whether the store has reused its space, and when it last did something new. */
import { REOPEN_AFTER } from '../../harness/target/key-value.js';
import { PAGE_BYTES } from '../images/disk-model.js';
import type { Change } from '../trace/traced-disk.js';
import { labelOf, siteOf } from './sites.js';
import type { Recording } from './subject.js';

/** Whether a change discards at least a page of data. Less is usually a header, or the rewritten tail of a log. */
export function discardsData({ disk, data, inodes, removed, allocates, isAppend, atMs }: Change): boolean {
  if (removed) return disk.sizeOf(removed) >= PAGE_BYTES;
  if (data?.do === 'truncate') return disk.contentOf(inodes[0]!, atMs).size - data.size >= PAGE_BYTES;
  return data?.do === 'write' && !allocates && !isAppend && data.length >= PAGE_BYTES;
}

/** The changes under load, each with the number of writes that had finished. Those of a close or an open are left out. */
function changesUnderLoad({ disks, ledger }: Recording): { change: Change; writes: number }[] {
  // The first promise is the seed, so a write's number is its index.
  const times = ledger.acknowledged.map(([, { acknowledgedMs }]) => acknowledgedMs);
  return disks[0]!.changes
    .map((change) => ({ change, writes: times.findLastIndex((ms) => ms < change.atMs) }))
    .filter(({ writes }) => writes > 0 && writes !== REOPEN_AFTER && writes < times.length - 1);
}

export const hasCompacted = (recording: Recording): boolean =>
  changesUnderLoad(recording).some(({ change }) => discardsData(change));

/**
 * How many writes had finished when the store last changed its files at a new place: by another kind of operation, in another kind of
 * file, or from another line. A call site would be too fine, since concurrent writes keep giving an operation new predecessors.
 */
export function writesUntilLastPlace(recording: Recording): number {
  const firsts = new Map<string, number>();
  for (const { change, writes } of changesUnderLoad(recording)) {
    const line = change.call?.stack.length ? siteOf(change.disk, change).id : '';
    const place = [labelOf(change.disk, change), line, discardsData(change)].join();
    if (!firsts.has(place)) firsts.set(place, writes);
  }
  return Math.max(0, ...firsts.values());
}
