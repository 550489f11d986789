/**
 * A channel's consumers, and the deliveries that its client has not settled.
 *
 * The engine enforces each consumer's prefetch. A limit for the whole channel and a full socket are enforced here, by
 * pausing. A consumer that stays paused by the channel's limit yields its assigned messages to other clients. When the
 * channel has room again, the consumer that yielded first is served first; otherwise consumers that still have messages
 * would starve it.
 *
 * As in RabbitMQ, a prefetch limit without the global flag applies only to consumers that start later. py-amqp, Celery's library, is the
 * exception. Unless the broker calls itself RabbitMQ, Celery assumes the specification: that every such limit changes the running
 * consumers. So for py-amqp it becomes the own limit of each of them. One limit for the whole channel would deadlock Nameko, whose
 * replies would wait behind its requests.
 */
import { ANONYMOUS_CLIENT } from '../../../queue/contract/remote-client.js';
import { SequenceMap } from '../../../queue/contract/sequence-map.js';
import type { ConsumeOptions, Delivery, Queue, QueueConsumer } from '../../../queue/main.js';
import { AmqpError } from '../../../exchange/format/errors.js';
import { Field, type Table } from '../../../exchange/format/field-table.js';
import type { Arguments } from '../protocol/methods.js';
import { decodeProperties, encodeProperties } from '../../../exchange/format/properties.js';
import { authorizeReader } from '../../../exchange/routing/queue-rights.js';
import { changed, type Envelope, toEnvelope } from '../../../exchange/routing/envelope.js';
import { REPLY_TO } from '../../../exchange/routing/names.js';
import { argumentsInForce } from '../../../exchange/routing/policies.js';
import { declarationOf, isStream, queueTypeOf } from '../../../exchange/routing/queue-declaration.js';
import { checkConsumer } from '../../../exchange/streams/subscription.js';
import type { Channel } from './channel.js';
import { ReplyConsumer } from './reply-consumer.js';
import { hasCode } from '../../../exchange/virtual-host.js';

/** A queue's consumer, or a stream's, which cannot drain. */
type Subscription = Omit<QueueConsumer, 'drain'>;

/** When the node's memory is full, a channel with this many unacknowledged deliveries may not ask for more. */
const HELD_WHEN_FULL = 100;

export type Outcome = 'ack' | 'release' | 'postpone' | 'reject';

export interface Unacknowledged {
  readonly tag: number;
  readonly delivery: Delivery;
  /** False for a delivery by `basic.get`, which does not count against the prefetch. */
  readonly isPushed: boolean;
  /** When the message was sent, by the connection's clock. */
  readonly sentAtMs: number;
}

interface Consumer {
  readonly tag: string;
  /** The queue as the client named it. */
  readonly name: string;
  readonly queue: Queue;
  readonly noAck: boolean;
  readonly firstPrefetch: number;
  /** Only py-amqp can make this differ from `firstPrefetch`. */
  prefetch: number;
  readonly subscription: Subscription;
  /** The delivery state; 'limited' means paused by the channel's prefetch limit. */
  flow: 'running' | 'stopped' | 'limited';
}

export class Consumers {
  readonly #channel: Channel;
  readonly #consumers = new Map<string, Consumer>();
  /** Unacknowledged deliveries by delivery tag. */
  #unacknowledged = new SequenceMap<Unacknowledged>();
  #lastTag = 0;
  /** No unacknowledged delivery of a cancelled consumer has a higher tag than this. */
  #tagAtLastCancel = 0;
  /** The prefetch limit of consumers that start from now on; 0 means no limit. */
  #consumerPrefetch = 0;
  #channelPrefetch = 0;
  #pushedCount = 0;
  #lastSettlement: Promise<unknown> | undefined;
  #reply: ReplyConsumer | undefined;
  /** The consumers that have yielded their messages to other clients, oldest first, each with its resume function. */
  readonly #yielded = new Map<Consumer, () => Promise<void>>();
  /** A consumer that yielded its messages earlier. The channel's other consumers wait until it has been served. */
  #preferred: Consumer | undefined;

  constructor(channel: Channel) {
    this.#channel = channel;
  }

  /** Where replies to this channel's requests go, while it consumes direct replies. */
  get replyAddress(): string | undefined {
    return this.#reply?.address;
  }

