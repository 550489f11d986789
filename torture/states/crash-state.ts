/** A crash state: the moment of a power cut, and which of the unsynced changes before it did not reach the disk. */
import assert from 'node:assert/strict';
import { type DataChange, PAGE_BYTES } from '../images/disk-model.js';
import type { Image } from '../trace/data-directory.js';
import { type Change, overlaps, type Range, type TracedDisk } from '../trace/traced-disk.js';
import { groupBy } from './lists.js';

/**
 * A change that did not reach the disk, with all later unsynced ones of its file or directory. A sector never has a write without those
 * before it. An inode's attributes are lost apart from its content.
 */
export interface Loss {
  readonly from: Change;
  /**
   * Limits the loss to the bytes written in these sectors. The file keeps its size, unless the range is endless: then it does not grow
   * beyond the range's start, by a write or otherwise. For a truncation that shrinks it, see `tornTruncation`.
   */
  readonly range?: Range;
}

export interface CrashState {
  readonly cutMs: number;
  readonly losses: readonly Loss[];
}

export const isMetadata = ({ data }: Change): boolean => data?.do !== 'write';

export function pendingAt({ disks }: { readonly disks: readonly TracedDisk[] }, cutMs: number): Change[] {
  return disks.flatMap(({ changes }) => changes.filter(({ atMs, durableMs }) => atMs <= cutMs && durableMs > cutMs));
}

/** Splits changes into the sequences of which a disk keeps a prefix. */
export function sequencesOf(changes: readonly Change[]): Change[][] {
  return groupBy(changes, ({ disk }) => disk)
    .flatMap((ofDisk) => groupBy(ofDisk, ({ inodes }) => inodes[0]))
    .flatMap((ofInode) => groupBy(ofInode, ({ attributes }) => attributes === undefined));
}

/** The losses that undo all of these changes. */
export function lossesOf(changes: readonly Change[]): Loss[] {
  return sequencesOf(changes).map(([from]) => ({ from: from! }));
}

/** A truncation zeroes the rest of its last page. That page can reach the disk while the file keeps its size and its later pages. */
export function tornTruncation(from: Change): Loss | undefined {
  const { data, isAppend, sizeBefore } = from;
  if (data?.do !== 'truncate' || isAppend || data.size % PAGE_BYTES === 0) return undefined;
  return { from, range: [Math.min(sizeBefore!, Math.ceil(data.size / PAGE_BYTES) * PAGE_BYTES), Infinity] };
}

/** Whether losing this range of a file undoes any part of the change. */
export function reaches(change: Change, range: Range): boolean {
  const { data } = change;
  return data?.do === 'write' ? overlaps(change, range) : range[1] === Infinity && (data?.size ?? 0) > range[0];
}

/** The changes that a loss undoes, wholly or in part. */
export function undoneBy({ from, range }: Loss, cutMs: number): Change[] {
  const inodes = new Set(from.inodes);
  return (from.entries ? from.disk.changes : from.disk.changesOf(from.inodes[0]!)).filter((change) => {
    if (change.atMs < from.atMs || change.atMs > cutMs || !change.inodes.some((one) => inodes.has(one))) return false;
    if (!change.attributes !== !from.attributes || !canBeLost(change, cutMs)) return false;
    for (const inode of change.inodes) inodes.add(inode);
    return range === undefined || change === from || reaches(change, range);
  });
}

const canBeLost = ({ durableMs, failedMs }: Change, cutMs: number): boolean => durableMs > cutMs || failedMs <= cutMs;

/** The changes that reached a disk, each with what is left of its data. */
export function keptBy({ cutMs, losses }: CrashState, disk: TracedDisk): Map<Change, DataChange[]> {
  const kept = new Map(
    disk.changes.filter(({ atMs }) => atMs <= cutMs).map((change) => [change, change.data ? [change.data] : []]),
  );
  for (const loss of losses) {
    const { from, range } = loss;
    assert(canBeLost(from, cutMs), `the ${from.text} is durable`);
    for (const change of undoneBy(loss, cutMs)) {
      const parts = range && kept.get(change)?.flatMap((part) => without(part, range, change));
      if (parts?.length) kept.set(change, parts);
      else kept.delete(change);
    }
  }
  return kept;
}

export function imageAfter(state: CrashState, disk: TracedDisk): Image {
  const kept = keptBy(state, disk);
  return disk.image((change) => kept.get(change));
}

function without(data: DataChange, [start, end]: Range, { isAppend, sizeBefore }: Change): DataChange[] {
  if (data.do !== 'write') {
    if (!isAppend && data.do === 'truncate' && data.size < start)
      return [{ do: 'write', position: data.size, length: start - data.size, bytes: undefined }];
    if (end < Infinity || data.size <= start) return [data];
    return start > sizeBefore! ? [{ do: 'extend', size: start }] : [];
  }
  const size = data.position + data.length;
  const part = (position: number, to: number): DataChange[] => {
    const bytes = data.bytes?.subarray(position - data.position, to - data.position);
    return to > position ? [{ do: 'write', position, length: to - position, bytes }] : [];
  };
  const head = part(data.position, Math.min(start, size));
  if (end < Infinity) return [...head, ...part(Math.max(end, data.position), size), { do: 'extend', size }];
  // A write beyond the end of a file zeroes the gap first. XFS can store those zeros and their size without the write.
  return head.length === 0 && start > sizeBefore! ? [{ do: 'extend', size: start }] : head;
}
