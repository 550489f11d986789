/** Checks the arguments of the broker API and fills in their defaults. Every refusal is INVALID_ARGUMENT. */
import { MAX_TIMER_MS } from '../../concurrency/timer-limit.js';
import { checkSignal } from '../../concurrency/abort.js';
import { checkExpectedOffset } from '../../log/expected-offset.js';
import type { Isolation } from '../../log/log.js';
import { checkInteger, checkOptionNames, invalid } from '../../errors/arguments.js';
import { asBuffer } from '../../record/bytes.js';
import type { ReadRequest } from './replica-reads.js';
import type { AppendOptions, EndTransactionOptions, ReadLimits, WaitOptions } from './types.js';

export const DEFAULT_TIMEOUT_MS = 30_000;
const DEFAULT_MAX_BYTES = 1024 * 1024;

export const LIMIT_NAMES = ['maxBytes', 'isolation', 'fromFollower'];
export const WAIT_NAMES = ['minBytes', 'maxWaitMs', 'signal'];
export const READ_NAMES = [...LIMIT_NAMES, ...WAIT_NAMES];
const APPEND_NAMES = ['acks', 'timeoutMs', 'expectedOffset', 'signal'];
const MARKER_NAMES = ['producerId', 'producerEpoch', 'coordinatorEpoch', 'result', 'timeoutMs'];

export function timeoutOf({ timeoutMs = DEFAULT_TIMEOUT_MS }: { readonly timeoutMs?: number }): number {
  return checkInteger('timeoutMs', timeoutMs, 1, MAX_TIMER_MS);
}

export function isolationOf(isolation: Isolation = 'read_uncommitted'): Isolation {
  if (isolation === 'read_uncommitted' || isolation === 'read_committed') return isolation;
  throw invalid('isolation', isolation, "'read_uncommitted' or 'read_committed'");
}

/** Validates the arguments of an append. @returns them with acks in wire format (−1 for 'all') */
export function appendArguments(
  batches: Uint8Array,
  options: AppendOptions,
): { readonly bytes: Buffer; readonly acks: 0 | 1 | -1; readonly timeoutMs: number } {
  checkOptionNames(options, APPEND_NAMES);
  checkSignal(options.signal);
  checkExpectedOffset(options.expectedOffset);
  const { acks = 'all' } = options;
  if (!(batches instanceof Uint8Array)) throw invalid('batches', batches, 'a Uint8Array of whole record batches');
  if (acks !== 0 && acks !== 1 && acks !== 'all') throw invalid('acks', acks, "0, 1 or 'all'");
  return { bytes: asBuffer(batches), acks: acks === 'all' ? -1 : acks, timeoutMs: timeoutOf(options) };
}

/** @returns the marker's timeout */
export function checkMarker(marker: EndTransactionOptions): number {
  checkOptionNames(marker, MARKER_NAMES);
  checkInteger('producerId', marker.producerId, 0);
  checkInteger('producerEpoch', marker.producerEpoch, 0, 0x7fff);
  checkInteger('coordinatorEpoch', marker.coordinatorEpoch, 0, 0x7fff_ffff);
  if (marker.result !== 'commit' && marker.result !== 'abort')
    throw invalid('result', marker.result, "'commit' or 'abort'");
  return timeoutOf(marker);
}

/** Validates the arguments of a read. A negative offset passes here, and fails later as out of range. */
export function readRequest(
  offset: number,
  { maxBytes = DEFAULT_MAX_BYTES, isolation, fromFollower = false }: ReadLimits,
): ReadRequest {
  if (typeof fromFollower !== 'boolean') throw invalid('fromFollower', fromFollower, 'true or false');
  if (!Number.isSafeInteger(offset)) throw invalid('offset', offset, 'an integer');
  return { offset, maxBytes: checkInteger('maxBytes', maxBytes, 0), isolation: isolationOf(isolation), fromFollower };
}

/** @throws the signal's reason if it is aborted */
export function waitOptions({
  minBytes = 1,
  maxWaitMs = 0,
  signal,
}: WaitOptions): Required<Omit<WaitOptions, 'signal'>> {
  checkSignal(signal);
  return {
    minBytes: checkInteger('minBytes', minBytes, 0),
    maxWaitMs: checkInteger('maxWaitMs', maxWaitMs, 0, MAX_TIMER_MS),
  };
}

export function checkLookup(at: 'start' | 'end' | number): void {
  if (at === 'start' || at === 'end' || (Number.isSafeInteger(at) && at >= 0)) return;
  throw invalid('timestamp', at, "milliseconds since 1970, 'start' or 'end'");
}
