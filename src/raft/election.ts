/**
 * The election timer and the voting rules. roles.ts exchanges the messages.
 *
 * Randomised timeouts make split votes rare. Pre-votes (Raft dissertation §9.6) ask "would you vote for me?" without raising
 * anybody's term, and a node that hears a leader answers neither kind of request, so a node that was cut off cannot depose a live
 * leader by coming back.
 */
import type { LogEnd } from './types.js';

export class ElectionTimer {
  readonly #electionTicks: number;
  readonly #random: () => number;
  #elapsed = 0;
  #timeout = 0;

  constructor(electionTicks: number, random: () => number) {
    this.#electionTicks = electionTicks;
    this.#random = random;
    this.reset();
  }

  /** Starts over with a new timeout in [electionTicks, 2 × electionTicks). */
  reset(): void {
    this.#elapsed = 0;
    this.#timeout = this.#electionTicks + Math.floor(this.#random() * this.#electionTicks);
  }

  /** Makes the timer fire at the next tick. */
  expire(): void {
    this.#timeout = 0;
  }

  /** Advances the timer, and returns true when the timeout has passed. */
  tick(): boolean {
    this.#elapsed++;
    return this.#elapsed >= this.#timeout;
  }

  /** Corrects the timer after skipped ticks: the leader was last heard `ticksAgo`. */
  heard(ticksAgo: number): void {
    this.#elapsed = ticksAgo;
  }

  /** True until the minimum election timeout has passed, so no other leader can have been elected. */
  get withinLease(): boolean {
    return this.#elapsed < this.#electionTicks;
  }
}

/** Ticks between the early elections of successive voters. More than one, since the next tick may come at once. */
const HEAD_START_TICKS = 3;

/**
 * When a follower asks for pre-votes ahead of its election clock, because the group seems to have no leader. Voters take turns.
 * Each asks again after 1, 2, 4 … ticks, since the others may not have noticed yet, and stops after an election timeout.
 */
export class EarlyElection {
  readonly #electionTicks: number;
  #elapsed: number;

  /** @param rank how many voters go first */
  constructor(electionTicks: number, rank: number) {
    this.#electionTicks = electionTicks;
    this.#elapsed = 0 - rank * HEAD_START_TICKS;
  }

  get isDue(): boolean {
    const elapsed = this.#elapsed;
    return elapsed >= 0 && elapsed < this.#electionTicks && (elapsed & (elapsed - 1)) === 0;
  }

  tick(): void {
    this.#elapsed++;
  }
}

/**
 * The candidate's log holds everything that may be committed in ours: a later last epoch wins, then the longer log
 * (Raft paper §5.4.1). This is what keeps committed records, so it compares whole accepted logs, never high watermarks.
 */
export function upToDate(candidate: LogEnd, log: LogEnd): boolean {
  if (candidate.lastEpoch !== log.lastEpoch) return candidate.lastEpoch > log.lastEpoch;
  return candidate.end >= log.end;
}
