/**
 * One JMS connection, free of any protocol: its rights, consumers, transactions and temporary destinations.
 *
 * Call the methods in the order of the client's frames, without awaiting one before the next. A method that must finish first
 * pauses the transport until it has. They fail with a `JmsError` for the client; any other error means that the outcome is unknown,
 * and the connection must be closed, so that a `failover:` client tries another node.
 */
import { isDeepStrictEqual } from 'node:util';
import { NO_CLIENT, type Origin as RequestOrigin } from '../../../concurrency/change-origin.js';
import { type Operation, Pacer, type Resource, VarveError } from '../../../main.js';
import type { Queue, QueueEngine, QueueOwner, QueueSettings, RemoteClient } from '../../../queue/main.js';
import { ANONYMOUS_CLIENT } from '../../../queue/contract/remote-client.js';
import { type Requester, requireRights } from '../../../queue/contract/rights.js';
import { authorizeReader, deniedSourceOf, rightsOnTopic } from '../../../exchange/routing/queue-rights.js';
import { isStream } from '../../../exchange/routing/queue-declaration.js';
import type { BrokerConnection } from '../../../listener/connection.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import { Consumer, type ConsumerEvents, RETAINED } from './consumer.js';
import type { ConsumerOptions } from './consumer-options.js';
import {
  type Destination,
  destinationOf,
  internalName,
  isPattern,
  isPlain,
  isTemporary,
  isTopic,
  isWellFormed,
  matches,
  partsOf,
  queueNameOf,
  uriOf,
  virtualTopicOf,
} from './destinations.js';
import { Dispatcher } from './dispatcher.js';
import { charge, hasCode, JmsError, unsupported } from './errors.js';
import type { Ids } from './ids.js';
import { noQuorum, QUORUM_WAIT_MS } from './login.js';
import { type JmsMessage, type Origin, sizeOf, toStored } from './message.js';
import { Publisher } from './publisher.js';
import {
  type Publication,
  type Router,
  SCHEDULE_QUEUE,
  type Send,
  type SubscriptionInfo,
  settingsOf,
  subscriptionInfoOf,
  topicsOf,
} from './router.js';
import { isScheduled, scheduleOf } from './schedule.js';
import { checkedFilterOf, selectorBytes } from './selector.js';
import { Transaction } from './transaction.js';

/** The per-connection limit on each of consumers, open transactions and temporary destinations. */
const MAX_OBJECTS = 10_000;
/** Estimated memory of a consumer and of each destination. A pattern costs more: every topic send checks it. */
const BYTES = { consumer: 2048, part: 256, pattern: 2048 };
const ATTACHED_AT_ONCE = 500;
const MAX_ID_LENGTH = 255;
const QUORUM_CHECK_MS = 1000;
const SCHEDULER = /^ActiveMQ\.Scheduler\.Management/i;

export interface ClientOptions {
  /** The connection's id. A connection with the id and user of an earlier one replaces it. Default: a new id. */
  readonly connectionId?: string | undefined;
  /** The JMS client id, which names the durable subscriptions; `claimId` reserves it. Default: the connection's id. */
  readonly clientId?: string | undefined;
  /** Called when the connection cannot continue. It should tell the client if possible, and close the connection. */
  onLost(error: unknown): void;
}

export interface SubscribeOptions extends ConsumerOptions, ConsumerEvents {
  readonly destination: Destination;
  readonly prefetch: number;
}

export class Client implements Requester {
  readonly connectionId: string;
  readonly clientId: string;
  readonly ids: Ids;
  readonly #router: Router;
  readonly #engine: QueueEngine;
  readonly #transport: BrokerConnection;
  readonly #onLost: (error: unknown) => void;
  readonly #owner: QueueOwner;
  readonly #dispatcher: Dispatcher;
  readonly #publisher: Publisher;
  readonly #consumers = new Set<Consumer>();
  readonly #transactions = new Set<Transaction>();
  /** The queue names of this connection's durable subscriptions that have a consumer. */
  readonly #activeDurables = new Set<string>();
  /** The ids of the exclusive queues that reserve this connection's client id and temporary destinations. */
  readonly #claims = new Set<number>();
  readonly #unwatch: (() => void)[] = [];
  /** How the queue engine knows this connection. It is anonymous until it has reserved its client id. */
  #remote: RemoteClient = ANONYMOUS_CLIENT;
  /** Whether this socket continues the connection of an earlier one. */
  #isSuccessor = false;
  #isInterrupted = false;
  #pauses = 0;
  #closing: Promise<void> | undefined;

