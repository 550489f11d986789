/**
 * Takes over the middle of `Aedes.publish`.
 *
 * Aedes numbers a packet, awaits up to three calls of the persistence, depending on `retain` and the QoS, and then emits it. Its clients
 * skip a packet whose number is below one that they have seen. So whichever packet waits is lost to any that does not. The hook therefore
 * lets Aedes pass those calls without waiting, and hands over each packet in the turn in which it got its number.
 */
import type { Broker, Done, Packet } from './host.js';

/** Unlike a promise, this continues in the same turn. */
// biome-ignore lint/suspicious/noThenProperty: it stands in for a promise
const AT_ONCE = { then: (next: (subscriptions: []) => void): void => next([]) };
const NO_STEPS = {
  storeRetained: () => AT_ONCE,
  subscriptionsByTopic: () => AT_ONCE,
  outgoingEnqueueCombi: () => AT_ONCE,
};

/** @param handle stores and emits a packet. Once it resolves, Aedes emits `publish` and calls the publisher back. */
export function hookPublish(broker: Broker, handle: (packet: Packet) => Promise<unknown>): void {
  // Only `publish` sees this view, so the application's listeners and hooks get the real broker.
  const view = {
    __proto__: broker,
    persistence: NO_STEPS,
    mq: { emit: (packet: Packet, done: Done) => void handle(packet).then(() => done(), done) },
    emit: (event: string, ...args: unknown[]) => broker.emit(event, ...args),
    published: (...args: unknown[]) => broker.published(...args),
    get counter(): number {
      return broker.counter;
    },
    set counter(value: number) {
      broker.counter = value;
    },
  };
  broker.publish = broker.publish.bind(view);
}
