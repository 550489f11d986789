/**
 * Requires keys in a compacted log, since a keyless record could never be replaced or removed. `validateRecords` checks
 * encoded batches. Compaction keeps keyless records that were stored before it was enabled.
 */
import { VarveError } from '../../errors/errors.js';
import type { RecordInput } from '../../record/types.js';

/** @throws VarveError INVALID_BATCH */
export function checkRecordKeys(records: readonly RecordInput[], name: string): void {
  const index = records.findIndex((record) => record?.key == null);
  if (index < 0) return;
  throw new VarveError(
    'INVALID_BATCH',
    `${name}: record ${index} has no key, but the log is compacted (cleanup): set a key, which may be empty`,
  );
}
