/** Which failures of a migration end a topic's work, and which are waited out. */
import { systemEnvironment } from '../system/environment.js';
import { type ErrorCode, VarveError } from '../errors/errors.js';
import { isTransient, retry } from '../concurrency/retry.js';

/** How long a command that is meant to end waits for a broker or a node. */
export const PATIENCE_MS = 60_000;
export const COPY_AGAIN =
  'Varve keeps what it has. To start again, delete the topic on Varve, and run "varve migrate copy" unless it still runs';

/** Kafka's errors arrive as PROTOCOL_ERROR, and a fenced request gets CHANGE_FAILED. The next metadata explains both. */
const WAITED_OUT: readonly ErrorCode[] = [
  'PROTOCOL_ERROR',
  'CHANGE_FAILED',
  'NOT_ENOUGH_NODES',
  'OFFSET_OUT_OF_RANGE',
  'UNKNOWN_TOPIC',
  'UNKNOWN_PARTITION',
];

/** Another attempt would not help. */
export class Stop extends VarveError {
  constructor(message: string) {
    super('CHANGE_FAILED', message);
  }
}

export function mayPass(error: VarveError): boolean {
  return !(error instanceof Stop) && (isTransient(error) || WAITED_OUT.includes(error.code));
}

export function patiently<T>(attempt: () => Promise<T>): Promise<T> {
  return retry(systemEnvironment, { when: mayPass, timeoutMs: PATIENCE_MS, maxPauseMs: 1000 }, attempt);
}

/** Throws a bug again. */
export function expected(error: unknown): VarveError {
  if (error instanceof VarveError && error.code !== 'INVARIANT_BROKEN') return error;
  throw error;
}
