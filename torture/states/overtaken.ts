/**
 * Finds the writes of a returning node that a later change to another file has overtaken on its way to the disk. A node that records its
 * progress, such as a commit index or an epoch, before the data that the record vouches for, restarts from such a state and trusts what
 * it has. No acknowledgement depends on that write, so stakes.ts does not lose it.
 */
import type { Change, TracedDisk } from '../trace/traced-disk.js';
import { groupBy, inTurns } from './lists.js';
import { siteOf } from './sites.js';

/** The first write of each call site in each recovery, catch-up and truncation. Losing it loses all the work of that site. */
function firstWritesOf(disk: TracedDisk): Change[] {
  return disk.phases.flatMap(({ name, fromMs }, i) => {
    if (name === undefined) return [];
    const endMs = disk.phases[i + 1]?.fromMs ?? Infinity;
    const writes = disk.changes.filter(({ data, atMs }) => data?.do === 'write' && fromMs <= atMs && atMs < endMs);
    return groupBy(writes, (write) => siteOf(disk, write).id).map(([first]) => first!);
  });
}

function isOvertaken({ disk, inodes, atMs, durableMs }: Change): boolean {
  return disk.changes.some(
    (later) => later.inodes[0] !== inodes[0] && later.atMs > atMs && later.durableMs < durableMs,
  );
}

/** The overtaken writes that were synced in the end. Each call site has one before any has a second. */
export function overtakenWritesOf(disks: readonly TracedDisk[]): Change[] {
  const writes = disks.flatMap(firstWritesOf).filter((write) => write.durableMs < Infinity && isOvertaken(write));
  return inTurns(groupBy(writes, (write) => siteOf(write.disk, write).id));
}
