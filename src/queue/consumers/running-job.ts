/**
 * One run of a worker's handler: its signal, its deadline and its result.
 *
 * The shard alone decides who holds a message. The signal only tells the handler to give up, so a result is sent even after an abort,
 * and the shard ignores it if the delivery has ended.
 */
import { MAX_TIMER_MS } from '../../concurrency/timer-limit.js';
import { type Environment, type Timer, VarveError } from '../../main.js';
import type { Job } from '../contract/worker-types.js';
import { retryLater } from './running-handlers.js';
import type { HeldDelivery } from '../sessions/shard-session.js';

export class RunningJob {
  /** What the handler gets. It is the delivery itself with added members, since `commit` would not accept a wrapper. */
  readonly job: Job;
  readonly #delivery: HeldDelivery;
  readonly #environment: Environment;
  readonly #onTimeOut: (error: VarveError, job: Job) => void;
  readonly #lost = new AbortController();
  /**
   * When the job times out, by this node's monotonic clock. It counts from the delivery's arrival, so the shard's deadline is a little
   * earlier.
   */
  #deadline: number;
  #timer: Timer | undefined;

  /** @param onTimeOut called at the deadline, since a handler that hangs never returns */
  constructor(delivery: HeldDelivery, environment: Environment, onTimeOut: (error: VarveError, job: Job) => void) {
    this.#onTimeOut = onTimeOut;
    const { ackTimeoutMs = Infinity } = delivery.queue.settings;
    const extendOnShard = delivery.extend.bind(delivery);
    const extend = async (ms?: number): Promise<boolean> => {
      const before = this.#deadline;
      const wanted = environment.monotonic() + (ms ?? ackTimeoutMs);
      // The deadline is moved before the shard answers, or the job would be aborted if the answer came after the old deadline.
      if (wanted > before) this.#deadline = wanted;
      try {
        const isHeld = await extendOnShard(ms);
        if (!isHeld) this.#timeOut();
        return isHeld;
      } catch (error) {
        this.#deadline = before;
        throw error;
      }
    };
    this.job = Object.assign(delivery, { signal: this.#lost.signal, extend });
    this.#delivery = delivery;
    this.#environment = environment;
    this.#deadline = environment.monotonic() + ackTimeoutMs;
    if (ackTimeoutMs !== Infinity) this.#watchDeadline();
  }

  get hasTimedOut(): boolean {
    return (this.#lost.signal.reason as VarveError | undefined)?.code === 'TIMEOUT';
  }

  /** Whether the handler has thrown this because of its signal. Node.js' own calls wrap the reason in an AbortError. */
  isAbort(error: Error): boolean {
    const { aborted, reason } = this.#lost.signal;
    return aborted && (error === reason || error.cause === reason || error.name === 'AbortError');
  }

  abort(reason: VarveError): void {
    this.#environment.cancel(this.#timer);
    this.#lost.abort(reason);
  }

  /** Returns the job to its queue without counting a failure. */
  interrupt(): void {
    if (this.#delivery.settledBy !== 'call') void this.#delivery.interrupt();
  }

  /**
   * Settles the delivery by the handler's result, unless the handler has settled it. Settling in a transaction does not count, since the
   * transaction may have been refused.
   * @returns when the shard has answered, or the session has ended
   */
  async finish(error: Error | undefined, maxDeliveries: () => number): Promise<unknown> {
    const delivery = this.#delivery;
    this.#environment.cancel(this.#timer);
    if (delivery.settledBy === 'call') return delivery.whenAnswered();
    if (error === undefined) return delivery.ack();
    const isInterrupted = this.isAbort(error) && !this.hasTimedOut;
    if (isInterrupted) return delivery.interrupt();
    // The last allowed attempt is rejected with its error. After a release, the shard would dead-letter it too, but without the reason.
    return delivery.failures + 1 >= maxDeliveries() ? delivery.reject(error) : retryLater(delivery);
  }

  #watchDeadline(): void {
    const leftMs = Math.ceil(this.#deadline - this.#environment.monotonic());
    if (leftMs <= 0) this.#timeOut();
    else this.#timer = this.#environment.after(Math.min(leftMs, MAX_TIMER_MS), () => this.#watchDeadline());
  }

  #timeOut(): void {
    if (this.#delivery.settledBy !== undefined || this.#lost.signal.aborted) return;
    const name = JSON.stringify(this.#delivery.queue.name);
    const advice = "call extend() in time, or raise the queue's ackTimeoutMs";
    const error = new VarveError('TIMEOUT', `a job of queue ${name} has timed out, and is no longer held: ${advice}`);
    this.abort(error);
    this.#onTimeOut(error, this.job);
  }
}
