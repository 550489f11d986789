/** Commands and snapshots of a state machine are plain data: they come out of the log as they went in. */
import assert from 'node:assert/strict';
import { pack, unpack } from '../../src/machine/values.js';

export function throughLog(data: unknown): unknown {
  return unpack(pack(data));
}

export function isPlain(data: unknown): boolean {
  try {
    return differenceOf(throughLog(data), data) === undefined;
  } catch {
    // It cannot be encoded at all.
    return false;
  }
}

/** For people, with + for what `actual` has and - for `expected`; undefined: they are equal. */
export function differenceOf(actual: unknown, expected: unknown): string | undefined {
  try {
    assert.deepEqual(withBuffers(actual), withBuffers(expected));
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

/** Bytes are bytes, whatever their class: any Uint8Array comes back as a Buffer. */
function withBuffers(data: unknown): unknown {
  if (data instanceof Uint8Array) return Buffer.from(data);
  if (Array.isArray(data)) return data.map(withBuffers);
  if (typeof data !== 'object' || data === null || Object.getPrototypeOf(data) !== Object.prototype) return data;
  return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, withBuffers(value)]));
}
