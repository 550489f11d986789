/**
 * The one error type of Varve. Every error a caller can meet has a code from this closed list, a message that says what
 * happened, where, and what to do about it, and (where there is one) the underlying error as `cause`.
 */
export const ERROR_CODES = [
  /** A store or node on Linux lacks the native addon, or a codec lacks its package. The message says how to get it. */
  'UNSUPPORTED_PLATFORM',
  /** An argument or option is invalid. */
  'INVALID_ARGUMENT',
  /** A flag or configuration file is invalid, or a port is in use. The message names the key and the line. */
  'INVALID_CONFIG',
  /** A topic name is empty, too long or has characters outside `a-zA-Z0-9._-`; or a client tried to change an internal topic. */
  'INVALID_TOPIC',
  /** The bytes are not a well-formed record batch (magic 2). */
  'CORRUPT_BATCH',
  /**
   * A well-formed batch that a producer may not send: a control batch, a wrong record count, invalid producer fields, malformed
   * records, or a keyless record for a compacted topic.
   */
  'INVALID_BATCH',
  /**
   * An earlier batch of an idempotent producer is missing, and nothing was appended. Resolve it, then continue with a new
   * producer epoch.
   */
  'OUT_OF_ORDER_SEQUENCE',
  /** A newer epoch of this producer id has taken over. Nothing was appended, and this producer must stop. */
  'PRODUCER_FENCED',
  /** A transaction marker of an older transaction coordinator. Nothing was appended. */
  'COORDINATOR_FENCED',
  /** A batch larger than the limit. */
  'BATCH_TOO_LARGE',
  /** The batch names a compression codec this build does not know, or its data does not decompress. */
  'UNSUPPORTED_CODEC',
  /** The offset lies before the log start or after the log end (or the high watermark, for consumers). */
  'OFFSET_OUT_OF_RANGE',
  /** Records that this consumer had read were lost. Reconcile derived state, then `seek`. */
  'LOG_TRUNCATED',
  /** A later consumer of the group has taken the partition over. This one must stop. */
  'CONSUMER_FENCED',
  /** A write or fsync failed, and only committed reads are served. Fix or replace the disk, then restart. */
  'DISK_FAILED',
  /**
   * No space, file descriptors or address space. Nothing was lost, and writes resume by themselves. At startup: the journal and
   * the reserve do not fit.
   */
  'DISK_FULL',
  /** Another process (or another handle in this one) has the data directory open. */
  'DIRECTORY_LOCKED',
  /** The data directory is missing or unformatted. If it should exist, find it before formatting a new one. */
  'DIRECTORY_MISSING',
  /**
   * The data directory has another node id, cluster id or format version, is already formatted, or was left unfinished by a
   * restore or `varve cluster recover`.
   */
  'DIRECTORY_MISMATCH',
  /** Durable records are corrupted. They are never truncated or deleted; a node repairs them from its peers. */
  'CORRUPT_LOG',
  /** A durable part of the journal is corrupted. Keep the directory, and replace the disk. */
  'CORRUPT_JOURNAL',
  /** The checkpoint (and its predecessor) cannot be read. */
  'CORRUPT_CHECKPOINT',
  /** The handle or its node was closed. */
  'CLOSED',
  /** This node does not lead the partition. Clients refresh their metadata. */
  'NOT_LEADER',
  /** A replica move, leadership transfer, recovery or snapshot was not carried out. The message says why. */
  'CHANGE_FAILED',
  /** No such topic. Clients wait 2 s for a new topic to appear. */
  'UNKNOWN_TOPIC',
  /** A topic of this name exists. */
  'TOPIC_EXISTS',
  /** Too few nodes, or too few live ones, for the replication factor; or fewer replicas in sync than `minInSyncReplicas`. */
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
  /** A certificate is missing, expired, from another CA or for another node. */
  'AUTHENTICATION_FAILED',
  /** The ACLs denied the request. Nothing was done. */
  'NOT_AUTHORIZED',
  /** An incompatible protocol, feature level or state machine version. Upgrade the older side. */
  'UNSUPPORTED_VERSION',
  /** The connection ended; requests that were not sent did not happen. */
  'CONNECTION_LOST',
  /** The request was sent and its outcome is unknown: it may or may not have been appended. */
  'OUTCOME_UNKNOWN',
  /** The deadline of a request passed. */
  'TIMEOUT',
  /** A limit on memory or requests in flight was reached. */
  'OVERLOADED',
  /** `varve check` cannot read the history. The message names the file and the line. */
  'INVALID_HISTORY',
  /** A state machine threw, and has stopped on this node. Restart with code that can apply the entry. */
  'MACHINE_FAILED',
  /** A message of an older leader epoch. */
  'FENCED_LEADER_EPOCH',
  /** An internal assertion stopped the node. Keep its log and data directory, and report the bug. */
  'INVARIANT_BROKEN',
  /** A backup is missing, incomplete or corrupted; the message names the file. */
  'INVALID_BACKUP',
  /** No such consumer group. */
  'UNKNOWN_GROUP',
  /** A broker's consumer group cannot be changed while it has members. Stop its consumers first. */
  'GROUP_IN_USE',
  /**
   * A session of a state machine has ended without being closed. The command was not applied; open a new session. From a table: a pinned
   * revision or an unfinished large batch was lost; start over.
   */
  'SESSION_EXPIRED',
  /** No such queue. */
  'UNKNOWN_QUEUE',
  /** The queue has consumers, or an exclusive one. Nothing was changed. */
  'QUEUE_IN_USE',
  /** The queue has messages, and was to be deleted only if empty. */
  'QUEUE_NOT_EMPTY',
  /** A transaction of the queue engine was rolled back. */
  'TRANSACTION_ABORTED',
  /** A conditional append came too late, and stored nothing. Read from its `expectedOffset` on, and decide again. */
  'OFFSET_TAKEN',
  /** The object store lacks an object. If Varve did not delete it, check the bucket's lifecycle rules. */
  'OBJECT_NOT_FOUND',
  /** The object store is unreachable or slow, or refuses the request. The message names the cause. */
  'OBJECT_STORE_UNAVAILABLE',
  /** The table's stream that was being followed has been deleted. Another may have its name by now. */
  'STREAM_DELETED',
  /** A job queue is at its limit, and the job was not stored. Publish it later, or raise the limit. */
  'QUEUE_FULL',
  /** Another waiting job has this id, and the job was not stored. Remove the other, or give `onDuplicate` to keep it. */
  'DUPLICATE_ID',
] as const;

/** One of `ERROR_CODES`. */
export type ErrorCode = (typeof ERROR_CODES)[number];

/** Codes after which the same request can succeed later without any change by the caller, and had no effect so far. */
const RETRIABLE: ReadonlySet<ErrorCode> = new Set([
  'DISK_FULL',
  'NOT_LEADER',
  'CONNECTION_LOST',
  'OVERLOADED',
  'OBJECT_STORE_UNAVAILABLE',
]);

/** Every error that Varve throws by itself. The message says what happened, where, and what to do about it. */
export class VarveError extends Error {
  /** The code by which programs tell errors apart. */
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

/**
 * Throws `INVARIANT_BROKEN` unless the condition holds. Stays on in production.
 * @param message the error's text, or on a hot path a function that builds it
 */
export function invariant(condition: unknown, message: string | (() => string)): asserts condition {
  if (condition) return;
  throw new VarveError('INVARIANT_BROKEN', `invariant broken: ${typeof message === 'string' ? message : message()}`);
}
