/** A local transaction. It is kept in memory until it commits, and its messages are routed then. */
import type { Delivery } from '../../../queue/main.js';
import type { Consumer, Dispatch } from './consumer.js';
import { JmsError } from './errors.js';
import type { Send } from './router.js';

export class Transaction {
  readonly sends: Send[] = [];
  /** Bytes charged against the connection's limit. */
  bytes = 0;
  #failure: JmsError | undefined;
  readonly #acks = new Map<Consumer, Set<Dispatch>>();

  /** Why the transaction cannot commit. */
  get failure(): JmsError | undefined {
    return this.#failure;
  }

  /** Marks the transaction rollback-only. Clients send without waiting for responses, so the commit must report the failure. */
  fail(why: string): void {
    this.#failure ??= new JmsError('TransactionRolledBack', `the transaction was rolled back: ${why}`);
  }

  ack(consumer: Consumer, dispatches: readonly Dispatch[]): void {
    consumer.markSeen(dispatches);
    if (consumer.isBrowser) return;
    const enlisted = this.#acks.get(consumer) ?? new Set();
    this.#acks.set(consumer, enlisted);
    for (const dispatch of dispatches) {
      dispatch.isEnlisted = true;
      enlisted.add(dispatch);
    }
  }

  /** Takes the acknowledged deliveries from their consumers. Called by `Client`. */
  takeDeliveries(): Delivery[] {
    const deliveries = [...this.#acks].flatMap(([consumer, dispatches]) => consumer.take([...dispatches]));
    this.#acks.clear();
    return deliveries;
  }

  /**
   * Rolls back the acknowledgements; called by `Client`. As in ActiveMQ, an open consumer keeps its messages, which the client library
   * delivers again.
   */
  undoAcks(): void {
    for (const [consumer, dispatches] of this.#acks) {
      for (const dispatch of dispatches) dispatch.isEnlisted = false;
      if (consumer.isClosed) void consumer.release([...dispatches]);
    }
    this.#acks.clear();
  }
}
