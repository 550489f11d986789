/** The queue engine on one node: turns the public calls into commands of shards. */

import { corruptedNext } from '../contract/corrupted-messages.js';
import type { QueueEngine } from '../contract/engine-types.js';
import { CallOrder } from './call-order.js';
import { copyOfData } from '../../concurrency/data-copy.js';
import { Closing, within } from '../../concurrency/closing.js';
import { supports } from '../../conventions/features.js';
import { emptyStats, mayHoldJobs } from '../contract/job-queues.js';
import { noJobIds, unknownQueue } from '../contract/refusals.js';
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import { BOOLEAN, check, checkFields, FUNCTION, integer, invalid, oneOf } from '../../errors/arguments.js';
import { type AbortOptions, type Node, VarveError } from '../../main.js';
import { accepted } from './accepted.js';
import { Adjustments } from '../duties/adjustments.js';
import { LocalConsumer } from '../consumers/consumer.js';
import {
  checkConsumer,
  checkDeclaration,
  checkGet,
  checkMessage,
  checkPeek,
  checkRedrive,
  idOf,
  NAME,
  requireFeatures,
} from '../contract/arguments.js';
import type { OwnerConnection } from '../contract/connections.js';
import { DeclarationCheck } from '../contract/declaration-check.js';
import { isRevisable, type Revision, withRevision } from '../contract/revisions.js';
import type {
  ConsumeOptions,
  DeadLetterRouter,
  Declaration,
  Delivery,
  QueueConsumer,
  Message,
  Queue,
  QueueAdjuster,
  QueuedMessage,
  QueueOwner,
  QueueSettings,
  QueueStats,
  QueueTransaction,
  RemoteClient,
  TakeOptions,
  TopicQueues,
} from '../contract/types.js';
import type { Lifetime } from '../contract/waiting.js';
import type {
  JobHandler,
  JobPublishOptions,
  ListedMessage,
  NewMessage,
  QueueWorker,
  WorkOptions,
} from '../contract/worker-types.js';
import { Departures } from '../sessions/departures.js';
import { DiskAlarm, TOPOLOGY_TOPIC } from '../sessions/disk-alarm.js';
import type { SessionWait } from '../sessions/lost-connections.js';
import { MessageReader, type Page } from './message-reader.js';
import { NodeJobs } from './node-jobs.js';
import { Owner } from '../sessions/owner.js';
import { Publisher, type PublishKind } from './publisher.js';
import { ReconnectingConsumer } from '../consumers/reconnecting-consumer.js';
import { redriveHead } from './redrive.js';
import { renewOnReturn } from '../sessions/renewals.js';
import { type AnswerOf, type Place, type ShardErrorCode, shardOf } from '../shard/shard-commands.js';
import { type FoundJob, PEEK_BYTES, type QueueUsage } from '../shard/shard-machine.js';
import { ShardDuties } from '../duties/shard-duties.js';
import { type Shard, Shards } from '../sessions/shards.js';
import { TopologyCopy } from '../topology/topology-copy.js';
import { commitTransaction } from '../sessions/transactions.js';
import { Worker } from '../consumers/worker.js';

export { TOPOLOGY_TOPIC };

/** The memory of a consumer on its node, including the broker's state for it. */
const CONSUMER_BYTES = 1536;
/**
 * A node that is out of memory still allows one exclusive queue and one consumer per this many bytes of its limit,
 * since a client may need them to drain a backlog.
 */
const LIMIT_BYTES_PER_DRAINER = 64 * 1024;
/** How long closing waits to end the sessions, which would otherwise expire. */
const CLOSE_MS = 2000;
const TICKET = integer(0);

type Taken = { readonly delivery: Delivery; readonly ready: number };

export class Engine implements QueueEngine {
  readonly topology: TopologyCopy;
  readonly shards: Shards;
  readonly alarm: DiskAlarm;
  readonly publisher: Publisher;
  readonly reader: MessageReader;
  topicQueues: TopicQueues | undefined;
  readonly #node: Node;
  readonly #departures: Departures;
  readonly lifetime: Lifetime;
  readonly #jobs: NodeJobs;
  readonly #declarations: DeclarationCheck;
  readonly #onError: (error: Error) => void;
  readonly #routers = new Map<string, DeadLetterRouter>();
  readonly #adjustments: Adjustments[] = [];
  #adjuster: QueueAdjuster | undefined;
  readonly #order: CallOrder;
  readonly #closing = new Closing('the queue engine is closed');

