/** Batches the records sent in one event-loop turn, for clients that do no batching of their own. */
import type { SendCallback } from '../../src/client/options.js';
import type { TargetProducer } from '../load/target.js';

/** Writes records, and resolves when they are as durable as the benchmarked setting promises. */
export type Commit = (values: readonly Buffer[]) => Promise<unknown>;

export class GroupingProducer implements TargetProducer {
  readonly #commit: Commit;
  #values: Buffer[] = [];
  #callbacks: SendCallback[] = [];

  constructor(commit: Commit) {
    this.#commit = commit;
  }

  send(value: Buffer, done: SendCallback): void {
    if (this.#values.length === 0) setImmediate(() => this.#flush());
    this.#values.push(value);
    this.#callbacks.push(done);
  }

  async close(): Promise<void> {}

  #flush(): void {
    const callbacks = this.#callbacks;
    const committed = this.#commit(this.#values);
    this.#values = [];
    this.#callbacks = [];
    committed.then(
      () => {
        for (const done of callbacks) done(null, -1, 0);
      },
      (error: Error) => {
        for (const done of callbacks) done(error, -1, -1);
      },
    );
  }
}
