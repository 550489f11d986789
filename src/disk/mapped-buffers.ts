/**
 * Tells which ArrayBuffers hold a segment's bytes. These are read-only, and a write to a mapped one kills the process, so code
 * that stamps batches in place asks first.
 *
 * A buffer that was transferred, as byte streams do, lives on as another object over the same pages. Windows therefore have
 * unusual lengths, and for a buffer of such a length the kernel is asked whether it is writable.
 */
import { optionalAddon } from './addon.js';

const LENGTH_UNIT = 4093;

const mapped = new WeakSet<ArrayBufferLike>();

/** Rounds a length up to one by which a mapped ArrayBuffer is recognized after a transfer. */
export function windowLength(bytes: number): number {
  return Math.ceil(bytes / LENGTH_UNIT) * LENGTH_UNIT;
}

/** Registers a segment's buffer as mapped. Every segment file does so before it hands out the first view of it. */
export function noteMapped(buffer: ArrayBufferLike): void {
  mapped.add(buffer);
}

/** True for a view of a segment, whoever made it, of whichever store. */
export function isMapped(bytes: Uint8Array): boolean {
  if (mapped.has(bytes.buffer)) return true;
  return bytes.buffer.byteLength % LENGTH_UNIT === 0 && optionalAddon()?.isWritable(bytes) === false;
}
