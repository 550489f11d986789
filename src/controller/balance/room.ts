/** How much a replica move may copy to a disk. Pure. */

export interface DiskSpace {
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/**
 * What a move leaves free: the lesser of these. Queues block their publishers below a sixth of a disk or 512 MiB, and their headroom
 * may grow by as much again (store/headroom.ts).
 */
const KEPT_FREE = { share: 1 / 3, bytes: 2 * 1024 ** 3 };

/** Of the moves that nobody has asked for, only a repair may leave a disk with less than this share free. */
export const AMPLE_FREE = 0.2;

const MIB = 2 ** 20;

/** @param keptShare a share of the disk that must stay free, even if that is more than `KEPT_FREE` */
export function roomOn({ freeBytes, totalBytes }: DiskSpace, keptShare = 0): number {
  const keptBytes = Math.max(keptShare * totalBytes, Math.min(KEPT_FREE.bytes, KEPT_FREE.share * totalBytes));
  return Math.max(0, freeBytes - keptBytes);
}

/** Why a node cannot take this many bytes; empty if it can. */
export function lackOfRoom(node: number, bytes: number, roomBytes: number): string {
  if (bytes <= roomBytes) return '';
  return `node ${node} would get ${Math.ceil(bytes / MIB)} MiB, but has room for ${Math.floor(roomBytes / MIB)} MiB: free some space there`;
}
