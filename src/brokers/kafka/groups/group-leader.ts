/**
 * What a node keeps in memory while it leads one partition of the group machine: the members' session timers, and the requests
 * that wait for a rebalance. A heartbeat only restarts a timer. A new leader gives every member a full session, so a change of
 * coordinator causes no rebalance.
 */
import { MAX_TIMER_MS } from '../../../concurrency/timer-limit.js';
import type { Environment, RunningMachine, Timer } from '../../../main.js';
import { coordinatorError } from '../coordinator/coordinator-topic.js';
import { KafkaError } from '../protocol/errors.js';
import type { GroupCommand, Leave } from './machine/commands.js';
import type { GroupMachine, GroupObserver } from './machine/group-machine.js';
import type { MachineClock } from '../../../conventions/log-time.js';

/** The memory limit of issued member ids. Beyond it the oldest is dropped, and its client must ask for a new id. */
const ISSUED_BYTES_MAX = 4 * 1024 * 1024;

/** An id that was issued with MEMBER_ID_REQUIRED, and has not joined yet. */
interface Issued {
  readonly groupId: string;
  /** When the issued member id expires, by the monotonic clock. */
  readonly expiresAt: number;
}

export class GroupLeader implements GroupObserver {
  readonly partition: number;
  readonly machine: GroupMachine;
  readonly clock: MachineClock;
  readonly #running: RunningMachine<GroupMachine>;
  readonly #environment: Environment;
  readonly #consumerSessionMs: (groupId: string, type: 'consumer' | 'share') => number;
  /** The members' session timers, by `sessionKey`. */
  readonly #sessions = new Map<string, Timer>();
  /** The member ids that were issued, oldest first. */
  readonly #issued = new Map<string, Issued>();
  #issuedBytes = 0;
  /** Callbacks of waiting requests, by group id and member id. */
  readonly #waiters = new Map<string, Map<string, Set<() => void>>>();
  #hasResigned = false;

  constructor(
    partition: number,
    running: RunningMachine<GroupMachine>,
    environment: Environment,
    consumerSessionMs: (groupId: string, type: 'consumer' | 'share') => number,
  ) {
    this.partition = partition;
    this.machine = running.machine;
    this.clock = running.clock;
    this.#running = running;
    this.#environment = environment;
    this.#consumerSessionMs = consumerSessionMs;
    this.machine.observer = this;
    for (const [groupId, { membership }] of this.machine.groups) {
      for (const memberId of membership.members.keys()) this.touch(groupId, memberId);
    }
  }

  /** @throws KafkaError a coordinator error */
  submit(command: Leave): Promise<number[]>;
  submit(command: GroupCommand): Promise<number>;
  submit(command: GroupCommand): Promise<number | number[]> {
    return this.#running.submit(command).catch(rethrow);
  }

  /** Resolves when `machine` is known to be current: this node may have been replaced as leader without knowing it. */
  confirm(): Promise<void> {
    return this.#running.query(() => {}).catch(rethrow);
  }

  /** Restarts a member's session timer. Unknown members are ignored. */
  touch(groupId: string, memberId: string): void {
    const membership = this.machine.groups.get(groupId)?.membership;
    if (membership?.members.has(memberId) !== true) return;
    const timeoutMs =
      membership.type === 'classic'
        ? membership.members.get(memberId)!.profile.sessionTimeoutMs
        : this.#consumerSessionMs(groupId, membership.type);
    this.#startSession(groupId, memberId, timeoutMs);
  }

  /**
   * Issues a member id that may join within the timeout (KIP-394). The id is not replicated, so a client that never returns costs no
   * write.
   */
  issue(groupId: string, memberId: string, timeoutMs: number): void {
    this.#issued.set(memberId, { groupId, expiresAt: this.#environment.monotonic() + timeoutMs });
    this.#issuedBytes += issuedBytes(groupId, memberId);
    if (this.#issuedBytes <= ISSUED_BYTES_MAX) return;
    for (const [oldest, issued] of this.#issued) {
      this.redeem(issued.groupId, oldest);
      if (this.#issuedBytes <= ISSUED_BYTES_MAX) return;
    }
  }

  /** Uses up an issued member id. @returns whether it was issued, unused and unexpired */
  redeem(groupId: string, memberId: string): boolean {
    const issued = this.#issued.get(memberId);
    if (issued?.groupId !== groupId) return false;
    this.#issued.delete(memberId);
    this.#issuedBytes -= issuedBytes(groupId, memberId);
    return this.#environment.monotonic() < issued.expiresAt;
  }

  /**
   * Resolves with the first result of `read` that is not undefined. The member's session does not expire meanwhile.
   * @throws KafkaError NOT_COORDINATOR when the leadership or the client's connection has ended
   */
  waitFor<T>(groupId: string, memberId: string, closed: AbortSignal, read: () => T | undefined): Promise<T> {
    return new Promise((resolve, reject) => {
      const members = this.#waiters.get(groupId) ?? new Map<string, Set<() => void>>();
      const waiters = members.get(memberId) ?? new Set();
      const check = (): void => {
        const isOver = this.#hasResigned || closed.aborted;
        const result = isOver ? undefined : read();
        if (result === undefined && !isOver) return;
        closed.removeEventListener('abort', check);
        waiters.delete(check);
        if (waiters.size === 0) members.delete(memberId);
        if (members.size === 0) this.#waiters.delete(groupId);
        this.touch(groupId, memberId);
        if (result === undefined) reject(new KafkaError('NOT_COORDINATOR'));
        else resolve(result);
      };
      this.#waiters.set(groupId, members.set(memberId, waiters.add(check)));
      closed.addEventListener('abort', check);
      check();
    });
  }

  membershipChanged(groupId: string, removed?: readonly string[]): void {
    const members = this.#waiters.get(groupId);
    if (members === undefined) return;
    for (const memberId of removed ?? members.keys()) for (const check of members.get(memberId) ?? []) check();
  }

  resigned(): void {
    this.#hasResigned = true;
    this.machine.observer = undefined;
    for (const timer of this.#sessions.values()) this.#environment.cancel(timer);
    this.#sessions.clear();
    for (const groupId of this.#waiters.keys()) this.membershipChanged(groupId);
  }

  #startSession(groupId: string, memberId: string, timeoutMs: number): void {
    if (this.#hasResigned) return;
    const key = sessionKey(groupId, memberId);
    this.#environment.cancel(this.#sessions.get(key));
    const timer = this.#environment.after(Math.min(timeoutMs, MAX_TIMER_MS), () => this.#expire(groupId, memberId));
    timer.unref();
    this.#sessions.set(key, timer);
  }

  #expire(groupId: string, memberId: string): void {
    this.#sessions.delete(sessionKey(groupId, memberId));
    if (this.machine.groups.get(groupId)?.membership.members.has(memberId) !== true) return;
    // A waiting member does not expire: its session restarts when the wait ends.
    if (this.#waiters.get(groupId)?.has(memberId)) return;
    this.submit({ type: 'leave', group: groupId, members: [{ memberId, instanceId: null }] }).catch(() =>
      this.touch(groupId, memberId),
    );
  }
}

function sessionKey(groupId: string, memberId: string): string {
  return `${groupId.length} ${groupId}${memberId}`;
}

function issuedBytes(groupId: string, memberId: string): number {
  return 200 + 2 * (groupId.length + memberId.length);
}

function rethrow(error: unknown): never {
  throw coordinatorError(error);
}
