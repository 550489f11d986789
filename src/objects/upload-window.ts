/**
 * Limits how many uploads share the link to a store, so that each of them keeps showing progress.
 *
 * The kernel takes up to 4 MiB of an upload at once, and a proxy may take more. Those bytes then leave unseen. If sixteen uploads share
 * 5 Mbit/s that way, each is silent for over a minute, and all time out. So the limit starts low, rises with each upload that was never
 * silent for long, and halves with each that was. A link that is merely slow or distant has short silences, and gets the highest limit.
 */
import { abortable } from '../concurrency/abort.js';
import { systemEnvironment } from '../system/environment.js';

const FIRST_LIMIT = 2;
/** More than a node or a backup uses. */
const MAX_LIMIT = 32;

interface Waiter {
  start(): void;
  onProgress(): void;
}

export class UploadWindow {
  readonly #idleTimeoutMs: number;
  readonly #waiters = new Set<Waiter>();
  #limit = FIRST_LIMIT;
  #running = 0;

  /** @param idleTimeoutMs the silence after which an upload fails */
  constructor(idleTimeoutMs: number) {
    this.#idleTimeoutMs = idleTimeoutMs;
  }

  /** Runs an upload when its turn has come. Until then, the progress of those before it counts as its own. */
  run<T>(
    upload: (onProgress: () => void) => Promise<T>,
    onProgress: () => void,
    signal: AbortSignal | undefined,
  ): Promise<T> {
    let waiter: Waiter;
    const result = new Promise<T>((resolve) => {
      waiter = { onProgress, start: () => resolve(this.#measure(upload, onProgress)) };
      this.#waiters.add(waiter);
      this.#admit();
    });
    return abortable(result, signal, () => this.#waiters.delete(waiter));
  }

  #admit(): void {
    for (const waiter of this.#waiters) {
      if (this.#running >= this.#limit) return;
      this.#waiters.delete(waiter);
      waiter.start();
    }
  }

  async #measure<T>(upload: (onProgress: () => void) => Promise<T>, onProgress: () => void): Promise<T> {
    let movedAt = systemEnvironment.monotonic();
    let longestSilenceMs = 0;
    const endSilence = (): void => {
      const now = systemEnvironment.monotonic();
      longestSilenceMs = Math.max(longestSilenceMs, now - movedAt);
      movedAt = now;
    };
    let hasSucceeded = false;
    this.#running++;
    try {
      const result = await upload(() => {
        endSilence();
        onProgress();
        for (const waiter of this.#waiters) waiter.onProgress();
      });
      hasSucceeded = true;
      return result;
    } finally {
      endSilence();
      if (longestSilenceMs > this.#idleTimeoutMs / 2) this.#limit = Math.ceil(this.#limit / 2);
      else if (hasSucceeded && longestSilenceMs < this.#idleTimeoutMs / 6)
        this.#limit = Math.min(MAX_LIMIT, this.#limit + 1);
      this.#running--;
      this.#admit();
    }
  }
}
