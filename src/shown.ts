/** Formats a caller's value for an error message: short, on one line, and with strings quoted, so that '50' differs from 50. */
import { inspect } from 'node:util';

export function shown(value: unknown): string {
  return inspect(value, { depth: 0, breakLength: Number.POSITIVE_INFINITY, maxStringLength: 80, maxArrayLength: 3 });
}