  constructor(node: Node, lifetime: Lifetime, onError: (error: Error) => void) {
    this.#node = node;
    this.lifetime = lifetime;
    this.#onError = onError;
    this.#jobs = new NodeJobs(node, this, lifetime, onError);
    this.#declarations = new DeclarationCheck(node.options.onEvent);
    this.#departures = new Departures(node, lifetime);
    const shards = new Shards(node, this.#departures, lifetime, onError);
    const topology = new TopologyCopy(node, node.machine(TOPOLOGY_TOPIC, 0), lifetime, onError, (queue) =>
      shards.whenKnown(shardOf(queue)),
    );
    this.shards = shards;
    this.topology = topology;
    this.#order = new CallOrder(topology, node.environment);
    renewOnReturn(node, shards, topology, lifetime);
    this.alarm = new DiskAlarm(node, lifetime, onError);
    this.publisher = new Publisher(node, shards, this.#order, this.alarm, lifetime, onError);
    this.reader = new MessageReader(shards, lifetime);
    node.memory.track('queue-consumers', () =>
      shards.all.reduce((sum, { deliveryBytes }) => sum + deliveryBytes, this.#consumerCount * CONSUMER_BYTES),
    );
    topology.watch((change) => {
      if (change.type !== 'queue-removed') return;
      for (const receiver of shards.of(change.queue).lastSession?.receivers.values() ?? []) {
        if (receiver.queue.id === change.queue.id) receiver.end('deleted');
      }
    });
    const duties = {
      node,
      engine: this,
      shards,
      topology,
      alarm: this.alarm,
      lifetime,
      onError,
      routers: this.#routers,
    };
    shards.follow((shard) => {
      const adjustments = new Adjustments(shard, node, lifetime);
      this.#adjustments.push(adjustments);
      if (this.#adjuster !== undefined) adjustments.follow(this.#adjuster).catch(() => {});
      new ShardDuties(shard, duties).start(adjustments);
    });
  }

  async declare(name: string, given: QueueSettings = {}, owner?: QueueOwner): Promise<Declaration> {
    checkDeclaration(name, given);
    const settings = copyOfData(given);
    const declaration = await this.declareUnchecked(name, settings, owner);
    // A broker compares its clients' declarations itself, by the rules of its protocol.
    const isBrokers = owner !== undefined || settings.metadata !== undefined || !isRevisable(settings);
    if (!declaration.isNew && !isBrokers) this.#declarations.compare(settings, declaration.queue);
    return declaration;
  }

  async declareUnchecked(name: string, settings: QueueSettings, owner?: QueueOwner): Promise<Declaration> {
    this.#closing.check();
    return this.#order.declare(name, () => this.declareFor(NO_CLIENT, name, settings, owner));
  }

  /** Like `declareUnchecked`, for a client. */
  async declareFor(origin: Origin, name: string, settings: QueueSettings, owner?: QueueOwner): Promise<Declaration> {
    checkDeclaration(name, settings);
    requireFeatures(settings, this.#node.cluster.view.featureLevel);
    if (owner !== undefined && !(owner instanceof Owner && owner.isOpen))
      throw invalid('owner', owner, 'an open owner');
    if (this.topology.queue(name) === undefined) {
      this.#checkMemory(`queue ${JSON.stringify(name)} was not created`, owner && this.topology.exclusiveCount);
    }
    const given = [name, settings, owner?.id] as const;
    const adjustment = this.#adjuster?.({ id: 0, name, settings, owner: owner?.id });
    const answer = this.shards.declare(
      adjustment === undefined ? given : [...given, adjustment],
      this.topology.queue(name),
      origin,
    );
    owner?.track(answer);
    const { queue, isNew, stats, notice, revision } = await answer;
    await this.topology.complete([shardOf(queue.id), notice]);
    const known = this.topology.queueById(queue.id);
    // If this node has stalled, the queue may have been added and removed before its owner began to watch, so the owner is told here.
    if (known === undefined) await owner?.onRemoved(queue);
    return { queue: withRevision(known ?? queue, revision), isNew, stats: await this.shards.dated(queue, stats) };
  }

  /** @param origin the client, whose change is dropped once it has gone, here and below: see concurrency/change-origin.ts */
  async delete(given: string | Queue, { ifUnused = false, ifEmpty = false } = {}, origin = NO_CLIENT): Promise<number> {
    this.#closing.check();
    const order = this.#order;
    return order.run(given, 'removes', (queue) =>
      order.noteChange(queue.name, this.#delete(queue, ifUnused, ifEmpty, origin)),
    );
  }

  async #delete(queue: Queue, ifUnused: boolean, ifEmpty: boolean, origin: Origin): Promise<number> {
    const shard = this.shards.of(queue);
    if (origin !== NO_CLIENT) await shard.handle.confirm(origin);
    const answer = await shard.session.submitChange<'delete'>(['delete', queue.id, ifUnused, ifEmpty], origin);
    const { ready, notice } = accepted(queue, answer);
    await this.topology.complete([shard.index, notice]);
    return ready;
  }

  async purge(given: string | Queue, origin = NO_CLIENT): Promise<number> {
    this.#closing.check();
    return this.#order.run(given, 'removes', (queue) => this.#purge(queue, origin), this.#ifTarget(0));
  }

  async #purge(queue: Queue, origin: Origin): Promise<number> {
    const shard = this.shards.of(queue);
    if (origin !== NO_CLIENT) await shard.handle.confirm(origin);
    if (origin.changeId === undefined)
      return accepted(queue, await shard.session.submitIfNeeded<'purge'>(['purge', queue.id], origin));
    return accepted(queue, await shard.session.submitChange<'purge'>(['purge', queue.id], origin));
  }

  /** The queue with the settings of its latest revision, which only its shard knows. */
  async withRevision(queue: Queue): Promise<Queue> {
    if (!isRevisable(queue.settings)) return queue;
    const [usage] = (await this.shards.of(queue).handle.ask(['stats', [queue.id], true])) as Partial<QueueUsage>[];
    return withRevision(queue, usage?.revision);
  }

  /** Revises this very queue, where a declaration would create it again after a deletion. @returns false if its revision is no lower */
  async revise(queue: Queue, revision: Revision, origin: Origin): Promise<boolean> {
    checkDeclaration(queue.name, revision);
    requireFeatures(revision, this.#node.cluster.view.featureLevel);
    const shard = this.shards.of(queue);
    await shard.handle.confirm(origin);
    return accepted(queue, await shard.session.submitChange<'revise'>(['revise', queue.id, revision], origin));
  }

  async redrive(given: string | Queue, options: Parameters<QueueEngine['redrive']>[1] = {}): Promise<number> {
    checkRedrive(options);
    this.#closing.check();
    const { to, limit = Infinity, id } = options;
    return this.#order.run(given, 'moves', (source) => this.#redrive(source, to, limit, id), this.#ifTarget(0));
  }

  async findJob(given: string | Queue, id: string): Promise<ListedMessage | undefined> {
    check('id', id, NAME);
    return this.#order.run(given, 'adds', async (queue) => {
      this.#requireJobIds(queue);
      const { rows, messageAt, dueAt } = (await this.reader.read(queue, ['findJob', queue.id, id], false)) as Page &
        FoundJob;
      return rows.length === 0 ? undefined : Object.assign(messageAt(0), dueAt !== undefined && { dueAt });
    });
  }

  removeJob(given: string | Queue, id: string): Promise<boolean> {
    return this.removeJobFor(NO_CLIENT, given, id);
  }

  async removeJobFor(origin: Origin, given: string | Queue, id: string): Promise<boolean> {
    check('id', id, NAME);
    this.#closing.check();
    return this.#order.run(given, 'removes', async (queue) => {
      this.#requireJobIds(queue);
      const shard = this.shards.of(queue);
      if (origin !== NO_CLIENT) await shard.handle.confirm(origin);
      return accepted(queue, await shard.session.submitChange<'removeJob'>(['removeJob', queue.id, id], origin));
    });
  }

  #requireJobIds(queue: Queue): void {
    if (!supports(this.#node.cluster.view.featureLevel, 'job-queues')) throw noJobIds();
    if (mayHoldJobs(this.topology.queueById(idOf(queue)) ?? { owner: undefined, settings: {} })) return;
    throw new VarveError(
      'INVALID_ARGUMENT',
      `queue ${JSON.stringify(queue.name)} belongs to a broker, and keeps no ids: use peek()`,
    );
  }

  /** The result for a missing queue that the first failure would create. Any other name is refused. */
  #ifTarget<T>(empty: T): (name: string) => Promise<T> {
    return async (name) => {
      if (await this.shards.isTarget(name)) return empty;
      throw unknownQueue(name);
    };
  }

  async #redrive(source: Queue, to: string | undefined, maxCount: number, id: string | undefined): Promise<number> {
    const targetOf = (name: string): Queue => {
      const target = this.topology.queue(name);
      if (target === undefined) throw unknownQueue(name);
      return target;
    };
    // Only the messages that are ready now are moved: any that fail again return to the tail, which could go on for ever.
    const limit = Math.min(maxCount, (await this.stats(source)).ready);
    if (id !== undefined && limit > 0) return redriveHead(this, source, to, limit, targetOf, NO_CLIENT, id);
    let moved = 0;
    for (let count = 1; count > 0 && moved < limit; moved += count)
      count = await redriveHead(this, source, to, limit - moved, targetOf, NO_CLIENT);
    return moved;
  }

