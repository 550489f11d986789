/**
 * The subscriptions of a connected client. Its session has one queue, from the first subscription on, and each subscription is a
 * binding of that queue, with its options as arguments. So a message is stored once, however many of them it matches.
 */
import { isDeepStrictEqual } from 'node:util';
import type { ISubscribePacket } from 'mqtt-packet';
import { Pacer, VarveError } from '../../main.js';
import type { Delivery, Queue, QueueStats, RemoteClient } from '../../queue/main.js';
import type { QueueBinding } from '../../exchange/exchange-access.js';
import type { Broker } from './broker.js';
import type { Client } from './client.js';
import type { Connected } from './machine.js';
import { FilterIndex } from './filter-index.js';
import { type DirectMessage, MAX_BACKLOG_BYTES, Mailbox } from './mailbox.js';
import { fromAmqp, type MqttMessage, type Sending, publisherOf, unpack } from './messages.js';
import { OwedRetained } from './owed-retained.js';
import { isReliable } from './retained.js';
import { SendWindow } from './send-window.js';
import { Reason, MqttError } from './packets.js';
import { directNodeOf } from './session-queues.js';
import { EXCHANGE, isFilter, routingKeyOf, topicOf } from './topics.js';

/** The limit on a session's subscriptions, since its bindings are loaded and deleted in one turn of the event loop. */
const MAX_SUBSCRIPTIONS = 20_000;
/** The limit on filter shapes (patterns of wildcard levels), since each costs a lookup for every message. */
const MAX_SHAPES = 1000;
/** The work steps for adding or removing a binding, and how many such changes run concurrently. */
const BINDINGS = { steps: 50, atOnce: 500 };
/** The work steps charged for sending a message that has waited in memory. */
const SEND_STEPS = 16;
/** How often the queue of a client that cannot keep up is checked, and the number of messages at which it is purged. */
const SHED = { intervalMs: 5000, messages: 50_000 };
/** How many filters of a SUBSCRIBE are looked up in the retained messages at once. */
const LOOKUPS_AT_ONCE = 16;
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
  readonly outbox: SendWindow;
  readonly #broker: Broker;
  readonly #client: Client;
  readonly #remote: RemoteClient;
  /** Whether an earlier connection with this client id may still hold messages or change subscriptions. */
  readonly #isSuccessor: boolean;
  #queue: Queue | undefined;
  readonly #all = new FilterIndex<Subscription>();
  /** How many subscriptions have QoS 1. */
  #reliableCount = 0;
  /** Whether a subscription with QoS 1 has ended or was lowered during this connection. */
  #hasLoweredQos = false;
  #mailbox: Mailbox | undefined;
  #isDraining = false;
  #isSubscribing = false;
  #shedAt = -Infinity;
  /** The subscriptions with retained messages still to send, and a promise for the end of the sending. */
  readonly #backlog = new Set<Subscription>();
  #retainedSent: Promise<void> | undefined;
  /** Records the retained messages still to be delivered. Undefined unless the session has a queue that outlives the connection. */
  #owed: OwedRetained<Subscription> | undefined;

  constructor(broker: Broker, client: Client, { connection, evicted, isContested }: Connected) {
    // A session's queue has one client, so the connection's number is all that tells its consumers apart.
    this.#remote = { id: 'mqtt', connection };
    this.#isSuccessor = evicted !== undefined || isContested === true;
    this.#broker = broker;
    this.#client = client;
    this.outbox = new SendWindow(broker, client.transport, client, () => this.#drain());
  }

  /** @returns a function to call after the CONNACK, which sends the retained messages that the session is owed */
  async attach(queue: Queue): Promise<() => void> {
    if (this.#isSuccessor) await this.#broker.engine.topology.fence([queue.id, this.#remote.connection]);
    const reliable = this.#load(queue).filter(({ options }) => options.qos !== 0);
    const owed = this.#owed?.resume(reliable) ?? [];
    const release = this.outbox.hold();
    const stamp = owed.length > 0 ? await this.#broker.ask('retainedStamp') : 0;
    if (this.#isSuccessor) await this.#broker.engine.takeOver(queue, this.#remote);
    await this.#consume();
    return () => this.#startRetained(owed, stamp, release, true);
  }

  /** @returns the subscriptions that the queue has */
  #load(queue: Queue): Subscription[] {
    const { engine, exchanges, direct } = this.#broker;
    this.#queue = queue;
    if (queue.owner === undefined) this.#owed = new OwedRetained(engine.topology, queue.id, this.#remote.connection);
    const subscriptions: Subscription[] = [];
    for (const { exchange, routingKey, arguments: options } of exchanges.bindings(queue))
      if (exchange === EXCHANGE) subscriptions.push({ filter: topicOf(routingKey), options });
    for (const subscription of subscriptions) this.#count(subscription, 1);
    void this.#client.transport.pace(5 * this.#all.size);
    if (this.#isDirect) direct.receivers.set(queue.id, (message) => this.#receive(message));
    return subscriptions;
  }

  #consume(): Promise<void> {
    return this.outbox.consume(this.#queue!, this.#remote, (delivery) => this.#deliver(delivery), this.#client.fail);
  }

  /** Whether `close` leaves nothing for a later connection or a dead-letter target: the queue ends with this one, and gets no message back. */
  get leavesNothing(): boolean {
    return this.#isDirect && this.outbox.isSettled;
  }

  /** Gives the unacknowledged messages back to the queue. Never rejects. @param isInterrupted as for `SendWindow.close` */
  async close(isInterrupted: boolean): Promise<void> {
    if (this.#isDirect) this.#broker.direct.receivers.delete(this.#queue!.id);
    this.#broker.counts.subscriptions -= this.#all.size;
    this.#mailbox?.clear();
    // After a subscription's QoS was lowered, the deliveries are returned as failed even if the client is not at fault. Only that tells
    // the next connection that they were in flight with QoS 1, which they must keep.
    const closed = this.outbox.close(isInterrupted && !this.#hasLoweredQos);
    // The deletion shares the commit that cancels the consumer. If it fails, the leader deletes the queue: see duties.ts.
    if (this.leavesNothing && !isInterrupted) this.#broker.queues.delete(this.#queue!).catch(() => {});
    await Promise.all([closed, this.#owed?.save()]);
  }

  /** Does the periodic work: saves which retained messages are owed, and purges an overlong queue. Call it about once a second. */
  check(now: number): void {
    void this.#owed?.save();
    this.#shed(now);
  }

  /** Purges the queue of a client that cannot keep up. Even a client with direct delivery has a queue, for messages from other protocols. */
  #shed(now: number): void {
    const isLossy = (): boolean =>
      this.#isDirect && this.#reliableCount === 0 && !this.#isSubscribing && !this.outbox.isOpen;
    if (now - this.#shedAt < SHED.intervalMs || !isLossy()) return;
    const [{ engine }, queue] = [this.#broker, this.#queue!];
    this.#shedAt = now;
    const purgeIfLong = async ({ ready, readyBytes }: QueueStats): Promise<void> => {
      if ((ready > SHED.messages || readyBytes > MAX_BACKLOG_BYTES) && isLossy())
        this.#onDropped(await engine.purge(queue));
    };
    // Errors are ignored: if the queue is unreachable, its consumer is told.
    engine
      .stats(queue)
      .then(purgeIfLong)
      .catch(() => {});
  }

  /** @param answer sends the SUBACK, which comes before any message of the new subscriptions */
  async subscribe(packet: ISubscribePacket, declare: () => Promise<Queue>, answer: (codes: number[]) => void) {
    const id = packet.properties?.subscriptionIdentifier;
    if (packet.subscriptions.length === 0 || (id !== undefined && !(id > 0)))
      throw new MqttError(Reason.protocolError, 'a SUBSCRIBE has no filter, or the subscription identifier 0');
    const maySubscribe = this.#client.maySubscribe();
    const shapes = new Set<string>();
    let count = this.#all.size;
    const accepted = new Map<string, Subscription>();
    const wantRetained: Subscription[] = [];
    const codes = await new Pacer(this.#broker.node.environment).map(packet.subscriptions, (wanted) => {
      const { topic: filter, qos, nl = false, rap = false, rh = ALWAYS } = wanted;
      if (!isFilter(filter)) return Reason.invalidFilter;
      if (filter.startsWith('$share/')) return Reason.sharedSubscriptionsNotSupported;
      if (!maySubscribe) return Reason.notAuthorized;
      const isNew = !accepted.has(filter) && this.#all.get(filter).length === 0;
      if (isNew && !this.#admits(filter, count, shapes)) return Reason.quotaExceeded;
      const options: Options = {
        qos: qos ? 1 : 0,
        ...(nl && { 'no-local': nl }),
        ...(rap && { 'retain-as-published': rap }),
        ...(id && { id }),
      };
      accepted.set(filter, { filter, options });
      if (rh === ALWAYS || (rh === IF_NEW && isNew)) wantRetained.push({ filter, options });
      if (isNew) count++;
      return options.qos!;
    });
    if (this.#backlog.size + wantRetained.length > 2 * MAX_SUBSCRIPTIONS)
      throw new MqttError(
        Reason.quotaExceeded,
        'too many subscriptions wait for their retained messages',
        'OVERLOADED',
      );
    const release = this.outbox.hold();
    this.#isSubscribing = true;
    const isFirst = accepted.size > 0 && this.#queue === undefined;
    if (isFirst) this.#load(await declare());
    // The consumer starts together with the bindings, so that both share an fsync. The outbox holds its messages back until the SUBACK.
    await allFinished([this.#replace(accepted), isFirst && this.#consume()]);
    this.#isSubscribing = false;
    // Send only the messages retained up to this sequence number. Later ones arrive through the queue, since retaining precedes routing.
    const stamp = wantRetained.length > 0 ? await this.#broker.ask('retainedStamp') : 0;
    if (stamp > 0) await this.#owed?.add(await this.#withReliableRetained(wantRetained, stamp));
    answer(codes);
    this.#startRetained(wantRetained, stamp, release, false);
  }

  /** The subscriptions that will be sent a retained message with QoS 1. */
  async #withReliableRetained(subscriptions: readonly Subscription[], stamp: number): Promise<Subscription[]> {
    const { transport, vhost } = this.#client;
    const hasOne = async ({ filter }: Subscription): Promise<boolean> => {
      for (let from: string | undefined; !transport.closed; ) {
        const { messages, next } = await this.#broker.ask('retained', {
          vhost,
          filter,
          stamp,
          from,
          firstReliable: true,
        });
        if (messages.some(isReliable)) return true;
        if (next === undefined) break;
        from = next;
      }
      return false;
    };
    const found: Subscription[] = [];
    for (const left = subscriptions.filter(({ options }) => options.qos !== 0); left.length > 0; ) {
      const some = left.splice(0, LOOKUPS_AT_ONCE);
      const answers = await Promise.all(some.map(hasOne));
      found.push(...some.filter((_, i) => answers[i]));
    }
    return found;
  }

  /** Sends the retained messages of these subscriptions in the background, and then calls `release`. */
  #startRetained(subscriptions: readonly Subscription[], stamp: number, release: () => void, dup: boolean): void {
    if (stamp === 0) {
      for (const subscription of subscriptions) this.#owed?.onAllSent(subscription);
      release();
      return;
    }
    for (const subscription of subscriptions) this.#backlog.add(subscription);
    this.#retainedSent = Promise.resolve(this.#retainedSent)
      .then(async () => {
        for (const subscription of subscriptions) {
          await this.#sendRetained(subscription, stamp, dup);
          this.#backlog.delete(subscription);
          if (!this.#client.transport.closed) this.#owed?.onAllSent(subscription);
        }
        release();
      })
      .catch(this.#client.fail);
  }

  /** @returns the reason codes */
  async unsubscribe(filters: readonly string[]): Promise<number[]> {
    if (filters.length === 0) throw new MqttError(Reason.protocolError, 'an UNSUBSCRIBE has no filter');
    const known = await this.#replace(new Map(filters.map((filter) => [filter, undefined])));
    return filters.map((filter) => (known.has(filter) ? Reason.success : Reason.noSubscriptionExisted));
  }

  get #isDirect(): boolean {
    return this.#queue !== undefined && directNodeOf(this.#queue) !== undefined;
  }

  /** Whether a session with `count` subscriptions may add one for this filter. */
  #admits(filter: string, count: number, newShapes: Set<string>): boolean {
    const { alarm, isFull } = this.#broker.node.memory;
    let why = isFull || (this.#queue !== undefined && !this.#isDirect) ? alarm : undefined;
    if (count >= MAX_SUBSCRIPTIONS) why = `a session may have ${MAX_SUBSCRIPTIONS}`;
    else if (!this.#all.fits(filter, newShapes, MAX_SHAPES))
      why = `a session may place wildcards in ${MAX_SHAPES} ways`;
    if (why !== undefined)
      this.#broker.warn(this.#client, 'subscriptions', `refused a subscription to ${JSON.stringify(filter)}: ${why}`);
    return why === undefined;
  }

  /** @returns the filters that had a subscription before */
  async #replace(byFilter: ReadonlyMap<string, Subscription | undefined>): Promise<Set<string>> {
    const { transport } = this.#client;
    const known = new Set<string>();
    const left = this.#queue === undefined ? [] : [...byFilter];
    while (left.length > 0 && !transport.closed) {
      const changes = left.splice(0, BINDINGS.atOnce).map(async ([filter, wanted]) => {
        await transport.pace(BINDINGS.steps);
        const old = this.#all.get(filter);
        if (old.length > 0) known.add(filter);
        await this.#rebind(old, wanted);
      });
      await allFinished(changes);
    }
    return known;
  }

  /** The new binding is added before the old ones of its filter are removed, so no message falls between them. */
  async #rebind(old: readonly Subscription[], wanted: Subscription | undefined): Promise<void> {
    const [{ exchanges }, queue] = [this.#broker, this.#queue!];
    const guard = { fence: [queue.id, this.#remote.connection] } as const;
    const outdated = old.filter(({ options }) => !isDeepStrictEqual({ ...options }, wanted?.options));
    if (wanted !== undefined && !(await exchanges.bind(queue, this.#bindingOf(wanted), guard)))
      throw new VarveError('UNKNOWN_QUEUE', "the session's queue has been deleted");
    if (wanted !== undefined && outdated.length === old.length) this.#count(wanted, 1);
    for (const each of outdated) {
      await exchanges.unbind(queue, this.#bindingOf(each), guard);
      this.#count(each, -1);
    }
  }

  #bindingOf({ filter, options }: Subscription): QueueBinding {
    return { vhost: this.#client.vhost, exchange: EXCHANGE, routingKey: routingKeyOf(filter), arguments: options };
  }

  #count(subscription: Subscription, change: 1 | -1): void {
    if (change === 1) this.#all.add(subscription);
    else this.#all.delete(subscription);
    if (subscription.options.qos !== 0) this.#reliableCount += change;
    if (subscription.options.qos !== 0 && change === -1) this.#hasLoweredQos = true;
    this.#broker.counts.subscriptions += change;
  }

  #receive(message: DirectMessage): void {
    if (this.outbox.isOpen && this.#mailbox?.isEmpty !== false) this.#sendDirect(message);
    else if (!this.#client.transport.closed) {
      this.#mailbox ??= new Mailbox(this.#broker.direct.mailboxes, (count) => this.#onDropped(count));
      this.#mailbox.add(message);
      this.outbox.adjust();
    }
  }

  #drain(): void {
    if (this.#mailbox === undefined || this.#isDraining) return;
    this.#isDraining = true;
    while (!this.#mailbox.isEmpty && this.outbox.isOpen) {
      this.#sendDirect(this.#mailbox.take());
      const waiting = this.#client.transport.pace(SEND_STEPS);
      if (waiting !== undefined) void waiting.then(this.outbox.hold());
    }
    this.#isDraining = false;
  }

  #sendDirect({ message, publisher, receivedAt }: DirectMessage): void {
    try {
      this.#client.requireDelivery();
      const sending = this.#sendingOf(message, () => publisher, receivedAt);
      if (sending === undefined || sending.ageMs > 1000 * (message.properties.messageExpiryInterval || Infinity))
        return;
      this.outbox.send(message, { ...sending, qos: 0 });
    } catch (error) {
      this.#client.fail(error);
    }
  }

  #onDropped(count: number): void {
    this.#broker.counts.dropped += count;
    this.#broker.warn(this.#client, 'backlog', 'messages with QoS 0 are dropped, because the client reads too slowly');
  }

  #deliver(delivery: Delivery): void {
    try {
      this.#client.requireDelivery();
      if (!this.#forward(delivery)) void delivery.ack();
    } catch (error) {
      this.#client.fail(error);
      void delivery.requeue();
    }
  }

  /** @returns false if the message is not for this client */
  #forward(delivery: Delivery): boolean {
    const { exchanges, counts } = this.#broker;
    const stored = exchanges.read(delivery.queue, delivery.message);
    const message = fromAmqp(stored);
    if (message === undefined) {
      counts.dropped++;
      this.outbox.deadLetter(delivery);
      return true;
    }
    const sending = this.#sendingOf(message, () => publisherOf(stored), delivery.storedAt, delivery.redeliveries > 0);
    // A failed delivery shows that the message was in flight with QoS 1. It keeps that QoS, even if the subscription's was lowered since.
    const wasInFlight = delivery.failures > 0 && message.qos === 1;
    if (sending === undefined || (sending.dup && sending.qos === 0 && !wasInFlight)) return false;
    this.outbox.send(message, wasInFlight ? { ...sending, qos: 1 } : sending, delivery);
    return true;
  }

  /** @returns undefined if the message is not for the client */
  #sendingOf(
    message: MqttMessage,
    publisher: () => string | undefined,
    storedAt: number,
    dup = false,
  ): (Sending & { readonly ageMs: number }) | undefined {
    const matching = this.#all.matching(message.topic).map(({ options }) => options);
    const wanting = matching.filter((options) => !options['no-local'] || publisher() !== this.#client.id);
    // A message that matches no subscription is still delivered: it predates an UNSUBSCRIBE, or came through an
    // operator's binding. The exception is a topic that begins with `$`, which AMQP's wildcards match and MQTT's do
    // not.
    if (wanting.length === 0 && (matching.length > 0 || message.topic.startsWith('$'))) return undefined;
    const qos = wanting.length > 0 && wanting.every((options) => options.qos === 0) ? 0 : message.qos;
    const retain = message.retain && wanting.some((options) => options['retain-as-published']);
    return { qos, retain, dup, ageMs: this.#broker.node.environment.now() - storedAt, subscriptionIds: idsOf(wanting) };
  }

  /** @param dup an earlier connection may have been sent the messages, so those with QoS 0 are left out */
  async #sendRetained(subscription: Subscription, stamp: number, dup: boolean): Promise<void> {
    const { filter, options } = subscription;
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
        this.#client.requireDelivery();
        const qos = options.qos === 0 ? 0 : message.qos;
        if (dup && qos === 0) continue;
        const sending = { qos, retain: true, dup, ageMs: now - storedAt, subscriptionIds: idsOf([options]) };
        const onAcknowledged =
          qos === 1 ? this.#owed?.onSent({ filter: message.topic, options }, subscription) : undefined;
        this.outbox.send(message, sending, undefined, onAcknowledged);
      }
      transport.retained.release(bytes);
      if (next === undefined) return;
      from = next;
    }
  }
}

/** Like `Promise.all`, but waits for all the work before it rejects, so that none outlives the session. */
async function allFinished(work: readonly unknown[]): Promise<void> {
  await Promise.allSettled(work);
  await Promise.all(work);
}

function idsOf(all: readonly Options[]): number[] {
  return all.flatMap(({ id }) => (Number.isInteger(id) && id! > 0 && id! < 2 ** 28 ? [id!] : []));
}
