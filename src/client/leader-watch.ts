/**
 * Ends back-offs early. While requests wait for their next attempt, one loop asks for metadata, and wakes those whose partition has a
 * newer leader than the one that they tried. So a failover is noticed within one interval, however many partitions wait.
 */
import type { Environment, Timer } from '../system/environment.js';

const INTERVAL_MS = 15;

export interface LeaderSource {
  /** The cached leader epoch; −1 without a leader. */
  epochOf(topic: string, partition: number): number;
  /** Refreshes the metadata of all topics in use. */
  refresh(): Promise<void>;
}

interface Waiter {
  readonly hasNewLeader: () => boolean;
  readonly end: (hasNewLeader: boolean) => void;
}

export class LeaderWatch {
  readonly #environment: Environment;
  readonly #source: LeaderSource;
  readonly #waiters = new Set<Waiter>();
  /** The polling timer, set from the start of an interval until its metadata refresh has ended. */
  #timer: Timer | undefined;

  constructor(environment: Environment, source: LeaderSource) {
    this.#environment = environment;
    this.#source = source;
  }

  /** @returns true as soon as the partition's leader epoch is above `triedEpoch`; false after `waitMs`, or on `wakeAll` */
  wait(topic: string, partition: number, triedEpoch: number, waitMs: number): Promise<boolean> {
    const hasNewLeader = (): boolean => this.#source.epochOf(topic, partition) > triedEpoch;
    if (hasNewLeader()) return Promise.resolve(true);
    return new Promise((resolve) => {
      const timer = this.#environment.after(waitMs, () => waiter.end(false));
      const waiter: Waiter = {
        hasNewLeader,
        end: (isNew) => {
          this.#environment.cancel(timer);
          this.#waiters.delete(waiter);
          resolve(isNew);
        },
      };
      this.#waiters.add(waiter);
      this.#schedule();
    });
  }

  wakeAll(): void {
    for (const { end } of this.#waiters) end(false);
  }

  #schedule(): void {
    if (this.#waiters.size === 0 || this.#timer !== undefined) return;
    this.#timer = this.#environment.after(INTERVAL_MS, () => void this.#look());
    this.#timer.unref();
  }

  async #look(): Promise<void> {
    // Errors are ignored, since the waiting requests' own attempts report them.
    if (this.#waiters.size > 0) await this.#source.refresh().catch(() => {});
    for (const { hasNewLeader, end } of this.#waiters) if (hasNewLeader()) end(true);
    this.#timer = undefined;
    this.#schedule();
  }
}
