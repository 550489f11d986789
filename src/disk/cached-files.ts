/**
 * Serves file sizes and small reads from the kernel's caches, on the event loop. That costs far less than a trip to the
 * thread pool, and a node with thousands of partitions makes tens of thousands of such calls at startup.
 *
 * Undefined means only that the caller must use the ordinary asynchronous call, which waits for the disk and reports
 * errors.
 */
import { optionalAddon } from './addon.js';

const MAX_READ_BYTES = 64 * 1024;
/** One call in this many returns undefined, so that a loop of calls yields to the event loop. */
const CALLS_PER_TURN = 32;

let scratch: Buffer | undefined;
let calls = 0;

function isDeclined(): boolean {
  calls = (calls + 1) % CALLS_PER_TURN;
  return calls === 0;
}

/** The size of a file or directory, if the kernel has it cached. Opening the path then does not block either. */
export function cachedSize(path: string): number | undefined {
  const size = isDeclined() ? -1 : (optionalAddon()?.cachedSize(path) ?? -1);
  return size < 0 ? undefined : size;
}

/** Reads up to `length` cached bytes from `position`. The next call overwrites the returned buffer. */
export function cachedBytes(path: string, position: number, length = Number.POSITIVE_INFINITY): Buffer | undefined {
  const native = optionalAddon();
  if (native === null || isDeclined()) return undefined;
  scratch ??= Buffer.allocUnsafeSlow(MAX_READ_BYTES);
  const count = native.readCached(path, position, Math.min(length, Number.MAX_SAFE_INTEGER), scratch);
  return count < 0 ? undefined : scratch.subarray(0, count);
}
