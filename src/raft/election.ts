/**
 * The election timer and the voting rules. roles.ts exchanges the messages.
 *
 * Randomised timeouts make split votes rare. Pre-votes (Raft dissertation §9.6) ask for support without raising any
 * term, and a node that hears a leader grants neither votes nor pre-votes. So a partitioned node cannot depose a live
 * leader when it returns.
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

/** The ticks between the early election attempts of successive voters. One is too few, since the next tick may come at once. */
const HEAD_START_TICKS = 3;

/**
 * Schedules a follower's pre-votes before its election timeout, when the group seems to have no leader. Voters start in
 * turn. Each retries after 1, 2, 4 … ticks, since the others may not have noticed yet, and stops after an election
 * timeout.
 */
export class EarlyElection {
  readonly #electionTicks: number;
  #elapsed: number;

  /** @param rank how many other voters start their early election before this one */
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
 * Whether the candidate's log is at least as up to date as ours: a later last epoch wins, then the longer log (Raft
 * paper §5.4.1). This rule protects committed records, so it compares whole logs, never high watermarks.
 */
export function upToDate(candidate: LogEnd, log: LogEnd): boolean {
  if (candidate.lastEpoch !== log.lastEpoch) return candidate.lastEpoch > log.lastEpoch;
  return candidate.end >= log.end;
}
