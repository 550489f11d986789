/**
 * The promises of `send`. The garbage collector copies whatever a record in flight keeps alive, so a record keeps only the `resolve`
 * of its promise: no callback of its own, and no `reject`.
 *
 * Rejecting through `resolve` takes a microtask. So every promise settles one microtask after its outcome is known, which keeps
 * successes and failures in order.
 */
import type { SendCallback, SendResult } from '../options.js';
import { plainClass } from '../plain-class.js';

export type Resolve = (result: SendResult | Thenable) => void;

interface Thenable {
  then(fulfill: (result: SendResult) => void, reject: (error: Error) => void): void;
}

const Result = plainClass<SendResult, [string, number, number]>(function (topic, partition, offset) {
  this.topic = topic;
  this.partition = partition;
  this.offset = offset;
});

let lastResolve: unknown;

function keepResolve(resolve: unknown): void {
  lastResolve = resolve;
}

/** Creates a promise, and replaces the list's last entry with its `resolve`. */
export function promiseInto(list: (SendCallback | Resolve)[]): Promise<SendResult> {
  const promise = new Promise<SendResult>(keepResolve);
  list[list.length - 1] = lastResolve as Resolve;
  return promise;
}

/** Fulfills the promises of a batch's first `count` records. @param baseOffset the first record's offset; −1 if unknown */
export function fulfillAll(
  resolves: readonly Resolve[],
  count: number,
  { topic, partition, offset: baseOffset }: SendResult,
): void {
  void Promise.resolve().then(() => {
    for (let i = 0; i < count; i++) resolves[i]!(new Result(topic, partition, baseOffset < 0 ? -1 : baseOffset + i));
  });
}

/** The slow path: wraps `resolve` in a callback that can also reject. */
export function callbackOf(resolve: Resolve, topic: string): SendCallback {
  return (error, offset, partition) =>
    // biome-ignore lint/suspicious/noThenProperty: a thenable can reject the promise
    resolve({ then: (fulfill, reject) => (error ? reject(error) : fulfill(new Result(topic, partition, offset))) });
}
