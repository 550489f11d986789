/**
 * Collects connections with frames to send, so that each makes one gathered write per event-loop turn. An owner that
 * already runs a step at the end of each turn, as a node does, flushes there instead of scheduling another callback.
 */
import { type Environment, systemEnvironment } from '../system/environment.js';

export interface Flushable {
  flush(): void;
}

/** Schedules `flush` for the end of this turn. */
export type RequestFlush = (flush: () => void) => void;

export class WriteScheduler {
  readonly #request: RequestFlush;
  #dirty: Flushable[] = [];

  /** @param request called when there is something to write. Default: flush in the next event-loop turn */
  constructor(request: RequestFlush = inNextTurn(systemEnvironment)) {
    this.#request = request;
  }

  get isPending(): boolean {
    return this.#dirty.length > 0;
  }

  /** Schedules a flush of the target. The caller must add each target at most once per turn. */
  add(target: Flushable): void {
    this.#dirty.push(target);
    if (this.#dirty.length === 1) this.#request(this.#flush);
  }

  /** Writes everything collected so far, now. */
  flush(): void {
    if (this.#dirty.length === 0) return;
    const dirty = this.#dirty;
    this.#dirty = [];
    for (const target of dirty) target.flush();
  }

  readonly #flush = (): void => this.flush();
}

export function inNextTurn(environment: Environment): RequestFlush {
  let isRequested = false;
  return (flush) => {
    if (isRequested) return;
    isRequested = true;
    environment.nextTurn(() => {
      isRequested = false;
      flush();
    });
  };
}

/** The scheduler for connections whose owner has none of its own. */
export const sharedWriteScheduler = new WriteScheduler();
