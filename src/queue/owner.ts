/** The owner of exclusive queues. Their shards also tie them to this node's sessions, which covers the loss of the node. */
import type { Queue, QueueEngine, QueueOwner } from './contract/types.js';

export class Owner implements QueueOwner {
  readonly id: string;
  readonly #engine: QueueEngine;
  readonly #queues = new Map<number, Queue>();
  #declarations: Promise<unknown> = Promise.resolve();
  #unwatch: (() => void) | undefined;
  #closing: Promise<void> | undefined;

  constructor(id: string, engine: QueueEngine) {
    this.id = id;
    this.#engine = engine;
  }

  get isOpen(): boolean {
    return this.#closing === undefined;
  }

  track(declaration: Promise<{ readonly queue: Queue }>): void {
    const added = declaration.then(({ queue }) => queue.owner === this.id && this.#add(queue));
    this.#declarations = Promise.allSettled([this.#declarations, added]).then(() => {});
  }

  close(): Promise<void> {
    // Ignore failed deletions: they mean that the session has failed, which deletes its queues anyway.
    this.#closing ??= this.#declarations.then(async () => {
      this.#unwatch?.();
      await Promise.allSettled(Array.from(this.#queues.values(), (queue) => this.#engine.delete(queue)));
    });
    return this.#closing;
  }

  #add(queue: Queue): void {
    this.#queues.set(queue.id, queue);
    this.#unwatch ??= this.#engine.topology.watch((change) => {
      if (change.type === 'queue-removed') this.#queues.delete(change.queue.id);
    });
  }
}
