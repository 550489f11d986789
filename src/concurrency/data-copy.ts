/** A call that has to wait copies its arguments, since its caller may reuse them. */
import { isDate, isUint8Array } from 'node:util/types';
import { isPlain } from '../system/options-at-call.js';

/**
 * Copies bytes, dates, arrays and plain objects, at any depth. Instances of other classes are shared. Unlike `structuredClone`, this keeps
 * a Buffer a Buffer, copies only the bytes that it shows, and leaves invalid values for the call's own checks.
 */
export function copyOfData<T>(value: T, copies?: Map<object, unknown>): T {
  if (typeof value !== 'object' || value === null) return value;
  if (isUint8Array(value)) return (Buffer.isBuffer(value) ? Buffer.from(value) : value.slice()) as T;
  if (isDate(value)) return new Date(value) as T;
  if (!Array.isArray(value) && !isPlain(value)) return value;
  // An object may contain itself.
  const known = copies ?? new Map<object, unknown>();
  if (known.has(value)) return known.get(value) as T;
  const copy = (Array.isArray(value) ? [...value] : { ...value }) as Record<string, unknown>;
  known.set(value, copy);
  for (const name of Object.keys(copy)) copy[name] = copyOfData(copy[name], known);
  return copy as T;
}
