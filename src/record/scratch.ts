/**
 * Decompression into memory that is used again, for records that are only looked at. A new buffer for each batch would cost page faults,
 * and a garbage collection of the whole heap for every 64 MiB.
 */
import { optionalAddon } from '../disk/addon.js';

/** Only the pages that were written take memory. */
const SCRATCH_BYTES = 8 * 2 ** 20;

let memory: Buffer | undefined;

function scratch(): Buffer {
  memory ??= Buffer.allocUnsafeSlow(SCRATCH_BYTES);
  return memory;
}

/** Decodes with one of the addon's reused contexts. @returns undefined if it declines: see native/src/record/decoders.h */
export function decodeInAddon(
  decoder: 'decodeGzip' | 'decodeZstd',
  packed: Buffer,
  boundBytes: number,
  isBorrowed = false,
): Buffer | undefined {
  const maxBytes = Math.floor(Math.min(SCRATCH_BYTES, boundBytes));
  const bytes = optionalAddon()?.[decoder](packed, scratch(), maxBytes);
  if (bytes === undefined) return undefined;
  const plain = scratch().subarray(0, bytes);
  return isBorrowed ? plain : Buffer.from(plain);
}

/** Joins a batch's decompressed blocks. */
export function joinBlocks(blocks: readonly Buffer[], isBorrowed = false): Buffer {
  if (blocks.length === 1) return blocks[0]!;
  const bytes = blocks.reduce((sum, { length }) => sum + length, 0);
  if (!isBorrowed || bytes > SCRATCH_BYTES) return Buffer.concat(blocks, bytes);
  let at = 0;
  for (const block of blocks) at += block.copy(scratch(), at);
  return scratch().subarray(0, bytes);
}
