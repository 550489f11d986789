/** Formats a caller's value for an error message: short, on one line, and with strings quoted, so that '50' differs from 50. */
import { inspect } from 'node:util';

export function shown(value: unknown): string {
  return inspect(value, { depth: 0, breakLength: Number.POSITIVE_INFINITY, maxStringLength: 80, maxArrayLength: 3 });
}

/** A time in milliseconds since 1970, in ISO 8601. */
export function shownTime(time: number): string {
  return new Date(time).toJSON();
}
