/**
 * A worker consumes jobs from a queue, which it finds by name, and awaits the handler that it calls for each job.
 *
 *   if the handler                   then
 *   returns                          the job is acknowledged
 *   throws                           the job is retried after a backoff, or dead-lettered with the reason if that was its last delivery
 *   outlasts `ackTimeoutMs`          the failure is reported at that deadline, and the shard has the job tried again
 *   runs on after its job has ended  its signal is aborted, and it still counts towards the concurrency
 *   runs on past a stop's deadline   its signal is aborted, and the job returns to the queue without counting as a failure
 */
import { MAX_TIMER_MS } from '../../concurrency/timer-limit.js';
import { type NodeEvent, VarveError } from '../../main.js';
import { asError, callSafely } from '../../diagnostics/callback-errors.js';
import { check, checkFields, FUNCTION, integer } from '../../errors/arguments.js';
import { DELETED, NAME } from '../contract/arguments.js';
import type { Queue, QueueSettings } from '../contract/types.js';
import { type Lifetime, Signal } from '../contract/waiting.js';
import type { Job, JobHandler, QueueWorker, WorkOptions } from '../contract/worker-types.js';
import { isExpectedRefusal, RETRY_MS } from './reconnecting-consumer.js';
import { RunningHandlers } from './running-handlers.js';
import { RunningJob } from './running-job.js';
import type { HeldDelivery } from '../sessions/shard-session.js';

const STOP_MS = 30_000;
/** How long a stop waits for the shard to remove the consumer. Otherwise the consumer ends with its session. */
const CANCEL_MS = 1000;

/** Where a worker gets its jobs: from its node's session (node-jobs.ts), or from a client's. */
export interface JobSource {
  readonly lifetime: Lifetime;
  /** True while the source is closing, before its lifetime ends. */
  readonly isClosed?: boolean;
  readonly onError: (error: Error) => void;
  readonly onEvent: (event: NodeEvent) => void;
  /** The listener is called from the next turn of the event loop on. @throws VarveError UNKNOWN_QUEUE, and as `consume` */
  subscribe(name: string, listener: JobListener): Promise<Subscription>;
  /** Calls back when a queue of this name is added, if the source hears of that. @returns a function that ends the watch */
  watch?(name: string, onAdded: () => void): () => void;
  settingsInForce(queue: Queue): QueueSettings;
}

/** The worker, as one of its subscriptions sees it. */
export interface JobListener {
  readonly concurrency: number;
  readonly handlers: RunningHandlers;
  /** Resolves when the handler has ended. Never rejects. */
  onDelivery(delivery: HeldDelivery): Promise<void>;
  onEnd(reason: 'deleted' | 'denied' | 'lost'): void;
  /** The shard has been silent for so long that it may have given the jobs to others. */
  onCutOff(): void;
  hasJobs(): boolean;
  /** False once the subscription has ended, or the worker has stopped and has no jobs. */
  isActive(): boolean;
}

/** One consumer of the worker. An outage or the queue's deletion ends it. */
export interface Subscription {
  drain(): Promise<void>;
  cancel(): Promise<void>;
}

export class Worker implements QueueWorker {
  readonly #source: JobSource;
  readonly #lifetime: Lifetime;
  readonly #name: string;
  readonly #handler: JobHandler;
  readonly #concurrency: number;
  readonly #onJobError: WorkOptions['onError'];
  readonly #onError: (error: Error) => void;
  readonly #handlers: RunningHandlers;
  /** The jobs that are not lost, from their delivery until the shard has answered their result. */
  readonly #jobs = new Set<RunningJob>();
  /** Fires when the subscription has ended, a queue of this name was added, or the worker stops. */
  readonly #changed = new Signal();
  #subscription: Subscription | undefined;
  #isStopped = false;

  constructor(source: JobSource, name: string, handler: JobHandler, options: WorkOptions) {
    check('queue name', name, NAME);
    check('handler', handler, FUNCTION);
    checkFields('work options', options, { concurrency: integer(1), onError: FUNCTION });
    this.#source = source;
    this.#lifetime = source.lifetime;
    this.#onError = source.onError;
    this.#name = name;
    this.#handler = handler;
    this.#concurrency = options.concurrency ?? 1;
    this.#onJobError = options.onError;
    this.#handlers = new RunningHandlers(source.lifetime, 'until-done');
  }

  /** @throws VarveError UNKNOWN_QUEUE, and as `consume` */
  async start(): Promise<void> {
    await this.#subscribe();
    void this.#keepSubscribed();
  }

  async stop(options: { readonly timeoutMs?: number | undefined } = {}): Promise<boolean> {
    checkFields('stop options', options, { timeoutMs: integer(0, MAX_TIMER_MS) });
    const consumer = this.#subscription;
    const { environment } = this.#lifetime;
    const deadline = environment.monotonic() + (options.timeoutMs ?? STOP_MS);
    this.#isStopped = true;
    this.#changed.fire();
    // Draining stops new deliveries. The consumer is cancelled only later, since that would delete an `autoDelete` queue while its jobs
    // run.
    void consumer?.drain();
    while (this.#handlers.count + this.#jobs.size > 0 && !this.#lifetime.isClosed) {
      const leftMs = Math.ceil(deadline - environment.monotonic());
      if (leftMs <= 0) break;
      await this.#lifetime.wait(leftMs, this.#handlers.changed);
    }
    for (const job of this.#jobs) job.interrupt();
    this.#abortJobs('CLOSED', 'has lost its worker, which has stopped');
    if (consumer !== undefined) await this.#lifetime.within(CANCEL_MS, consumer.cancel());
    return this.#handlers.count === 0;
  }

  get #isClosed(): boolean {
    return this.#lifetime.isClosed || this.#source.isClosed === true;
  }

