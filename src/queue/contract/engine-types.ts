/** The public interface of a node's queues: docs/reference/queue-engine.md. */
import type { Origin } from '../../concurrency/change-origin.js';
import type { AbortOptions } from '../../main.js';
import type { OwnerConnection } from './connections.js';
import type {
  ConsumeOptions,
  DeadLetterRouter,
  Declaration,
  Delivery,
  Message,
  Queue,
  QueueAdjuster,
  QueueConsumer,
  QueuedMessage,
  QueueOwner,
  QueueSettings,
  QueueStats,
  QueueTransaction,
  RemoteClient,
  TakeOptions,
  TopicQueues,
  Topology,
} from './types.js';
import type { JobPublishOptions, NewMessage, Queues } from './worker-types.js';

/**
 * The queues of a cluster, from any node, with the node's rights: the calls of an application, and those for brokers. Writes for one queue
 * take effect in call order, so do not await one before the next. Calls wait through elections, and fail after 30 s without a leader, and
 * with CLOSED when the node stops. Calls that name a deleted queue fail with UNKNOWN_QUEUE, unless they say otherwise. Only Varve
 * implements this interface.
 */
export interface QueueEngine extends Queues {
  /** Queues by name, and the brokers' routing state. */
  readonly topology: Topology;
  /**
   * Like `Queues.declare`. A declaration with an owner, `metadata` or a router is a broker's, which must compare the settings itself.
   * @throws VarveError INVALID_ARGUMENT
   */
  declare(name: string, settings?: QueueSettings, owner?: QueueOwner): Promise<Declaration>;
  /** Like `declare`, but an existing queue may have any settings. It borrows the given ones. @internal */
  declareUnchecked(name: string, settings: QueueSettings): Promise<Declaration>;
  /** Deletes a queue. @returns how many messages were ready; @throws VarveError QUEUE_IN_USE, QUEUE_NOT_EMPTY */
  delete(queue: string | Queue, options?: { readonly ifUnused?: boolean; readonly ifEmpty?: boolean }): Promise<number>;
  /** Like `delete`, but the deletion is dropped if the client `origin` has gone: see concurrency/change-origin.ts. @internal */
  delete(
    queue: Queue,
    options: { readonly ifUnused?: boolean; readonly ifEmpty?: boolean },
    origin: Origin,
  ): Promise<number>;
  /** Drops the ready and delayed messages, and dead letters that wait for a target. @returns how many */
  purge(queue: string | Queue): Promise<number>;
  /** Like `purge`, but the purge is dropped if the client `origin` has gone: see concurrency/change-origin.ts. @internal */
  purge(queue: Queue, origin: Origin): Promise<number>;
  /** Like `stats`, but also restarts the queue's `expiresMs`. */
  touch(queue: Queue): Promise<QueueStats>;
  /** Creates an owner for exclusive queues. It costs nothing until it owns a queue. */
  owner(): QueueOwner;
  /** @internal */
  owner(connection: OwnerConnection | undefined): QueueOwner;
  /** Resolves once this node has released the consumers, messages and exclusive queues of clients that have disconnected. @internal */
  whenDeparted(): Promise<void>;
  /**
   * Stores a message in each of these queues. The message is copied before this returns. An array of queues is a broker's form:
   * it makes no queue a job queue, and its `id` counts only for `deduplicationMs`.
   * @returns true once a majority has flushed it for all queues; false if a queue was full, in which case the others
   *   keep it
   * @throws VarveError INVALID_ARGUMENT, BATCH_TOO_LARGE, DISK_FULL, OVERLOADED, QUEUE_FULL, DUPLICATE_ID: nothing was stored; UNKNOWN_QUEUE
   *   if a queue has been deleted, in which case the others keep it too
   */
  publish(
    queues: string | Queue | readonly Queue[],
    message: NewMessage,
    options?: JobPublishOptions,
  ): Promise<boolean>;
  /**
   * Raises the limit of the bodies that this node publishes, up to 128 MiB. It is never lowered.
   * @throws VarveError INVALID_ARGUMENT
   */
  allowBodyBytes(bytes: number): void;
  /** True while too many published bytes are unconfirmed. The broker should then stop reading from publishers. */
  readonly throttled: boolean;
  /** Resolves when `throttled` is false. */
  whenWritable(options?: AbortOptions): Promise<void>;
  /**
   * Why publishers must wait: the replicas' disks or a node's memory are nearly full. Undefined while they have room. Keep delivering
   * and settling, which is what frees the space.
   */
  readonly blocked: string | undefined;
  /** Calls back when `blocked` begins or ends. @returns a function that ends the watch */
  watchBlocked(onChange: (reason: string | undefined) => void): () => void;
  /** Resolves when `blocked` is undefined, or the engine has closed. */
  whenUnblocked(options?: AbortOptions): Promise<void>;
  /** Starts a consumer. @throws VarveError QUEUE_IN_USE if it or another consumer is exclusive */
  consume(queue: Queue, options: ConsumeOptions): Promise<QueueConsumer>;
  /** Cancels the consumers of the client's earlier connections to this queue, and returns their messages to it. @internal */
  takeOver(queue: Queue, client: RemoteClient): Promise<void>;
  /** Sends the acknowledgements that `lazyAcks` holds back, since somebody awaits one of them. @internal */
  hurryAcks(): void;
  /** Resolves once no session of a lost node owns the queue, consumes from it or holds one of its messages. @internal */
  whenReleased(queue: Queue): Promise<void>;
  /** Takes the next message, and says how many are still ready. Undefined if there is none. */
  get(
    queue: Queue,
    options?: TakeOptions,
  ): Promise<{ readonly delivery: Delivery; readonly ready: number } | undefined>;
  /** Reads all ready and unacknowledged messages in queue order, a page at a time, except those published later. */
  browse(queue: Queue, options?: Pick<TakeOptions, 'zeroCopy'>): AsyncIterable<QueuedMessage>;
  /** Publishes to one queue with `tickets`, without deduplication or refusal. @returns the message's ticket: 1, 2, … in each queue */
  deposit(queue: Queue, message: Message): Promise<number>;
  /** Reads the message with this ticket, whether it is delayed, ready or held. */
  find(queue: Queue, ticket: number): Promise<QueuedMessage | undefined>;
  /**
   * Commits a half (transactional) message to the queue's `deadLetter` target, or drops it.
   * @returns false if the message is gone, or is part of a prepared transaction
   */
  decide(queue: Queue, ticket: number, decision: 'commit' | 'rollback'): Promise<boolean>;
  /**
   * Applies a transaction atomically, over any queues. Await it before calls that must come after it.
   * @throws VarveError TRANSACTION_ABORTED if a queue is full or deleted, or a delivery is no longer held: nothing was published, and its
   *   deliveries are released; DISK_FULL, OVERLOADED if it publishes: nothing has changed
   */
  commit(transaction: QueueTransaction): Promise<void>;
  /** Registers the router for queues with `deadLetter: { router: name }`. Do so on every node: dead letters wait for it. */
  route(name: string, router: DeadLetterRouter): void;
  /**
   * Lets policies change the settings of new and existing queues: the adjuster is asked again whenever `node.access` changes. An
   * engine has one; register it on every node. A new `ttlMs` applies to messages that are stored afterwards.
   */
  adjust(adjuster: QueueAdjuster): void;
  /**
   * Tells `varve queue` and `Admin` about queues that are backed by a topic. An engine has one such kind; register it
   * on every node.
   */
  keepInTopics(queues: TopicQueues): void;
  /**
   * Closes the engine. Call this just before closing the node: other nodes then get this one's unsettled messages at once, instead of
   * after `sessionTimeoutMs`. It waits for the writes so far, which fail after 30 s without a leader, and then for at most 2 s. It never
   * rejects.
   */
  close(): Promise<void>;
}
