/** The public interface of the queue engine: docs/reference/queue-engine.md. */
import type { Origin } from '../../concurrency/change-origin.js';
import type { AbortOptions, ClientIdentity, Operation, Partition, RecordInput } from '../../main.js';
import type { Fence, RequestGuard } from './connections.js';
import type { Requester } from './rights.js';

/** A typed value that selectors and other protocols can read. */
export type PropertyValue = string | number | bigint | boolean;

/**
 * A dialect of message selectors. 'jms' compares only values of one type. 'jms-strings' converts a string that meets a number or a
 * boolean, as ActiveMQ does for STOMP and after the prefix `convert_string_expressions:`. 'rocketmq' converts too, and adds CONTAINS,
 * STARTSWITH and ENDSWITH.
 */
export type SelectorDialect = 'jms' | 'jms-strings' | 'rocketmq';

/** Says whether a message is selected, given a function that looks up its properties and headers. */
export type Selector = (lookUp: (name: string) => PropertyValue | null | undefined) => boolean;

/** Why a message left its queue without being acknowledged. */
export type DeadLetterReason = 'rejected' | 'expired' | 'overflow' | 'delivery-limit';

/** A message as it is published, stored and delivered. Delivered buffers are the receiver's own, unless it has asked for `zeroCopy`. */
export interface Message {
  /** The payload, up to 16 MiB unless `allowBodyBytes` has raised that. */
  readonly body: Buffer;
  /** The protocol that published the message, such as 'amqp'. It says how to read `header`. */
  readonly protocol?: string | undefined;
  /** The publishing protocol's own metadata, which the engine stores unread. Together with all other fields but the body, up to 1 MiB. */
  readonly header?: Buffer | undefined;
  /** An id of up to 1,024 characters. It is unique among a job queue's waiting jobs, or within a queue's `deduplicationMs`. */
  readonly id?: string | undefined;
  /**
   * The producer's name, which deduplicates together with `sequence`, in any queue. A message is confirmed but dropped
   * if the queue has stored this sequence in the last 10 minutes, or the producer has skipped it. The retry of a
   * refused message is not a duplicate. Neither field is delivered.
   */
  readonly producer?: string | undefined;
  /** A sequence number that rises with each message of the `producer`; gaps are allowed. */
  readonly sequence?: number | undefined;
  /** Set if the `producer` never reuses sequences, even after a restart. Its latest sequences are then remembered for a day. */
  readonly isProducerUnique?: boolean | undefined;
  /**
   * The message's group. While a consumer holds messages of a group, no other consumer gets any of that group. A job queue's
   * workers run one job of a group at a time.
   */
  readonly group?: string | undefined;
  /** The media type of the body. */
  readonly contentType?: string | undefined;
  /** Ties a reply to its request. */
  readonly correlationId?: string | undefined;
  /** The name of the queue for replies, as clients know it. */
  readonly replyTo?: string | undefined;
  /** The priority, from 0 (default) to 255. Higher ones are delivered first, up to the queue's `maxPriority`. */
  readonly priority?: number | undefined;
  /** The message expires this long after it became ready. With 0, it is delivered only if a consumer can take it at once. */
  readonly ttlMs?: number | undefined;
  /** The message becomes ready this long after it was stored. */
  readonly delayMs?: number | undefined;
  /** Application headers. */
  readonly properties?: Readonly<Record<string, PropertyValue>> | undefined;
  /** The name of the queue that last dead-lettered the message; `varve queue redrive` sends it back there. */
  readonly deadLetterQueue?: string | undefined;
  /** Why the message was dead-lettered. */
  readonly deadLetterReason?: DeadLetterReason | undefined;
  /** The reason that its consumer gave to `reject`, or the message of the error that a worker's handler threw last. */
  readonly deadLetterDetail?: string | undefined;
}

