/** Checks the expected offset of a conditional append, for embedded and replicated logs. */
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';

/** @throws VarveError INVALID_ARGUMENT */
export function checkExpectedOffset(offset: number | undefined): void {
  if (offset === undefined || (Number.isSafeInteger(offset) && offset >= 0)) return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `invalid expectedOffset ${shown(offset)}: expected an integer of at least 0`,
  );
}

/** The error for a conditional append whose expected offset is not the log end. */
export function unexpectedEnd(name: string, expectedOffset: number, end: number): VarveError {
  const what = `${name}: nothing was appended, because the log ends at ${end} and expectedOffset is ${expectedOffset}`;
  return expectedOffset < end
    ? new VarveError('OFFSET_TAKEN', `${what}. Read the newer records, and try again`)
    : new VarveError('OFFSET_OUT_OF_RANGE', what);
}
