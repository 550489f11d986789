/** The status codes of gRPC responses, and the mapping from errors to them. */
import { type ErrorCode, VarveError } from '../../../main.js';
import { RemotingError, Status } from '../protocol/codes.js';

export const Code = {
  Ok: 20000,
  MultipleResults: 30000,
  BadRequest: 40000,
  IllegalAccessPoint: 40001,
  IllegalTopic: 40002,
  IllegalGroup: 40003,
  IllegalTag: 40004,
  IllegalKey: 40005,
  IllegalMessageGroup: 40006,
  IllegalProperty: 40007,
  InvalidTransactionId: 40008,
  IllegalMessageId: 40009,
  IllegalFilter: 40010,
  IllegalInvisibleTime: 40011,
  IllegalDeliveryTime: 40012,
  InvalidReceipt: 40013,
  TypeConflict: 40014,
  UnknownClientType: 40015,
  MessageCorrupted: 40016,
  ClientIdRequired: 40017,
  Unauthorized: 40100,
  Forbidden: 40300,
  MessageNotFound: 40401,
  TopicNotFound: 40402,
  PayloadTooLarge: 41300,
  BodyTooLarge: 41301,
  BodyEmpty: 41302,
  TooManyRequests: 42900,
  PropertiesTooLarge: 43101,
  InternalError: 50001,
  NotImplemented: 50100,
} as const;

export interface CallStatus {
  readonly code: number;
  readonly message: string;
}

export const OK: CallStatus = { code: Code.Ok, message: 'OK' };

/** An error that answers a gRPC call with its code. The connection stays open. */
export class CallError extends Error {
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/**
 * Maps `RemotingError` statuses, thrown by code that both protocols share, to gRPC statuses. Errors that neither this table nor the next
 * one lists become internal errors, which clients retry.
 */
const OF_REFUSAL: Readonly<Record<number, number>> = {
  [Status.NotSupported]: Code.NotImplemented,
  [Status.MessageIllegal]: Code.BadRequest,
  [Status.NoPermission]: Code.Forbidden,
  [Status.TopicNotExist]: Code.TopicNotFound,
  [Status.SubscriptionParseFailed]: Code.IllegalFilter,
  [Status.InvalidParameter]: Code.BadRequest,
};

const OF_ERROR: Partial<Record<ErrorCode, number>> = {
  AUTHENTICATION_FAILED: Code.Unauthorized,
  BATCH_TOO_LARGE: Code.BodyTooLarge,
  INVALID_BATCH: Code.BadRequest,
  INVALID_ARGUMENT: Code.BadRequest,
  INVALID_TOPIC: Code.IllegalTopic,
  UNKNOWN_TOPIC: Code.TopicNotFound,
  OVERLOADED: Code.TooManyRequests,
};

/** Maps an error to a status. @throws the error itself if it is an internal error of the broker */
export function statusOf(error: unknown): CallStatus {
  if (error instanceof CallError) return { code: error.code, message: error.message };
  if (error instanceof RemotingError)
    return { code: OF_REFUSAL[error.status] ?? Code.InternalError, message: error.message };
  if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') throw error;
  return { code: OF_ERROR[error.code] ?? Code.InternalError, message: `${error.code}: ${error.message}` };
}

/** Runs a check that both protocols share, and replaces its BadRequest error with the more specific `code`. */
export function withCode<T>(code: number, check: () => T): T {
  try {
    return check();
  } catch (error) {
    const isBadRequest = error instanceof RemotingError && OF_REFUSAL[error.status] === Code.BadRequest;
    throw isBadRequest ? new CallError(code, error.message) : error;
  }
}
