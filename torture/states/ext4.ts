/**
 * Which crash states ext4 can leave with its default options. test/torture/kernel holds these rules against real power cuts.
 *
 * 1. The journal keeps a prefix of all changes to names, attributes and sizes.
 * 2. A sync of a directory commits the journal. A sync of a file does so only as far as that file needs: after a mere overwrite, not at all.
 * 3. A file's new size can reach the disk before the appended bytes, which leaves zeros at its end.
 *    But its pages are written in order, so no appended bytes follow the zeros, unless the program had them written first.
 * 4. A file that replaces another has its full size (auto_da_alloc). The rename only starts the writeback, so it may still hold zeros.
 */
import { type DataChange, sizeAfter } from '../images/disk-model.js';
import type { Inode } from '../trace/data-directory.js';
import type { Change, TracedDisk } from '../trace/traced-disk.js';
import { type CrashState, isMetadata, keptBy, undoneBy } from './crash-state.js';

/** Whether the change is invisible after a crash, unless the journal was committed after it. */
export const needsJournal = (change: Change): boolean =>
  isMetadata(change) || Boolean(change.isAppend || change.allocates);

/** The time up to which syncs have forced the journal to the disk. */
function committedMs({ syncs, changes }: TracedDisk, cutMs: number): number {
  let journalMs = 0;
  const fsyncedMs = new Map<Inode | undefined, number>();
  for (const { call, inode } of syncs.filter(({ atMs }) => atMs <= cutMs)) {
    // Nothing is known about a file outside the data directory, so its sync counts in the program's favor.
    if (inode?.kind !== 'file') journalMs = Math.max(journalMs, call.beginMs);
    else if (call.name === 'fsync') fsyncedMs.set(inode, call.beginMs);
  }
  // A new name changes the file's own inode too.
  const isForced = (change: Change): boolean =>
    needsJournal(change) && (change.durableMs <= cutMs || change.atMs < (fsyncedMs.get(change.named) ?? 0));
  return Math.max(journalMs, changes.findLast(isForced)?.atMs ?? 0);
}

/** The pending changes that ext4 can lose together. */
export function exposedOnExt4({ disks }: { readonly disks: readonly TracedDisk[] }, cutMs: number): Change[] {
  return disks.flatMap((disk) => {
    const journalMs = committedMs(disk, cutMs);
    const safeMs = new Map<Inode, number>();
    for (const change of disk.changes) {
      if (change.atMs > journalMs) break;
      if (change.data && isMetadata(change)) safeMs.set(change.inodes[0]!, change.atMs);
      if (change.named && change.removed) safeMs.set(change.named, change.atMs);
    }
    return disk.changes.filter((change) => {
      const { atMs, durableMs, inodes } = change;
      return (
        atMs <= cutMs && durableMs > cutMs && atMs > (isMetadata(change) ? journalMs : (safeMs.get(inodes[0]!) ?? 0))
      );
    });
  });
}

/** Whether what is left of a change shows that the journal was committed after it. */
function showsCommit([change, parts]: [Change, DataChange[]]): boolean {
  const isWhole = parts[0] === change.data;
  return isWhole ? needsJournal(change) : parts.some((part) => sizeAfter(0, part) > change.sizeBefore!);
}

export function isPossibleOnExt4(state: CrashState): boolean {
  const { cutMs, losses } = state;
  return [...new Set(losses.map(({ from }) => from.disk))].every((disk) => {
    const kept = [...keptBy(state, disk)];
    const journalMs = Math.max(committedMs(disk, cutMs), kept.findLast(showsCommit)?.[0].atMs ?? 0);
    return losses.every((loss) => {
      const { from, range } = loss;
      if (from.disk !== disk || from.failedMs <= cutMs) return true;
      const [file] = from.inodes;
      const undone = undoneBy(loss, cutMs);
      const later = kept.filter(([{ atMs }]) => atMs >= from.atMs);
      if (undone.some((change) => isMetadata(change) && change.atMs <= journalMs)) return false;
      const replacedMs = later.findLast(([{ named, removed }]) => removed && named === file)?.[0].atMs ?? 0;
      const keepsSize = range !== undefined && range[1] < Infinity;
      if (!keepsSize && undone.some(({ isAppend, atMs }) => isAppend && atMs < replacedMs)) return false;
      if (!keepsSize || !undone.some(({ isAppend, isOvertaken }) => isAppend && !isOvertaken)) return true;
      const unsynced = later.flatMap(([{ inodes, durableMs }, parts]) =>
        inodes[0] === file && durableMs > cutMs ? parts : [],
      );
      return !unsynced.some((part) => part.do === 'write' && part.position + part.length > range[1]);
    });
  });
}