/** The settings given when a queue is created. Without settings a queue is unbounded, and keeps each message until it is settled. */
export interface QueueSettings {
  /** The TTL of messages whose own `ttlMs` is absent or longer. */
  readonly ttlMs?: number | undefined;
  /** The highest effective priority, up to 255; higher ones are treated as this one. Default: 255 in a job queue, otherwise 0. */
  readonly maxPriority?: number | undefined;
  /** The most ready messages that the queue holds. */
  readonly maxLength?: number | undefined;
  /** The limit on the total body size of ready messages. */
  readonly maxBytes?: number | undefined;
  /**
   * At a limit: dead-letter the oldest message, refuse the new one, or refuse and dead-letter it. By default a job queue refuses with
   * QUEUE_FULL, and any other queue does the first.
   */
  readonly overflow?: 'drop-head' | 'reject' | 'reject-dead-letter' | undefined;
  /** 'drop-head' takes the oldest message of the highest priority, as RabbitMQ's classic queues do, even if it has just arrived. */
  readonly dropsByPriority?: boolean | undefined;
  /** A delivery that is not settled in this time is released, unless its holder calls `extend`. */
  readonly ackTimeoutMs?: number | undefined;
  /** How long a message waits after its first, second, … failed delivery. The last value repeats. */
  readonly backoffMs?: readonly number[] | undefined;
  /** A message is dead-lettered when this many deliveries have failed. */
  readonly maxDeliveries?: number | undefined;
  /**
   * Where dead letters go: to the named queue, or wherever the named router sends them. By default a job queue's failed jobs go to
   * `<queue>/failed`, and all others are dropped.
   */
  readonly deadLetter?: { readonly queue: string } | { readonly router: string } | undefined;
  /**
   * Only the oldest consumer gets messages. The next takes over once the active one is cancelled and has no unsettled messages. A consumer
   * with `single` also takes over from those of a lower priority, once they have no unsettled messages.
   */
  readonly singleActiveConsumer?: boolean | undefined;
  /**
   * A message group stays with its consumer until that is cancelled, even while the consumer holds none of its messages. Applies to the
   * last 1,024 groups.
   */
  readonly stickyGroups?: boolean | undefined;
  /**
   * Gives each message a ticket: a number that identifies it in `find` and `decide`. A delayed message then keeps its place, instead of
   * joining the tail.
   */
  readonly tickets?: boolean | undefined;
  /** A message is dropped, and confirmed, if one with its `id` was stored less than this long ago. */
  readonly deduplicationMs?: number | undefined;
  /** The queue is deleted when its last consumer is cancelled. */
  readonly autoDelete?: boolean | undefined;
  /** The queue is deleted after this long without a consumer, an unsettled delivery, `get`, `declare` or `touch`. */
  readonly expiresMs?: number | undefined;
  /**
   * A declaration with a higher revision than the queue's (default 0) replaces its `maxDeliveries`, `backoffMs`, `ackTimeoutMs` and
   * `deadLetter`, and removes those that it leaves out. Running jobs keep their deadlines. Unless the queue is a broker's, it also changes
   * `ttlMs`, `deduplicationMs`, `maxPriority`, `maxLength`, `maxBytes` and `overflow`, if it has them.
   */
  readonly revision?: number | undefined;
  /** The broker's own plain data, such as the arguments of the declaration. The engine does not interpret it. */
  readonly metadata?: unknown;
}

/** Settings that override a queue's declared ones. A field set to undefined removes the declared value. */
export type QueueAdjustment = Pick<
  QueueSettings,
  'ttlMs' | 'expiresMs' | 'maxLength' | 'maxBytes' | 'overflow' | 'maxDeliveries' | 'deadLetter' | 'metadata'
>;

/**
 * Computes a queue's adjusted settings, or undefined to keep the declared ones. It must depend only on the queue and on `node.access`,
 * and be the same on every node.
 */
export type QueueAdjuster = (queue: Queue) => QueueAdjustment | undefined;

/** A queue. One that is deleted and declared again is another queue, with another id. */
export interface Queue {
  /** The queue's id, which is unique in the cluster and never reused. */
  readonly id: number;
  /** The queue's name, of 1 to 1,024 characters. */
  readonly name: string;
  /** The settings as declared. `declare` and deliveries give the revised ones, and a `DeadLetter` the adjusted ones. */
  readonly settings: QueueSettings;
  /** The id of the queue's `QueueOwner`, if the queue is exclusive. The broker decides what other clients may do with it. */
  readonly owner: string | undefined;
  /** Only the queue's shard sets this: see job-queues.ts. @internal */
  readonly isJobQueue?: true;
}

