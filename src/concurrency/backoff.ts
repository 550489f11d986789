/** The pauses between repeated attempts, and the time limit of each attempt. */
import type { VarveError } from '../errors/errors.js';
import type { Environment } from '../system/environment.js';

export interface Backoff {
  readonly minMs: number;
  readonly maxMs: number;
}

/** The pauses of a call that waits for an election. */
export const CALL_BACKOFF: Backoff = { minMs: 5, maxMs: 250 };

/** The pause that follows `earlier` pauses. It doubles from `minMs` up to `maxMs`. */
export function backoffMs({ minMs, maxMs }: Backoff, earlier: number): number {
  return Math.min(maxMs, minMs * 2 ** earlier);
}

/**
 * The least time that an attempt gets. An attempt that is cut short has an unknown outcome, where a moment later the node would have said
 * that it had no effect.
 */
const MIN_ATTEMPT_MS = 1000;

/** The limit of an attempt at a call that has this much time left. The call thus ends at most a second after its time-out. */
export function attemptMsWithin(leftMs: number): number {
  return Math.max(MIN_ATTEMPT_MS, Math.ceil(leftMs));
}

/** An attempt's limit grows by at most this factor, so that a call without a time-out still leaves a node that has frozen. */
const MAX_GROWTH = 64;

/**
 * The limit after which an attempt goes to another node. It is short, since a frozen node keeps its connections open. But a large request
 * on a slow link would never fit a fixed limit, so an attempt that times out doubles the next one's. A quick answer resets it.
 */
export class AttemptLimit {
  readonly #environment: Environment;
  readonly #limits: Backoff;
  #timeouts = 0;

  constructor(environment: Environment, firstMs: number) {
    this.#environment = environment;
    this.#limits = { minMs: firstMs, maxMs: MAX_GROWTH * firstMs };
  }

  get ms(): number {
    return backoffMs(this.#limits, this.#timeouts);
  }

  /** Makes an attempt within the limit, and within the time that its call has left. */
  async run<T>(attempt: (limitMs: number) => Promise<T>, leftMs = Number.POSITIVE_INFINITY): Promise<T> {
    const beganMs = this.#environment.monotonic();
    try {
      const answer = await attempt(Math.min(this.ms, attemptMsWithin(leftMs)));
      this.noteAnswer(this.#environment.monotonic() - beganMs);
      return answer;
    } catch (error) {
      this.noteFailure(error as VarveError, this.#environment.monotonic() - beganMs);
      throw error;
    }
  }

  noteAnswer(tookMs: number): void {
    if (tookMs < this.#limits.minMs) this.#timeouts = 0;
  }

  /** A lost connection has the code of a time-out too, so the time tells them apart. A timer may fire a little early. */
  noteFailure({ code }: VarveError, tookMs: number): void {
    const hasTimedOut = (code === 'TIMEOUT' || code === 'OUTCOME_UNKNOWN') && tookMs >= 0.9 * this.ms;
    if (hasTimedOut && this.ms < this.#limits.maxMs) this.#timeouts++;
  }
}