  async stats(given: string | Queue): Promise<QueueStats> {
    if (typeof given === 'string')
      return this.#order.run(given, 'adds', (queue) => this.stats(queue), this.#ifTarget(emptyStats()));
    const queue = given;
    const { lastSession, handle } = this.shards.of(queue);
    await lastSession?.idle();
    const [stats] = (await handle.ask(['stats', [queue.id]])) as (QueueStats | undefined)[];
    return accepted(queue, stats ?? 'UNKNOWN_QUEUE');
  }

  async touch(queue: Queue): Promise<QueueStats> {
    const answer = await this.shards.of(queue).session.submitIfNeeded<'touch'>(['touch', queue.id], NO_CLIENT);
    return this.shards.dated(queue, accepted(queue, answer));
  }

  owner(connection?: OwnerConnection): QueueOwner {
    const id = this.lifetime.environment.randomBytes(12).toString('base64url');
    const owner = new Owner(id, this.shards, this.topology, this.lifetime, connection);
    const { owners } = this.#departures;
    if (connection !== undefined) owners.add(owner);
    void owner.closed.then(() => owners.delete(owner));
    return owner;
  }

  whenDeparted(): Promise<void> {
    return this.#departures.whenReleased();
  }

  /** Not async: each further promise would live as long as the message is in flight. */
  publish(
    given: string | Queue | readonly Queue[],
    content: NewMessage,
    options?: JobPublishOptions,
  ): Promise<boolean> {
    return this.publishAs(Array.isArray(given) ? 'message' : 'job', given, content, options);
  }

