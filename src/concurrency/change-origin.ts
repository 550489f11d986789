/**
 * The client behind a request. A request can be delayed for a long time: in the socket of a frozen node, or in the retries of a node that
 * is cut off. Meanwhile its caller times out, repeats the request on another node, and makes further changes. docs/internals/stalls.md
 * lists the races that follow from that, and the mechanism that closes each.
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

/**
 * What becomes of a request whose client has left. Each protocol's table of requests names one kind for each request.
 *
 * - 'adds': the request only reads or adds, or the replicated state refuses a stale one by its epoch. It is carried out.
 * - 'undoes': the request can undo a later change, as a deletion can, and also the addition of a user, a rule or a policy. It is dropped.
 * - 'ordered': the request only adds, but its order is promised. It is dropped if this node has held it up, since its client may then have
 *   sent newer ones through another node.
 */
export type RequestKind = 'adds' | 'undoes' | 'ordered';

/** The context of a request: the client whose leaving ends the request. Every change takes one. */
export interface Origin {
  /** Whether the client is known to have closed its connection. A process that was frozen knows that only after `whenSocketsRead`. */
  readonly isAbandoned: boolean;
  /** False while the client's leaving does not count, since the request has not waited long enough for any time-out. Default true. */
  readonly isHeldUp?: boolean;
  readonly changeId?: ChangeId | undefined;
}

/** The origin of work that no client's leaving ends: the node's own, a call in this process, or a request that only adds. */
export const NO_CLIENT: Origin = Object.freeze({ isAbandoned: false, isHeldUp: false });

/**
 * Lets the event loop poll the sockets twice, so that a connection that its client has closed is noticed. A process that wakes from a
 * freeze runs its timers first, then reads what the client has sent, and finds the end of the connection only with the next read.
 */
export async function whenSocketsRead(environment: Environment): Promise<void> {
  await turn(environment);
  await turn(environment);
}

/** Resolves if the client is still connected. @throws VarveError CHANGE_FAILED, which no caller retries */
export async function requireAwaited(environment: Environment, origin: Origin): Promise<void> {
  if (origin === NO_CLIENT) return;
  await whenSocketsRead(environment);
  refuseIfAbandoned(origin);
}

/** Like `requireAwaited`, without polling the sockets first. It stops a retry loop whose attempts all fail before they reach that check. */
export function refuseIfAbandoned(origin: Origin): void {
  if (origin.isAbandoned) throw new VarveError('CHANGE_FAILED', 'the change was dropped, since its client has gone');
}

/** Whether the peer has closed a socket. A paused one emits 'end' only after its buffered bytes, and no public field tells of it before. */
export function hasEnded(socket: { readonly destroyed: boolean }): boolean {
  return (
    socket.destroyed || (socket as { _readableState?: { readonly ended?: boolean } })._readableState?.ended === true
  );
}

/**
 * The precondition "only if the id is still this one", for a request that names its target. Call it when the request arrives, and call the
 * result once this node has caught up. If the target was replaced in between, the node cannot tell which of the two its client meant. The
 * command that follows carries the id, so the replicated state spares a later successor too.
 * @param idOf the id that the name has in this node's view
 * @param atArrival undefined if the node does not know the target, and then any target is accepted
 * @returns a function that throws VarveError CHANGE_FAILED if the name has another id
 */
export function pinId<Id>(what: string, idOf: () => Id | undefined, atArrival = idOf()): () => void {
  return () => {
    if (atArrival === undefined || (idOf() ?? atArrival) === atArrival) return;
    const advice = 'Repeat the request if it is meant for the new one';
    throw new VarveError(
      'CHANGE_FAILED',
      `${what} was created again while this node was behind, and nothing was changed. ${advice}`,
    );
  };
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