  /** @param transport an authenticated connection @throws JmsError InvalidClientID, ResourceAllocation */
  constructor(router: Router, transport: BrokerConnection, options: ClientOptions) {
    this.connectionId = options.connectionId ?? `ID:${router.ids.unique()}`;
    this.clientId = options.clientId ?? this.connectionId;
    if ([this.connectionId, this.clientId].some((id) => id === '' || id.length > MAX_ID_LENGTH || !isWellFormed(id))) {
      throw new JmsError('InvalidClientID', `a client id must have 1 to ${MAX_ID_LENGTH} characters of valid Unicode`);
    }
    this.ids = router.ids;
    this.#router = router;
    this.#engine = router.engine;
    this.#transport = transport;
    transport.name = options.clientId ?? '';
    try {
      transport.quota.admit();
    } catch (error) {
      throw new JmsError('ResourceAllocation', (error as Error).message);
    }
    this.#onLost = (error) => {
      this.interrupt();
      if (this.#closing === undefined) options.onLost(error);
    };
    this.#owner = router.engine.owner({ hasLeft: () => transport.isAbandoned || this.#closing !== undefined });
    this.#dispatcher = new Dispatcher(transport);
    this.#publisher = new Publisher(router, this);
    const unwatch = this.#engine.topology.watch((change) => {
      if (change.type !== 'queue-removed' || !this.#claims.has(change.queue.id)) return;
      this.#onLost(replaced());
    });
    let cutOffMs = 0;
    const { environment } = transport;
    const timer = environment.every(QUORUM_CHECK_MS, () => {
      cutOffMs = this.#engine.topology.isCurrent ? 0 : cutOffMs + QUORUM_CHECK_MS;
      if (cutOffMs >= QUORUM_WAIT_MS) this.#onLost(noQuorum());
    });
    timer.unref();
    this.#unwatch.push(unwatch, () => environment.cancel(timer));
  }

  get access(): Requester['access'] {
    return this.#transport.access;
  }

  refusal(operation: Operation, { type, name }: Resource): JmsError {
    return this.#notAuthorized(operation, type === 'topic' ? ` the stream's topic: ${name}` : `: ${type}://${name}`);
  }

  /** Whether the broker has stopped reading, in which case the client's silence is not a timeout. */
  get isPaused(): boolean {
    return this.#pauses > 0 || this.#transport.isThrottled;
  }

  /** Whether sends and commits currently wait for disk space. Other frames do not. */
  get isBlocked(): boolean {
    return this.#publisher.isBlocked;
  }

  /** Commits the acknowledgements so far without delay, since the client waits for an answer that depends on them. */
  hurryAcks(): void {
    this.#engine.hurryAcks();
  }

  get hasConsumers(): boolean {
    return this.#consumers.size > 0;
  }

  /** The cluster's clock. */
  now(): number {
    return this.#router.now();
  }

  /** Like `paused`, but first waits until this node's copy of the queue topology is current. */
  inOrder<T>(work: () => Promise<T>): Promise<T> {
    return this.paused(async () => {
      if (!this.#engine.topology.isCurrent) {
        await this.#engine.topology.whenCurrent();
        if (this.#closing !== undefined) throw new JmsError('IllegalState', 'the connection is closed');
      }
      return work();
    });
  }

  /**
   * Like `inOrder`, but fails if the client has stopped waiting and closed its socket. The client may have continued on another socket,
   * and `work` would undo what it did there.
   */
  #unlessGivenUp(origin: RequestOrigin, work: () => Promise<void>): Promise<void> {
    return this.inOrder(async () => {
      if (await this.#transport.hasGivenUp(origin)) throw new JmsError('IllegalState', 'the connection is closed');
      return work();
    });
  }

  /** Runs `work` with the socket paused. Reading resumes one event-loop turn after it ends, so that the caller continues first. */
  async paused<T>(work: () => Promise<T>): Promise<T> {
    this.#pauses++;
    this.#transport.pause();
    try {
      return await work();
    } catch (error) {
      throw refusal(error);
    } finally {
      this.#transport.environment.nextTurn(() => {
        this.#pauses--;
        this.#transport.resume();
      });
    }
  }

  /**
   * Reserves the client id in the whole cluster, until the connection closes.
   * @param isReconnection the connection had an earlier socket, whose messages and temporary destinations this one takes over
   */
  claimId(origin: RequestOrigin, isReconnection = false): Promise<void> {
    const claim = async (): Promise<void> => {
      const name = internalName('client', this.clientId);
      const versionAtStart = this.#engine.topology.version;
      // Adopt first: the earlier socket deletes what it still owns as soon as it loses the client id.
      const temporary = isReconnection ? await this.#findTemporary() : [];
      await this.#adopt(temporary, versionAtStart);
      if (!(await this.#claim(name, {})))
        throw new JmsError('InvalidClientID', `Client: ${this.clientId} already connected`);
      // The topology's version serves as this socket's connection number. The topology still shows this socket's claim of the client id,
      // so a socket that claims the id later gets a higher number.
      this.#remote = { id: JSON.stringify(this.#claimant), connection: this.#engine.topology.version };
      this.#isSuccessor = isReconnection;
      // Adopt the temporary destinations again with this socket's connection number, which is higher than `versionAtStart`. Otherwise the
      // late request of an abandoned socket on a slow node could still take them away.
      await this.#adopt(temporary, this.#remote.connection);
    };
    // A reconnection takes the client id away from the connection's other socket. So it is dropped if the client has given up on this
    // socket: the other socket may then be the one that the client is using.
    return isReconnection ? this.#unlessGivenUp(origin, claim) : this.inOrder(claim);
  }

  /** Notes that the broker is about to close the connection through no fault of the client, so its deliveries do not count as failed. */
  interrupt(): void {
    this.#isInterrupted = true;
  }

  /** Checks that the client may send to the destination, and creates the queues that are missing. */
  async prepare(destination: Destination): Promise<void> {
    const missing = partsOf(destination).flatMap((part) => this.#checkSend(part, false) ?? []);
    if (missing.length > 0) await this.inOrder(() => Promise.all(missing.map((name) => this.#queue(name))));
  }

  /**
   * Sends a message, and resolves when it is stored or added to the transaction. A failure also fails the transaction.
   * @param origin given if the client may send the message again; a queue drops the repeat
   */
  send(message: JmsMessage, budget: RequestBudget, transaction?: Transaction, origin?: Origin): Promise<void> {
    const queue = transaction === undefined ? this.#plainTarget(message) : undefined;
    if (queue === undefined) return this.#send(message, budget, transaction, origin);
    return this.#engine
      .publish([queue], toStored(message, message.expiration && this.now(), undefined, origin), { skipDeleted: true })
      .then(
        (isStored) => {
          if (!isStored) throw full(message);
        },
        (error: unknown) => Promise.reject(refusal(error)),
      );
  }

  /** The target queue, if the message can be stored there at once with no other processing. */
  #plainTarget({ destination, properties }: JmsMessage): Queue | undefined {
    const { topology, throttled } = this.#engine;
    if (throttled || !topology.isCurrent || destination.type !== 'queue' || isScheduled(properties)) return undefined;
    if (!isPlain(destination) || this.isBlocked || !this.#allows('produce', destination)) return undefined;
    const queue = topology.queue(queueNameOf(destination));
    return queue !== undefined && isStream(queue) ? undefined : queue;
  }

  async #send(
    message: JmsMessage,
    budget: RequestBudget,
    transaction: Transaction | undefined,
    origin: Origin | undefined,
  ): Promise<void> {
    try {
      const parts = partsOf(message.destination);
      const isDelayed = isScheduled(message.properties);
      const missing = parts.flatMap((part) => this.#checkSend(part, isDelayed) ?? []);
      if (isRetained(message) && parts.some(isTopic)) throw unsupported('ActiveMQ.Retain', 'MessageFormat');
      const schedule = scheduleOf(message, this.ids, parts.length, () => this.#fanOut(parts, budget));
      const bytes = sizeOf(parts.length === 1 ? message : { ...message, destination: parts[0]! });
      const sends: Send[] = [];
      if (schedule !== undefined) charge(budget, parts.length * schedule.length * BYTES.part, 'the repetitions');
      for (const destination of parts) {
        for (const [copy, delayMs] of schedule ?? [[message, undefined]]) {
          sends.push({
            message: destination === copy.destination ? copy : { ...copy, destination },
            delayMs,
            bytes,
            requester: this,
          });
        }
      }
      const store = (): Promise<boolean> | true =>
        transaction === undefined ? this.#publisher.publish(sends, origin, budget) : this.#stage(sends, transaction);
      // The transport is paused until the message is handed to the engine, not until it is stored.
      const [stored] =
        missing.length === 0 && this.#engine.topology.isCurrent
          ? [store()]
          : await this.inOrder(async () => {
              await Promise.all(missing.map((name) => this.#queue(name)));
              // A queue that was unknown may have turned out to be a stream.
              for (const part of parts) this.#checkSend(part, isDelayed);
              return [store()];
            });
      if (!(await stored)) throw full(message);
    } catch (error) {
      transaction?.fail((error as Error).message);
      throw refusal(error);
    }
  }

  /** Counts the queues and subscriptions that a message for these destinations may reach. */
  #fanOut(parts: readonly Destination[], budget: RequestBudget): number {
    return parts.reduce((sum, part) => {
      if (!isTopic(part)) return sum + 1;
      const { subscriptions, steps } = this.#router.subscriptionsOf(part);
      budget.work(steps, 'the subscriptions of its topics');
      return sum + Math.max(subscriptions.size, 1);
    }, 0);
  }

  /**
   * Creates a consumer. Messages are dispatched from a later event-loop turn on; with several queues, some may be dispatched before the
   * promise resolves.
   */
  subscribe(options: SubscribeOptions): Promise<Consumer> {
    return this.inOrder(async () => {
      limit('consumers', this.#consumers.size);
      const parts = partsOf(options.destination);
      for (const part of parts) this.#checkConsume(part, options);
      const filter = checkedFilterOf(options.selector);
      const { durableName, prefetch, priority, isBrowser, noLocal, ready, onMessage, onEnd = () => {} } = options;
      const topics = parts.filter(isTopic);
      const selector = filter === undefined ? '' : options.selector!;
      const { retained } = this.#transport;
      const bytes = parts.reduce(
        (sum, part) => sum + 4 * part.name.length + (isPattern(part) ? BYTES.pattern : BYTES.part),
        BYTES.consumer + selectorBytes(selector),
      );
      charge(retained, bytes, RETAINED);
      const queues: Queue[] = [];
      let own: Queue | undefined;
      try {
        for (const part of parts) {
          if (isTopic(part)) continue;
          // As in ActiveMQ, a wildcard name for virtual topic consumers also names a queue of its own.
          const name = queueNameOf(part);
          const isVirtual = virtualTopicOf(name) !== undefined && (!isBrowser || this.#engine.topology.queue(name));
          if (!isPattern(part) || isVirtual) queues.push(await this.#queue(name));
        }
        const info: SubscriptionInfo = { topics, selector, except: noLocal ? this.clientId : '' };
        if (topics.length > 0) own = await this.#subscription(info, durableName);
      } catch (error) {
        retained.release(bytes);
        throw error;
      }
      let unwatch = (): void => {};
      const consumer: Consumer = new Consumer({
        router: this.#router,
        transport: this.#transport,
        dispatcher: this.#dispatcher,
        client: this.#remote,
        isSuccessor: this.#isSuccessor,
        prefetch,
        filter,
        except: noLocal ? `${this.connectionId}:` : undefined,
        isExclusive: options.isExclusive === true && topics.length < parts.length,
        mayRead: ({ destination }, queue) => {
          authorizeReader(this, this.#engine.topology, queue);
          if (this.#allows('consume', destination)) return true;
          // The rights on a pattern do not cover every topic that it matches.
          for (const part of isTopic(destination) ? topics : [destination]) this.#authorize('consume', part);
          return false;
        },
        // A durable subscription has a single active consumer, which keeps the order while a lost node still holds some of its messages.
        options: { priority, single: options.isExclusive === true || durableName !== undefined },
        ready,
        onMessage,
        onEnd,
        onLost: this.#onLost,
        onClosed: async () => {
          unwatch();
          retained.release(bytes);
          this.#consumers.delete(consumer);
          if (own?.owner !== undefined) await this.#engine.delete(own, {}, NO_CLIENT);
          else if (own !== undefined) this.#activeDurables.delete(own.name);
        },
      });
      this.#consumers.add(consumer);
      try {
        if (this.#closing !== undefined) throw new JmsError('IllegalState', 'the connection is closed');
        const patterns = parts.filter((part) => !isTopic(part) && isPattern(part));
        if (patterns.length > 0 && !isBrowser) {
          unwatch = this.#engine.topology.watch((change) => {
            if (change.type === 'queue-added' && this.#isMatch(patterns, change.queue))
              consumer.add(change.queue, true).catch(this.#onLost);
          });
        }
        const named = new Set(own === undefined ? queues : [...queues, own]);
        const all = new Set([...named, ...(patterns.length === 0 ? [] : await this.#matching(patterns))]);
        if (isBrowser) consumer.browse([...all]);
        const list = isBrowser ? [] : [...all];
        for (let i = 0; i < list.length; i += ATTACHED_AT_ONCE) {
          await Promise.all(list.slice(i, i + ATTACHED_AT_ONCE).map((queue) => consumer.add(queue, !named.has(queue))));
        }
        return consumer;
      } catch (error) {
        await consumer.close();
        throw error;
      }
    });
  }

  async #matching(patterns: readonly Destination[]): Promise<Queue[]> {
    const matched: Queue[] = [];
    for (const queue of [...this.#engine.topology.queues()]) {
      const wait = this.#transport.pace((patterns.length * (16 + queue.name.length)) / 128);
      if (wait !== undefined) await wait;
      if (this.#isMatch(patterns, queue)) matched.push(queue);
    }
    return matched;
  }

  /** Whether a queue matches a pattern. Wildcard virtual topic queues never do: they hold duplicate messages. */
  #isMatch(patterns: readonly Destination[], queue: Queue): boolean {
    const destination = queue.owner === undefined && !isStream(queue) ? destinationOf(queue.name) : undefined;
    if (destination === undefined || !patterns.some(({ name }) => matches(name, destination.name))) return false;
    if (isPattern(destination) && virtualTopicOf(queue.name) !== undefined) return false;
    return this.#allows('consume', destination) && !deniedSourceOf(this.access, this.#engine.topology, queue);
  }

  /** Deletes a durable subscription. Await the `close` of its consumer first. */
  unsubscribe(durableName: string, origin: RequestOrigin): Promise<void> {
    return this.#unlessGivenUp(origin, async () => {
      const queue = this.#engine.topology.queue(this.#durableQueueName(durableName));
      if (queue === undefined) {
        const message = `No durable subscription exists for clientID: ${this.clientId} and subscriptionName: ${durableName}`;
        throw new JmsError('InvalidDestination', message);
      }
      await this.#deleteDurable(queue, origin);
    });
  }

  /** A temporary destination lasts until it is removed or the connection closes. An ordinary topic needs no creation. */
  create(destination: Destination): Promise<void> {
    return this.inOrder(async () => {
      for (const part of partsOf(destination)) {
        this.#authorize('admin', part);
        const name = queueNameOf(part);
        if (part.type === 'queue' && !isPattern(part)) await this.#queue(name);
        if (!isTemporary(part)) continue;
        limit('temporary destinations', this.#claims.size);
        if (await this.#claim(name, settingsOf(name))) continue;
        throw new JmsError('InvalidDestination', `${uriOf(part)} belongs to another connection`);
      }
    });
  }

  /** Deletes a queue that has no consumer, or one of this connection's temporary destinations. */
  remove(destination: Destination, origin: RequestOrigin): Promise<void> {
    return this.#unlessGivenUp(origin, async () => {
      for (const part of partsOf(destination)) {
        this.#authorize('admin', part);
        const queue = this.#engine.topology.queue(queueNameOf(part));
        if (queue === undefined && isPattern(part)) throw unsupported('deleting by a wildcard', 'InvalidDestination');
        if (part.type === 'topic' && this.#router.isSubscribed(part)) throw inUse(part);
        if (queue === undefined) continue;
        if (isStream(queue)) throw new JmsError('InvalidDestination', 'a stream cannot be deleted over this protocol');
        this.#checkOwner(queue, part);
        await this.#engine.whenReleased(queue);
        const wasClaimed = this.#claims.delete(queue.id);
        await this.#delete(queue, true, origin).catch((error: unknown) => {
          if (hasCode(error, 'UNKNOWN_QUEUE')) return;
          if (wasClaimed) this.#claims.add(queue.id);
          if (!hasCode(error, 'QUEUE_IN_USE')) throw error;
          throw inUse(part);
        });
      }
    });
  }

  /**
   * Reports the cluster's temporary destinations: first the existing ones, then each creation or deletion, before the
   * call that causes it resolves.
   */
  watchTemporary(onChange: (destination: Destination, exists: boolean) => void): () => void {
    const report = (queue: Queue, exists: boolean): void => {
      const destination = queue.owner === undefined ? undefined : destinationOf(queue.name);
      if (destination !== undefined && isTemporary(destination)) onChange(destination, exists);
    };
    for (const queue of this.#engine.topology.queues()) report(queue, true);
    return this.#engine.topology.watch((change) => {
      if ('queue' in change) report(change.queue, change.type === 'queue-added');
    });
  }

  /** @throws JmsError ResourceAllocation */
  begin(): Transaction {
    limit('open transactions', this.#transactions.size);
    const transaction = new Transaction();
    this.#transactions.add(transaction);
    return transaction;
  }

  /**
   * @param isPausing set for a client that does not wait for the response: later frames then wait for the commit, unless it is blocked on
   * disk space
   */
  async commit(transaction: Transaction, budget: RequestBudget, isPausing = false): Promise<void> {
    const commit = (): Promise<void> =>
      isPausing ? this.inOrder(() => this.#commit(transaction, budget)) : this.#commit(transaction, budget);
    if (transaction.sends.length === 0 || transaction.failure !== undefined) return commit();
    try {
      return this.#publisher.whenUnblocked(commit);
    } catch (error) {
      transaction.fail((error as Error).message);
      return commit();
    }
  }

  async #commit(transaction: Transaction, budget: RequestBudget): Promise<void> {
    if (!this.#engine.topology.isCurrent) await this.#engine.topology.whenCurrent();
    let publish: Publication[] = [];
    try {
      if (transaction.failure === undefined && transaction.sends.length > 0) {
        // A transaction may stay open for any time, so its rights are checked again.
        for (const { message } of transaction.sends) this.#authorize('produce', message.destination);
        publish = await this.#publisher.route(transaction.sends, budget);
      }
    } catch (error) {
      transaction.fail((error as Error).message);
    }
    if (!this.#transactions.has(transaction)) transaction.fail('it has ended');
    if (transaction.failure !== undefined) {
      this.rollback(transaction);
      throw transaction.failure;
    }
    this.#forget(transaction);
    const ack = transaction.takeDeliveries();
    await this.#engine.commit({ publish, ack, skipDeleted: true, isBorrowed: true }).catch((error: unknown) => {
      for (const delivery of ack) void delivery.release();
      if (!hasCode(error, 'TRANSACTION_ABORTED', 'INVALID_ARGUMENT', 'BATCH_TOO_LARGE', 'DISK_FULL', 'OVERLOADED'))
        throw error;
      throw new JmsError('TransactionRolledBack', error.message);
    });
  }

  rollback(transaction: Transaction): void {
    this.#forget(transaction);
    transaction.undoAcks();
  }

  /**
   * Rolls back transactions, closes consumers and deletes temporary resources. Never rejects.
   * @param lastSeen as for `Consumer.close`
   */
  close(lastSeen?: number): Promise<void> {
    if (this.#closing !== undefined) return this.#closing;
    for (const unwatch of this.#unwatch) unwatch();
    for (const transaction of this.#transactions) this.rollback(transaction);
    const closed = Array.from(this.#consumers, (consumer) => consumer.close(lastSeen, this.#isInterrupted));
    this.#closing = Promise.all(closed).then(() => this.#owner.close());
    return this.#closing;
  }

  #forget(transaction: Transaction): void {
    if (this.#transactions.delete(transaction)) this.#transport.retained.release(transaction.bytes);
  }

  #stage(sends: readonly Send[], transaction: Transaction): true {
    if (transaction.failure !== undefined || !this.#transactions.has(transaction)) return true;
    const bytes = sends.length * sends[0]!.bytes;
    charge(this.#transport.retained, bytes, RETAINED);
    transaction.bytes += bytes;
    // Copy the body, since a view would keep the socket's whole buffer alive.
    const body = sends[0]!.message.body && Buffer.from(sends[0]!.message.body);
    for (const send of sends) transaction.sends.push({ ...send, message: { ...send.message, body } });
    return true;
  }

  /** Validates a send to the destination. @returns the name of a queue that must be created first, if any */
  #checkSend(destination: Destination, isDelayed: boolean): string | undefined {
    this.#authorize('produce', destination);
    if (isPattern(destination)) {
      throw new JmsError('InvalidDestination', `cannot send to ${uriOf(destination)}: wildcards are for consumers`);
    }
    if (SCHEDULER.test(destination.name)) throw unsupported('managing scheduled messages', 'InvalidDestination');
    const { topology } = this.#engine;
    if (destination.type !== 'topic') {
      const name = queueNameOf(destination);
      const queue = topology.queue(name);
      if (queue === undefined && destination.type === 'queue') return name;
      if (queue === undefined && topology.isCurrent) throw missingTemporary(destination);
      if (queue !== undefined) requireRights(this, rightsOnTopic('produce', queue));
    }
    return isDelayed && isTopic(destination) && !topology.queue(SCHEDULE_QUEUE) ? SCHEDULE_QUEUE : undefined;
  }

  #checkConsume(destination: Destination, options: ConsumerOptions): void {
    this.#authorize('consume', destination);
    if (options.durableName !== undefined && destination.type !== 'topic') {
      throw new JmsError('InvalidDestination', 'a durable subscription needs a topic that is not temporary');
    }
    if (isTopic(destination)) {
      if (options.isBrowser) throw unsupported('browsing a topic', 'InvalidDestination');
      if (options.isRetroactive) throw unsupported('a retroactive consumer of a topic');
      if ((options.pendingLimit ?? 0) > 0) throw unsupported('maximumPendingMessageLimit');
    }
    if (destination.type === 'topic' && destination.name.startsWith('ActiveMQ.Advisory.')) {
      throw new JmsError('InvalidDestination', `${uriOf(destination)}: advisory messages are not supported`);
    }
    const queue = this.#engine.topology.queue(queueNameOf(destination));
    // A consumer of a stream's queue would take the messages that are on their way to the topic.
    if (queue !== undefined && isStream(queue))
      throw new JmsError(
        'InvalidDestination',
        `${uriOf(destination)} is a stream: read it over AMQP, or its topic over Kafka`,
      );
    if (queue !== undefined) authorizeReader(this, this.#engine.topology, queue);
    if (queue !== undefined) this.#checkOwner(queue, destination);
    else if (isTemporary(destination)) throw missingTemporary(destination);
  }

  #checkOwner({ id, owner }: Queue, destination: Destination): void {
    if (owner === undefined || owner === this.#owner.id || this.#claims.has(id)) return;
    throw new JmsError('InvalidDestination', `${uriOf(destination)} belongs to another connection`);
  }

  /** A topic has the ACLs of the exchange with the same name. A client with any right may use temporary destinations. */
  #allows(operation: 'produce' | 'consume' | 'admin', destination: Destination): boolean {
    const { access } = this.#transport;
    if (destination.type === 'queue')
      return access.allows(operation, { type: 'queue', name: queueNameOf(destination) });
    if (destination.type === 'topic') return access.allows(operation, { type: 'exchange', name: destination.name });
    return (['produce', 'consume'] as const).some(
      (any) => access.allowsSome(any, 'queue') || access.allowsSome(any, 'exchange'),
    );
  }

  #authorize(operation: 'produce' | 'consume' | 'admin', destination: Destination): void {
    if (this.#allows(operation, destination)) return;
    const name = destination.type === 'queue' ? queueNameOf(destination) : destination.name;
    this.#transport.access.denied(operation, { type: isTopic(destination) ? 'exchange' : 'queue', name });
    throw this.#notAuthorized(operation, `: ${uriOf(destination)}`);
  }

  #notAuthorized(operation: Operation, object: string): JmsError {
    const what = { produce: 'write to', consume: 'read from', admin: 'create or remove' }[operation];
    return new JmsError(
      'Security',
      `User ${this.#transport.user ?? 'anonymous'} is not authorized to ${what}${object}`,
    );
  }

  /** Creates the queue if it is missing. */
  async #queue(name: string): Promise<Queue> {
    const queue = this.#engine.topology.queue(name);
    if (queue !== undefined) return queue;
    const destination = destinationOf(name);
    if (destination !== undefined && isTemporary(destination)) throw missingTemporary(destination);
    if (destination !== undefined) this.#authorize('admin', destination);
    return this.#declare(name, settingsOf(name));
  }

  async #declare(name: string, settings: QueueSettings): Promise<Queue> {
    const { queue, isNew } = await this.#engine.declareUnchecked(name, settings);
    if (isNew) this.access.changed('created', { type: 'queue', name });
    return queue;
  }

  async #delete(queue: Queue, ifUnused: boolean, origin: RequestOrigin): Promise<void> {
    await this.#engine.delete(queue, { ifUnused }, origin);
    if (queue.owner === undefined) this.access.changed('deleted', { type: 'queue', name: queue.name });
  }

  /** The metadata of this connection's exclusive queues, which all its sockets share. */
  get #claimant(): { readonly connection: string; readonly user: string } {
    const { user, certificate } = this.#transport;
    return { connection: this.connectionId, user: user ?? certificate?.subject ?? '' };
  }

  /** The temporary destinations of this connection's earlier sockets. */
  async #findTemporary(): Promise<Queue[]> {
    const claimant = this.#claimant;
    const isOwn = ({ name, owner, settings: { metadata } }: Queue): boolean =>
      owner !== undefined &&
      (metadata as typeof claimant | undefined)?.connection === claimant.connection &&
      isDeepStrictEqual(metadata, claimant) &&
      name !== internalName('client', this.clientId);
    return new Pacer(this.#transport.environment).filter(this.#engine.topology.queues(), isOwn);
  }

  /** Takes over the temporary destinations of earlier sockets, with their messages. Fails if a later socket has taken them. */
  async #adopt(queues: readonly Queue[], version: number): Promise<void> {
    await Promise.all(
      queues.map(async (queue) => (await this.#owner.adopt(queue, version)) && this.#claims.add(queue.id)),
    );
  }

  /**
   * Declares an exclusive queue, replacing one that an earlier socket of this connection has left, or that a lost node still has.
   * @returns false if another connection owns the name
   */
  async #claim(name: string, settings: QueueSettings): Promise<boolean> {
    const metadata = this.#claimant;
    for (let awaited: number | undefined; ; ) {
      const { queue } = await this.#engine.declare(name, { ...settings, metadata }, this.#owner);
      if (queue.owner === this.#owner.id || this.#claims.has(queue.id)) {
        if (this.#engine.topology.queueById(queue.id) === undefined) throw replaced();
        this.#claims.add(queue.id);
        return true;
      }
      if (isDeepStrictEqual(queue.settings.metadata, metadata)) {
        await this.#engine.delete(queue, {}, NO_CLIENT).catch(unlessDeleted);
        continue;
      }
      if (queue.id === awaited) return false;
      awaited = queue.id;
      await this.#engine.whenReleased(queue);
    }
  }

  /** Finds or creates a subscription's queue. A durable one starts anew if its topics or selector have changed. */
  async #subscription(info: SubscriptionInfo, durableName: string | undefined): Promise<Queue> {
    const name =
      durableName === undefined ? internalName('subscription', this.ids.unique()) : this.#durableQueueName(durableName);
    const settings = { ...settingsOf(name), metadata: { subscription: info } };
    if (durableName === undefined) {
      return (await this.#engine.declare(name, { ...settings, deadLetter: undefined }, this.#owner)).queue;
    }
    this.#checkInactive(name);
    let queue = await this.#declare(name, settings);
    const stored = subscriptionInfoOf(queue);
    if (!isDeepStrictEqual(stored && { ...stored, topics: topicsOf(stored) }, info)) {
      await this.#deleteDurable(queue, NO_CLIENT);
      queue = await this.#declare(name, settings);
    }
    this.#activeDurables.add(name);
    return queue;
  }

  async #deleteDurable(queue: Queue, origin: RequestOrigin): Promise<void> {
    for (const topic of subscriptionInfoOf(queue)?.topics ?? []) this.#authorize('consume', topic);
    this.#checkInactive(queue.name);
    await this.#delete(queue, false, origin).catch(unlessDeleted);
  }

  /** Only this connection needs checking: it owns the client id, so no other can be using the subscription. */
  #checkInactive(queueName: string): void {
    if (this.#activeDurables.has(queueName)) throw new JmsError('General', 'Durable consumer is in use');
  }

  #durableQueueName(durableName: string): string {
    return internalName('durable', `${this.clientId.replace(/[%/]/g, encodeURIComponent)}/${durableName}`);
  }
}

/** Turns an error that the queue engine raises before it stores anything into a JMS error, which leaves the connection open. */
function refusal(error: unknown): unknown {
  if (hasCode(error, 'DISK_FULL', 'OVERLOADED')) return new JmsError('ResourceAllocation', error.message);
  return hasCode(error, 'INVALID_ARGUMENT', 'BATCH_TOO_LARGE') ? new JmsError('General', error.message) : error;
}

function full({ destination }: JmsMessage): JmsError {
  return new JmsError('ResourceAllocation', `${uriOf(destination)} is full`);
}

function inUse(destination: Destination): JmsError {
  return new JmsError('General', `Destination: ${uriOf(destination)} still has an active subscription`);
}

function isRetained({ properties }: JmsMessage): boolean {
  return String(properties['ActiveMQ.Retain']) === 'true';
}

function replaced(): VarveError {
  return new VarveError('SESSION_EXPIRED', 'the connection was replaced, or its node was cut off from the cluster');
}

function unlessDeleted(error: unknown): void {
  if (!hasCode(error, 'UNKNOWN_QUEUE')) throw error;
}

function missingTemporary(destination: Destination): JmsError {
  return new JmsError('DestinationDoesNotExist', `The destination ${uriOf(destination)} does not exist.`);
}

function limit(what: string, count: number): void {
  if (count >= MAX_OBJECTS) throw new JmsError('ResourceAllocation', `a connection may have ${MAX_OBJECTS} ${what}`);
}
