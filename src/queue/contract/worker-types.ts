/** The public interface of workers: docs/reference/queues.md#workers. */
import type { ExtendableDelivery, QueueEngine } from './types.js';

/** The engine as `openQueues` gives it. New members go here, since adding them to `QueueEngine` would break its implementers. */
export interface FullQueueEngine extends QueueEngine {
  /**
   * Starts a worker, which calls the handler for each message of the queue with this name. It outlasts outages, and continues with a new
   * queue of that name if this one is deleted.
   * @throws VarveError INVALID_ARGUMENT; UNKNOWN_QUEUE if no queue has the name; QUEUE_IN_USE if another consumer is exclusive
   */
  work(name: string, handler: JobHandler, options?: WorkOptions): Promise<QueueWorker>;
}

/** A delivery as a worker's handler gets it. The handler may settle it itself, for example with `reject` if a retry would be useless. */
export interface Job extends ExtendableDelivery {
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
  /** Receives what a handler throws, unless its job's signal has caused that. Default: the log event `job-failed`. */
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