  async #subscribe(): Promise<void> {
    let hasEnded = false;
    const subscription = await this.#source.subscribe(this.#name, {
      concurrency: this.#concurrency,
      handlers: this.#handlers,
      onDelivery: (delivery) => this.#run(delivery),
      onEnd: (reason) => {
        hasEnded = true;
        this.#onEnd(reason);
      },
      onCutOff: () => this.#onCutOff(),
      hasJobs: () => this.#jobs.size > 0,
      isActive: () => !hasEnded && !(this.#isStopped && this.#jobs.size === 0),
    });
    if (this.#isStopped) return subscription.cancel();
    this.#subscription = subscription;
  }

  async #keepSubscribed(): Promise<void> {
    const unwatch = this.#source.watch?.(this.#name, () => this.#changed.fire());
    let reported: string | undefined;
    while (!this.#isStopped && !this.#isClosed) {
      try {
        if (this.#subscription === undefined) await this.#subscribe();
        reported = undefined;
      } catch (error) {
        const { code, message } = error as VarveError;
        const isExpected = isExpectedRefusal(error) || code === 'UNKNOWN_QUEUE';
        if (!isExpected && !this.#isClosed && message !== reported) this.#onError(error as Error);
        reported = message;
      }
      // A worker with a subscription needs no timer, so a thousand idle ones cost nothing.
      await this.#lifetime.wait(this.#subscription === undefined ? RETRY_MS : MAX_TIMER_MS, this.#changed);
    }
    unwatch?.();
  }

  #onEnd(reason: Parameters<JobListener['onEnd']>[0]): void {
    this.#subscription = undefined;
    if (reason === 'deleted') this.#abortJobs('UNKNOWN_QUEUE', `is lost: the queue ${DELETED}`);
    else if (reason === 'denied')
      this.#abortJobs('NOT_AUTHORIZED', 'is lost: this client may no longer consume from the queue');
    else this.#onCutOff();
    this.#changed.fire();
  }

  #onCutOff(): void {
    if (this.#isClosed) this.#abortJobs('CLOSED', 'has lost its worker, whose node or client is stopping');
    else this.#abortJobs('SESSION_EXPIRED', 'is lost: this process was cut off from the cluster');
  }

  #abortJobs(code: VarveError['code'], what: string): void {
    const reason = new VarveError(code, `a job of queue ${JSON.stringify(this.#name)} ${what}`);
    for (const job of this.#jobs) job.abort(reason);
    this.#jobs.clear();
    this.#handlers.changed.fire();
  }

  /**
   * Runs the handler for one job. It resolves without waiting for the shard to confirm the result, so that the handler no longer counts
   * towards `concurrency` when the next job arrives. Never rejects.
   */
  async #run(delivery: HeldDelivery): Promise<void> {
    const running = new RunningJob(delivery, this.#lifetime.environment, (error, job) =>
      this.#report(error, job, false),
    );
    const handler = this.#handler;
    let error: Error | undefined;
    this.#jobs.add(running);
    try {
      await handler(running.job);
    } catch (thrown) {
      error = asError(thrown);
    }
    const isSettled = delivery.settledBy === 'call' || running.hasTimedOut;
    const maxDeliveries = (): number => this.#source.settingsInForce(delivery.queue).maxDeliveries ?? Infinity;
    void running
      .finish(error, maxDeliveries)
      .catch((failure: Error) => {
        this.#onError(failure);
        return delivery.release();
      })
      .then(() => {
        this.#jobs.delete(running);
        this.#handlers.changed.fire();
      });
    if (error !== undefined && !running.isAbort(error)) this.#report(error, running.job, isSettled);
  }

  #report(error: Error, job: Job, isSettled: boolean): void {
    const onError = this.#onJobError;
    if (onError !== undefined) {
      callSafely(() => onError(error, job), this.#onError);
      return;
    }
    const { id } = job.message;
    const outcome = isSettled ? 'settled' : this.#outcomeOf(job);
    const details = {
      queue: this.#name,
      id,
      redeliveries: job.redeliveries,
      outcome,
      message: error.message,
      stack: error.stack,
    };
    this.#source.onEvent({ level: 'warn', event: 'job-failed', details });
  }

  #outcomeOf({ queue, failures }: Job): 'retried' | 'dead-lettered' | 'dropped' {
    const { maxDeliveries = Infinity, deadLetter } = this.#source.settingsInForce(queue);
    if (failures + 1 < maxDeliveries) return 'retried';
    return deadLetter === undefined ? 'dropped' : 'dead-lettered';
  }
}
