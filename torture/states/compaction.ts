/** Tells from the trace of the key-value workload whether the store has compacted, checkpointed, or otherwise reused its space. */
import { REOPEN_AFTER } from '../../harness/target/key-value.js';
import { PAGE_BYTES } from '../images/disk-model.js';
import type { Change } from '../trace/traced-disk.js';
import type { Recording } from './subject.js';

/** Whether a change discards at least a page of data. Less is usually a header, or the rewritten tail of a log. */
export function discardsData({ disk, data, inodes, removed, allocates, isAppend, atMs }: Change): boolean {
  if (removed) return disk.sizeOf(removed) >= PAGE_BYTES;
  if (data?.do === 'truncate') return disk.contentOf(inodes[0]!, atMs).size - data.size >= PAGE_BYTES;
  return data?.do === 'write' && !allocates && !isAppend && data.length >= PAGE_BYTES;
}

/** How many writes had finished at the first such change; undefined if there was none. One during a close or an open does not count. */
export function writesUntilCompaction({ disks, ledger }: Recording): number | undefined {
  // The first promise is the seed, so a write's number is its index.
  const times = ledger.acknowledged.map(([, { acknowledgedMs }]) => acknowledgedMs);
  for (const change of disks[0]!.changes) {
    const writes = times.findLastIndex((ms) => ms < change.atMs);
    if (writes > 0 && writes !== REOPEN_AFTER && writes < times.length - 1 && discardsData(change)) return writes;
  }
  return undefined;
}
