/** Checks that a state machine's commands and snapshots are plain data, which survives encoding unchanged. */
import assert from 'node:assert/strict';
import { pack, unpack } from '../../src/machine/values.js';

export function throughLog(data: unknown): unknown {
  return unpack(pack(data));
}

export function isPlain(data: unknown): boolean {
  try {
    return differenceOf(throughLog(data), data) === undefined;
  } catch {
    // The value cannot be encoded.
    return false;
  }
}

/** A readable diff, with + for `actual` and - for `expected`; undefined if equal. */
export function differenceOf(actual: unknown, expected: unknown): string | undefined {
  try {
    assert.deepEqual(withBuffers(actual), withBuffers(expected));
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

/** Any Uint8Array is decoded as a Buffer, so compare them as Buffers. */
function withBuffers(data: unknown): unknown {
  if (data instanceof Uint8Array) return Buffer.from(data);
  if (Array.isArray(data)) return data.map(withBuffers);
  if (typeof data !== 'object' || data === null || Object.getPrototypeOf(data) !== Object.prototype) return data;
  return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, withBuffers(value)]));
}
