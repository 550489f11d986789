/**
 * A JMS consumer or browser on any number of queues, with ActiveMQ's flow control: `prefetch` limits the dispatches that the client
 * has not yet reported as *seen*. A seen message is still held until it is acknowledged, so the engine's prefetch grows with them.
 *
 * With a prefetch of 0, it holds nothing in advance: it consumes from the engine only while a `pull` waits.
 */
import { MAX_TIMER_MS } from '../../../concurrency/timer-limit.js';
import { invariant, type Timer } from '../../../main.js';
import { SequenceMap } from '../../../queue/contract/sequence-map.js';
import type {
  ConsumeOptions,
  Delivery,
  Queue,
  QueueConsumer,
  QueuedMessage,
  RemoteClient,
} from '../../../queue/main.js';
import { isStream } from '../../../exchange/routing/queue-declaration.js';
import type { BrokerConnection } from '../../../listener/connection.js';
import { destinationOf } from './destinations.js';
import { type Dispatcher, within } from './dispatcher.js';
import { charge, hasCode, JmsError } from './errors.js';
import { fromStored, type JmsMessage, sizeOf, stepsOf } from './message.js';
import { type Router, subscriptionInfoOf } from './router.js';
import { type MessageFilter, SELECTOR_STEPS } from './selector.js';

/** The resource that the error message names when a connection exceeds its limit on retained memory. */
export const RETAINED = 'the consumers and open transactions of this connection';
/** Estimated memory of consuming from one queue, and of a page of messages that a browser or a pull scans. */
const BYTES = { source: 1024, filteredSource: 16 * 1024, page: 2 ** 20 };
/** The memory overhead of moving one message to the dead-letter queue. */
const LETTER_BYTES = 4096;
/** A message that could not be dead-lettered waits this long before a retry, so that an expired one does not cause a busy loop. */
const RETRY_MS = 1000;
/**
 * When the node's memory is full, a consumer with this many unacknowledged messages may not pull more. The engine bounds consumers that
 * do not pull.
 */
const HELD_WHEN_FULL = 100;
/** The step budget for a selector that the consumer evaluates. It exceeds a selector's own step limit. */
const MAX_SELECTOR_STEPS = 2 ** 29;

/** A message that was sent to the client. The message itself is not kept: a client may hold gigabytes. */
export interface Dispatch {
  /** The dispatch's sequence number, from `Ids.nextSequence`. */
  readonly sequence: number;
  /** The message's JMSMessageID. */
  readonly id: string | undefined;
  readonly bytes: number;
  readonly redeliveries: number;
  /** The earlier deliveries that have failed. The others were interrupted by the loss of a node. */
  readonly failures: number;
  /** The queue's delivery; undefined for a browser. */
  readonly delivery: Delivery | undefined;
  /** Whether an open transaction has acknowledged the message. */
  isEnlisted: boolean;
}

export interface ConsumerEvents {
  /** Called for each dispatched message. Must not throw. */
  onMessage(dispatch: Dispatch, message: JmsMessage): void;
  /** Called when a browser has reached the end, or a pull has timed out without a message. */
  onEnd?(): void;
  /** Neither `onMessage` nor `onEnd` runs before this promise resolves. */
  readonly ready?: Promise<void> | undefined;
}

export interface ConsumerSetup extends ConsumerEvents {
  readonly router: Router;
  readonly transport: BrokerConnection;
  readonly dispatcher: Dispatcher;
  readonly client: RemoteClient;
  /** Whether an earlier socket of this connection may still hold messages. */
  readonly isSuccessor: boolean;
  readonly prefetch: number;
  /** The consumer's message selector. */
  readonly filter: MessageFilter | undefined;
  /** The consumer skips messages whose ids begin with this prefix, leaving them in their queues. */
  readonly except: string | undefined;
  /**
   * Whether the client may read a subscription's message; if not, the message is dropped.
   * @throws JmsError Security if the client has lost its right to consume
   */
  mayRead(message: JmsMessage, queue: Queue): boolean;
  /** The consumer has asked to be the only active consumer of a queue. */
  readonly isExclusive: boolean;
  readonly options: Pick<ConsumeOptions, 'priority' | 'single'>;
  /** Called when the consumer cannot continue, and the connection must close. */
  onLost(error: unknown): void;
  /** Called after the consumer has returned its messages. */
  onClosed(): Promise<unknown>;
}

