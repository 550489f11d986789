/**
 * Streams: docs/reference/streams.md. A stream is a topic, which holds the messages, and a queue of the engine, which holds the name, the
 * arguments, the bindings and the list of consumers.
 *
 * `publish` appends straight to the topic. What is stored through the engine instead (transactions, dead letters, delayed messages,
 * other protocols) expires at once in the stream's queue, and the engine moves it to the topic exactly once, as a dead letter.
 */
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import {
  isTransient,
  type Metric,
  type Node,
  Pacer,
  type Partition,
  type Record as TopicRecord,
  retry,
  type TopicView,
  VarveError,
} from '../../main.js';
import type {
  ConsumeOptions,
  DeadLetter,
  DeadLetterRoute,
  Declaration,
  Message,
  Queue,
  QueueSettings,
} from '../../queue/main.js';
import { hasRight, type Requester, type Right, requireRights } from '../../queue/contract/rights.js';
import { whenLeadersKnown } from '../../topic-access/view-waits.js';
import { AmqpError, describe, notFound } from '../format/errors.js';
import type { Table } from '../format/field-table.js';
import { authorizeReader, rightsOnTopic } from '../routing/queue-rights.js';
import { toEnvelope } from '../routing/envelope.js';
import { unqualify } from '../routing/names.js';
import { isAdopted, isStream, STREAM_ROUTER, withMark } from '../routing/queue-declaration.js';
import type { Router } from '../routing/router.js';
import { type Readers, type StreamConsumeOptions, StreamConsumer } from './consumer.js';
import { Pages } from './pages.js';
import { toRecord } from './records.js';
import { applyRetention, firstRetention, followPolicies, type Retention, retentionOf } from './retention.js';
import { subscriptionOf } from './subscription.js';
import { isOwnedBy, OWNER_PROPERTY, topicNameFor, topicNameOf, topicOf } from './topics.js';
import { beginSigning, isUserGenuine, signed, signOlderStreams } from './user-signatures.js';
import { FORWARD, LEADER_WAIT_MS, StreamWriter, sizeOf } from './writer.js';

const REPLICAS = 3;
const FIRST_LEADER_MS = 5000;
/** The memory of an unsettled delivery. */
const DELIVERY_BYTES = 256;
/** Publishers to streams are throttled when more than this many bytes are unconfirmed. */
const UNCONFIRMED_BYTES_MAX = 16 * 2 ** 20;
/** Memory that an unconfirmed message takes besides its bytes. */
const PUBLISH_BYTES = 512;
/** The most stream partitions that the consumers of one connection may read at once. */
const READS_MAX = 20_000;
const THROUGH_ELECTIONS = { when: isTransient, timeoutMs: LEADER_WAIT_MS };

const instances = new WeakMap<Router, Streams>();

export class Streams {
  readonly #node: Node;
  readonly #router: Router;
  readonly #stopped = new AbortController();
  readonly #writers = new WeakMap<Queue, StreamWriter>();
  readonly #pages = new WeakMap<Partition, Pages>();
  readonly #readers: Readers;
  /** How many stream partitions each connection is reading, by connection address. */
  readonly #reads = new Map<string, number>();
  readonly #throttled: (() => void)[] = [];
  #unconfirmedBytes = 0;
  #published = 0;

  /**
   * One instance per node, created at start-up even without stream clients: any node may have to move stream messages.
   */
  static of(router: Router): Streams {
    if (!instances.has(router)) instances.set(router, new Streams(router));
    return instances.get(router)!;
  }

