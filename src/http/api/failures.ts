/** Errors as HTTP responses. */
import type { ContentfulStatusCode } from 'hono/utils/http-status';
import { type ErrorCode, VarveError } from '../../errors/errors.js';
import { isTransient } from '../../concurrency/retry.js';
import type { ApiFailure } from './contract.js';

const STATUSES: Partial<Record<ErrorCode, ContentfulStatusCode>> = {
  INVALID_ARGUMENT: 400,
  INVALID_TOPIC: 400,
  INVALID_BATCH: 400,
  OFFSET_OUT_OF_RANGE: 400,
  NOT_AUTHORIZED: 403,
  UNKNOWN_TOPIC: 404,
  UNKNOWN_PARTITION: 404,
  UNKNOWN_GROUP: 404,
  UNKNOWN_QUEUE: 404,
  TOPIC_EXISTS: 409,
  GROUP_IN_USE: 409,
  CONSUMER_FENCED: 409,
  QUEUE_IN_USE: 409,
  QUEUE_NOT_EMPTY: 409,
  CHANGE_FAILED: 409,
  TRANSACTION_ABORTED: 409,
  BATCH_TOO_LARGE: 413,
  NOT_ENOUGH_NODES: 503,
  UNSUPPORTED_VERSION: 503,
};

/** An error that is specific to HTTP. */
export class HttpError extends Error {
  readonly status: ContentfulStatusCode;
  readonly code: ErrorCode | 'NOT_FOUND';

  constructor(status: ContentfulStatusCode, code: HttpError['code'], message: string) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

export function notLoggedIn(message: string): HttpError {
  return new HttpError(401, 'AUTHENTICATION_FAILED', message);
}

export function failureOf(error: unknown): ApiFailure & { readonly status: ContentfulStatusCode } {
  if (error instanceof HttpError) return { status: error.status, code: error.code, message: error.message };
  if (!(error instanceof VarveError)) return { status: 500, code: 'INVARIANT_BROKEN', message: "see the node's log" };
  const { code, message } = error;
  return { status: STATUSES[code] ?? (isTransient(error) ? 503 : 500), code, message };
}
