/**
 * The sessions of workers in other processes. Such a session belongs to no node, so its deliveries outlast any of them. The shard's leader
 * writes its steps for the client, and ends it when its lease runs out: see worker-leases.ts. A client repeats a step whose outcome
 * it does not know, so a repeat of any step is harmless.
 */
import type { CommandOf } from './shard-commands.js';

/** Why the shard has removed a consumer that its client has not cancelled. */
export type EndReason = 'deleted' | 'denied';

export interface WorkerSession {
  /** The client's random name for the session. */
  readonly key: string;
  /** The id of the shard's `Session`: the offset of the step that opened it. */
  readonly id: number;
  /** The client's names in the ACLs. No other client may use the session. */
  readonly user: string;
  readonly leaseMs: number;
  /** The client is not fetching its deliveries, so its consumers get no more. */
  isAway: boolean;
  /** The consumers that the shard has removed, until the client cancels them. */
  ended: (readonly [consumer: number, reason: EndReason])[];
}

/** The commands that a client's worker may run in its session. */
export type WorkerCommand = { [Name in WorkerCommandName]: CommandOf<Name> }[WorkerCommandName];
export type WorkerCommandName = 'consume' | 'yield' | 'cancel' | 'settle' | 'reject' | 'extend';

/** Deliveries after `lastSent` have not reached the client, and return to their queues without counting. */
export type WorkerStep =
  | readonly ['open', user: string, leaseMs: number]
  | readonly ['run', command: WorkerCommand]
  | readonly ['away', lastSent: number]
  | readonly ['back']
  | readonly ['deny', consumer: number, lastSent: number]
  | readonly ['end', lastSent: number];

/** The memory of a worker session, without its consumers. */
const SESSION_BYTES = 1024;

export class WorkerSessions {
  /** The ids of the sessions whose polls have yet to be woken. Not replicated. */
  readonly changed = new Set<number>();
  readonly #byKey = new Map<string, WorkerSession>();
  readonly #byId = new Map<number, WorkerSession>();

  get size(): number {
    return this.#byKey.size;
  }

  get memoryBytes(): number {
    return this.size * SESSION_BYTES;
  }

  get(key: string): WorkerSession | undefined {
    return this.#byKey.get(key);
  }

  withId(id: number): WorkerSession | undefined {
    return this.#byId.get(id);
  }

  values(): Iterable<WorkerSession> {
    return this.#byKey.values();
  }

  /** @returns the session with this key, which is the earlier one if the step is a repeat */
  open(key: string, id: number, user: string, leaseMs: number): WorkerSession {
    if (!this.#byKey.has(key)) this.add({ key, id, user, leaseMs, isAway: false, ended: [] });
    return this.#byKey.get(key)!;
  }

  add(worker: WorkerSession): void {
    this.#byKey.set(worker.key, worker);
    this.#byId.set(worker.id, worker);
  }

  delete({ key, id }: WorkerSession): void {
    this.#byKey.delete(key);
    this.#byId.delete(id);
  }

  /** Records that a consumer's queue was deleted, if the consumer is a client's worker. */
  noteDeleted(session: number, consumer: number): void {
    const worker = this.#byId.get(session);
    if (worker === undefined) return;
    worker.ended.push([consumer, 'deleted']);
    this.changed.add(session);
  }
}
