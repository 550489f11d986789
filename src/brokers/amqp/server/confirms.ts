/** Publisher confirms. They are sent in publishing order, and consecutive equal results share one frame. */
import { invariant } from '../../../main.js';

type Send = (name: 'basic.ack' | 'basic.nack', deliveryTag: number, multiple: boolean) => void;

export class Confirms {
  readonly #send: Send;
  readonly #afterPromises: (task: () => void) => void;
  /** Results that are not yet sent, from tag `#confirmed + 1` on; undefined until known. */
  readonly #results: (boolean | undefined)[] = [];
  #confirmed = 0;
  #isFlushDue = false;

  constructor(send: Send, afterPromises: (task: () => void) => void) {
    this.#send = send;
    this.#afterPromises = afterPromises;
  }

  /** Assigns the delivery tag of the next published message. */
  next(): number {
    return this.#confirmed + this.#results.push(undefined);
  }

  record(tag: number, isStored: boolean): void {
    const index = tag - this.#confirmed - 1;
    invariant(index >= 0 && this.#results[index] === undefined, 'a message is confirmed once');
    this.#results[index] = isStored;
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    // Defer the flush, so that it covers all messages that the same commit confirms.
    this.#afterPromises(() => this.flush());
  }

  flush(): void {
    this.#isFlushDue = false;
    const results = this.#results;
    while (results[0] !== undefined) {
      const isStored = results[0];
      let count = 1;
      while (count < results.length && results[count] === isStored) count++;
      results.splice(0, count);
      this.#confirmed += count;
      this.#send(isStored ? 'basic.ack' : 'basic.nack', this.#confirmed, count > 1);
    }
  }
}
