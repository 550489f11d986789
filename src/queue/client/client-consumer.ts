/**
 * One worker's consumer in a client. The shard limits its deliveries, and this class its handlers, which may outlast their deliveries. A job
 * that no handler can take would time out here without ever running, so it goes back to the queue, which does not count that as an attempt.
 */
import { invariant } from '../../main.js';
import type { Queue } from '../contract/types.js';
import type { Lifetime } from '../contract/waiting.js';
import type { HeldDelivery } from '../sessions/shard-session.js';
import type { JobListener, Subscription } from '../consumers/worker.js';

/** The consumer's requests. Each returns the deliveries after `lastSeen` to the queue, and never rejects. */
export interface ConsumerCalls {
  drain(lastSeen: number): Promise<unknown>;
  cancel(lastSeen: number): Promise<unknown>;
  /** Gets deliveries again after `drain`. */
  resume(lastSeen: number): Promise<unknown>;
}

export class ClientConsumer implements Subscription {
  readonly queue: Queue;
  readonly listener: JobListener;
  /** The numbers of the deliveries that are corrupted beyond repair. They are held until the consumer is cancelled. */
  readonly corrupted: number[] = [];
  readonly #lifetime: Lifetime;
  readonly #calls: ConsumerCalls;
  /** Deliveries that no handler has got yet. */
  readonly #waiting: HeldDelivery[] = [];
  #lastSeen = 0;
  #state: 'starting' | 'running' | 'waiting-for-handlers' | 'stopped' = 'starting';
  /** Resolves when the shard has answered the last `resume`. */
  #resuming: Promise<unknown> | undefined;
  #endReason: Parameters<JobListener['onEnd']>[0] | undefined;

  constructor(queue: Queue, listener: JobListener, lifetime: Lifetime, calls: ConsumerCalls) {
    this.queue = queue;
    this.listener = listener;
    this.#lifetime = lifetime;
    this.#calls = calls;
  }

  /** Begins to call the listener, from the next turn on. By then the worker has its subscription. */
  begin(): void {
    this.#lifetime.environment.nextTurn(() => {
      if (this.#state !== 'starting') return;
      this.#state = 'running';
      if (this.#endReason === undefined) this.#handOn();
      else this.end(this.#endReason);
    });
  }

  receive(delivery: HeldDelivery): void {
    // The drain returns the deliveries that were on their way.
    if (this.#state === 'stopped' || this.#state === 'waiting-for-handlers') return;
    this.#waiting.push(delivery);
    this.#handOn();
  }

  end(reason: Parameters<JobListener['onEnd']>[0]): void {
    this.#endReason = reason;
    if (this.#state === 'starting') return;
    for (const delivery of this.#waiting.splice(0)) void delivery.requeue();
    this.#state = 'stopped';
    this.listener.onEnd(reason);
  }

  async drain(): Promise<void> {
    this.#stop();
    if (this.#resuming !== undefined) await this.#resuming;
    await this.#calls.drain(this.#lastSeen);
  }

  async cancel(): Promise<void> {
    this.#stop();
    if (this.#resuming !== undefined) await this.#resuming;
    await this.#calls.cancel(this.#lastSeen);
  }

  #stop(): void {
    this.#state = 'stopped';
    this.#waiting.length = 0;
  }

  #handOn(): void {
    const { handlers, concurrency } = this.listener;
    while (this.#state === 'running' && this.#waiting.length > 0) {
      if (handlers.count >= concurrency) {
        void this.#waitForHandlers();
        return;
      }
      const delivery = this.#waiting.shift()!;
      invariant(delivery.number > this.#lastSeen, 'a consumer hands on each delivery once, in order');
      this.#lastSeen = delivery.number;
      handlers.add(delivery, this.listener.onDelivery(delivery));
    }
  }

  async #waitForHandlers(): Promise<void> {
    const { handlers, concurrency } = this.listener;
    this.#state = 'waiting-for-handlers';
    this.#waiting.length = 0;
    await this.#resuming;
    await this.#calls.drain(this.#lastSeen);
    await handlers.until(() => handlers.count < concurrency || this.#state !== 'waiting-for-handlers');
    if (this.#state !== 'waiting-for-handlers' || this.#lifetime.isClosed) return;
    this.#state = 'running';
    const resuming = this.#calls.resume(this.#lastSeen);
    this.#resuming = resuming;
    await resuming;
    if (this.#resuming === resuming) this.#resuming = undefined;
  }
}
