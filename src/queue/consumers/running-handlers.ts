/**
 * Tracks a consumer's handler calls whose promises are still pending. The shard limits deliveries, but a delivery can time out or be lost
 * while its handler keeps running, so only this node can limit concurrent handlers. A consumer keeps one instance across its reconnections.
 */
import { type Backoff, backoffMs } from '../../concurrency/backoff.js';
import type { Delivery } from '../contract/types.js';
import { type Lifetime, Signal } from '../contract/waiting.js';
import type { HeldDelivery } from '../sessions/shard-session.js';

/**
 * How long a running handler may hold up the next delivery of `consume`. Some handlers never end, and their programs rely on
 * `ackTimeoutMs` to get the next message.
 */
const PATIENCE_MS = 60_000;
/**
 * The delay before a failed message is delivered again, in a queue without `backoffMs`. Otherwise a message whose handler always throws
 * would keep its consumer busy.
 */
const BACKOFF: Backoff = { minMs: 1000, maxMs: 60_000 };

export class RunningHandlers {
  /** Fires when a handler stops counting, or the limit has changed. */
  readonly changed = new Signal();
  readonly #lifetime: Lifetime;
  readonly #isStrict: boolean;
  /**
   * The running handlers that count towards the limit, each with the time at which it stops counting. That time is Infinity, until a wait
   * in `until` starts the handler's `PATIENCE_MS`.
   */
  readonly #counted = new Map<HeldDelivery, number>();

  /**
   * @param counts 'until-done' counts a handler for as long as it runs. 'until-settled' counts it only until it has settled its delivery,
   *   or has kept somebody waiting for `PATIENCE_MS`.
   */
  constructor(lifetime: Lifetime, counts: 'until-done' | 'until-settled') {
    this.#lifetime = lifetime;
    this.#isStrict = counts === 'until-done';
  }

  get count(): number {
    return this.#counted.size;
  }

  add(delivery: HeldDelivery, running: PromiseLike<unknown>): void {
    if (!this.#isStrict && delivery.settledBy !== undefined) return;
    const remove = (): void => {
      if (this.#counted.delete(delivery)) this.changed.fire();
    };
    this.#counted.set(delivery, Infinity);
    if (!this.#isStrict) delivery.watchSettlement(remove);
    running.then(remove, remove);
  }

  /** Resolves when `isMet` returns true, or the engine closes. `isMet` is checked again whenever `changed` fires. */
  async until(isMet: () => boolean): Promise<void> {
    while (!isMet() && !this.#lifetime.isClosed) {
      const waitMs = this.#isStrict ? PATIENCE_MS : this.#giveUpOverdue();
      if (!isMet()) await this.#lifetime.wait(waitMs, this.changed);
    }
  }

  /** @returns the time until the next handler is overdue */
  #giveUpOverdue(): number {
    const now = this.#lifetime.environment.monotonic();
    let next = now + PATIENCE_MS;
    for (const [delivery, known] of this.#counted) {
      const overdueAt = Math.min(known, now + PATIENCE_MS);
      if (overdueAt <= now) {
        this.#counted.delete(delivery);
        this.changed.fire();
      } else {
        this.#counted.set(delivery, overdueAt);
        next = Math.min(next, overdueAt);
      }
    }
    return Math.ceil(next - now);
  }
}

/** Returns the message of a handler that has thrown to its queue, as a failed delivery. */
export function retryLater(delivery: Delivery): Promise<boolean> {
  if (delivery.queue.settings.backoffMs !== undefined) return delivery.release();
  return delivery.release(backoffMs(BACKOFF, delivery.failures));
}
