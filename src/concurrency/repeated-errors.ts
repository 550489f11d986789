/**
 * Which errors each kind of call is repeated after. The lists differ in three ways:
 *
 * - Only a call that is safe to repeat, because it reads or has an identity, is repeated after an unknown outcome.
 * - A client can leave a node whose disk has failed. A call on that node cannot.
 * - A full disk does not pass soon, and a write that waits for it holds back the deletions behind it. Only calls on a node wait for it.
 */
import type { ErrorCode } from '../errors/errors.js';

type Codes = ReadonlySet<ErrorCode>;

/** The call has not reached a leader that had room for it. */
const TURNED_AWAY: readonly ErrorCode[] = ['NOT_LEADER', 'CONNECTION_LOST', 'OVERLOADED'];
/** The call has no answer. CLOSED may come from another node, so a caller checks its own closing separately. */
const UNANSWERED: readonly ErrorCode[] = ['OUTCOME_UNKNOWN', 'TIMEOUT', 'CLOSED'];

/** Errors that mean that a call was interrupted. */
export const INTERRUPTED: Codes = new Set([...UNANSWERED, 'SESSION_EXPIRED']);

/** A node's reads and administrative changes. */
export const REPEATED_ON_NODE: Codes = new Set([...TURNED_AWAY, ...UNANSWERED]);
/** A client's reads and administrative changes. */
export const REPEATED_BY_CLIENT: Codes = new Set([...REPEATED_ON_NODE, 'DISK_FAILED', 'OBJECT_STORE_UNAVAILABLE']);

/** A producer's batches without idempotence. */
export const REPEATED_BATCH: Codes = new Set([...TURNED_AWAY, 'NOT_ENOUGH_NODES']);
/** An idempotent batch is also repeated after a lost response, or when an earlier batch's failure has left a gap. */
export const REPEATED_IDEMPOTENT_BATCH: Codes = new Set([
  ...REPEATED_BATCH,
  'OUTCOME_UNKNOWN',
  'OUT_OF_ORDER_SEQUENCE',
]);

/** A state machine's commands. After these errors nothing was appended. */
export const NOT_APPLIED: Codes = new Set([...TURNED_AWAY, 'TIMEOUT', 'DISK_FULL', 'DISK_FAILED']);
/** A state machine's questions, and the commands of a session. */
export const REPEATABLE: Codes = new Set([...NOT_APPLIED, 'OUTCOME_UNKNOWN']);
