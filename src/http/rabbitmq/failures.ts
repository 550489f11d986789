/** Errors with RabbitMQ's status codes and bodies. RabbitMQ answers a missing right with 401, and has no 403 or 409. */
import type { ContentfulStatusCode } from 'hono/utils/http-status';
import { AmqpError, REPLY_CODES } from '../../exchange/format/errors.js';
import { detailOf } from '../../declarations/amqp-rules.js';
import { failureOf } from '../api/failures.js';

export interface ManagementFailure {
  readonly status: ContentfulStatusCode;
  readonly error: string;
  readonly reason: string;
}

const NAMES: Partial<Record<ContentfulStatusCode, string>> = {
  401: 'not_authorised',
  404: 'Object Not Found',
  429: 'too_many_requests',
  500: 'internal_server_error',
  501: 'not_implemented',
  503: 'service_unavailable',
};

export function managementFailureOf(error: unknown): ManagementFailure {
  if (error instanceof AmqpError) {
    if (error.code === REPLY_CODES.NOT_FOUND) return { status: 404, error: 'not_found', reason: detailOf(error) };
    return named(error.code === REPLY_CODES.ACCESS_REFUSED ? 401 : 400, detailOf(error));
  }
  const { status, code, message } = failureOf(error);
  if (code === 'AUTHENTICATION_FAILED') return { status, error: 'not_authorized', reason: message };
  if (code === 'INVALID_CONFIG' || status === 409) return named(400, message);
  return named(status === 403 ? 401 : status, message);
}

function named(status: ContentfulStatusCode, reason: string): ManagementFailure {
  return { status, error: NAMES[status] ?? 'bad_request', reason };
}
