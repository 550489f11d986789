/** Checks that operations succeed while no fault is active, and that retries are bounded. */
import type { HistoryState, Partition } from './history-state.js';
import type { Outcome } from './operation.js';

/** Consecutive failures of one kind of operation. */
interface Failing {
  readonly firstLine: number;
  readonly begin: number;
  isReported: boolean;
}

export class Liveness {
  readonly #state: HistoryState;
  readonly #stuckMs: number;
  readonly #attemptsMax: number;
  /** The time since which no fault has been active; undefined while a fault is active. */
  #healthySince: number | undefined = Number.NEGATIVE_INFINITY;
  #healLine = 0;
  readonly #failing = new Map<string, Failing>();
  /** Completion time of the last success. */
  readonly #succeeded = new Map<string, number>();

  constructor(state: HistoryState, stuckMs: number, attemptsMax: number) {
    this.#state = state;
    this.#stuckMs = stuckMs;
    this.#attemptsMax = attemptsMax;
  }

  fault(): void {
    this.#failing.clear();
    this.#healthySince = undefined;
  }

  heal(time: number, line: number): void {
    this.#failing.clear();
    this.#healthySince = time;
    this.#healLine = line;
  }

  /** Records an operation's outcome. `what` names the kind of operation in messages, as a plural noun. */
  add(what: string, partition: Partition, outcome: Outcome, begin: number, time: number, line: number): void {
    const key = `${partition.number} ${what}`;
    if (outcome === 'ok') {
      this.#succeeded.set(key, time);
      this.#failing.delete(key);
      return;
    }
    if (this.#healthySince === undefined) return;
    const failing = this.#failing.get(key);
    // An operation that started earlier counts as stuck only since the last heal or success.
    const possible = Math.max(this.#healthySince, this.#succeeded.get(key) ?? Number.NEGATIVE_INFINITY);
    const since = Math.max(possible, Math.min(begin, failing?.begin ?? begin));
    const firstLine = failing?.firstLine ?? line;
    const isStuck = time - since >= this.#stuckMs;
    this.#failing.set(key, { firstLine, begin: since, isReported: isStuck });
    if (!isStuck || failing?.isReported === true) return;
    this.#state.findings.report(
      'stuck',
      { partition: partition.name },
      [this.#healLine, firstLine, line],
      () => `${what} failed for ${time - since} ms, none succeeded, and no fault was active`,
    );
  }

  attempts(count: number, partition: Partition, line: number): void {
    if (count <= this.#attemptsMax) return;
    this.#state.findings.report(
      'unbounded-retry',
      { partition: partition.name },
      [line],
      () => `a send was tried ${count} times; at most ${this.#attemptsMax} were expected`,
    );
  }
}
