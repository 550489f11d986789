/**
 * The owner of exclusive queues. Their shards also tie them to this node's sessions, which covers the loss of the node. If the node was
 * only frozen or cut off, it may return to find the queues deleted, and perhaps declared again by other clients. The owner then reports the
 * loss to its connection.
 */
import { VarveError } from '../../main.js';
import type { OwnerConnection } from '../contract/connections.js';
import type { Queue, QueueOwner } from '../contract/types.js';
import type { ShardSession } from './shard-session.js';
import type { Lifetime } from '../contract/waiting.js';
import type { Shards } from './shards.js';
import type { TopologyCopy } from '../topology/topology-copy.js';

/** How long `close` waits for the owner's queues to be deleted. After that, the deletions continue in the background. */
const CLOSE_MS = 30_000;

export class Owner implements QueueOwner {
  readonly id: string;
  /** Resolves once the owner has been closed, and its queues are deleted. */
  readonly closed: Promise<void>;
  readonly #shards: Shards;
  readonly #topology: TopologyCopy;
  readonly #lifetime: Lifetime;
  readonly #connection: OwnerConnection | undefined;
  /** The owner's queues by id, each with the session that it is tied to. */
  readonly #queues = new Map<number, { readonly queue: Queue; readonly session: ShardSession }>();
  #onClosed!: () => void;
  #declarations: Promise<unknown> = Promise.resolve();
  #unwatch: (() => void) | undefined;
  #closing: Promise<void> | undefined;

  constructor(id: string, shards: Shards, topology: TopologyCopy, lifetime: Lifetime, connection?: OwnerConnection) {
    this.closed = new Promise((resolve) => (this.#onClosed = resolve));
    this.#connection = connection;
    this.id = id;
    this.#shards = shards;
    this.#topology = topology;
    this.#lifetime = lifetime;
  }

  get isOpen(): boolean {
    return this.#closing === undefined;
  }

  get hasLeft(): boolean {
    return this.#connection?.hasLeft() === true;
  }

  get hasQueues(): boolean {
    return this.#queues.size > 0;
  }

  /**
   * Call it when a queue has left the topology. If the queue's session is no longer alive, the queue was lost while this node was away,
   * and the connection is told. Otherwise it was deleted in an ordinary way, or has expired.
   */
  async onRemoved({ id, name }: Queue): Promise<void> {
    const session = this.#queues.get(id)?.session;
    this.#queues.delete(id);
    const onLost = this.#connection?.onLost;
    if (session === undefined || onLost === undefined || !this.isOpen || (await session.isAlive())) return;
    onLost(
      new VarveError('SESSION_EXPIRED', `exclusive queue ${JSON.stringify(name)} was deleted while this node was away`),
    );
  }

  track(declaration: Promise<{ readonly queue: Queue }>): void {
    this.#closeAfter(declaration.then(({ queue }) => queue.owner === this.id && this.#add(queue)));
  }

  async adopt(queue: Queue, connection: number): Promise<boolean> {
    const { session } = this.#shards.of(queue);
    if (!this.isOpen) return false;
    const adopted = session.submit<'adopt'>(['adopt', queue.id, this.id, connection]).then((refusal) => {
      if (refusal === 'QUEUE_IN_USE')
        throw new VarveError(refusal, `queue ${JSON.stringify(queue.name)} belongs to a later connection`);
      if (refusal === undefined) this.#add(queue);
      return refusal === undefined;
    });
    this.#closeAfter(adopted);
    return adopted;
  }

  close(): Promise<void> {
    this.#closing ??= this.#lifetime.within(CLOSE_MS, this.#deleteAll());
    return this.#closing;
  }

  /** Ignores failed deletions: they mean that the session has failed, which deletes its queues anyway. */
  #deleteAll(): Promise<void> {
    return this.#declarations.then(async () => {
      this.#unwatch?.();
      await Promise.allSettled(Array.from(this.#queues.values(), ({ queue }) => this.#delete(queue)));
      this.#onClosed();
    });
  }

  #closeAfter(work: Promise<unknown>): void {
    this.#declarations = Promise.allSettled([this.#declarations, work]).then(() => {});
  }

  /** Deletes a queue, unless another owner has adopted it. */
  async #delete(queue: Queue): Promise<void> {
    const { session, index } = this.#shards.of(queue);
    const answer = await session.submit<'delete'>(['delete', queue.id, false, false, this.id]);
    if (typeof answer !== 'string') await this.#topology.complete([index, answer.notice]);
  }

  #add(queue: Queue): void {
    if (!this.#queues.has(queue.id))
      this.#queues.set(queue.id, { queue, session: this.#shards.of(queue).lastSession! });
    this.#unwatch ??= this.#topology.watch((change) => {
      if (change.type === 'queue-removed') void this.onRemoved(change.queue);
    });
  }
}
