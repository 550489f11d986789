/** Checks the shape of the records that a caller gives to `append`, and copies those that have to wait. */
import { copyOfData } from '../concurrency/data-copy.js';
import { VarveError } from '../errors/errors.js';
import { didYouMean } from '../errors/suggestion.js';
import type { RecordInput } from './types.js';

const RECORD_FIELDS = ['key', 'value', 'headers', 'timestamp'];

/** Rejects unknown fields, or a typo would be stored as null. `offset` is allowed so read records can be appended. */
function checkFields(record: RecordInput, at: number): void {
  for (const name in record) {
    switch (name) {
      case 'key':
      case 'value':
      case 'headers':
      case 'timestamp':
      case 'offset':
        continue;
    }
    if (!Object.hasOwn(record, name)) continue;
    throw new VarveError(
      'INVALID_ARGUMENT',
      `append: record ${at}: unknown field "${name}"${didYouMean(name, RECORD_FIELDS)}`,
    );
  }
}

/** Checks that `records` is an array of record objects. A string is iterable too, and would otherwise be stored as empty records. */
export function checkRecords(records: unknown): void {
  if (!Array.isArray(records)) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      'append takes an array of records: [{ key, value, headers, timestamp }, …]',
    );
  }
  const at = records.findIndex((record) => typeof record !== 'object' || record === null || ArrayBuffer.isView(record));
  if (at >= 0) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `append: record ${at} is not an object with key, value, headers and timestamp; wrap it: { value: … }`,
    );
  }
  for (let i = 0; i < records.length; i++) checkFields(records[i] as RecordInput, i);
}

/** The record as it is now. Its fields are named, since those of a class may be getters. Invalid ones are left for the encoder to refuse. */
export function copyOfRecord<Given extends RecordInput>(record: Given): Given {
  const { key, value, headers, timestamp } = record;
  return { ...record, key: copyOfData(key), value: copyOfData(value), headers: copyOfData(headers), timestamp };
}