  private constructor(router: Router) {
    const { node } = router;
    const { environment } = node;
    this.#node = node;
    this.#router = router;
    const pacer = new Pacer(environment);
    this.#readers = {
      environment,
      pacer,
      keptBytes: 0,
      freeDeliveries: Math.floor(router.node.memory.limitBytes / 8 / DELIVERY_BYTES),
      starved: new Set(),
      delivered: 0,
    };
    void node.stopped.then(() => this.#stopped.abort());
    followPolicies(router, this.#stopped.signal);
    signOlderStreams(router, this.#stopped.signal);
    node.addMetrics(() => this.#metrics());
    router.engine.route(STREAM_ROUTER, (letter) => this.#forward(letter));
    router.engine.keepInTopics({
      topicOf: (queue) => (isStream(queue) ? topicNameOf(queue) : undefined),
      count: (stream) => this.count(stream, 0),
      delete: (stream, conditions, origin: Origin = NO_CLIENT) => this.delete(stream, conditions, undefined, origin),
      authorize: (requester, operation, queue) =>
        operation === 'consume'
          ? authorizeReader(requester, router.engine.topology, queue)
          : requireRights(requester, rightsOnTopic(operation, queue)),
    });
  }

  /**
   * Creates the stream unless its name exists. Call `complete` afterwards, if the resulting queue matches the
   * declaration.
   * @throws AmqpError PRECONDITION_FAILED, ACCESS_REFUSED
   */
  async declare(name: string, settings: QueueSettings, args: Table, declarer: Requester): Promise<Declaration> {
    const { engine } = this.#router;
    const { cluster } = this.#node;
    await cluster.sync();
    const wanted = topicNameFor(name);
    const topic = cluster.view.topic(wanted);
    const existing = engine.topology.queue(name);
    const resource = { type: 'topic', name: wanted } as const;
    const rightsToShare: Right[] = [
      ['consume', resource],
      ['produce', resource],
    ];
    if (topic === undefined || isOwnedBy(topic, name) || existing !== undefined) {
      // Without rights on the topic, use a private one. Otherwise the client could read and delete what Kafka producers later
      // send to this name.
      const rightsToOwn: Right[] = [...rightsToShare, ['admin', resource, true]];
      const isPrivate = wanted === name && !rightsToOwn.every((right) => hasRight(declarer.access, right));
      const own = isPrivate ? withMark(settings, 'hasPrivateTopic') : settings;
      // `complete` creates a missing topic, and sets the retention of one that an earlier stream has left.
      if (existing === undefined || topicOf(cluster.view, existing) === undefined)
        requireRights(declarer, rightsOnTopic('admin', existing ?? { id: 0, name, settings: own, owner: undefined }));
      return engine.declare(name, own);
    }
    requireRights(declarer, rightsToShare);
    if (topic.settings.machine !== undefined) throw refusal(name, `topic '${topic.name}' belongs to a state machine`);
    const asked = Object.entries(retentionOf(args));
    const setting = asked.find(([key, value]) => topic.settings[key as keyof Retention] !== value);
    if (setting !== undefined)
      throw refusal(name, `topic '${topic.name}' exists with another ${setting[0]}; declare it without that argument`);
    return engine.declare(name, withMark(settings, 'isAdopted'));
  }

  /**
   * Creates the stream's own topic if it is missing, also after a declaration that was interrupted.
   * @returns how many messages the stream has @throws AmqpError PRECONDITION_FAILED
   */
  async complete({ queue: stream, isNew }: Declaration): Promise<number> {
    const { cluster } = this.#node;
    const name = topicNameOf(stream);
    if (isNew) await beginSigning(this.#router, stream, true);
    if (cluster.view.topic(name) === undefined && !isAdopted(stream)) {
      const retention = firstRetention(this.#router, stream);
      const properties = { ...retention.properties, [OWNER_PROPERTY]: stream.name };
      const options = { ...retention, targetReplicas: REPLICAS, maxBatchBytes: cluster.view.maxBatchBytes, properties };
      // The cluster's default may be compaction, which refuses messages without a key.
      await cluster
        .createTopic(name, { ...options, cleanup: 'delete' }, { origin: NO_CLIENT })
        .catch(unless('TOPIC_EXISTS'));
      await cluster.sync();
      await whenLeadersKnown(this.#node, name, FIRST_LEADER_MS);
    }
    const topic = topicOf(cluster.view, stream);
    if (topic === undefined) {
      if (isNew) {
        await this.#router.engine.delete(stream, {}, NO_CLIENT);
        throw refusal(stream.name, `topic '${name}' was created or deleted at the same time; try again`);
      }
      const state = isAdopted(stream) ? 'has been deleted' : 'was created by somebody else';
      throw refusal(stream.name, `topic '${name}' ${state}; delete the stream and declare it again`);
    }
    // The topic may be left from an earlier stream whose queue alone was deleted, so update its retention.
    await applyRetention(this.#router, stream);
    return this.#count(topic);
  }

  /** Counts the offsets that the stream holds, including those of transaction markers and aborted records. */
  async count(stream: Queue, timeoutMs = LEADER_WAIT_MS): Promise<number> {
    const topic = await this.#currentTopic(stream);
    return topic === undefined ? 0 : this.#count(topic, timeoutMs);
  }

  /**
   * Like `engine.delete`, but also for streams. A stream's own topic is deleted before its queue, so that a retry can finish the job.
   * @param requester undefined for the cluster's administrators
   */
  async delete(
    queue: Queue,
    conditions: { ifUnused?: boolean; ifEmpty?: boolean },
    requester: Requester | undefined,
    origin: Origin,
  ): Promise<number> {
    if (isStream(queue) && requester !== undefined) requireRights(requester, rightsOnTopic('admin', queue));
    const count = await (isStream(queue)
      ? this.#deleteStream(queue, conditions, origin)
      : this.#router.engine.delete(queue, conditions, origin));
    if (queue.owner === undefined) requester?.access.changed('deleted', { type: 'queue', name: queue.name });
    return count;
  }

  async #deleteStream(
    queue: Queue,
    conditions: { ifUnused?: boolean; ifEmpty?: boolean },
    origin: Origin,
  ): Promise<number> {
    const { engine } = this.#router;
    const topic = await this.#currentTopic(queue);
    const counting = topic === undefined ? Promise.resolve(0) : this.#count(topic, conditions.ifEmpty ? undefined : 0);
    const count = conditions.ifEmpty ? await counting : await counting.catch(() => 0);
    // `stats` also fails if the name now belongs to another stream.
    const { consumers } = await engine.stats(queue);
    const where = `queue ${JSON.stringify(queue.name)}`;
    if (conditions.ifUnused && consumers > 0) throw new VarveError('QUEUE_IN_USE', `${where} is in use by a consumer`);
    if (conditions.ifEmpty && count > 0) throw new VarveError('QUEUE_NOT_EMPTY', `${where} is not empty`);
    if (topic !== undefined && !isAdopted(queue))
      await this.#node.cluster.deleteTopic(topic.name, { origin }).catch(unless('UNKNOWN_TOPIC'));
    // Once the topic is deleted, the stream's queue must be deleted too, even if the client has gone.
    await engine.delete(queue, {}, topic === undefined || isAdopted(queue) ? origin : NO_CLIENT);
    return count;
  }

  /**
   * Like `engine.publish`, for queues and streams.
   * @throws AmqpError PRECONDITION_FAILED if a stream's topic refuses the message
   */
  async publish(queues: readonly Queue[], message: Message): Promise<boolean> {
    const others = queues.filter((queue) => !isStream(queue));
    const stored = others.length === 0 ? true : this.#router.engine.publish(others, message, { skipDeleted: true });
    const appends = queues.filter(isStream).map((stream) => this.#append(stream, message));
    return (await Promise.all([stored, ...appends]))[0];
  }

  /** Whether too many bytes are unconfirmed, so that reading from stream publishers should stop. */
  get throttled(): boolean {
    return this.#unconfirmedBytes > UNCONFIRMED_BYTES_MAX;
  }

  async whenWritable(): Promise<void> {
    if (this.throttled) await new Promise<void>((resolve) => this.#throttled.push(resolve));
  }

  /**
   * Starts a stream consumer. Its position is fixed when this resolves, so `next` misses nothing that is published afterwards.
   * @param args the arguments of `basic.consume`
   * @throws AmqpError NOT_FOUND, PRECONDITION_FAILED; VarveError as `engine.consume`
   */
  async consume(
    stream: Queue,
    args: Table,
    options: ConsumeOptions,
    onError: StreamConsumeOptions['onError'],
  ): Promise<StreamConsumer> {
    const { cluster, environment } = this.#node;
    const { vhost, name } = unqualify(stream.name);
    const topic = await this.#currentTopic(stream);
    if (topic === undefined) throw notFound('queue', vhost, name);
    let known = topic.partitions.length;
    const subscription = subscriptionOf(args, known, environment.now(), describe('queue', vhost, name));
    const indexes = subscription.partition === undefined ? [...topic.partitions.keys()] : [subscription.partition];
    const consumer = new StreamConsumer(stream, subscription, { ...options, onError }, this.#readers);
    const { prefetch, exclusive, origin } = options;
    this.#countReads(origin?.client.address ?? '', indexes.length, consumer.ended);
    try {
      const sources = indexes.map((index) => this.#pagesOf(topic, index, stream.name));
      const offsets = await Promise.all(
        sources.map((pages) => retry(environment, THROUGH_ELECTIONS, () => pages.locate(subscription.start))),
      );
      // This registration receives no messages. Through it the consumer is counted and listed, and learns that the stream is
      // deleted or the node cut off.
      consumer.registration = await this.#router.engine.consume(stream, {
        prefetch,
        exclusive,
        origin,
        filter: () => false,
        onDelivery: () => {},
        onCancel: (reason) => consumer.end(reason),
      });
      for (const [i, pages] of sources.entries()) consumer.follow(pages, offsets[i]!);
    } catch (error) {
      await consumer.cancel();
      throw error instanceof VarveError && error.code === 'UNKNOWN_TOPIC' ? notFound('queue', vhost, name) : error;
    }
    const followAdded = (): void => {
      const now = cluster.view.topicById(topic.topicId);
      if (now === undefined) consumer.end('deleted');
      else if (subscription.partition === undefined)
        while (known < now.partitions.length) consumer.follow(this.#pagesOf(now, known++, stream.name), 0);
    };
    consumer.ended.addEventListener('abort', cluster.watch(followAdded));
    environment.nextTurn(followAdded);
    return consumer;
  }

  /** @throws AmqpError RESOURCE_ERROR */
  #countReads(connection: string, partitions: number, until: AbortSignal): void {
    const add = (change: number): void => {
      const count = (this.#reads.get(connection) ?? 0) + change;
      if (count > READS_MAX)
        throw new AmqpError('RESOURCE_ERROR', `a connection may read ${READS_MAX} partitions of streams: open another`);
      if (count === 0) this.#reads.delete(connection);
      else this.#reads.set(connection, count);
    };
    add(partitions);
    until.addEventListener('abort', () => add(-partitions));
  }

  /**
   * Routes a message from a stream's queue to its topic. If the stream was deleted with its topic, the message is dropped, so that it never
   * reaches a new stream of that name.
   */
  async #forward({ queue, message }: DeadLetter): Promise<DeadLetterRoute> {
    const { topology } = this.#router.engine;
    const dropped = { queues: [], message };
    if (!isAdopted(queue) && (topology.queue(queue.name)?.id ?? 0) > queue.id) return dropped;
    const writer = this.#writerOf(topology.queueById(queue.id) ?? queue);
    const record = signed(topology, queue, toRecord(toEnvelope(message, queue.name), writer.name));
    try {
      return { partition: await writer.partitionFor(record), record };
    } catch (error) {
      if (error instanceof AmqpError && topology.queueById(queue.id) === undefined) return dropped;
      throw error;
    }
  }

  async #append(stream: Queue, message: Message): Promise<void> {
    const writer = this.#writerOf(stream);
    const record = signed(
      this.#router.engine.topology,
      stream,
      toRecord(toEnvelope(message, stream.name), writer.name),
    );
    const bytes = sizeOf(record);
    this.#unconfirmedBytes += bytes + PUBLISH_BYTES;
    try {
      await writer.append(record, bytes);
      this.#published++;
    } catch (error) {
      // As with a queue, a stream that has been deleted meanwhile is skipped.
      if (this.#router.engine.topology.queueById(stream.id) !== undefined) throw error;
    } finally {
      this.#unconfirmedBytes -= bytes + PUBLISH_BYTES;
      if (!this.throttled && this.#throttled.length > 0) for (const resolve of this.#throttled.splice(0)) resolve();
    }
  }

  async #currentTopic(stream: Queue): Promise<TopicView | undefined> {
    await this.#node.cluster.sync();
    return topicOf(this.#node.cluster.view, stream);
  }

  async #count({ name, partitions }: TopicView, timeoutMs = LEADER_WAIT_MS): Promise<number> {
    const counts = partitions.map((_, index) =>
      retry(this.#node.environment, { ...THROUGH_ELECTIONS, timeoutMs }, async () => {
        const partition = this.#node.partition(name, index, FORWARD);
        const { offset: start } = await partition.offsetFor('start');
        return Math.max(0, (await partition.offsetFor('end', 'read_committed')).offset - start);
      }),
    );
    return (await Promise.all(counts)).reduce((sum, count) => sum + count, 0);
  }

  #writerOf(stream: Queue): StreamWriter {
    if (!this.#writers.has(stream)) this.#writers.set(stream, new StreamWriter(this.#node, stream));
    return this.#writers.get(stream)!;
  }

  #pagesOf({ name, topicId }: TopicView, index: number, qualified: string): Pages {
    const partition = this.#node.partition(name, index, FORWARD);
    if (!this.#pages.has(partition)) {
      const isPartitioned = (): boolean => this.#node.cluster.view.topicById(topicId)?.partitions.length !== 1;
      const { topology } = this.#router.engine;
      const isGenuine = (record: TopicRecord): boolean =>
        isUserGenuine(topology, topology.queue(qualified), index, record);
      this.#pages.set(
        partition,
        new Pages(partition, unqualify(qualified).name, isPartitioned, isGenuine, this.#readers.pacer),
      );
    }
    return this.#pages.get(partition)!;
  }

  #metrics(): Metric[] {
    const metric = (name: string, type: Metric['type'], help: string, value: number): Metric => ({
      name: `varve_stream_${name}`,
      type,
      help,
      samples: [[value]],
    });
    return [
      metric(
        'published_total',
        'counter',
        "Messages that this node's AMQP clients appended to streams",
        this.#published,
      ),
      metric('delivered_total', 'counter', 'Messages of streams that it delivered to them', this.#readers.delivered),
      metric('unconfirmed_bytes', 'gauge', 'Its messages that wait for the leader of a stream', this.#unconfirmedBytes),
    ];
  }
}

function refusal(qualified: string, why: string): AmqpError {
  const { vhost, name } = unqualify(qualified);
  return new AmqpError('PRECONDITION_FAILED', `cannot declare ${describe('queue', vhost, name)}: ${why}`);
}

function unless(code: VarveError['code']): (error: unknown) => void {
  return (error) => {
    if (!(error instanceof VarveError && error.code === code)) throw error;
  };
}
