/** The client behind one request: its rights, and its share of what clients may hold on this node. */
import { DECLARABLE_NAME } from '../../access/queue-names.js';
import type { Origin } from '../../concurrency/change-origin.js';
import { check } from '../../errors/arguments.js';
import { type Node, type Operation, type Resource, VarveError } from '../../main.js';
import { NAME } from '../contract/arguments.js';
import { sourceByName, sourceOf } from '../contract/job-queues.js';
import type { Requester } from '../contract/rights.js';
import type { Queue } from '../contract/types.js';
import type { Engine } from '../engine/engine.js';

const MIB = 1024 * 1024;
/** The bytes of requests and responses that a node holds for one connection, and at most for all. */
const HELD_BYTES = { connection: 16 * MIB, node: 128 * MIB };
/** A node allows one worker or worker session for each this many bytes of its memory limit, but at least `MIN_WORKERS`. */
const LIMIT_BYTES_PER_WORKER = 16 * 1024;
const MIN_WORKERS = 4096;
/** A worker counts once for each this much of its concurrency, since every replica remembers each of its deliveries. */
const DELIVERIES_PER_WORKER = 64;

/** What a channel tells of a client. `access` is the same object for all requests of a connection. */
export interface ChannelClient {
  readonly access: Requester['access'] & { readonly names: readonly string[] };
  readonly origin: Origin;
  /** As "host:port". */
  readonly address: string;
}

/** The bytes that the requests of all clients hold on a node. */
export class HeldBytes {
  total = 0;
  readonly byConnection = new WeakMap<object, number>();
}

export class QueueCaller implements Requester {
  readonly access: ChannelClient['access'];
  readonly origin: Origin;
  readonly address: string;
  readonly #node: Node;
  readonly #held: HeldBytes;
  readonly #queueOf: (name: string) => Queue | undefined;

  constructor(
    node: Node,
    held: HeldBytes,
    queueOf: (name: string) => Queue | undefined,
    { access, origin, address }: ChannelClient,
  ) {
    this.access = access;
    this.origin = origin;
    this.address = address;
    this.#node = node;
    this.#held = held;
    this.#queueOf = queueOf;
  }

  get user(): string {
    return this.access.names.join(', ');
  }

  refusal(operation: Operation | 'any', { type, name }: Resource): VarveError {
    const what = `${operation === 'any' ? 'access to' : `${operation} on`} ${type} ${JSON.stringify(name)}`;
    return new VarveError('NOT_AUTHORIZED', `${what} is denied to ${this.user || 'a client without a certificate'}`);
  }

  /** The rights on a job queue also cover the queue that the engine creates for its failed jobs, and so do the denials. */
  may(operation: Operation | 'any', name: string): boolean {
    const source = this.#sourceOf(name);
    if (source === undefined) return this.mayByName(operation, name);
    const isDenied = [name, source].some((each) => this.access.isDenied(operation, { type: 'queue', name: each }));
    return !isDenied && (this.mayByName(operation, name) || this.mayByName(operation, source));
  }

  /** Like `may`, for a right that must hold whichever queue gets the name. */
  mayByName(operation: Operation | 'any', name: string): boolean {
    const resource = { type: 'queue', name } as const;
    if (operation !== 'any') return this.access.allows(operation, resource);
    const hasRight = (['produce', 'consume', 'admin'] as const).some((each) => this.access.allows(each, resource));
    return hasRight && !this.access.isDenied('any', resource);
  }