/** The counts of a queue at one moment. */
export interface QueueStats {
  /** Messages that wait for a consumer. */
  readonly ready: number;
  /** The size of the ready messages' bodies. */
  readonly readyBytes: number;
  /** Messages that were delivered and are not yet settled. */
  readonly unacknowledged: number;
  /** Messages that wait for their delay or backoff to end. */
  readonly delayed: number;
  /** Consumers on all nodes. */
  readonly consumers: number;
  /** When the oldest message at the head of the queue was stored, in milliseconds since 1970; undefined if none is ready. */
  readonly oldestAt: number | undefined;
}

/** The result of `declare`. */
export interface Declaration {
  /** The declared queue. An existing queue keeps its settings and owner, which the broker must compare. */
  readonly queue: Queue;
  /** False if the queue existed. */
  readonly isNew: boolean;
  /** The queue's counts. */
  readonly stats: QueueStats;
}

/** Owns exclusive queues, usually for one client connection. They are also deleted when its node is lost. */
export interface QueueOwner {
  /** The owner's id, which is unique in the cluster. */
  readonly id: string;
  /**
   * Takes an exclusive queue, with its messages, from an earlier connection of the same client. Its `owner` field stays as it is.
   * @param connection as in `RemoteClient`
   * @returns false if the queue is gone
   * @throws VarveError QUEUE_IN_USE if a later connection has adopted it
   * @internal
   */
  adopt(queue: Queue, connection: number): Promise<boolean>;
  /** @internal */
  readonly hasQueues: boolean;
  /** Deletes the owner's queues, and waits up to 30 s for that. Never rejects. */
  close(): Promise<void>;
}

/** The client in another process that a broker consumes for: see lost-connections.ts. @internal */
export interface RemoteClient {
  /** Stays the same when the client reconnects. It is empty if the protocol does not identify its clients. */
  readonly id: string;
  /** Rises with each connection of the client. */
  readonly connection: number;
}

/** A message in a queue. */
export interface QueuedMessage {
  /** The message as it was published. */
  readonly message: Message;
  /** When the message was stored, in milliseconds since 1970. */
  readonly storedAt: number;
  /** The number of earlier deliveries from this queue. Above 0, the message is a redelivery. */
  readonly redeliveries: number;
  /** The earlier deliveries that count towards `maxDeliveries`: those of `redeliveries` that were not interrupted. @internal */
  readonly failures: number;
  /** The number that identifies the message in `find` and `decide`. Set only in a queue with `tickets`. */
  readonly ticket: number | undefined;
}

/**
 * A message that this node holds until it is settled, also after its consumer was cancelled. Only the first settlement counts.
 * Settlements are batched, and take effect before later calls for that queue on this node. Their promises never reject. True
 * means that this call has settled the message, and is committed. False means that the delivery had timed out, was settled before, or
 * went with its queue, or that the node was cut off: the message may be delivered again. Only Varve implements this interface.
 */
export interface Delivery extends QueuedMessage {
  /** The queue that the message came from. */
  readonly queue: Queue;
  /** Puts the message back as a redelivery that has not failed. For a broker that closes a connection for reasons of its own. @internal */
  interrupt(): Promise<boolean>;
  /** Removes the message. This has no effect after the queue's `ackTimeoutMs`. */
  ack(): Promise<boolean>;
  /** Puts the message back in its place, as a failed delivery: after `delayMs`, or else the queue's backoff. */
  release(delayMs?: number): Promise<boolean>;
  /** Like `release`, but the message goes after all others, with priority 0. In a queue with `tickets` it keeps its place. */
  postpone(): Promise<boolean>;
  /**
   * Puts the message back in its place without using an attempt. With `delayMs`, it comes again after that time as a redelivery, and its group
   * waits; below feature level 13, that does use an attempt. Without, it returns at once, as if the application had never seen it.
   */
  requeue(delayMs?: number): Promise<boolean>;
  /** Dead-letters the message. The first 1,024 characters of the reason, or of the error's message, become its `deadLetterDetail`. */
  reject(reason?: string | Error): Promise<boolean>;
  /**
   * Moves the deadline to at least `ms` from now; by default, the queue's `ackTimeoutMs`.
   * @returns false if the message is no longer held, so that another consumer may have it
   * @throws VarveError INVALID_ARGUMENT
   */
  extend(ms?: number): Promise<boolean>;
}

