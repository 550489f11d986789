/**
 * Identifies the client behind an administrative change. A request can be delayed for a long time: in the socket of a frozen node, or in
 * the retries of a node that is cut off. Meanwhile its caller times out, repeats the request on another node, and makes further changes.
 * Two rules keep the delayed request from undoing those:
 *
 *   1. A node proposes a change to a log only while the client is connected. It checks the connection as its last step, after the log's
 *      leader has answered a read, and again before each retry. This rule needs no clock, and works for every protocol.
 *   2. Varve's own clients, and a node that retries, send a `ChangeId`. The replicated state can then recognize stale attempts that a node
 *      has already sent on, and does not apply them: see machine/caller-table.ts.
 */
import { VarveError } from '../errors/errors.js';
import { type Environment, turn } from '../system/environment.js';

/**
 * The most changes that a caller may begin while an earlier one is unfinished. It bounds the answers that a state machine keeps per
 * caller.
 */
export const CHANGE_WINDOW = 1024;

/** Identifies an administrative change, and is the same in every retry of it. Logs store it, so its fields cannot change. */
export type ChangeId = readonly [
  caller: string,
  /** The cluster's time before the first copy was sent. It tells whether the caller may have been forgotten since. */
  since: number,
  sequence: number,
  /** The lowest sequence number that the caller still awaited when it began this change. */
  firstAwaited: number,
  /** The sequence numbers above `firstAwaited` whose changes had already failed when this change began. */
  failed: readonly number[],
];

/** The client that has sent a request. A listener's connection object can serve as one. */
export interface Origin {
  /** Whether the client is known to have closed its connection. A process that was frozen knows that only after `whenSocketsRead`. */
  readonly isAbandoned: boolean;
  readonly changeId?: ChangeId | undefined;
}

/**
 * Lets the event loop poll the sockets twice, so that a connection that its client has closed is noticed. A process that wakes from a
 * freeze runs its timers first, then reads what the client has sent, and finds the end of the connection only with the next read.
 */
export async function whenSocketsRead(environment: Environment): Promise<void> {
  await turn(environment);
  await turn(environment);
}

/** Resolves if the client is still connected. @throws VarveError CHANGE_FAILED, which no caller retries */
export async function requireAwaited(environment: Environment, origin: Origin | undefined): Promise<void> {
  if (origin === undefined) return;
  await whenSocketsRead(environment);
  refuseIfAbandoned(origin);
}

/** Like `requireAwaited`, without polling the sockets first. It stops a retry loop whose attempts all fail before they reach that check. */
export function refuseIfAbandoned(origin: Origin | undefined): void {
  if (origin?.isAbandoned) throw new VarveError('CHANGE_FAILED', 'the change was dropped, since its client has gone');
}

/** Whether the peer has closed a socket. A paused one emits 'end' only after its buffered bytes, and no public field tells of it before. */
export function hasEnded(socket: { readonly destroyed: boolean }): boolean {
  return (
    socket.destroyed || (socket as { _readableState?: { readonly ended?: boolean } })._readableState?.ended === true
  );
}

/**
 * Refuses a request for a topic or queue that was deleted and created again while this node caught up. The node cannot tell which of the
 * two its client meant.
 * @param atArrival the id that the name had in this node's view when the request arrived
 * @throws VarveError CHANGE_FAILED
 */
export function refuseSuccessor<Id>(
  type: 'topic' | 'queue',
  name: string,
  atArrival: Id | undefined,
  now: Id | undefined,
): void {
  if (atArrival === undefined || now === undefined || atArrival === now) return;
  const what = `${type} ${JSON.stringify(name)} was deleted and created again while this node was behind`;
  throw new VarveError(
    'CHANGE_FAILED',
    `${what}, and nothing was changed. Repeat the request if it is meant for the new ${type}`,
  );
}

/**
 * Checks a change's identity that has arrived over a connection.
 * @param now a later `since` is lowered to this time. Otherwise, after evicting a caller whose `since` is in the future, the table of
 * callers (machine/caller-table.ts) would refuse every new caller as too old
 * @throws VarveError PROTOCOL_ERROR
 */
export function readChangeId(value: unknown, now: number): ChangeId {
  const [caller, since, sequence, firstAwaited, failed] = Array.isArray(value) ? value : [];
  const isValid =
    typeof caller === 'string' &&
    /^[0-9a-f]{24}$/.test(caller) &&
    Array.isArray(failed) &&
    [since, sequence, firstAwaited].every(Number.isSafeInteger) &&
    firstAwaited >= 0 &&
    sequence - firstAwaited < CHANGE_WINDOW &&
    failed.length <= sequence - firstAwaited &&
    failed.every((each) => Number.isSafeInteger(each) && each > firstAwaited && each < sequence);
  if (!isValid) throw new VarveError('PROTOCOL_ERROR', 'malformed identity of a change');
  return [caller, Math.min(since, now), sequence, firstAwaited, failed];
}
