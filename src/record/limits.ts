/**
 * Limits how far a batch may grow on decompression, so that a few bytes from a producer cannot exhaust memory. There is
 * an absolute limit, and a ratio limit that applies only above a harmless size, since a megabyte of equal bytes
 * legitimately compresses ten-thousandfold.
 */
import { VarveError } from '../errors/errors.js';
import { checkOptionNames } from '../errors/arguments.js';
import { shown } from '../errors/shown.js';
import type { Compression } from './types.js';

/** Limits on the output of decompression. */
export interface DecompressionLimits {
  /** The most bytes after decompression. Default 64 MiB. */
  readonly maxBytes: number;
  /** The highest ratio of output size to input size. Default 1000. */
  readonly maxRatio: number;
  /** Outputs up to this size are allowed whatever their ratio. Default 8 MiB. */
  readonly ratioFreeBytes: number;
}

export const DEFAULT_DECOMPRESSION_LIMITS: DecompressionLimits = Object.freeze({
  maxBytes: 64 * 1024 * 1024,
  maxRatio: 1000,
  ratioFreeBytes: 8 * 1024 * 1024,
});

const NAMES = Object.keys(DEFAULT_DECOMPRESSION_LIMITS);

/** Fills in the defaults. @throws VarveError INVALID_ARGUMENT */
export function limitsOf(given: Partial<DecompressionLimits> | undefined): DecompressionLimits {
  if (given === undefined) return DEFAULT_DECOMPRESSION_LIMITS;
  checkOptionNames(given, NAMES);
  const { maxBytes, maxRatio, ratioFreeBytes } = DEFAULT_DECOMPRESSION_LIMITS;
  const limits = {
    maxBytes: given.maxBytes ?? maxBytes,
    maxRatio: given.maxRatio ?? maxRatio,
    ratioFreeBytes: given.ratioFreeBytes ?? ratioFreeBytes,
  };
  // Also reject NaN, since such a limit would never be exceeded.
  const wrong = Object.entries(limits).find(([, value]) => !(value >= 0));
  if (wrong === undefined) return limits;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `limits: invalid ${wrong[0]} ${shown(wrong[1])}: expected a non-negative number`,
  );
}

/** The largest record batch that readers accept, whoever wrote it (maxBatchBytes may be lower). */
export const MAX_STORED_BATCH_BYTES = 20 * 1024 * 1024;
/** The largest batch that nodes below feature level 5, and the clients of those releases, accept. */
export const MAX_LEVEL_4_BATCH_BYTES = 4 * 1024 * 1024;

/** The largest output allowed for `packedBytes` of input. */
export function outputBoundBytes(limits: DecompressionLimits, packedBytes: number): number {
  return Math.min(limits.maxBytes, Math.max(limits.ratioFreeBytes, packedBytes * limits.maxRatio));
}

export function outputTooLarge(compression: Compression, packedBytes: number, boundBytes: number): VarveError {
  return new VarveError(
    'BATCH_TOO_LARGE',
    `${compression}: ${packedBytes} bytes of records would decompress to more than the ${boundBytes} allowed; raise the decompression limits if the producer is trusted`,
  );
}

export function undecodable(compression: Compression, what: string, cause?: unknown): VarveError {
  const options = cause === undefined ? undefined : { cause };
  return new VarveError('UNSUPPORTED_CODEC', `${compression}: cannot decompress the records: ${what}`, options);
}
