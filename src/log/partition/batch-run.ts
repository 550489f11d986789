/** Validates all batches of one append (a *run*) before any of them is stored. */
import { VarveError } from '../../errors/errors.js';
import type { HardState } from '../../raft/types.js';
import { asBuffer } from '../../record/bytes.js';
import {
  baseOffsetAt,
  batchSizeAt,
  epochAt,
  hasProducerAt,
  isControlAt,
  lastOffsetAt,
  lastOffsetDeltaAt,
  stampBatch,
} from '../../record/record-batch.js';
import type { TransactionResult } from '../../record/transaction-marker.js';
import { checkExtent, validateProducedBatch, validateStoredBatch } from '../../record/validate-batch.js';
import { shown } from '../../errors/shown.js';
import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';

/** The most bytes that one append accepts, unless they are a single batch. */
export const MAX_RUN_BYTES = 8 * 1024 * 1024;

const MAX_INT16 = 0x7fff;
const MAX_INT32 = 0x7fff_ffff;
const MAX_UINT32 = 0xffff_ffff;

/**
 * Validates the arguments, which may come from untyped code.
 * @returns the bytes as a Buffer: no copy
 * @throws VarveError INVALID_ARGUMENT
 */
export function checkRunArguments(bytes: Uint8Array, start: number, end: number, name: string): Buffer {
  if (!(bytes instanceof Uint8Array)) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `${name}: invalid bytes ${shown(bytes)}: expected a Uint8Array of whole record batches`,
    );
  }
  if (!Number.isInteger(start) || !Number.isInteger(end) || start < 0 || end > bytes.length) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `${name}: invalid range ${shown(start)} to ${shown(end)}: expected positions within the ${bytes.length} bytes`,
    );
  }
  const buffer = asBuffer(bytes);
  checkRunSize(buffer, start, end, name);
  return buffer;
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkEpoch(epoch: number, lastEpoch: number, name: string): void {
  const min = Math.max(lastEpoch, 0);
  if (Number.isInteger(epoch) && epoch >= min && epoch <= MAX_INT32) return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `${name}: invalid epoch ${shown(epoch)}: leader epochs never decrease: expected an integer from ${min} to ${MAX_INT32}, or none to use the epoch of the last record`,
  );
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkHardState(state: HardState, done: unknown, name: string): void {
  const { term, vote, forgot = 0 } = state ?? {};
  const areTerms = [term, forgot].every((each) => Number.isSafeInteger(each) && each >= 0);
  if (!areTerms || !isWithin(vote, MAX_UINT32)) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `${name}: invalid hard state ${shown(state)}: expected { term, vote }, non-negative integers that fit in 53 and 32 bits`,
    );
  }
  if (typeof done === 'function') return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `${name}: saveHardState needs a callback, which is called when the state is durable`,
  );
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkRunSize(bytes: Buffer, start: number, end: number, name: string): void {
  if (start >= end || (end - start > MAX_RUN_BYTES && batchSizeAt(bytes, start) !== end - start)) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `${name}: invalid append of ${end - start} bytes: expected at least one batch and at most ${MAX_RUN_BYTES} bytes, or one larger batch`,
    );
  }
}

/**
 * Validates a producer's batches.
 * @returns true when any has a producer id
 * @throws VarveError CORRUPT_BATCH, INVALID_BATCH, BATCH_TOO_LARGE, UNSUPPORTED_CODEC
 */
export function checkProduced(bytes: Buffer, start: number, end: number, maxBatchBytes: number): boolean {
  let hasProducer = false;
  for (let pos = start; pos < end; ) {
    const size = validateProducedBatch(bytes, pos, end, maxBatchBytes);
    if (hasProducerAt(bytes, pos)) hasProducer = true;
    pos += size;
  }
  return hasProducer;
}

/** @throws VarveError BATCH_TOO_LARGE */
export function checkSizes(bytes: Buffer, start: number, end: number, maxBatchBytes: number): void {
  for (let pos = start; pos < end; ) pos += checkExtent(bytes, pos, end, maxBatchBytes);
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkMarkerArguments(
  producerId: number,
  producerEpoch: number,
  result: TransactionResult,
  coordinatorEpoch: number,
  name: string,
): void {
  const numbersFit =
    Number.isSafeInteger(producerId) &&
    producerId >= 0 &&
    isWithin(producerEpoch, MAX_INT16) &&
    isWithin(coordinatorEpoch, MAX_INT32);
  if (numbersFit && (result === 'commit' || result === 'abort')) return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `${name}: invalid marker '${result}' of producer ${producerId}, epoch ${producerEpoch}, coordinator epoch ${coordinatorEpoch}: expected 'commit' or 'abort', and non-negative integers that fit in 53, 16 and 32 bits`,
  );
}

function isWithin(value: number, max: number): boolean {
  return Number.isInteger(value) && value >= 0 && value <= max;
}

/**
 * Writes the base offset and leader epoch into validated batches, in place.
 * @returns the offset after the last batch
 * @throws VarveError INVALID_BATCH
 */
export function stampProduced(bytes: Buffer, start: number, end: number, baseOffset: number, epoch: number): number {
  let offset = baseOffset;
  for (let pos = start; pos < end; pos += batchSizeAt(bytes, pos)) {
    stampBatch(bytes, pos, offset, epoch);
    offset += lastOffsetDeltaAt(bytes, pos) + 1;
  }
  if (!Number.isSafeInteger(offset)) {
    throw new VarveError('INVALID_BATCH', `offsets must stay below 2^53: the append would end at ${offset}`);
  }
  return offset;
}

/** Checks the structure and CRC of batches received from a leader. @throws VarveError CORRUPT_BATCH, UNSUPPORTED_CODEC */
export function validateStored(bytes: Buffer, start: number, end: number): void {
  // Check against the hard limit, not the configured one: lowering the setting must not block replication of batches that a leader
  // accepted.
  for (let pos = start; pos < end; ) pos += validateStoredBatch(bytes, pos, end, MAX_STORED_BATCH_BYTES);
}

/**
 * Checks that a leader's validated batches start at `baseOffset`, are contiguous, and have non-decreasing epochs within
 * [minEpoch, maxEpoch].
 * @returns the offset after the last batch, and whether any is a control batch
 * @throws VarveError CORRUPT_BATCH
 */
export function checkReplicated(
  bytes: Buffer,
  start: number,
  end: number,
  baseOffset: number,
  minEpoch: number,
  maxEpoch: number,
  name: string,
): { readonly endOffset: number; readonly hasControl: boolean } {
  let offset = baseOffset;
  let epoch = minEpoch;
  let hasControl = false;
  for (let pos = start; pos < end; ) {
    const batchEpoch = epochAt(bytes, pos);
    if (baseOffsetAt(bytes, pos) !== offset || batchEpoch < epoch || batchEpoch > maxEpoch) {
      throw new VarveError(
        'CORRUPT_BATCH',
        `${name}: a replicated batch has base offset ${baseOffsetAt(bytes, pos)} and epoch ${batchEpoch}; it must start at ${offset} with an epoch from ${epoch} to ${maxEpoch}`,
      );
    }
    epoch = batchEpoch;
    hasControl ||= isControlAt(bytes, pos);
    offset = lastOffsetAt(bytes, pos) + 1;
    pos += batchSizeAt(bytes, pos);
  }
  return { endOffset: offset, hasControl };
}
