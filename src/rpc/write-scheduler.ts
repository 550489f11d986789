/**
 * Collects connections with frames to send, and lets each write once per event-loop turn: all the frames that one turn
 * produced for one peer go out in one gathered write. An owner that has a last step of its own in each turn (a node's
 * pass) flushes there, and asks for no turn besides.
 */
import { type Environment, systemEnvironment } from '../environment.js';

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

  /** The target must ensure that it is added only once per turn. */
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
