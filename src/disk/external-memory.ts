/**
 * Steers V8's garbage collector through its count of external memory. V8 starts an incremental collection of the whole heap when
 * that count has grown by 64 MiB since the last one, and stops the process for a full one when it has grown by half of the heap limit.
 */
import { addon } from './addon.js';
import { builtin } from '../system/package-files.js';

const COLLECTION_BYTES = 64 * 2 ** 20;
const MAX_ADVANCE_BYTES = 2 ** 30;

let mappedBytes = 0;
/** Bytes reported to V8 in advance, for buffers that do not exist yet. */
let advanceBytes = 0;

export function startCollection(how: 'at-once' | 'incrementally'): void {
  const forcing = how === 'at-once' ? Math.ceil(builtin('v8').getHeapStatistics().heap_size_limit / 2) : 0;
  const bytes = 2 * COLLECTION_BYTES + forcing;
  addon().adjustExternalMemory(bytes, bytes);
}

/**
 * Accounts for a new ArrayBuffer over a mapped segment. It takes no memory, but V8 counts its length, so a node that reads 200 MB/s
 * would collect garbage three times a second. Once many bytes are mapped, a large amount is therefore reported to V8 in advance, at
 * the cost of one collection, and each new buffer is deducted from that amount. V8's count never falls below the total length of the
 * existing buffers.
 */
export function countWindow(bytes: number): void {
  mappedBytes += bytes;
  // A buffer of COLLECTION_BYTES or more has already triggered a garbage collection.
  if (bytes >= COLLECTION_BYTES || mappedBytes < COLLECTION_BYTES) return;
  const added =
    bytes > advanceBytes
      ? Math.min(mappedBytes, MAX_ADVANCE_BYTES, Math.floor(builtin('v8').getHeapStatistics().heap_size_limit / 4))
      : 0;
  const deducted = Math.min(bytes, advanceBytes + added);
  addon().adjustExternalMemory(added, deducted);
  advanceBytes += added - deducted;
}
