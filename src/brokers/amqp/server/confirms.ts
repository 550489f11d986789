/** Publisher confirms. They are sent in the order of publishing, and a run of equal answers is one frame. */

export class Confirms {
  readonly #send: (name: 'basic.ack' | 'basic.nack', deliveryTag: number, multiple: boolean) => void;
  /** Results that are known and not yet sent. */
  readonly #results = new Map<number, boolean>();
  #published = 0;
  #confirmed = 0;
  #isFlushDue = false;

  constructor(send: (name: 'basic.ack' | 'basic.nack', deliveryTag: number, multiple: boolean) => void) {
    this.#send = send;
  }

  /** Numbers the next message. */
  next(): number {
    return ++this.#published;
  }

  settle(tag: number, isStored: boolean): void {
    this.#results.set(tag, isStored);
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    // After all the promises that one commit resolves.
    process.nextTick(() => this.flush());
  }

  flush(): void {
    this.#isFlushDue = false;
    const results = this.#results;
    for (
      let isStored = results.get(this.#confirmed + 1);
      isStored !== undefined;
      isStored = results.get(this.#confirmed + 1)
    ) {
      const first = this.#confirmed + 1;
      while (results.get(this.#confirmed + 1) === isStored) results.delete(++this.#confirmed);
      this.#send(isStored ? 'basic.ack' : 'basic.nack', this.#confirmed, this.#confirmed > first);
    }
  }
}