  publishAs(
    kind: PublishKind,
    given: string | Queue | readonly Queue[],
    content: NewMessage,
    options?: JobPublishOptions,
  ): Promise<boolean> {
    try {
      this.#closing.check();
      return this.publisher.publish(given, content, options, kind);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  allowBodyBytes(bytes: number): void {
    this.publisher.allowBodyBytes(bytes);
  }

  get throttled(): boolean {
    return this.publisher.throttled;
  }

  whenWritable(options?: AbortOptions): Promise<void> {
    return this.publisher.whenWritable(options);
  }

  get blocked(): string | undefined {
    return this.alarm.reason;
  }

  watchBlocked(onChange: (reason: string | undefined) => void): () => void {
    return this.alarm.watch(onChange);
  }

  whenUnblocked(options?: AbortOptions): Promise<void> {
    return this.alarm.whenClear(options);
  }

  async consume(queue: Queue, options: ConsumeOptions): Promise<QueueConsumer> {
    checkConsumer(options);
    // A caller with `onCancel` does not reconnect by default. It may start a new consumer from that callback, and would then have two.
    if (!(options.reconnect ?? options.onCancel === undefined)) return this.#consumeOnce(queue, options);
    const consume = (each: ConsumeOptions): Promise<QueueConsumer> => this.#consumeOnce(queue, each);
    const consumer = new ReconnectingConsumer(consume, options, this.lifetime, this.#onError);
    await consumer.start();
    return consumer;
  }

  async work(name: string, handler: JobHandler, options: WorkOptions = {}): Promise<QueueWorker> {
    const worker = new Worker(this.#jobs, name, handler, options);
    await worker.start();
    return worker;
  }

  /** Starts a consumer that ends with this node's session. */
  async #consumeOnce(queue: Queue, options: ConsumeOptions): Promise<QueueConsumer> {
    const shard = this.shards.of(queue);
    const { absent } = shard;
    const sessions = options.client !== undefined && absent.mayExist ? await absent.usersOf(queue.id) : [];
    if (sessions.length === 0) return this.#consume(shard, queue, options);
    // The consumer is added at once, and gets messages when the lost nodes' sessions have released the queue. If it is refused because of
    // an exclusive consumer, it is added after that release. An error of `whenReleased` is ignored, since this node's session has then
    // failed too.
    const released = absent.whenReleased(queue.id).catch(() => {});
    return this.#consume(shard, queue, options, { sessions, released }).catch(async (error: VarveError) => {
      if (error.code !== 'QUEUE_IN_USE') throw error;
      await released;
      return this.#consume(shard, queue, options);
    });
  }

  async takeOver(queue: Queue, client: RemoteClient): Promise<void> {
    await this.shards.of(queue).session.submit<'takeOver'>(['takeOver', queue.id, client]);
  }

  hurryAcks(): void {
    for (const { lastSession } of this.shards.all) lastSession?.hurry();
  }

  whenReleased(queue: Queue): Promise<void> {
    return this.shards.of(queue).absent.whenReleased(queue.id);
  }

  async get(queue: Queue, options: TakeOptions = {}): Promise<Taken | undefined> {
    checkGet(options);
    const { filter, client } = options;
    if (client !== undefined && this.shards.of(queue).absent.mayExist) await this.whenReleased(queue);
    if (filter === undefined) return this.#get(queue, options);
    await this.touch(queue);
    for await (const [queued, place] of this.reader.browse(queue, false, options.zeroCopy === true)) {
      let isWanted = false;
      await this.lifetime.filters.run(filter, () => {
        isWanted = filter(queued.message);
        return false;
      });
      const taken = isWanted ? await this.#get(queue, options, place) : undefined;
      if (taken !== undefined) return taken;
    }
    return undefined;
  }

  async peek(
    given: string | Queue,
    count: number,
    options: Parameters<QueueEngine['peek']>[2] = {},
  ): Promise<ListedMessage[]> {
    checkPeek(count, options);
    const { state = 'ready' } = options;
    if (typeof given === 'string')
      return this.#order.run(given, 'adds', (queue) => this.peek(queue, count, { state }), this.#ifTarget([]));
    const queue = given;
    if (state === 'delayed') return this.reader.list(queue, 'delayed', { messages: count, bytes: PEEK_BYTES });
    const { rows, messageAt } = await this.reader.read(queue, ['peek', idOf(queue), count], false);
    return rows.map((_, i) => messageAt(i));
  }

  async *browse(queue: Queue, options: Pick<TakeOptions, 'zeroCopy'> = {}): AsyncIterable<QueuedMessage> {
    idOf(queue);
    checkFields('browse options', options, { zeroCopy: BOOLEAN });
    for await (const [message] of this.reader.browse(queue, true, options.zeroCopy === true)) yield message;
  }

  async deposit(queue: Queue, message: Message): Promise<number> {
    checkMessage(message);
    return this.publisher.deposit(this.#shardWithTickets(queue), queue, message);
  }

  async find(queue: Queue, ticket: number): Promise<QueuedMessage | undefined> {
    check('ticket', ticket, TICKET);
    this.#shardWithTickets(queue);
    const { rows, messageAt } = await this.reader.read(queue, ['find', queue.id, ticket], false);
    return rows.length === 0 ? undefined : messageAt(0);
  }

  async decide(queue: Queue, ticket: number, decision: 'commit' | 'rollback'): Promise<boolean> {
    check('ticket', ticket, TICKET);
    check('decision', decision, oneOf(['commit', 'rollback']));
    const { session } = this.#shardWithTickets(queue);
    const outcome = decision === 'commit' ? 'reject' : 'ack';
    return accepted(queue, await session.submit<'redeem'>(['redeem', queue.id, ticket, outcome]));
  }

  async commit(transaction: QueueTransaction): Promise<void> {
    try {
      if (transaction?.publish?.length && this.publisher.isFull) throw this.publisher.blockedError();
      await this.#order.pending.track(
        commitTransaction(transaction, this.shards, this.topology, this.lifetime, this.publisher.limits),
      );
    } catch (error) {
      if (['DISK_FULL', 'OVERLOADED', 'TRANSACTION_ABORTED'].includes((error as VarveError).code)) {
        for (const { queues, message } of transaction.publish ?? []) this.publisher.noteRefusal(queues, message);
      }
      throw error;
    }
  }

  route(name: string, router: DeadLetterRouter): void {
    check('router name', name, NAME);
    check('router', router, FUNCTION);
    this.#routers.set(name, router);
  }

  adjust(adjuster: QueueAdjuster): void {
    check('adjuster', adjuster, FUNCTION);
    if (this.#adjuster !== undefined) throw new VarveError('INVALID_ARGUMENT', 'this engine already has an adjuster');
    this.#adjuster = adjuster;
    // Ignore failures: the shard leader's background duties retry the adjustment.
    const follow = (): Promise<unknown> => Promise.allSettled(this.#adjustments.map((each) => each.follow(adjuster)));
    this.#node.access.watch(follow);
    void follow();
  }

  keepInTopics(queues: TopicQueues): void {
    checkFields('topic queues', queues, {
      topicOf: FUNCTION,
      count: FUNCTION,
      delete: FUNCTION,
      authorize: FUNCTION,
    });
    this.topicQueues = queues;
  }

  /** The declared settings with the adjuster's changes. */
  settingsInForce(queue: Queue): QueueSettings {
    return { ...queue.settings, ...this.#adjuster?.(queue) };
  }

  close(): Promise<void> {
    return this.#closing.close(
      () => this.#whenAnswered(),
      () => this.#endSessions(),
    );
  }

  /** Resolves when the writes and settlements so far have been answered, or have timed out. */
  async #whenAnswered(): Promise<void> {
    await this.#order.pending.settled();
    await Promise.all(this.shards.all.map(({ lastSession }) => lastSession?.idle()));
  }

  async #endSessions(): Promise<void> {
    if (this.lifetime.isClosed) return;
    const closed = Promise.all([
      this.topology.close(),
      ...this.shards.all.map(({ lastSession }) => lastSession?.close()),
    ]);
    this.lifetime.close();
    await within(this.lifetime.environment, CLOSE_MS, closed);
  }

  get #consumerCount(): number {
    return this.shards.all.reduce((sum, { lastSession }) => sum + (lastSession?.receivers.size ?? 0), 0);
  }

