/**
 * The retained messages with QoS 1 that a persistent session is owed: those of new subscriptions that were not sent yet, and those that
 * the client has not acknowledged. They do not pass through the session's queue, so a topology entry of that queue names their filters
 * or topics. The next connection is first sent what is retained there by then.
 *
 * The entry is written before the SUBACK, so it survives a crash. It may then name too much, since it follows the acknowledgements only
 * about once a second, and at the last one. Entries cannot be replaced, so two keys take turns, and the old entry is removed after the new
 * one is added. The entries are stored.
 */
import type { Topology } from '../../queue/main.js';

const PREFIX = 'mqtt/owed/';
/** The most filters that an entry lists. With filters of 255 bytes, that keeps the entry within its size limit. */
const MAX_FILTERS = 500;

interface Debt<Subscription> {
  /** The number of the connection that wrote the entry. It and `revision` say which of two entries is the newer. */
  readonly connection: number;
  readonly revision: number;
  /** 'all' stands for every subscription of the session, if there are too many to list. */
  readonly subscriptions: readonly Subscription[] | 'all';
}

export class OwedRetained<Subscription> {
  readonly #topology: Topology;
  readonly #queue: number;
  readonly #connection: number;
  /** The subscriptions whose retained messages have not all been sent. */
  readonly #unsent = new Set<Subscription>();
  /** The retained messages in flight. Each maps a subscription to the message's exact topic to the subscription that caused its sending. */
  readonly #inFlight = new Map<Subscription, Subscription>();
  #isChanged = false;
  #saved: Promise<void> | undefined;

  constructor(topology: Topology, queue: number, connection: number) {
    this.#topology = topology;
    this.#queue = queue;
    this.#connection = connection;
  }

  /**
   * Returns the subscriptions whose retained messages earlier connections have not delivered, and records that this connection owes them.
   * @param all the session's subscriptions with QoS 1
   */
  resume(all: readonly Subscription[]): readonly Subscription[] {
    const stored = this.#debtAt(this.#keys.current)?.subscriptions ?? [];
    const owed = stored === 'all' ? all : stored;
    for (const subscription of owed) this.#unsent.add(subscription);
    if (stored === 'all') this.#change();
    return owed;
  }

  /** Records new subscriptions, before their messages are sent. Never rejects. */
  async add(subscriptions: readonly Subscription[]): Promise<void> {
    if (subscriptions.length === 0) return;
    for (const subscription of subscriptions) this.#unsent.add(subscription);
    this.#isChanged = true;
    await this.save();
  }

  /** @param topic a subscription to the topic of a message that is being sent @returns the function to call at its acknowledgement */
  onSent(topic: Subscription, sentFor: Subscription): () => void {
    this.#inFlight.set(topic, sentFor);
    return () => {
      this.#inFlight.delete(topic);
      if (!this.#unsent.has(sentFor)) this.#change();
    };
  }

  onAllSent(subscription: Subscription): void {
    if (this.#unsent.delete(subscription)) this.#change();
  }

  /** Brings the entry up to date. Never rejects: if the node is cut off or out of memory, the next call tries again. */
  save(): Promise<void> | undefined {
    if (!this.#isChanged) return this.#saved;
    this.#isChanged = false;
    this.#saved = Promise.resolve(this.#saved)
      .then(() => this.#write())
      .catch(() => {
        this.#isChanged = true;
      });
    return this.#saved;
  }

  #change(): void {
    this.#isChanged = true;
    if (this.#unsent.size + this.#inFlight.size === 0) void this.save();
  }

  async #write(): Promise<void> {
    const connection = this.#connection;
    const { current, spare } = this.#keys;
    const previous = this.#debtAt(current);
    // A later connection has taken the session over, and its entry must not be overwritten.
    if (previous !== undefined && previous.connection > connection) return;
    const owed = [...this.#inFlight].flatMap(([topic, sentFor]) => (this.#unsent.has(sentFor) ? [] : [topic]));
    for (const subscription of this.#unsent) owed.push(subscription);
    await this.#remove(spare);
    if (owed.length > 0) {
      const revision = (previous?.revision ?? 0) + 1;
      const value: Debt<Subscription> = {
        connection,
        revision,
        subscriptions: owed.length > MAX_FILTERS ? 'all' : owed,
      };
      await this.#topology.add({ key: spare, value, queue: this.#queue }, this.#guard);
      // The queue is gone, or another connection of the session has taken the key first.
      if (this.#debtAt(spare)?.connection !== connection) {
        this.#isChanged = true;
        return;
      }
    }
    await this.#remove(current);
  }

  async #remove(key: string): Promise<void> {
    const debt = this.#debtAt(key);
    if (debt !== undefined && debt.connection <= this.#connection) await this.#topology.remove(key, {}, this.#guard);
  }

  get #guard(): { readonly fence: readonly [queue: number, connection: number] } {
    return { fence: [this.#queue, this.#connection] };
  }

  /** The key of the newer entry, and the key for the next one. */
  get #keys(): { readonly current: string; readonly spare: string } {
    const [a, b] = [`${PREFIX}${this.#queue}/a`, `${PREFIX}${this.#queue}/b`];
    return isNewer(this.#debtAt(a), this.#debtAt(b)) ? { current: a, spare: b } : { current: b, spare: a };
  }

  #debtAt(key: string): Debt<Subscription> | undefined {
    return this.#topology.entry(key)?.value as Debt<Subscription> | undefined;
  }
}

function isNewer(debt: Debt<unknown> | undefined, other: Debt<unknown> | undefined): boolean {
  if (debt === undefined || other === undefined) return debt !== undefined;
  return debt.connection === other.connection ? debt.revision > other.revision : debt.connection > other.connection;
}