/** Says whether a message is wanted. It must always give the same answer for one message. */
export type MessageFilter = (message: Message) => boolean;

/** How to take messages, with `get` or `consume`. */
export interface TakeOptions {
  /**
   * Takes only the messages that pass this filter; the others stay where they are. This node reads each message first, so consumers
   * without a filter are served earlier, and a message with `ttlMs: 0` expires.
   */
  readonly filter?: MessageFilter | undefined;
  /** If true, `body` and `header` are views of the log instead of copies. Writing to a view kills the process. Default false. */
  readonly zeroCopy?: boolean | undefined;
  /**
   * If true, the settlements of one batch share a promise, which says only whether the batch is committed. For protocols that have
   * no answer to a late acknowledgement.
   * @internal
   */
  readonly sharesAnswers?: boolean | undefined;
  /** @internal */
  readonly client?: RemoteClient | undefined;
}

/** Options of `publish`. */
export interface PublishOptions {
  /** If true, a deleted queue is no error. For a broker that routes by the topology, whose subscribers may leave at any time. */
  readonly skipDeleted?: boolean | undefined;
}

/** How to consume. */
export interface ConsumeOptions extends TakeOptions {
  /**
   * Called in the order of delivery, from a later event-loop turn than the one in which `consume` resolves. If it throws or its promise
   * rejects, the engine's `onError` gets the error, and an unsettled delivery is released with a backoff.
   */
  readonly onDelivery: (delivery: Delivery) => void;
  /** Called just before each `onDelivery`. If it pauses the consumer, for example because memory is short, that delivery waits. */
  readonly beforeDelivery?: (() => void) | undefined;
  /**
   * Called when the engine has ended the consumer. 'deleted': its queue is gone. 'lost': this node is stopping or, without
   * `reconnect`, was cut off from the cluster. The consumer's unsettled messages are released.
   */
  readonly onCancel?: ((reason: 'deleted' | 'lost') => void) | undefined;
  /**
   * If true, the consumer continues after an outage of any length. What it held meanwhile is delivered again. Default: true unless
   * there is an `onCancel`.
   */
  readonly reconnect?: boolean | undefined;
  /**
   * The most unsettled deliveries that the consumer may hold. A delivery that has timed out or is lost still counts while the promise of
   * its `onDelivery` is pending, but holds up further deliveries for at most 60 s. Default 0: no limit.
   */
  readonly prefetch?: number | undefined;
  /** The `RunningHandlers` that this consumer shares with earlier ones. @internal */
  readonly handlers?: unknown;
  /** Set by `work`: see job-queues.ts. @internal */
  readonly isWorker?: boolean | undefined;
  /** Consumers with a lower priority get messages only while those with a higher one are full. Default 0. */
  readonly priority?: number | undefined;
  /** If true, the consumer must be the queue's only one, and no other can be added. */
  readonly exclusive?: boolean | undefined;
  /**
   * While any consumers of a queue set this option, only the oldest of them, at the highest priority, gets messages. All other consumers
   * stand by.
   */
  readonly single?: boolean | undefined;
  /**
   * While the consumer has at least half of its `prefetch` left, an `ack()` may wait 20 ms for this node's next call to the shard, which
   * saves a commit; 100 ms on a node without a replica of the shard. For callers that do not await `ack()`.
   */
  readonly lazyAcks?: boolean | undefined;
  /** The consumer's client and tag, shown to operators. */
  readonly origin?: { readonly client: ClientIdentity; readonly tag: string } | undefined;
}

