/** The public interface of applications and their workers: docs/reference/queues.md. */
import type { ClientOptions, NodeEvent } from '../../main.js';
import type {
  Declaration,
  Delivery,
  Message,
  PublishOptions,
  Queue,
  QueuedMessage,
  QueueSettings,
  QueueStats,
} from './types.js';

/** A delivery as a worker's handler gets it. The handler may settle it itself, for example with `reject` if a retry would be useless. */
export interface Job extends Delivery {
  /**
   * Aborts when the worker has lost the job, so that another may have it. The reason is a VarveError: TIMEOUT after the queue's
   * `ackTimeoutMs`, SESSION_EXPIRED in an outage, UNKNOWN_QUEUE if the queue was deleted, and CLOSED if the worker or its node has stopped.
   */
  readonly signal: AbortSignal;
}

/** Does one job. Returning acknowledges it, and throwing counts as a failed delivery. */
export type JobHandler = (job: Job) => unknown;

/** Options of `work`. */
export interface WorkOptions {
  /** The most handlers that run at once, including those whose jobs are settled or lost. Default 1. */
  readonly concurrency?: number | undefined;
  /** Receives a job's time-out, and what a handler throws unless its job's signal has caused that. Default: the log event `job-failed`. */
  readonly onError?: ((error: Error, job: Job) => void) | undefined;
}

/** Runs the jobs of a queue, until it is stopped or its node is. */
export interface QueueWorker {
  /**
   * Takes no more jobs, and waits for the running handlers and their results. After `timeoutMs` (default 30,000) it aborts their signals,
   * and returns their jobs to the queue without counting a failure. It ends at most 1 s later, also without a majority.
   * @returns false if a handler is still running
   * @throws VarveError INVALID_ARGUMENT
   */
  stop(options?: { readonly timeoutMs?: number | undefined }): Promise<boolean>;
}

/** A message to publish. A text body is stored as UTF-8, and is delivered as a Buffer like any other. */
export interface NewMessage extends Omit<Message, 'body'> {
  /** The payload: up to 16 MiB, or 3 MiB from a client. */
  readonly body: string | Uint8Array;
}

/** Options of `Queues.publish`. */
export interface JobPublishOptions extends PublishOptions {
  /**
   * Called before `publish` resolves to true, if a queue has dropped the message because a waiting job has its `id`, or because that was stored
   * within `deduplicationMs`. Without this option, a message that differs from the waiting job is refused with DUPLICATE_ID.
   */
  readonly onDuplicate?: (() => void) | undefined;
}

/** A message as `peek` lists it. */
export interface ListedMessage extends QueuedMessage {
  /** When a delayed message becomes ready, in milliseconds since 1970. */
  readonly dueAt?: number | undefined;
}

/**
 * The calls of an application, which are the same in a folder, from a client and on a node. Each takes a queue's name, or its handle from
 * `declare`. A handle means only that queue, and not a later one of its name.
 */
export interface Queues {
  /**
   * Creates a queue unless the name exists. A higher `revision` changes an existing queue. A lower one, or a higher one without the right
   * `admin`, only warns.
   * @throws VarveError INVALID_ARGUMENT, also if the queue has this revision and other values; NOT_AUTHORIZED
   */
  declare(name: string, settings?: QueueSettings): Promise<Declaration>;
  /**
   * Stores a message in a queue, or in each of several. Calls for one queue take effect in call order.
   * @returns true once it is flushed; false if a full queue has refused it by its `overflow`
   * @throws VarveError UNKNOWN_QUEUE, QUEUE_FULL, DUPLICATE_ID, BATCH_TOO_LARGE, DISK_FULL, NOT_AUTHORIZED; after 30 s without a leader,
   *   OUTCOME_UNKNOWN if the message may be stored, and otherwise TIMEOUT or SESSION_EXPIRED
   */
  publish(queue: string | Queue | readonly Queue[], message: NewMessage, options?: JobPublishOptions): Promise<boolean>;
  /**
   * Starts a worker, which calls the handler for each job of the queue until it is stopped. Returning acknowledges the job, and throwing
   * has it tried again.
   * @throws VarveError INVALID_ARGUMENT, UNKNOWN_QUEUE, NOT_AUTHORIZED; QUEUE_IN_USE if another consumer is exclusive
   */
  work(name: string, handler: JobHandler, options?: WorkOptions): Promise<QueueWorker>;
  /** The counts of a queue. One for failed jobs reads as empty before the first failure has created it, here and below. */
  stats(queue: string | Queue): Promise<QueueStats>;
  /**
   * Lists up to `count` (at most 1,000) messages without taking them: the ready ones from the head, or the delayed ones that are due first.
   * It lists fewer if they exceed 32 MiB, or 3 MiB for a client.
   */
  peek(
    queue: string | Queue,
    count: number,
    options?: { readonly state?: 'ready' | 'delayed' },
  ): Promise<ListedMessage[]>;
  /**
   * Moves the ready messages of a dead-letter queue back to the queues that they came from, or to the queue `to`, with new attempts. With
   * `id`, it reads the queue, and moves only the messages with that id, up to 1,024.
   * @returns how many it has moved, at most `limit`
   */
  redrive(
    queue: string | Queue,
    options?: { readonly to?: string; readonly limit?: number; readonly id?: string },
  ): Promise<number>;
  /**
   * Reads the ready or delayed job that was published with this id.
   * @returns undefined if there is none, or it is running
   * @throws VarveError UNKNOWN_QUEUE; INVALID_ARGUMENT for a broker's queue; UNSUPPORTED_VERSION below feature level 13
   */
  findJob(queue: string | Queue, id: string): Promise<ListedMessage | undefined>;
  /** Removes the job that `findJob` would find. @returns false if there is none; @throws as `findJob` */
  removeJob(queue: string | Queue, id: string): Promise<boolean>;
  /** Drops the ready and delayed messages. @returns how many */
  purge(queue: string | Queue): Promise<number>;
  /** Deletes a queue. @returns how many messages were ready; @throws VarveError QUEUE_IN_USE, QUEUE_NOT_EMPTY */
  delete(queue: string | Queue, options?: { readonly ifUnused?: boolean; readonly ifEmpty?: boolean }): Promise<number>;
  /**
   * Waits for the writes and results so far, until their time-out. Then it aborts the signals of running jobs, and releases the connections
   * or the folder. Stop the workers first.
   */
  close(): Promise<void>;
}

/** What a folder and a client have in common. */
export interface QueueEventOptions {
  /** Receives log events, such as `job-failed` and `queue-settings-differ`. Default: those two, and errors, become warnings of the process. */
  readonly onEvent?: ((event: NodeEvent) => void) | undefined;
}

/** Opens queues in a folder, which one process can have open at a time. */
export interface FolderQueueOptions extends QueueEventOptions {
  /** The folder, which is created if it is missing. */
  readonly directory: string;
}

/** Opens the queues of a cluster. */
export interface ClientQueueOptions extends QueueEventOptions, Omit<ClientOptions, 'node'> {
  /** Bootstrap servers, as "host:port". */
  readonly brokers: readonly string[];
  /**
   * A worker keeps its jobs while this process is blocked or cut off for less than this. If the process dies, its jobs return to their queues
   * after this long, counted again after an election. Default 30,000; from 1,000 to 3,600,000.
   */
  readonly leaseMs?: number | undefined;
}
