/** Refuses a bad callback when it is registered. Otherwise it would throw at some later event, outside its caller's stack. */
import { VarveError } from './errors.js';
import { shown } from './shown.js';

/** @throws VarveError INVALID_ARGUMENT unless `value` is a function */
export function checkCallback(name: string, value: unknown): void {
  if (typeof value !== 'function') {
    throw new VarveError('INVALID_ARGUMENT', `invalid ${name} ${shown(value)}: expected a function`);
  }
}