/** A subscription to one queue. Consumers of a queue take turns. Only Varve implements this interface. */
export interface QueueConsumer {
  /**
   * Stops calls of `onDelivery` at once, for example while a socket is full. About 8 MiB may stay assigned to the
   * consumer.
   * @param onYield if given, messages that have waited for 50 to 100 ms are requeued without counting as deliveries,
   *   and it is called. The consumer then gets nothing until it calls `reclaim`, which resolves once the ready messages
   *   have arrived, and never rejects.
   */
  pause(onYield?: (reclaim: () => Promise<void>) => void): void;
  /** Continues after `pause`. */
  resume(): void;
  /** Changes `prefetch`. */
  setPrefetch(prefetch: number): void;
  /**
   * Stops calls of `onDelivery` at once. Messages that the consumer has not seen are requeued without counting as deliveries. Never
   * rejects.
   */
  cancel(): Promise<void>;
  /** Like `cancel`, but the next single active consumer starts without waiting for this one's unsettled messages. @internal */
  handOver(): Promise<void>;
  /** Like `cancel`, but the queue treats the client as after a crash. For a broker that closes a connection for reasons of its own. @internal */
  interrupt(): Promise<void>;
  /**
   * Stops calls of `onDelivery` at once, waits until each delivery so far is settled or no longer held, and then cancels the consumer.
   * It also waits up to 60 s for a pending `onDelivery` whose delivery was lost. It gives up on a shard that is silent for 30 s, or for
   * 5 s if all deliveries are settled. An abort ends only the wait.
   */
  drain(options?: AbortOptions): Promise<void>;
}

/** Messages to publish and deliveries to settle, all or none. */
export interface QueueTransaction extends PublishOptions {
  /** Messages to publish, in order. */
  readonly publish?: readonly { readonly queues: readonly Queue[]; readonly message: Message }[] | undefined;
  /** Deliveries to acknowledge. */
  readonly ack?: readonly Delivery[] | undefined;
  /** Deliveries to release. */
  readonly release?: readonly Delivery[] | undefined;
  /** Deliveries to postpone. */
  readonly postpone?: readonly Delivery[] | undefined;
  /** Deliveries to reject. */
  readonly reject?: readonly Delivery[] | undefined;
  /** The caller will not change the transaction, so it needs no copy, although a large one is encoded in several turns. @internal */
  readonly isBorrowed?: boolean;
}

/** A dead-lettered message, as passed to a router. */
export interface DeadLetter {
  /** The queue that the message left, which may have been deleted since. */
  readonly queue: Queue;
  /** Why the message left the queue. */
  readonly reason: DeadLetterReason;
  /** The message, without `ttlMs` and `delayMs`, and with `deadLetterQueue` and `deadLetterReason`. */
  readonly message: Message;
}

/**
 * Where a dead letter goes, and in what form. With no queues it is dropped, unless `atLeastOnce` is set: then it waits,
 * and is routed again until a queue has stored it. With `withinLimits`, a full queue that rejects on overflow does not
 * take it; with both, it waits until all of its queues have room. For a partition target, obtain the partition with `{
 * forward: true }`.
 */
export type DeadLetterRoute =
  | {
      readonly queues: readonly Queue[];
      readonly message: Message;
      readonly atLeastOnce?: boolean | undefined;
      readonly withinLimits?: boolean | undefined;
    }
  | { readonly partition: Partition; readonly record: RecordInput };

/**
 * Chooses a dead letter's route. It runs on any node, with a current topology, and may be called again for the same message: it
 * must then choose the same partition. If it keeps throwing, or returns what cannot be stored, the message is moved to the queue
 * `<queue>/refused`.
 */
export type DeadLetterRouter = (letter: DeadLetter) => DeadLetterRoute | Promise<DeadLetterRoute>;

/** A piece of a broker's routing state, such as an exchange or a binding. It is deleted with whatever it refers to. */
export interface TopologyEntry {
  /** The entry's key, unique among all entries. Begin it with the broker's name. */
  readonly key: string;
  /** The entry's value, as plain data. */
  readonly value: unknown;
  /** The key of the entry that this one uses, such as the source exchange of a binding. */
  readonly parent?: string | undefined;
  /** The key of another entry that this one needs, such as a destination exchange. */
  readonly target?: string | undefined;
  /** The id of a queue that the entry needs. */
  readonly queue?: number | undefined;
  /** The entry is deleted with the last entry that has it as `parent`. */
  readonly autoDelete?: boolean | undefined;
  /** The topology's version as the adding node saw it. It distinguishes the entry from an earlier one with the same key. @internal */
  readonly since?: number | undefined;
}

/** One change to the topology. An entry is added after the things that it refers to, and removed before them. */
export type TopologyChange =
  | { readonly type: 'queue-added' | 'queue-removed'; readonly queue: Queue }
  | { readonly type: 'entry-added' | 'entry-removed'; readonly entry: TopologyEntry };