interface Source {
  readonly queue: Queue;
  /** Whether the queue was matched by a wildcard, so that its deletion is not an error. */
  readonly isOptional: boolean;
  /** Bytes charged to the connection. */
  readonly bytes: number;
  /** The current attachment to the queue. Each attachment is a new object, so that a late answer from the engine is recognized as stale. */
  link: { consumer?: QueueConsumer } | undefined;
  /** Resolves when the latest attachment has started, or has been cancelled again. */
  attached?: Promise<void>;
}

export class Consumer {
  readonly #setup: ConsumerSetup;
  readonly #sources = new Map<number, Source>();
  /** The maps of seen and unseen dispatches are both keyed by sequence number. */
  readonly #seen = new Map<number, Dispatch>();
  #unseen = new SequenceMap<Dispatch>();
  #prefetch: number;
  /** The prefetch last given to the engine. */
  #enginePrefetch = 0;
  #isPaused = false;
  #isReady: boolean;
  /** Deliveries that wait for the dispatcher. The engine delivers no more meanwhile. */
  readonly #parked: Delivery[] = [];
  #pull: { isWaiting: boolean; timer?: Timer } | undefined;
  /** Resolves when the pulls so far have dispatched or requeued what they took. */
  #pulled: Promise<void> | undefined;
  #isBrowser = false;
  #wakeBrowser: (() => void) | undefined;
  #closing: Promise<void> | undefined;

  constructor(setup: ConsumerSetup) {
    this.#setup = setup;
    this.#prefetch = setup.prefetch;
    this.#isReady = setup.ready === undefined;
    void setup.ready?.then(() => {
      this.#isReady = true;
      this.#update();
    });
  }

  get isBrowser(): boolean {
    return this.#isBrowser;
  }

  get isExclusive(): boolean {
    return this.#setup.isExclusive;
  }

  get isClosed(): boolean {
    return this.#closing !== undefined;
  }

  /** The unacknowledged dispatches: first those that the application has seen, in that order, and then the unseen ones. */
  *pending(): Generator<Dispatch> {
    yield* this.#seen.values();
    yield* this.#unseen.values();
  }

  unseen(): Iterable<Dispatch> {
    return this.#unseen.values();
  }

  find(sequence: number): Dispatch | undefined {
    return this.#unseen.get(sequence) ?? this.#seen.get(sequence);
  }

