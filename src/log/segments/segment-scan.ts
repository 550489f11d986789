/**
 * Reads a segment file that is not mapped and checks every batch in it, in pieces of bounded size. Recovery and the
 * rebuilding of indexes use it; nothing here decides what a fault means.
 */

import { scanBatches } from '../../disk/addon.js';
import { SCAN_STRIDE, type ScanEnd } from '../../disk/batch-scan.js';
import type { Disk } from '../../disk/disk.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';

/** Bytes read at a time: more than the largest batch, so that a batch always fits. */
const PIECE_BYTES = MAX_STORED_BATCH_BYTES + 1024 * 1024;
const ALL_BATCHES = 0x7fff_ffff;
const ZEROS = Buffer.alloc(4096);

export interface ScanStart {
  readonly position: number;
  /** Offset that the first batch must have. */
  readonly offset: number;
  /** The lowest leader epoch that a batch may have. */
  readonly epoch: number;
}

/** Called for each good batch, in order. */
export type BatchVisitor = (
  position: number,
  size: number,
  baseOffset: number,
  lastOffset: number,
  epoch: number,
  maxTimestamp: number,
  /** The batch begins at `bytes[at]`. */
  bytes: Buffer,
  at: number,
) => void;

export interface SegmentScan {
  /** Why the scan ended. 'complete': the limit was reached at a batch boundary. */
  readonly end: ScanEnd;
  /** The position, offset and epoch at which the valid batches end. */
  readonly at: ScanStart;
  /** Bytes after the valid batches, up to the last non-zero one. Preallocated space is zero. */
  readonly trailingBytes: number;
}

/**
 * Scans [start, limit) of a segment file, stopping at its end. A missing file counts as empty. Reads `pieceBytes` at a
 * time, unless one batch is larger.
 */
export async function scanSegment(
  disk: Pick<Disk, 'readFile'>,
  path: string,
  start: ScanStart,
  limit: number,
  visit: BatchVisitor,
  pieceBytes = PIECE_BYTES,
): Promise<SegmentScan> {
  let { position, offset, epoch } = start;
  let atOnce = pieceBytes;
  for (;;) {
    const wanted = Math.min(atOnce, limit - position);
    if (wanted <= 0) return { end: 'complete', at: { position, offset, epoch }, trailingBytes: 0 };
    const bytes = (await disk.readFile(path, position, wanted)) ?? Buffer.alloc(0);
    const { end, validEnd, batches } = scanBatches(bytes, 0, bytes.length, offset, epoch, ALL_BATCHES);
    for (let i = 0; i < batches.length; i += SCAN_STRIDE) {
      const lastOffset = batches[i + 3]!;
      epoch = batches[i + 4]!;
      const at = batches[i]!;
      visit(position + at, batches[i + 1]!, batches[i + 2]!, lastOffset, epoch, batches[i + 5]!, bytes, at);
      offset = lastOffset + 1;
    }
    position += validEnd;
    const isLastPiece = bytes.length < wanted || position - validEnd + bytes.length >= limit;
    if (end === 'complete' && !isLastPiece) continue;
    // A batch that straddles the end of the read buffer is read again from its start, unless no batch fitted at all.
    if (end === 'short' && !isLastPiece && (validEnd > 0 || atOnce < PIECE_BYTES)) {
      atOnce = validEnd > 0 ? pieceBytes : PIECE_BYTES;
      continue;
    }
    const at = { position, offset, epoch };
    if (validEnd === bytes.length)
      return { end: bytes.length < wanted && limit !== Infinity ? 'short' : 'complete', at, trailingBytes: 0 };
    return { end: end === 'complete' ? 'short' : end, at, trailingBytes: lastNonZero(bytes, validEnd) + 1 - validEnd };
  }
}

/** Finds the last non-zero byte. Compares in large chunks, since the preallocated space may be longer than the log. */
function lastNonZero(bytes: Buffer, from: number): number {
  let end = bytes.length;
  while (end - from >= ZEROS.length && ZEROS.compare(bytes, end - ZEROS.length, end) === 0) end -= ZEROS.length;
  while (end > from && bytes[end - 1] === 0) end--;
  return end - 1;
}

export function faultText(end: ScanEnd): string {
  switch (end) {
    case 'short':
      return 'a batch is missing or truncated';
    case 'malformed':
      return 'a batch header is invalid';
    case 'bad-crc':
      return "a batch's CRC32C does not match";
    default:
      return 'a batch does not follow the previous one';
  }
}