  /**
   * Throws OVERLOADED if the node is out of memory.
   * @param count how many consumers or exclusive queues exist, since a few are still allowed for draining a backlog
   */
  #checkMemory(refusal: string, count = Infinity): void {
    const { isFull, limitBytes, alarm } = this.#node.memory;
    if (isFull && count * LIMIT_BYTES_PER_DRAINER >= limitBytes)
      throw new VarveError('OVERLOADED', `${refusal}, because ${alarm}`);
  }

  async #consume(shard: Shard, queue: Queue, options: ConsumeOptions, wait?: SessionWait): Promise<QueueConsumer> {
    // A consumer cannot move to another session, so it waits until the renewal has shown whether the present session is still alive.
    if (shard.lastSession?.renewal !== undefined) await shard.lastSession.renewal;
    const { session, index } = shard;
    this.#checkMemory('the consumer was not started', this.#consumerCount);
    shard.sendQuota();
    const consumer = new LocalConsumer(session, queue, options, (notice) => this.topology.complete([index, notice]));
    accepted(queue, await consumer.start(wait));
    return consumer;
  }

  async #get(queue: Queue, options: TakeOptions, place?: Place): Promise<Taken | undefined> {
    const shard = this.shards.of(queue);
    if (shard.lastSession?.renewal !== undefined) await shard.lastSession.renewal;
    const { session } = shard;
    const holder = options.client;
    let delivery: Delivery | undefined;
    let corruption: VarveError | undefined;
    const id = session.addReceiver({
      queue,
      options,
      receive: (received) => (delivery = received),
      receiveCorrupted: (_, error) => (corruption = error),
      end: () => {},
    });
    try {
      let answer: Exclude<AnswerOf<'get'>, ShardErrorCode>;
      do answer = accepted(queue, await session.submitIfNeeded<'get'>(['get', queue.id, id, place, holder], NO_CLIENT));
      while (answer?.delivery === 0);
      if (answer === null) return undefined;
      await session.whenReceived(answer.delivery);
      if (corruption === undefined) return delivery && { delivery, ready: answer.ready };
      await session.settle('unseen', answer.delivery, false, true);
      throw corruptedNext(queue.name, corruption);
    } finally {
      session.receivers.delete(id);
    }
  }

  /** @throws VarveError INVALID_ARGUMENT */
  #shardWithTickets(queue: Queue): Shard {
    const shard = this.shards.of(queue);
    if (queue.settings?.tickets) return shard;
    throw invalid('queue', queue.name, 'one that was declared with { tickets: true }');
  }
}
