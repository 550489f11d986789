/**
 * What a scan of stored batches reports. The scan itself is native code (the recovery of a large tail reads gigabytes);
 * portable-scans.ts does the same without the addon.
 */
export type ScanEnd =
  /** All bytes up to the limit are whole batches. */
  | 'complete'
  /** The scan ended at zeros, or at a batch whose header or body is incomplete. */
  | 'short'
  /** A batch has an invalid length, magic or record count. */
  | 'malformed'
  /** The CRC32C does not match. */
  | 'bad-crc'
  /** The base offset does not follow the previous batch, or the leader epoch decreases. */
  | 'out-of-order';

/** The number of values per batch in `ScanResult.batches`. */
export const SCAN_STRIDE = 6;

export interface ScanResult {
  readonly end: ScanEnd;
  /** Position after the last good batch. */
  readonly validEnd: number;
  /** Per good batch: position, byte length, base offset, last offset, leader epoch, max timestamp. */
  readonly batches: Float64Array;
}

/**
 * Checks the batches in bytes[start, limit): structure, CRC32C, contiguous offsets from `expectedOffset` (−1: any), and
 * epochs of at least `minEpoch`. Stops at the first fault, or after `maxBatches` (then `end` is 'complete' and
 * `validEnd` < limit).
 * @param endsOnly list only the first and the last good batch. Listing a batch of 1 KiB costs about as much as checking it
 */
export type ScanBatches = (
  bytes: Uint8Array,
  start: number,
  limit: number,
  expectedOffset: number,
  minEpoch: number,
  maxBatches: number,
  endsOnly?: boolean,
) => ScanResult;

/** Validates the uncompressed records of a batch. @returns their max timestamp; undefined if they are invalid */
export type WalkRecords = (
  bytes: Uint8Array,
  start: number,
  end: number,
  count: number,
  baseTimestamp: number,
  needsKeys: boolean,
) => number | undefined;

/** CRC32C (Castagnoli) of bytes[start, end), continuing from `seed` (0 to begin). */
export type Crc32c = (bytes: Uint8Array, start: number, end: number, seed?: number) => number;
