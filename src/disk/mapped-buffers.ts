/**
 * Identifies the ArrayBuffers that hold a segment's bytes. They are read-only, and a write to a mapped one kills the
 * process, so code that modifies batches in place checks here first.
 *
 * A transferred buffer (byte streams transfer them) becomes a new object over the same pages. Mapped buffers therefore
 * get distinctive lengths, and for an unknown buffer of such a length the kernel is asked whether it is writable.
 */
import { optionalAddon } from './addon.js';

const LENGTH_UNIT = 4093;

const mapped = new WeakSet<ArrayBufferLike>();

/** Rounds a length up to one of the distinctive lengths that identify a mapped ArrayBuffer after a transfer. */
export function windowLength(bytes: number): number {
  return Math.ceil(bytes / LENGTH_UNIT) * LENGTH_UNIT;
}

/** Registers a segment's buffer as mapped. Every segment file does so before it hands out the first view of it. */
export function noteMapped(buffer: ArrayBufferLike): void {
  mapped.add(buffer);
}

/** Whether the bytes are a view of any store's segment, however the view was created. */
export function isMapped(bytes: Uint8Array): boolean {
  if (mapped.has(bytes.buffer)) return true;
  return bytes.buffer.byteLength % LENGTH_UNIT === 0 && optionalAddon()?.isWritable(bytes) === false;
}
