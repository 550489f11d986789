/**
 * Records of a compacted log have keys: one without could neither be replaced nor removed. `validateRecords` checks encoded batches.
 * Compaction keeps a record without a key that was stored before the log became compacted.
 */
import { VarveError } from '../../errors.js';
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