  /** Marks dispatches as seen by the application. They stay unacknowledged, but no longer count against the prefetch. */
  markSeen(dispatches: readonly Dispatch[]): void {
    for (const dispatch of dispatches) {
      if (this.#unseen.delete(dispatch.sequence) && !this.#isBrowser) this.#seen.set(dispatch.sequence, dispatch);
    }
    this.#update();
  }

  /**
   * Acknowledges messages. Like `release` and `deadLetter`, it never rejects. The commit may wait for the node's next one, so a caller
   * whose client awaits the result calls `Client.hurryAcks`.
   * @returns whether the acknowledgement is committed; if not, the messages may be delivered again
   */
  ack(dispatches: readonly Dispatch[]): Promise<boolean> {
    return all(this.take(dispatches).map((delivery) => delivery.ack()));
  }

  /** Puts messages back, to be delivered again as redelivered. */
  release(dispatches: readonly Dispatch[]): Promise<boolean> {
    return all(this.take(dispatches).map((delivery) => delivery.release()));
  }

  /** Moves messages to the dead-letter queue. @param why becomes their `dlqDeliveryFailureCause` */
  deadLetter(dispatches: readonly Dispatch[], reason: 'rejected' | 'expired', why?: string): Promise<boolean> {
    const sizes = new Map(dispatches.map(({ delivery, bytes }) => [delivery, bytes]));
    return all(this.take(dispatches).map((delivery) => this.#deadLetter(delivery, sizes.get(delivery)!, reason, why)));
  }

  /** Stops tracking these dispatches, and returns their deliveries, which the caller must settle. */
  take(dispatches: readonly Dispatch[]): Delivery[] {
    const deliveries: Delivery[] = [];
    for (const { sequence, delivery } of dispatches) {
      if ((this.#unseen.delete(sequence) || this.#seen.delete(sequence)) && delivery) deliveries.push(delivery);
    }
    // Shrink the engine's prefetch now, before settling these deliveries makes room for more.
    this.#update();
    return deliveries;
  }

  setPrefetch(prefetch: number): void {
    this.#prefetch = this.#isBrowser ? Math.max(prefetch, 1) : prefetch;
    if (prefetch > 0) this.#endPull();
    this.#relink();
  }

  /** With a prefetch of 0, asks for one message. @param timeoutMs 0: do not wait; Infinity: wait for ever */
  pull(timeoutMs: number): void {
    if (this.#prefetch > 0 || this.isClosed) return;
    this.#endPull();
    this.#relink();
    this.#pulled = this.#pullOne(timeoutMs, this.#pulled).catch(this.#setup.onLost);
  }

  /**
   * Closes the consumer and requeues its messages, except those that an open transaction has acknowledged. Never rejects.
   * @param lastSeen the sequence of the last dispatch that reached the application: later ones do not count as delivered
   * @param isInterrupted the broker has ended the connection, so the deliveries have not failed
   */
  close(lastSeen = Infinity, isInterrupted = false): Promise<void> {
    if (this.#closing !== undefined) return this.#closing;
    this.#endPull();
    const detach = (): Promise<void>[] =>
      Array.from(this.#sources.values(), (source) => this.#detach(source, isInterrupted));
    // Detach first, or the consumer would be reassigned messages that it returns. An exclusive consumer detaches last,
    // or its successor would get later messages before the returned ones.
    const work: Promise<unknown>[] = this.#setup.options.single ? [] : detach();
    // A closing session or connection reports one `lastSeen` for all its consumers. If that dispatch was another consumer's, the
    // application may or may not have seen this one's earlier messages. They are marked as redelivered but, as in ActiveMQ, count no
    // failed attempt.
    const isLastSeenOwn = lastSeen === Infinity || this.find(lastSeen) !== undefined;
    for (const { sequence, delivery, isEnlisted } of this.pending()) {
      invariant(!isEnlisted || this.#seen.has(sequence), 'a dispatch that a transaction has acknowledged is unseen');
      if (isEnlisted || delivery === undefined) continue;
      const mayBeSeen = sequence <= lastSeen || this.#seen.has(sequence);
      const isInDoubt = mayBeSeen && !isLastSeenOwn && !this.#seen.has(sequence);
      if (isInterrupted || isInDoubt) work.push(delivery.interrupt());
      else work.push(mayBeSeen ? delivery.release() : delivery.requeue());
      this.#seen.delete(sequence);
    }
    for (const delivery of this.#parked.splice(0)) work.push(isInterrupted ? delivery.interrupt() : delivery.requeue());
    work.push(...detach());
    for (const { bytes } of this.#sources.values()) this.#setup.transport.retained.release(bytes);
    this.#unseen = new SequenceMap();
    this.#sources.clear();
    this.#closing = Promise.all(work).then(this.#setup.onClosed).then(ignore, ignore);
    this.#wakeBrowser?.();
    return this.#closing;
  }

  /** Starts consuming from one more queue. Called by `Client`. */
  async add(queue: Queue, isOptional: boolean): Promise<void> {
    if (this.isClosed || this.#sources.has(queue.id) || (isOptional && isStream(queue))) return;
    // A consumer on a stream's queue would take messages that are on their way to the stream's topic.
    if (isStream(queue))
      throw new JmsError('InvalidDestination', 'a stream can be read only by AMQP and Kafka clients');
    const { router, client, isSuccessor } = this.#setup;
    if (isSuccessor) await router.engine.takeOver(queue, client);
    if (this.isClosed || this.#sources.has(queue.id)) return;
    const bytes = this.#filterFor(queue) === undefined ? BYTES.source : BYTES.filteredSource;
    charge(this.#setup.transport.retained, bytes, RETAINED);
    const source: Source = { queue, isOptional, bytes, link: undefined };
    this.#sources.set(queue.id, source);
    if (this.#wantsLinks) await this.#attach(source);
  }

  /** Makes this consumer a browser of the given queues. Called by `Client`. @throws JmsError ResourceAllocation */
  browse(queues: readonly Queue[]): void {
    const { transport, onLost } = this.#setup;
    const bytes = BYTES.page + 8 * queues.length;
    charge(transport.retained, bytes, RETAINED);
    this.#isBrowser = true;
    this.setPrefetch(this.#prefetch);
    void this.#browse(queues)
      .catch(onLost)
      .then(() => transport.retained.release(bytes));
  }

  async #browse(queues: readonly Queue[]): Promise<void> {
    const { router, dispatcher, ready, onEnd } = this.#setup;
    await Promise.race([ready, new Promise<void>((wake) => (this.#wakeBrowser = wake))]);
    for (const queue of queues) {
      await router.whenDeadLettered(queue);
      if (this.isClosed) return;
      for await (const queued of router.engine.browse(queue, { zeroCopy: true })) {
        while (this.#isPaused && !this.isClosed) await new Promise<void>((wake) => (this.#wakeBrowser = wake));
        if (this.isClosed) return;
        if (dispatcher.isOpen) this.#offer(queue, queued, undefined);
        else await new Promise((done) => dispatcher.wait(() => done(this.#offer(queue, queued, undefined))));
      }
    }
    if (!this.isClosed) onEnd?.();
  }

  get #wantsLinks(): boolean {
    return this.#prefetch > 0 || this.#pull?.isWaiting === true;
  }

  #filterFor(queue: Queue): ConsumeOptions['filter'] {
    const { filter, except } = this.#setup;
    if ((filter ?? except) === undefined || subscriptionInfoOf(queue) !== undefined) return undefined;
    const destination = destinationOf(queue.name);
    return (message) =>
      !(except !== undefined && message.id?.startsWith(except)) && (filter?.(fromStored(message, destination)) ?? true);
  }

  #relink(): void {
    for (const source of this.#sources.values()) {
      if (!this.#wantsLinks) void this.#detach(source);
      else if (source.link === undefined) source.attached = this.#attach(source).catch(this.#setup.onLost);
    }
    this.#update();
  }

  async #attach(source: Source): Promise<void> {
    const { queue } = source;
    invariant(source.link === undefined, 'a consumer is attached to a queue twice');
    const link: Source['link'] = {};
    source.link = link;
    this.#update();
    const prefetch = this.#enginePrefetch;
    try {
      link.consumer = await this.#setup.router.engine.consume(queue, {
        ...this.#setup.options,
        // Pulls are never exclusive: each is a new engine consumer, and would wait for an earlier pull's messages.
        ...(this.#prefetch === 0 && { single: false }),
        prefetch,
        lazyAcks: true,
        zeroCopy: true,
        sharesAnswers: true,
        filter: this.#filterFor(queue),
        origin: { client: this.#setup.transport.identity, tag: '' },
        client: this.#setup.client,
        onDelivery: (delivery) => this.#receive(delivery),
        onCancel: (reason) => this.#end(source, reason),
      });
    } catch (error) {
      if (hasCode(error, 'UNKNOWN_QUEUE')) return this.#end(source, 'deleted');
      throw hasCode(error, 'QUEUE_IN_USE') ? new JmsError('General', error.message) : error;
    }
    if (source.link !== link) return link.consumer.cancel();
    if (prefetch !== this.#enginePrefetch) link.consumer.setPrefetch(this.#enginePrefetch);
    if (this.#isPaused) link.consumer.pause();
  }

  async #detach(source: Source, isInterrupted = false): Promise<void> {
    const consumer = source.link?.consumer;
    source.link = undefined;
    await (isInterrupted ? consumer?.interrupt() : consumer?.cancel());
  }

  #end({ queue, isOptional, bytes }: Source, reason: 'deleted' | 'lost'): void {
    if (!this.#sources.delete(queue.id)) return;
    this.#setup.transport.retained.release(bytes);
    if (reason === 'deleted' && isOptional) return;
    const why = reason === 'deleted' ? 'it was deleted' : 'this node was cut off from the cluster';
    this.#setup.onLost(new JmsError('IllegalState', `a consumer of queue "${queue.name}" has ended: ${why}`));
  }

  async #pullOne(timeoutMs: number, earlier: Promise<void> | undefined): Promise<void> {
    const { router, transport, dispatcher, client, onEnd } = this.#setup;
    const held = this.#seen.size + this.#unseen.size;
    if (router.memory.isFull && held >= HELD_WHEN_FULL) {
      throw new JmsError(
        'ResourceAllocation',
        `a consumer has ${held} unacknowledged messages, and ${router.memory.alarm}`,
      );
    }
    const pull: { isWaiting: boolean; timer?: Timer } = { isWaiting: false };
    invariant(this.#pull === undefined, 'a consumer has two pulls');
    this.#pull = pull;
    // A pull that this one has replaced may still be taking a message. It must put that back first, or the next one would overtake it.
    await Promise.all([earlier, ...Array.from(this.#sources.values(), ({ attached }) => attached)]);
    await transport.whenMayDeliver();
    for (const source of [...this.#sources.values()]) {
      while (this.#pull === pull) {
        const filter = this.#filterFor(source.queue);
        const options = { filter, client, zeroCopy: true, sharesAnswers: true };
        const get = async () => (this.#pull === pull ? router.engine.get(source.queue, options) : undefined);
        const taken = await (filter === undefined ? get() : within(dispatcher.scanBudget, BYTES.page, get)).catch(
          (error) => {
            if (!hasCode(error, 'UNKNOWN_QUEUE')) throw error;
            this.#end(source, 'deleted');
          },
        );
        if (!taken) break;
        const offer = (): unknown =>
          this.#pull === pull ? this.#offer(source.queue, taken.delivery, taken.delivery) : taken.delivery.requeue();
        if (dispatcher.isOpen) offer();
        else await new Promise<void>((done) => dispatcher.wait(() => done(void offer())));
      }
    }
    if (this.#pull !== pull) return;
    const giveUp = async (): Promise<void> => {
      this.#endPull();
      // Detach before reporting the end, after which no message may be assigned.
      await Promise.all(Array.from(this.#sources.values(), (source) => this.#detach(source)));
      if (!this.isClosed && this.#pull === undefined) onEnd?.();
    };
    if (timeoutMs === 0) return giveUp();
    if (timeoutMs <= MAX_TIMER_MS) pull.timer = transport.environment.after(timeoutMs, giveUp);
    pull.isWaiting = true;
    this.#relink();
  }

  #endPull(): void {
    this.#setup.transport.environment.cancel(this.#pull?.timer);
    this.#pull = undefined;
  }

  #receive(delivery: Delivery): void {
    const { dispatcher } = this.#setup;
    if (dispatcher.isOpen) return void this.#offer(delivery.queue, delivery, delivery);
    this.#parked.push(delivery);
    this.#update();
    dispatcher.wait(() => {
      const next = this.#parked.shift();
      if (next === undefined) return;
      // The pull may have ended meanwhile.
      if (this.#wantsLinks) this.#offer(next.queue, next, next);
      else void next.requeue();
      this.#update();
    });
  }

  /** Dispatches a message, unless it is unwanted or has expired. Never throws. @param delivery undefined for a browser */
  #offer(queue: Queue, queued: QueuedMessage, delivery: Delivery | undefined): void {
    if (this.isClosed) return void delivery?.requeue();
    const { router, dispatcher, filter } = this.#setup;
    try {
      const message = fromStored(queued.message, destinationOf(queue.name), queued.storedAt);
      const bytes = sizeOf(message);
      const work = { steps: MAX_SELECTOR_STEPS };
      const isChecked = delivery !== undefined && !(message.isUnfiltered && subscriptionInfoOf(queue) !== undefined);
      const isWanted = isChecked || (filter?.(message, work) ?? true);
      dispatcher.spend(stepsOf(message, bytes) + (MAX_SELECTOR_STEPS - work.steps) / SELECTOR_STEPS);
      if (!isWanted) return void delivery?.ack();
      if (message.expiration > 0 && message.expiration < router.now()) {
        return void (delivery && this.#deadLetter(delivery, bytes, 'expired'));
      }
      if (!this.#setup.mayRead(message, queue)) return void delivery?.ack();
      if (this.#pull !== undefined) {
        this.#endPull();
        this.#relink();
      }
      const { redeliveries } = queued;
      const dispatch: Dispatch = {
        sequence: router.ids.nextSequence(),
        id: message.id,
        bytes,
        redeliveries,
        failures: queued.failures,
        delivery,
        isEnlisted: false,
      };
      this.#unseen.add(dispatch.sequence, dispatch);
      this.#setup.onMessage(dispatch, message);
      this.#update();
    } catch (error) {
      this.#setup.onLost(error);
      void delivery?.requeue();
    }
  }

  async #deadLetter(delivery: Delivery, size: number, reason: 'rejected' | 'expired', why?: string): Promise<boolean> {
    const { router, dispatcher } = this.#setup;
    if (!router.decidesFor(delivery.queue)) return delivery.reject();
    const move = async (): Promise<boolean> => {
      const letter = await router.deadLetter(delivery.queue, delivery.message, reason, why);
      if (letter.queues.length === 0) {
        const dropped = delivery.ack();
        router.engine.hurryAcks();
        return dropped;
      }
      await router.engine.commit({ publish: [letter], ack: [delivery] });
      return true;
    };
    const bytes = size + LETTER_BYTES + (why?.length ?? 0);
    try {
      const moved = within(dispatcher.deadLetterBudget, bytes, () => within(router.deadLetterBudget, bytes, move));
      router.trackDeadLetter(delivery.queue, moved);
      return await moved;
    } catch (error) {
      // If the move is refused, fall back on the engine's dead-lettering, which accepts larger annotations, waits for disk space, and sets
      // aside what it cannot store.
      const isRefused = hasCode(error, 'BATCH_TOO_LARGE', 'INVALID_ARGUMENT', 'DISK_FULL', 'OVERLOADED');
      if (isRefused && delivery.queue.settings.deadLetter) return delivery.reject();
      await delivery.release(RETRY_MS);
      return false;
    }
  }

  /** Tells the engine how many messages it may assign to this consumer, and whether it may deliver any now. */
  #update(): void {
    const prefetch = this.#prefetch === 0 ? 1 : this.#prefetch + this.#seen.size;
    const isFull = this.#prefetch > 0 && this.#unseen.size >= this.#prefetch;
    const isPaused = isFull || !this.#isReady || this.#parked.length > 0;
    if (prefetch === this.#enginePrefetch && isPaused === this.#isPaused) return;
    for (const { link } of this.#sources.values()) {
      if (prefetch !== this.#enginePrefetch) link?.consumer?.setPrefetch(prefetch);
      if (isPaused) link?.consumer?.pause();
      else link?.consumer?.resume();
    }
    this.#enginePrefetch = prefetch;
    this.#isPaused = isPaused;
    if (!isPaused) this.#wakeBrowser?.();
  }
}

function all(results: Promise<boolean>[]): Promise<boolean> {
  return results.length === 1 ? results[0]! : Promise.all(results).then((each) => !each.includes(false));
}

function ignore(): void {}