/** This node's copy of all queues and entries. A change resolves once every node with a valid lease shows it. */
export interface Topology {
  /** False while this node's lease has expired. The copy may then be stale, so do not route by it. */
  readonly isCurrent: boolean;
  /** Counts the changes that this node has seen. @internal */
  readonly version: number;
  /** How often `isCurrent` has become true. A rise shows that this node's copy may have been stale in between. @internal */
  readonly leaseCount: number;
  /** Resolves when `isCurrent`. @throws VarveError CLOSED */
  whenCurrent(options?: AbortOptions): Promise<void>;
  /** The queue of this name. */
  queue(name: string): Queue | undefined;
  /** The queue with this id. */
  queueById(id: number): Queue | undefined;
  /** All queues. */
  queues(): Iterable<Queue>;
  /** The entry with this key. */
  entry(key: string): TopologyEntry | undefined;
  /** All entries, oldest first. */
  entries(): Iterable<TopologyEntry>;
  /** Calls back synchronously after each change. @returns a function that ends the watch */
  watch(onChange: (change: TopologyChange) => void): () => void;
  /** Adds an entry unless its key exists. @returns the key's entry; undefined if something it refers to is missing */
  add(entry: TopologyEntry): Promise<TopologyEntry | undefined>;
  /** @internal */
  add(entry: TopologyEntry, guard: RequestGuard): Promise<TopologyEntry | undefined>;
  /** Removes an entry and those that refer to it. With `ifUnused`, an entry that is the `parent` of another is kept. */
  remove(key: string, options?: { readonly ifUnused?: boolean }): Promise<'removed' | 'missing' | 'in-use'>;
  /** @internal */
  remove(
    key: string,
    options: { readonly ifUnused?: boolean },
    guard: RequestGuard,
  ): Promise<'removed' | 'missing' | 'in-use'>;
  /**
   * Makes the topology refuse further changes from the queue's earlier client connections. Resolves when this node's copy includes the
   * changes that they have already made.
   * @throws VarveError SESSION_EXPIRED if a later connection has already called `fence` for the queue
   * @internal
   */
  fence(fence: Fence): Promise<void>;
}

/** Queues whose router moves every message to a topic, such as AMQP's streams. */
export interface TopicQueues {
  /** The name of the queue's topic; undefined for a queue that has none. */
  topicOf(queue: Queue): string | undefined;
  /** Counts the messages in the queue's topic, without waiting for a leader. */
  count(queue: Queue): Promise<number>;
  /** Deletes the queue; called instead of `QueueEngine.delete`. */
  delete(queue: Queue, conditions: { ifUnused: boolean; ifEmpty: boolean }): Promise<number>;
  /** Like `delete`, but the deletion is dropped if the client `origin` has gone: see concurrency/change-origin.ts. @internal */
  delete(queue: Queue, conditions: { ifUnused: boolean; ifEmpty: boolean }, origin: Origin): Promise<number>;
  /** Checks the rights beyond that on the queue, such as on its topic. @throws the requester's refusal @internal */
  authorize?(requester: Requester, operation: Operation, queue: Queue): void;
}

/** Options of `openQueues`. */
export interface QueueEngineOptions {
  /** The number of Raft groups that hold the queues, up to 256, if this node is the first to open the engine. Default: the node's `queueShards`. */
  readonly shards?: number | undefined;
  /** Receives the errors of callbacks, such as a router, and of background work. Default: the log event `queue-work-failed`. */
  readonly onError?: ((error: Error) => void) | undefined;
}

/** Options of `queueMachines`. Give all nodes the same values. */
export interface QueueMachineOptions {
  /** A node that is lost for this long loses its consumers, unsettled messages and exclusive queues. Default 5,000. */
  readonly sessionTimeoutMs?: number | undefined;
  /**
   * Old messages are copied to the end of a shard's log once they prevent this many dead bytes from being trimmed.
   * Default 128 MiB.
   */
  readonly reclaimBytes?: number | undefined;
  /** The `snapshotBytes` option of the queues' state machines. Default 16 MiB. */
  readonly snapshotBytes?: number | undefined;
}