  /** Call it before looking the queue up, so that a refusal does not tell whether it exists. @throws VarveError NOT_AUTHORIZED */
  require(operation: Operation | 'any', name: string): void {
    check('queue name', name, NAME);
    check('queue name', this.#sourceOf(name) ?? name, DECLARABLE_NAME);
    if (!this.may(operation, name)) this.#deny(operation, name);
  }

  /** Like `require`, by `mayByName`. */
  requireByName(operation: Operation, name: string): void {
    check('queue name', name, DECLARABLE_NAME);
    if (!this.mayByName(operation, name)) this.#deny(operation, name);
  }

  /** Like `require`, and refuses the queues that only a broker can serve. @throws VarveError NOT_AUTHORIZED, INVALID_ARGUMENT */
  requireOnQueue(engine: Engine, operation: Operation | 'any', queue: Queue): void {
    this.require(operation, queue.name);
    const { deadLetter, ttlMs } = queue.settings;
    // A node without the listener does not know that such a queue is a stream, so its settings tell.
    const passesAllOn = ttlMs === 0 && deadLetter !== undefined && 'router' in deadLetter;
    const what = `queue ${JSON.stringify(queue.name)}`;
    if (passesAllOn || engine.topicQueues?.topicOf(queue) !== undefined)
      throw new VarveError(
        'INVALID_ARGUMENT',
        `${what} is a stream, or passes its messages on: use its broker's client`,
      );
    if (queue.owner !== undefined && operation !== 'produce' && operation !== 'any')
      throw new VarveError('QUEUE_IN_USE', `${what} is exclusive to another connection`);
  }

  /** Runs `work` while these bytes count for the client. @throws VarveError OVERLOADED, which clients retry */
  async holding<T>(bytes: number, work: () => Promise<T>): Promise<T> {
    const held = this.#held;
    const own = held.byConnection.get(this.access) ?? 0;
    const limit = Math.min(HELD_BYTES.node, this.#node.memory.limitBytes / 4);
    // A connection that holds little may use the second half of the limit, so a few busy ones cannot take all of it.
    const isFull = held.total > (own < MIB ? limit : limit / 2);
    if (isFull || own > HELD_BYTES.connection)
      throw new VarveError('OVERLOADED', 'too many large queue requests are in flight on this node');
    const add = (sign: number): void => {
      held.total += sign * bytes;
      held.byConnection.set(this.access, (held.byConnection.get(this.access) ?? 0) + sign * bytes);
    };
    add(1);
    try {
      return await work();
    } finally {
      add(-1);
    }
  }

  /** Checks that the shards on this node have room for another worker. One user gets half of it. @throws VarveError OVERLOADED */
  admitWorker({ shards }: Engine, concurrency = 1): void {
    const { user } = this;
    const weightOf = (prefetch: number): number => Math.ceil(prefetch / DELIVERIES_PER_WORKER);
    let [all, own] = [0, 0];
    for (const { handle } of shards.all) {
      const state = handle.local?.machine.state;
      for (const worker of state?.workers.values() ?? []) {
        let count = 1 + worker.ended.length;
        for (const { prefetch } of state!.sessions.get(worker.id)!.consumers.values()) count += weightOf(prefetch);
        all += count;
        if (worker.user === user) own += count;
      }
    }
    const limit = Math.floor(Math.max(MIN_WORKERS, this.#node.memory.limitBytes / LIMIT_BYTES_PER_WORKER));
    const added = weightOf(concurrency);
    if (all + added <= limit && own + added <= limit / 2) return;
    const problem = `this node serves ${all} workers and worker sessions, ${own} of them for this client's user`;
    throw new VarveError(
      'OVERLOADED',
      `${problem}; the limits are ${limit} and half of that. A worker counts once for each ${DELIVERIES_PER_WORKER} of its concurrency`,
    );
  }

  #deny(operation: Operation | 'any', name: string): never {
    this.access.denied(operation, { type: 'queue', name });
    throw this.refusal(operation, { type: 'queue', name });
  }

  /** The queue whose failed jobs are in this one, or will be if this one is missing. */
  #sourceOf(name: string): string | undefined {
    const byName = sourceByName(name);
    const queue = byName === undefined ? undefined : this.#queueOf(name);
    return queue === undefined ? byName : sourceOf(queue);
  }
}
