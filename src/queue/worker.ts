/**
 * A worker consumes jobs from a queue, which it finds by name, and awaits the handler that it calls for each job.
 *
 *   if the handler                   then
 *   returns                          the job is acknowledged
 *   throws                           the job is retried after a backoff, or dead-lettered with the reason if that was its last delivery
 *   runs on after its job has ended  its signal is aborted, and it still counts towards the concurrency
 *   runs on past a stop's deadline   its signal is aborted, and the job returns to the queue without counting as a failure
 */
import { type Node, VarveError } from '../main.js';
import { asError, callSafely } from '../diagnostics/callback-errors.js';
import { check, checkFields, FUNCTION, integer } from '../errors/arguments.js';
import { DELETED, NAME } from './contract/arguments.js';
import type { DrainableConsumer, Queue } from './contract/types.js';
import { type Lifetime, Signal } from './contract/waiting.js';
import type { Job, JobHandler, QueueWorker, WorkOptions } from './contract/worker-types.js';
import type { Engine } from './engine.js';
import { isExpectedRefusal, RETRY_MS } from './reconnecting-consumer.js';
import { RunningHandlers } from './running-handlers.js';
import { MAX_TIMER_MS, RunningJob } from './running-job.js';
import { SHARD_KIND } from './shard-reader.js';
import type { HeldDelivery } from './shard-session.js';

const STOP_MS = 30_000;
/** How long a stop waits for the shard to remove the consumer. Otherwise the consumer ends with this node's session. */
const CANCEL_MS = 1000;
/** How often a busy worker checks that it can reach its shard. */
const PROBE_MS = 1000;

/** One consumer of the worker. An outage or the queue's deletion ends it. */
interface Subscription {
  readonly queue: Queue;
  readonly consumer: DrainableConsumer;
}

export class Worker implements QueueWorker {
  readonly #node: Node;
  readonly #engine: Engine;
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

  constructor(
    {
      node,
      engine,
      lifetime,
      onError,
    }: { node: Node; engine: Engine; lifetime: Lifetime; onError(error: Error): void },
    name: string,
    handler: JobHandler,
    options: WorkOptions,
  ) {
    check('queue name', name, NAME);
    check('handler', handler, FUNCTION);
    checkFields('work options', options, { concurrency: integer(1), onError: FUNCTION });
    this.#node = node;
    this.#engine = engine;
    this.#lifetime = lifetime;
    this.#onError = onError;
    this.#name = name;
    this.#handler = handler;
    this.#concurrency = options.concurrency ?? 1;
    this.#onJobError = options.onError;
    this.#handlers = new RunningHandlers(lifetime, 'until-done');
  }

  /** @throws VarveError UNKNOWN_QUEUE, and as `consume` */
  async start(): Promise<void> {
    const { topology } = this.#engine;
    const what = `queue ${JSON.stringify(this.#name)}`;
    const find = async (): Promise<Queue> => {
      const queue = topology.queue(this.#name);
      if (queue !== undefined) return queue;
      if (topology.isCurrent) throw new VarveError('UNKNOWN_QUEUE', `${what} does not exist: declare() it first`);
      throw new VarveError('NOT_ENOUGH_NODES', 'this node cannot reach a majority');
    };
    await this.#subscribe(await this.#lifetime.retry(what, find));
    void this.#keepSubscribed();
  }

  async stop(options: { readonly timeoutMs?: number | undefined } = {}): Promise<boolean> {
    checkFields('stop options', options, { timeoutMs: integer(0, MAX_TIMER_MS) });
    const consumer = this.#subscription?.consumer;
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

  async #subscribe(queue: Queue): Promise<void> {
    const consumer = await this.#engine.consume(queue, {
      prefetch: this.#concurrency,
      handlers: this.#handlers,
      reconnect: false,
      onDelivery: (delivery) => this.#run(delivery as HeldDelivery),
      onCancel: (reason) => this.#onCancel(reason),
    });
    if (this.#isStopped) return consumer.cancel();
    this.#subscription = { queue, consumer };
    void this.#watchShard(this.#subscription);
  }

  async #keepSubscribed(): Promise<void> {
    const { topology } = this.#engine;
    const unwatch = topology.watch((change) => {
      if (change.type === 'queue-added' && change.queue.name === this.#name) this.#changed.fire();
    });
    while (!this.#isStopped && !this.#lifetime.isClosed) {
      const queue = topology.queue(this.#name);
      try {
        if (this.#subscription === undefined && queue !== undefined) await this.#subscribe(queue);
      } catch (error) {
        const isExpected = isExpectedRefusal(error) || (error as VarveError).code === 'UNKNOWN_QUEUE';
        if (!isExpected && !this.#lifetime.isClosed) this.#onError(error as Error);
      }
      await this.#lifetime.wait(RETRY_MS, this.#changed);
    }
    unwatch();
  }

  #onCancel(reason: 'deleted' | 'lost'): void {
    this.#subscription = undefined;
    if (reason === 'deleted') this.#abortJobs('UNKNOWN_QUEUE', `is lost: the queue ${DELETED}`);
    else this.#onCutOff();
    this.#changed.fire();
  }

  /**
   * Aborts the jobs once the shard has not answered for `sessionTimeoutMs`. By then the shard may have ended this node's session and given
   * the jobs to others, and a node that is cut off would not hear of that.
   */
  async #watchShard(subscription: Subscription): Promise<void> {
    const lifetime = this.#lifetime;
    const { handle } = this.#engine.shards.of(subscription.queue);
    const silenceMs = this.#node.options.machines[SHARD_KIND]!.sessionTimeoutMs!;
    while (this.#subscription === subscription && !(this.#isStopped && this.#jobs.size === 0)) {
      await lifetime.wait(PROBE_MS);
      if (lifetime.isClosed) return this.#onCutOff();
      if (this.#jobs.size === 0) continue;
      const probe = lifetime.retry('probing a shard', () => handle.ask(['stats', []]), silenceMs);
      const answer = await lifetime.within(silenceMs, probe).catch(() => undefined);
      if (answer === undefined && this.#subscription === subscription) this.#onCutOff();
    }
  }

  #onCutOff(): void {
    if (this.#lifetime.isClosed) this.#abortJobs('CLOSED', 'has lost its worker, whose node is stopping');
    else this.#abortJobs('SESSION_EXPIRED', 'is lost: this node was cut off from the cluster');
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
    const running = new RunningJob(delivery, this.#lifetime.environment);
    const handler = this.#handler;
    let error: Error | undefined;
    this.#jobs.add(running);
    try {
      await handler(running.job);
    } catch (thrown) {
      error = asError(thrown);
    }
    const maxDeliveries = (): number => this.#engine.settingsInForce(delivery.queue).maxDeliveries ?? Infinity;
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
    if (error !== undefined && !running.isAbort(error)) this.#report(error, running.job);
  }

  #report(error: Error, job: Job): void {
    const onError = this.#onJobError;
    if (onError !== undefined) {
      callSafely(() => onError(error, job), this.#onError);
      return;
    }
    const details = { queue: this.#name, redeliveries: job.redeliveries, message: error.message, stack: error.stack };
    this.#node.options.onEvent({ level: 'warn', event: 'job-failed', details });
  }
}