  qos({ prefetchSize, prefetchCount, global }: Arguments<'basic.qos'>): void {
    if (prefetchSize !== 0) throw new AmqpError('NOT_IMPLEMENTED', `prefetch_size!=0 (${prefetchSize})`);
    if (!global) this.#setConsumerPrefetch(prefetchCount);
    const shared = global ? prefetchCount : 0;
    if (shared === this.#channelPrefetch) return;
    this.#channelPrefetch = shared;
    this.#changePrefetches(({ prefetch }) => prefetch);
    this.updateFlow();
  }

  async consume(name: string, request: Arguments<'basic.consume'>): Promise<void> {
    const { host } = this.#channel;
    const { noAck, exclusive } = request;
    const tag = request.consumerTag || host.generatedName('amq.ctag-');
    if (this.#consumers.has(tag)) throw new AmqpError('NOT_ALLOWED', `attempt to reuse consumer tag '${tag}'`);
    this.#channel.connection.allowance.checkConsumers();
    this.#checkMemory(this.#tagAtLastCancel);
    const queue = name === REPLY_TO ? await this.#declareReplyQueue(tag, noAck) : this.#readable(name);
    const where = host.describe('queue', name);
    const prefetch = this.#consumerPrefetch;
    checkConsumer(queue, request, this.#limit(prefetch), where);
    const priority = priorityOf(request.arguments, where);
    const options: ConsumeOptions = {
      beforeDelivery: () => this.#channel.connection.link.checkRoom(),
      onDelivery: (delivery) => this.#mayStillRead(name, delivery) && this.#push(tag, noAck, delivery),
      onCancel: (reason) => this.#onCancel(tag, reason),
      prefetch: noAck ? 0 : this.#limit(prefetch),
      priority: Math.max(-(2 ** 31), Math.min(priority, 2 ** 31 - 1)),
      exclusive,
      lazyAcks: true,
      zeroCopy: true,
      sharesAnswers: true,
      // RabbitMQ ignores the priority for the single active consumer of a classic queue.
      single: queue.settings.singleActiveConsumer === true && isQuorum(queue),
      origin: { client: this.#channel.connection.identity, tag },
      client: ANONYMOUS_CLIENT,
    };
    const starting: Promise<Subscription> = isStream(queue)
      ? host.streams.consume(queue, request.arguments, options, (error) => this.#channel.fail(error))
      : host.engine.consume(queue, options);
    const subscription = await host.on(queue, starting).catch((error: unknown) => {
      if (!hasCode(error, 'QUEUE_IN_USE')) throw error;
      throw new AmqpError('ACCESS_REFUSED', `${where} in exclusive use`);
    });
    // A program that lowers the limit and then consumes may have meant only the new consumer, as on RabbitMQ. An older one that collects
    // a batch before it acknowledges would stall, so it gets its own limit back.
    if (this.#channel.connection.isPyAmqp) this.#changePrefetches((each) => larger(each.firstPrefetch, each.prefetch));
    this.#consumers.set(tag, {
      tag,
      name,
      queue,
      noAck,
      firstPrefetch: prefetch,
      prefetch,
      subscription,
      flow: 'running',
    });
    this.#channel.connection.allowance.countConsumers(1);
    if (!request.noWait) this.#channel.send('basic.consume-ok', { consumerTag: tag });
    this.updateFlow();
  }

  /** Handles `basic.cancel`. The consumer's deliveries stay unacknowledged, and a standby consumer does not wait for them. */
  async cancel(tag: string): Promise<void> {
    const subscription = this.#remove(tag)?.subscription;
    await subscription?.handOver();
  }

  async get(name: string, noAck: boolean): Promise<void> {
    const channel = this.#channel;
    const queue = this.#readable(name);
    if (isStream(queue))
      throw new AmqpError(
        'NOT_IMPLEMENTED',
        `basic.get not supported by stream queues ${channel.host.describe('queue', name)}`,
      );
    this.#checkMemory(this.#lastTag);
    const { link } = channel.connection;
    if (link.isFull) await link.whenWritable();
    if (!channel.canDeliver) return;
    const options = { client: ANONYMOUS_CLIENT, zeroCopy: true, sharesAnswers: true };
    const result = await channel.host.on(queue, channel.host.engine.get(queue, options));
    if (result === undefined) return channel.send('basic.get-empty');
    const { delivery, ready } = result;
    // Other channels may have filled the socket meanwhile.
    while (!link.checkRoom() && channel.canDeliver) await link.whenWritable();
    // A message that cannot be sent any more is requeued when the channel ends.
    const deliveryTag = this.#record(delivery, noAck && channel.canDeliver, false);
    const { envelope, redelivered } = contentOf(delivery);
    channel.send('basic.get-ok', { ...envelope, deliveryTag, redelivered, messageCount: ready }, envelope);
  }

  /** Handles `basic.ack`, `basic.nack` and `basic.reject`. With `multiple`, tag 0 means all deliveries. */
  settle(tag: number, multiple: boolean, outcome: Outcome): void {
    const entries = this.#take(tag, multiple);
    const { transaction } = this.#channel;
    const settle = (some: readonly Unacknowledged[], how: Outcome): void =>
      transaction === undefined ? this.#apply(some, how) : transaction.settle(some, how);
    if (outcome === 'release') this.#requeue(entries, settle);
    else settle(entries, outcome);
  }

  /** Handles `basic.recover`: requeues all unacknowledged deliveries. */
  requeueAll(): void {
    this.#requeue(this.#take(0, true), (some, how) => this.#apply(some, how));
  }

  /** Stops counting these deliveries against the channel's prefetch. */
  forget(entries: readonly Unacknowledged[]): void {
    for (const { isPushed } of entries) if (isPushed) this.#pushedCount--;
    if (this.#channelPrefetch > 0) this.updateFlow();
  }

  /** Makes deliveries that were settled in a transaction unacknowledged again. */
  restore(entries: readonly Unacknowledged[]): void {
    if (entries.length === 0) return;
    const all = [...entries, ...this.#unacknowledged.values()].sort((a, b) => a.tag - b.tag);
    this.#count(all.length);
    this.#unacknowledged = new SequenceMap();
    for (const entry of all) this.#unacknowledged.add(entry.tag, entry);
  }

  /** Pauses and resumes the consumers after a change of the socket, the channel or its prefetch. */
  updateFlow(): void {
    const isStopped = !this.#channel.canDeliver || this.#channel.connection.link.isFull;
    const isAtLimit = this.#isAtLimit;
    this.#count(this.#consumers.size >> 2);
    if (this.#yielded.size > 0 && this.#preferred === undefined && !isStopped && !isAtLimit) this.#preferNext();
    for (const consumer of this.#consumers.values()) {
      const hasNoRoom = !consumer.noAck && (isAtLimit || (this.#preferred ?? consumer) !== consumer);
      const flow = hasNoRoom ? 'limited' : isStopped ? 'stopped' : 'running';
      if (flow === consumer.flow) continue;
      consumer.flow = flow;
      if (flow === 'running') consumer.subscription.resume();
      else if (flow === 'stopped') consumer.subscription.pause();
      else consumer.subscription.pause((reclaim) => this.#yielded.set(consumer, reclaim));
    }
  }

  /** @throws AmqpError if a delivery has been unacknowledged for too long, or the right to consume has been withdrawn */
  check(nowMs: number, defaultTimeoutMs: number): void {
    const { host, id } = this.#channel;
    for (const { name, queue } of this.#consumers.values()) this.#authorize(name, queue);
    const seen = new Set<Queue>();
    for (const { delivery, sentAtMs } of this.#unacknowledged.values()) {
      // Check only the first delivery of each queue, which is its oldest.
      if (seen.size === seen.add(delivery.queue).size) continue;
      const args = argumentsInForce(delivery.queue, host.router.access);
      const timeoutMs = args.get('x-consumer-timeout')?.integer ?? defaultTimeoutMs;
      if (timeoutMs <= 0 || nowMs - sentAtMs <= timeoutMs) continue;
      const detail = `delivery acknowledgement on channel ${id} timed out. Timeout value used: ${timeoutMs} ms`;
      throw new AmqpError('PRECONDITION_FAILED', detail);
    }
  }

  /** Cancels all consumers first, so that they are not given the requeued messages. */
  close(): void {
    this.#closeReply();
    const { isInterrupted } = this.#channel.connection;
    for (const tag of this.#consumers.keys()) {
      const { subscription } = this.#remove(tag)!;
      this.#channel.track(isInterrupted ? subscription.interrupt() : subscription.cancel());
    }
    this.#apply(this.#take(0, true), isInterrupted ? 'interrupt' : 'release');
  }

  get #isAtLimit(): boolean {
    return this.#channelPrefetch > 0 && this.#pushedCount >= this.#channelPrefetch;
  }

  #setConsumerPrefetch(prefetch: number): void {
    this.#consumerPrefetch = prefetch;
    if (this.#channel.connection.isPyAmqp) this.#changePrefetches(() => prefetch);
  }

  #changePrefetches(prefetchOf: (consumer: Consumer) => number): void {
    this.#count(4 * this.#consumers.size);
    for (const consumer of this.#consumers.values()) {
      consumer.prefetch = prefetchOf(consumer);
      if (!consumer.noAck) consumer.subscription.setPrefetch(this.#limit(consumer.prefetch));
    }
  }

  /** Resumes the consumer that yielded first. If the channel still has room afterwards, all the others resume. */
  #preferNext(): void {
    const [consumer, reclaim] = this.#yielded.entries().next().value!;
    this.#yielded.delete(consumer);
    this.#preferred = consumer;
    void reclaim().then(() => {
      this.#preferred = undefined;
      if (!this.#isAtLimit) {
        for (const each of this.#yielded.values()) void each();
        this.#yielded.clear();
      }
      this.updateFlow();
    });
  }

  /** A quorum queue without a delivery limit requeues at the back, so that a poison message does not block it. */
  #requeue(entries: readonly Unacknowledged[], settle: (some: readonly Unacknowledged[], how: Outcome) => void): void {
    const { access } = this.#channel.host.router;
    const hasNoLimit = (queue: Queue): boolean =>
      isQuorum(queue) && (argumentsInForce(queue, access).get('x-delivery-limit')?.integer ?? 0) < 0;
    const unlimited = new Set([...new Set(entries.map(({ delivery }) => delivery.queue))].filter(hasNoLimit));
    const isPostponed = ({ delivery }: Unacknowledged): boolean => unlimited.has(delivery.queue);
    if (unlimited.size > 0) settle(entries.filter(isPostponed), 'postpone');
    settle(
      entries.filter((each) => !isPostponed(each)),
      'release',
    );
  }

  /**
   * Limits the deliveries left by `basic.get` and cancelled consumers, which the engine does not bound.
   * @param lastTag later deliveries do not count
   */
  #checkMemory(lastTag: number): void {
    const { isFull, alarm } = this.#channel.host.router.node.memory;
    const { size } = this.#unacknowledged;
    let count = 0;
    for (const { tag } of isFull ? this.#unacknowledged.values() : []) {
      if (tag > lastTag || ++count === HELD_WHEN_FULL) break;
    }
    if (count === HELD_WHEN_FULL)
      throw new AmqpError('PRECONDITION_FAILED', `this channel has ${size} unacknowledged deliveries, and ${alarm}`);
  }

  #count(steps: number): void {
    void this.#channel.connection.allowance.pace(steps);
  }

  #readable(name: string): Queue {
    const { host } = this.#channel;
    host.authorize('read', 'queue', name);
    const queue = host.queue(name);
    authorizeReader(host, host.engine.topology, queue);
    return queue;
  }

  /** Checks the rights of a running consumer. @throws AmqpError ACCESS_REFUSED */
  #authorize(name: string, queue: Queue): void {
    const { host } = this.#channel;
    if (name !== REPLY_TO) host.authorize('read', 'queue', name);
    authorizeReader(host, host.engine.topology, queue);
  }

  /** Closes the channel and gives the delivery back if the consumer has lost its right. */
  #mayStillRead(name: string, delivery: Delivery): boolean {
    try {
      this.#authorize(name, delivery.queue);
      return true;
    } catch (error) {
      this.#channel.fail(error);
      this.#track(delivery.requeue());
      return false;
    }
  }

  /** Caps a consumer's prefetch at the limit of the whole channel. */
  #limit(prefetch: number): number {
    return Math.min(prefetch || this.#channelPrefetch, this.#channelPrefetch || prefetch);
  }

  async #declareReplyQueue(tag: string, noAck: boolean): Promise<Queue> {
    if (!noAck) throw new AmqpError('PRECONDITION_FAILED', 'reply consumer cannot acknowledge');
    if (this.#reply !== undefined) throw new AmqpError('PRECONDITION_FAILED', 'reply consumer already set');
    this.#reply = new ReplyConsumer(this.#channel, tag, (envelope) =>
      this.#send(tag, ++this.#lastTag, false, envelope),
    );
    return this.#reply.open();
  }

  #remove(tag: string): Consumer | undefined {
    const consumer = this.#consumers.get(tag);
    if (this.#consumers.delete(tag)) this.#channel.connection.allowance.countConsumers(-1);
    if (consumer !== undefined) this.#yielded.delete(consumer);
    if (this.#reply?.tag === tag) this.#closeReply();
    this.#tagAtLastCancel = this.#lastTag;
    return consumer;
  }

  #closeReply(): void {
    this.#reply?.close();
    this.#reply = undefined;
  }

  #onCancel(tag: string, reason: 'deleted' | 'lost'): void {
    const channel = this.#channel;
    if (this.#remove(tag) === undefined) return;
    if (reason === 'lost') channel.fail(new AmqpError('CONNECTION_FORCED', 'the node has left the cluster'));
    else if (channel.connection.link.capabilities.has('consumer_cancel_notify')) {
      channel.send('basic.cancel', { consumerTag: tag, noWait: true });
    }
  }

  #push(consumerTag: string, noAck: boolean, delivery: Delivery): void {
    const deliveryTag = this.#record(delivery, noAck, true);
    try {
      const { envelope, redelivered } = contentOf(delivery);
      if (this.#reply?.tag === consumerTag) this.#reply.onStored(envelope);
      this.#send(consumerTag, deliveryTag, redelivered, envelope);
    } catch (error) {
      this.#channel.fail(error);
    }
    if (this.#isAtLimit) this.updateFlow();
  }

  #send(consumerTag: string, deliveryTag: number, redelivered: boolean, envelope: Envelope): void {
    const { exchange, routingKey } = envelope;
    this.#channel.send('basic.deliver', { consumerTag, deliveryTag, redelivered, exchange, routingKey }, envelope);
  }

  /** @returns the delivery tag */
  #record(delivery: Delivery, noAck: boolean, isPushed: boolean): number {
    const tag = ++this.#lastTag;
    if (noAck) this.#track(delivery.ack());
    else {
      this.#unacknowledged.add(tag, { tag, delivery, isPushed, sentAtMs: this.#channel.connection.nowMs });
      if (isPushed) this.#pushedCount++;
    }
    return tag;
  }

  #take(tag: number, multiple: boolean): Unacknowledged[] {
    const unacknowledged = this.#unacknowledged;
    const named = unacknowledged.get(tag);
    if (named === undefined && !(multiple && tag === 0)) {
      throw new AmqpError('PRECONDITION_FAILED', `unknown delivery tag ${tag}`);
    }
    const entries: Unacknowledged[] = [];
    for (const entry of multiple ? unacknowledged.values() : [named!]) {
      entries.push(entry);
      unacknowledged.delete(entry.tag);
      if (entry === named) break;
    }
    this.#count(entries.length >> 2);
    return entries;
  }

  #apply(entries: readonly Unacknowledged[], outcome: Outcome | 'interrupt'): void {
    for (const { delivery } of entries) this.#track(delivery[outcome]());
    this.forget(entries);
  }

