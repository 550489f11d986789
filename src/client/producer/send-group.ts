/**
 * The promises of the `send` calls whose records are in one batch. They all derive from one promise, with one handler, which costs
 * far less than a promise with its own resolving functions and callback for each record.
 */
import type { SendCallback, SendResult } from '../options.js';
import { plainClass } from '../plain-class.js';

const Result = plainClass<SendResult, [string, number, number]>(function (topic, partition, offset) {
  this.topic = topic;
  this.partition = partition;
  this.offset = offset;
});

export class SendGroup {
  readonly #topic: string;
  readonly #partition: number;
  /** Each record's offset or error. */
  readonly #outcomes: (number | Error)[] = [];
  #resolve!: () => void;
  readonly #complete = new Promise<void>((resolve) => {
    this.#resolve = resolve;
  });
  #records = 0;
  #settled = 0;
  #reported = 0;

  constructor(topic: string, partition: number) {
    this.#topic = topic;
    this.#partition = partition;
  }

  /** Adds a record, before any has its outcome. */
  add(): Promise<SendResult> {
    this.#records++;
    return this.#complete.then(this.#nextResult);
  }

  /** To be called once for each record, in order. */
  readonly callback: SendCallback = (error, offset) => this.#settle(this.#settled, error ?? offset);

  /** Replaces `callback` by one for each record, because the pieces of a divided batch may finish in any order. */
  separate(callbacks: readonly SendCallback[]): SendCallback[] {
    const of =
      (index: number): SendCallback =>
      (error, offset) =>
        this.#settle(index, error ?? offset);
    let index = 0;
    return callbacks.map((callback) => (callback === this.callback ? of(index++) : callback));
  }

  #settle(index: number, outcome: number | Error): void {
    this.#outcomes[index] = outcome;
    if (++this.#settled === this.#records) this.#resolve();
  }

  /** A promise's handlers run in the order in which they were added. */
  readonly #nextResult = (): SendResult => {
    const outcome = this.#outcomes[this.#reported++]!;
    if (typeof outcome !== 'number') throw outcome;
    return new Result(this.#topic, this.#partition, outcome);
  };
}
