/** The owner of exclusive queues. Their shards also tie them to this node's sessions, which covers the loss of the node. */
import { VarveError } from '../main.js';
import type { Queue, QueueOwner } from './contract/types.js';
import type { Shards } from './shards.js';
import type { TopologyCopy } from './topology/topology-copy.js';

export class Owner implements QueueOwner {
  readonly id: string;
  readonly #shards: Shards;
  readonly #topology: TopologyCopy;
  readonly #queues = new Map<number, Queue>();
  #declarations: Promise<unknown> = Promise.resolve();
  #unwatch: (() => void) | undefined;
  #closing: Promise<void> | undefined;

  constructor(id: string, shards: Shards, topology: TopologyCopy) {
    this.id = id;
    this.#shards = shards;
    this.#topology = topology;
  }

  get isOpen(): boolean {
    return this.#closing === undefined;
  }

  track(declaration: Promise<{ readonly queue: Queue }>): void {
    this.#closeAfter(declaration.then(({ queue }) => queue.owner === this.id && this.#add(queue)));
  }

  async adopt(queue: Queue, connection: number): Promise<boolean> {
    const { session } = this.#shards.of(queue);
    if (!this.isOpen || !session.supports('shard-version-5')) return false;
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
    // Ignore failed deletions: they mean that the session has failed, which deletes its queues anyway.
    this.#closing ??= this.#declarations.then(async () => {
      this.#unwatch?.();
      await Promise.allSettled(Array.from(this.#queues.values(), (queue) => this.#delete(queue)));
    });
    return this.#closing;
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
    this.#queues.set(queue.id, queue);
    this.#unwatch ??= this.#topology.watch((change) => {
      if (change.type === 'queue-removed') this.#queues.delete(change.queue.id);
    });
  }
}
