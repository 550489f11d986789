/**
 * The one error type of Varve. Every error a caller can meet has a code from this closed list, a message that says what
 * happened, where, and what to do about it, and (where there is one) the underlying error as `cause`.
 */
export const ERROR_CODES = [
  /** The native addon that a store or node needs (Linux x64 and arm64), or the package of a codec, is not available. */
  'UNSUPPORTED_PLATFORM',
  /** A caller passed an argument or option that cannot be right. */
  'INVALID_ARGUMENT',
  /** A configuration file or flag cannot be right; the message names the key and the line. */
  'INVALID_CONFIG',
  /** A topic name that is empty, too long or has characters outside [a-zA-Z0-9._-]. */
  'INVALID_TOPIC',
  /** The bytes are not a well-formed record batch (magic 2). */
  'CORRUPT_BATCH',
  /**
   * A well-formed batch that the producer path refuses: control bit set, record count ≠ last offset delta + 1,
   * impossible producer fields, or malformed records under a valid CRC.
   */
  'INVALID_BATCH',
  /** A gap in the sequence numbers of an idempotent producer: a batch before this one is missing. Nothing was appended. */
  'OUT_OF_ORDER_SEQUENCE',
  /** A newer epoch of this producer id has written: somebody else took its place. Nothing was appended. */
  'PRODUCER_FENCED',
  /** A transaction marker of an older transaction coordinator. Nothing was appended. */
  'COORDINATOR_FENCED',
  /** A batch larger than the limit. */
  'BATCH_TOO_LARGE',
  /** The batch names a compression codec this build does not know, or its data does not decompress. */
  'UNSUPPORTED_CODEC',
  /** The offset lies before the log start or after the log end (or the high watermark, for consumers). */
  'OFFSET_OUT_OF_RANGE',
  /** The log no longer holds what this consumer had already been given. */
  'LOG_TRUNCATED',
  /** A later consumer of the same name has taken the partition over: what this one commits counts no more. */
  'CONSUMER_FENCED',
  /** A write or sync failed; the store accepts nothing until it is reopened. */
  'DISK_FAILED',
  /** No space left; the append was refused and nothing was lost. Recovers by itself when space returns. */
  'DISK_FULL',
  /** Another process (or another handle in this one) has the data directory open. */
  'DIRECTORY_LOCKED',
  /** The data directory does not exist or was never formatted. */
  'DIRECTORY_MISSING',
  /** The data directory belongs to another cluster or node, or has another format version. */
  'DIRECTORY_MISMATCH',
  /** Bytes that were durable once no longer read back right. Never truncated, never deleted. */
  'CORRUPT_LOG',
  /** A journal group that was durable once no longer reads back right. */
  'CORRUPT_JOURNAL',
  /** The checkpoint (and its predecessor) cannot be read. */
  'CORRUPT_CHECKPOINT',
  /** The handle was closed. */
  'CLOSED',
  /** This node does not lead the partition; ask again for metadata. */
  'NOT_LEADER',
  /**
   * A change of a partition's replicas or of its leader was given up, or its state does not allow one; nothing was changed,
   * and the message says why.
   */
  'CHANGE_FAILED',
  /** No such topic. */
  'UNKNOWN_TOPIC',
  /** There is a topic of this name already. */
  'TOPIC_EXISTS',
  /** Too few nodes, or too few that are up, for the replicas that were asked for. Nothing was changed. */
  'NOT_ENOUGH_NODES',
  /** No such partition of a topic that exists. */
  'UNKNOWN_PARTITION',
  /** A frame longer than the limit; the connection is closed. */
  'FRAME_TOO_LARGE',
  /** Bytes on a connection that do not follow the protocol; the connection is closed. */
  'PROTOCOL_ERROR',
  /** The peer belongs to another cluster. */
  'WRONG_CLUSTER',
  /** The peer is not the node that was expected at this address. */
  'WRONG_NODE',
  /** A certificate is missing, has ended, is of another authority, or is not that of the node it is shown for. */
  'AUTHENTICATION_FAILED',
  /** Whoever this client's certificate names may not do that; nothing was done. */
  'NOT_AUTHORIZED',
  /** The peer speaks no protocol version that we speak, or a log follows rules that this code does not know. */
  'UNSUPPORTED_VERSION',
  /** The connection ended; requests that were not sent did not happen. */
  'CONNECTION_LOST',
  /** The request was sent and its outcome is unknown: it may or may not have been appended. */
  'OUTCOME_UNKNOWN',
  /** The deadline of a request passed. */
  'TIMEOUT',
  /** A limit on memory or requests in flight was reached. */
  'OVERLOADED',
  /** A history that `varve check` cannot read: no such file, or a line of another form; the message names file and line. */
  'INVALID_HISTORY',
  /** A state machine threw where it must not; it has ended on this node. The log under it is as it was. */
  'MACHINE_FAILED',
  /** A message of an older leader epoch. */
  'FENCED_LEADER_EPOCH',
  /** A broken invariant; the node stops. Better down than wrong. */
  'INVARIANT_BROKEN',
  /** A backup is missing, incomplete or corrupted; the message names the file. */
  'INVALID_BACKUP',
  /** No such consumer group. */
  'UNKNOWN_GROUP',
  /** A broker's consumer group cannot be changed while it has members. */
  'GROUP_IN_USE',
  /** A session of a state machine has ended without being closed. The command was not applied; open a new session. */
  'SESSION_EXPIRED',
  /** No such queue. */
  'UNKNOWN_QUEUE',
  /** The queue has consumers, or an exclusive one. Nothing was changed. */
  'QUEUE_IN_USE',
  /** The queue has messages, and was to be deleted only if empty. */
  'QUEUE_NOT_EMPTY',
  /** A transaction of the queue engine was rolled back. */
  'TRANSACTION_ABORTED',
] as const;

/** One of `ERROR_CODES`. */
export type ErrorCode = (typeof ERROR_CODES)[number];

/** Codes after which the same request can succeed later without any change by the caller, and had no effect so far. */
const RETRIABLE: ReadonlySet<ErrorCode> = new Set(['DISK_FULL', 'NOT_LEADER', 'CONNECTION_LOST', 'OVERLOADED']);

/** Every error that Varve throws by itself. The message says what happened, where, and what to do about it. */
export class VarveError extends Error {
  /** What programs tell errors apart by. */
  readonly code: ErrorCode;

  constructor(code: ErrorCode, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.name = 'VarveError';
    this.code = code;
  }

  /** True when the request had no effect and the same request may succeed later. */
  get retriable(): boolean {
    return RETRIABLE.has(this.code);
  }
}

/** Throws `INVARIANT_BROKEN` unless the condition holds. Stays on in production. @param message on a hot path, a function */
export function invariant(condition: unknown, message: string | (() => string)): asserts condition {
  if (condition) return;
  throw new VarveError('INVARIANT_BROKEN', `invariant broken: ${typeof message === 'string' ? message : message()}`);
}
