/**
 * The subscriptions of a connected client. Its session has one queue, from the first subscription on, and each subscription is a
 * binding of that queue, with its options as arguments. So a message is stored once, however many of them it matches.
 */
import type { ISubscribePacket, ISubscription } from 'mqtt-packet';
import { VarveError } from '../../main.js';
import type { Delivery, Queue } from '../../queue/main.js';
import type { QueueBinding } from '../amqp/exchange-access.js';
import type { Broker } from './broker.js';
import type { Client } from './client.js';
import { fromAmqp, publisherOf, unpack } from './messages.js';
import { Outbox } from './outbox.js';
import { Reason, Refusal } from './packets.js';
import { EXCHANGE, isFilter, matches, routingKeyOf, topicOf } from './topics.js';

const MAX_SUBSCRIPTIONS = 1000;
/** Retain Handling (§3.8.3.1). */
const [ALWAYS, IF_NEW] = [0, 1];

/** The arguments of a binding. They are stored, so they must stay readable. */
type Options = {
  readonly qos?: 0 | 1;
  readonly 'no-local'?: boolean;
  readonly 'retain-as-published'?: boolean;
  readonly id?: number;
};

interface Subscription {
  readonly filter: string;
  readonly options: Options;
}

export class Subscriptions {
  readonly outbox: Outbox;
  readonly #broker: Broker;
  readonly #client: Client;
  #queue: Queue | undefined;
  #all: readonly Subscription[] = [];
  /** The subscriptions whose retained messages are still to be sent, and what ends the sending. */
  #backlog = 0;
  #retainedSent: Promise<void> | undefined;

  constructor(broker: Broker, client: Client) {
    this.#broker = broker;
    this.#client = client;
    this.outbox = new Outbox(broker, client.transport, client);
  }

  get queue(): Queue | undefined {
    return this.#queue;
  }