  /** Makes the channel's close wait for a settlement. Those of one batch share a promise, which is tracked once. */
  #track(settlement: Promise<unknown>): void {
    if (settlement !== this.#lastSettlement) this.#channel.track(settlement);
    this.#lastSettlement = settlement;
  }
}

/** @throws AmqpError PRECONDITION_FAILED for arguments of `basic.consume` that would have no effect here */
function priorityOf(args: Table, where: string): number {
  const refuse = (name: string, why: string): AmqpError =>
    new AmqpError('PRECONDITION_FAILED', `invalid arg '${name}' for ${where}: ${why}`);
  const field = args.get('x-priority');
  const priority = field === undefined ? 0 : field.integer;
  if (priority === undefined) throw refuse('x-priority', `expected an integer, got ${field!.typeName}`);
  return priority;
}

/** The larger of two prefetch limits, where 0 means none. */
function larger(a: number, b: number): number {
  return a === 0 || b === 0 ? 0 : Math.max(a, b);
}

function isQuorum(queue: Queue): boolean {
  return queueTypeOf(declarationOf(queue).arguments) === 'quorum';
}

/**
 * The envelope of a delivery, and its `redelivered` flag. A quorum queue adds the count as a header. As in RabbitMQ, the first delivery of
 * a dead letter counts its earlier rejections, so the count rises in a retry loop through a dead-letter exchange.
 */
function contentOf({ message, queue, redeliveries }: Delivery): { envelope: Envelope; redelivered: boolean } {
  const envelope = toEnvelope(message, queue.name);
  const count = redeliveries || (envelope.annotations.get('rejections')?.integer ?? 0);
  if (count === 0 || !isQuorum(queue)) return { envelope, redelivered: redeliveries > 0 };
  const properties = decodeProperties(envelope.properties);
  const headers = changed(properties.headers, { 'x-delivery-count': Field.long(count) });
  return { envelope: { ...envelope, properties: encodeProperties({ ...properties, headers }) }, redelivered: true };
}
