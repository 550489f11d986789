/** Slows down local producers and a remote leader while a replica's disk lags by more than a relaxed flush mode allows. */
import type { LogProgress } from '../../raft/types.js';
import type { Replica } from './replica.js';

type Throttled = Pick<Replica, 'log' | 'throttled' | 'isLeader' | 'watchers'>;

export class Backpressure {
  readonly #replica: Throttled;
  #generation = -1;
  #written = 0;

  constructor(replica: Throttled) {
    this.#replica = replica;
  }

  /** The offsets to report to the Raft core. While the disk lags, `written` advances only with `durable`. */
  takeProgress(): LogProgress {
    const { generation, written, durable, throttled } = this.#replica.log;
    const reported = generation === this.#generation ? this.#written : 0;
    this.#generation = generation;
    this.#written = throttled ? Math.max(reported, durable) : written;
    return { generation, written: this.#written, durable };
  }

  async whenWritable(): Promise<void> {
    const replica = this.#replica;
    if (!replica.throttled) return;
    let unwatch: () => void;
    await new Promise<void>((resolve, reject) => {
      unwatch = replica.watchers.add(() => replica.isLeader || resolve());
      replica.log.whenWritable().then(resolve, reject);
    }).finally(() => unwatch());
  }
}