  async attach(queue: Queue): Promise<void> {
    this.#queue = queue;
    this.#load();
    await this.outbox.consume(queue, (delivery) => this.#deliver(delivery), this.#client.fail);
  }

  /** @param answer sends the SUBACK, which comes before any message of the new subscriptions */
  async subscribe(packet: ISubscribePacket, declare: () => Promise<Queue>, answer: (codes: number[]) => void) {
    const id = packet.properties?.subscriptionIdentifier;
    if (packet.subscriptions.length === 0 || (id !== undefined && !(id > 0)))
      throw new Refusal(Reason.protocolError, 'a SUBSCRIBE has no filter, or the subscription identifier 0');
    const known = new Set(this.#all.map(({ filter }) => filter));
    const accepted = new Map<string, Subscription>();
    const wantRetained: Subscription[] = [];
    const codes = packet.subscriptions.map((wanted) => {
      const { topic: filter, qos, nl = false, rap = false, rh = ALWAYS } = wanted;
      const refusal = this.#refusalOf(wanted, known);
      if (refusal !== undefined) return refusal;
      const options: Options = {
        qos: qos ? 1 : 0,
        ...(nl && { 'no-local': nl }),
        ...(rap && { 'retain-as-published': rap }),
        ...(id && { id }),
      };
      accepted.set(filter, { filter, options });
      if (rh === ALWAYS || (rh === IF_NEW && !known.has(filter))) wantRetained.push({ filter, options });
      known.add(filter);
      return options.qos!;
    });
    if (this.#backlog + wantRetained.length > 2 * MAX_SUBSCRIPTIONS)
      throw new Refusal(Reason.quotaExceeded, 'too many subscriptions wait for their retained messages', 'OVERLOADED');
    const release = this.outbox.hold();
    if (accepted.size > 0 && this.#queue === undefined) await this.attach(await declare());
    await this.#replace(accepted);
    // A message is retained before it is routed, so those with a later stamp come through the queue.
    const stamp = wantRetained.length > 0 ? await this.#broker.ask('retainedStamp') : 0;
    answer(codes);
    if (stamp === 0) return release();
    this.#backlog += wantRetained.length;
    this.#retainedSent = Promise.resolve(this.#retainedSent)
      .then(async () => {
        for (const subscription of wantRetained) await this.#sendRetained(subscription, stamp);
        this.#backlog -= wantRetained.length;
        release();
      })
      .catch(this.#client.fail);
  }

  /** @returns the reason codes */
  async unsubscribe(filters: readonly string[]): Promise<number[]> {
    if (filters.length === 0) throw new Refusal(Reason.protocolError, 'an UNSUBSCRIBE has no filter');
    const known = new Set(this.#all.map(({ filter }) => filter));
    await this.#replace(new Map(filters.map((filter) => [filter, undefined])));
    return filters.map((filter) => (known.has(filter) ? Reason.success : Reason.noSubscriptionExisted));
  }

  #refusalOf({ topic: filter }: ISubscription, known: ReadonlySet<string>): number | undefined {
    if (!isFilter(filter)) return Reason.invalidFilter;
    if (filter.startsWith('$share/')) return Reason.sharedSubscriptionsNotSupported;
    if (known.size >= MAX_SUBSCRIPTIONS && !known.has(filter)) return Reason.quotaExceeded;
    return this.#client.maySubscribe() ? undefined : Reason.notAuthorized;
  }

  /** A new binding is added before the old one of its filter is removed, so no message falls between them. */
  async #replace(byFilter: ReadonlyMap<string, Subscription | undefined>): Promise<void> {
    const [{ exchanges }, queue] = [this.#broker, this.#queue];
    if (queue === undefined) return;
    const added = [...byFilter.values()].filter((each) => each !== undefined).map((each) => this.#bindingOf(each));
    const bound = await Promise.all(added.map((binding) => exchanges.bind(queue, binding)));
    if (bound.includes(false)) throw new VarveError('UNKNOWN_QUEUE', "the session's queue has been deleted");
    const isOutdated = ({ filter, options }: Subscription): boolean =>
      byFilter.has(filter) && JSON.stringify(byFilter.get(filter)?.options) !== JSON.stringify(options);
    this.#load();
    await Promise.all(this.#all.filter(isOutdated).map((each) => exchanges.unbind(queue, this.#bindingOf(each))));
    this.#load();
  }

  #bindingOf({ filter, options }: Subscription): QueueBinding {
    return { vhost: this.#client.vhost, exchange: EXCHANGE, routingKey: routingKeyOf(filter), arguments: options };
  }

  #load(): void {
    const bindings = this.#broker.exchanges.bindings(this.#queue!).filter(({ exchange }) => exchange === EXCHANGE);
    this.#all = bindings.map((each) => ({ filter: topicOf(each.routingKey), options: { ...each.arguments } }));
    void this.#client.transport.pace(5 * bindings.length);
  }

  #deliver(delivery: Delivery): void {
    try {
      this.#client.require('consume', 'queue');
      if (!this.#forward(delivery)) void delivery.ack();
    } catch (error) {
      this.#client.fail(error);
      void delivery.requeue();
    }
  }

  /** @returns false if it is not for the client */
  #forward(delivery: Delivery): boolean {
    const { exchanges, counts, node } = this.#broker;
    const stored = exchanges.read(delivery.queue, delivery.message);
    const message = fromAmqp(stored);
    if (message === undefined) {
      counts.dropped++;
      return false;
    }
    const matching = this.#all.filter(({ filter }) => matches(filter, message.topic)).map(({ options }) => options);
    const wanting = matching.filter((options) => !options['no-local'] || publisherOf(stored) !== this.#client.id);
    // Without a match it is from before an UNSUBSCRIBE, or from a binding that an operator made. But AMQP's wildcards also match `$`.
    if (wanting.length === 0 && (matching.length > 0 || message.topic.startsWith('$'))) return false;
    const qos = wanting.length > 0 && wanting.every((options) => options.qos === 0) ? 0 : message.qos;
    const dup = delivery.redeliveries > 0;
    if (dup && qos === 0) return false;
    const retain = message.retain && wanting.some((options) => options['retain-as-published']);
    const ageMs = node.environment.now() - delivery.storedAt;
    this.outbox.send(message, { qos, retain, dup, ageMs, subscriptionIds: idsOf(wanting) }, delivery);
    return true;
  }

  async #sendRetained({ filter, options }: Subscription, stamp: number): Promise<void> {
    const { transport, vhost } = this.#client;
    for (let from: string | undefined; !transport.closed; ) {
      await this.outbox.whenRoom();
      const { messages, next } = await this.#broker.ask('retained', { vhost, filter, stamp, from });
      const bytes = messages.reduce((sum, { packet }) => sum + packet.length, 0);
      transport.retained.charge(bytes, 'retained messages');
      for (const { packet, storedAt, expiresAt } of messages) {
        await this.outbox.whenRoom();
        const [message, now] = [unpack(packet), transport.environment.now()];
        if (transport.closed || expiresAt <= now) continue;
        const qos = options.qos === 0 ? 0 : message.qos;
        this.outbox.send(message, { qos, retain: true, ageMs: now - storedAt, subscriptionIds: idsOf([options]) });
      }
      transport.retained.release(bytes);
      if (next === undefined) return;
      from = next;
    }
  }
}

function idsOf(all: readonly Options[]): number[] {
  return all.flatMap(({ id }) => (Number.isInteger(id) && id! > 0 && id! < 2 ** 28 ? [id!] : []));
}
