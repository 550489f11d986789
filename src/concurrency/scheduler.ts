/**
 * Shares a node's event loop among its connections and background jobs. Each counts its work on a `Pacer`, either by the clock or in steps
 * of about a microsecond, which are deterministic in the simulator. Two limits apply to each turn of the loop:
 *
 * - A pacer that has used its time slice queues for another. A turn serves one queued pacer, so a long queue does not delay light clients.
 * - When all pacers together have worked for a heartbeat interval, all wait. Raft is not paced, so its timers and messages run next.
 *   Those that waited go on in the order in which they came, as many as a turn has room for.
 */
import type { Environment } from '../system/environment.js';

const SLICE_STEPS = 10_000;
const SLICE_MS = 25;
const TURN_MS_MAX = 100;
/** How many items are sorted without yielding, which takes about a millisecond. */
const SORT_RUN = 1024;

const schedulers = new WeakMap<Environment, Scheduler>();

/** The scheduler of an environment. Every node has its own environment, and so one scheduler. @internal */
export function schedulerOf(environment: Environment): Scheduler {
  if (!schedulers.has(environment)) schedulers.set(environment, new Scheduler(environment));
  return schedulers.get(environment)!;
}

class Scheduler {
  readonly environment: Environment;
  /** The pacers that have used their slice. */
  readonly #queue = new Set<() => void>();
  /** The pacers that have not, and only wait for a turn with room. */
  readonly #line = new Set<() => void>();
  #turnMs = TURN_MS_MAX;
  #busyMs = 0;
  #isWatching = false;
  #isQueueDue = false;

  constructor(environment: Environment) {
    this.environment = environment;
  }

  get isFull(): boolean {
    return this.#busyMs >= this.#turnMs;
  }

  protectHeartbeats(heartbeatMs: number): void {
    this.#turnMs = Math.min(TURN_MS_MAX, heartbeatMs);
  }

  addTime(ms: number): void {
    this.#busyMs += ms;
    if (this.#busyMs < this.#turnMs / 4 || this.#isWatching) return;
    this.#isWatching = true;
    this.environment.nextTurn(() => {
      this.#isWatching = false;
      this.#busyMs = 0;
    });
  }

  /** For a pacer that has used its slice. */
  enqueue(resume: () => void): void {
    this.#queue.add(resume);
    this.#serveQueueNextTurn();
  }

  /** For a pacer that has not. */
  lineUp(resume: () => void): void {
    this.#line.add(resume);
    this.environment.nextTurn(this.#nextInLine);
  }

  /** Moves the first pacer of the queue to the line. */
  promote(): void {
    const [first] = this.#queue;
    if (first === undefined) return;
    this.#queue.delete(first);
    this.lineUp(first);
  }

  /** Scheduled once for each pacer in line. It serves the first one, so a full turn costs nobody their place. */
  readonly #nextInLine = (): void => {
    if (this.isFull) {
      this.environment.nextTurn(this.#nextInLine);
      return;
    }
    const [resume] = this.#line;
    this.#line.delete(resume!);
    resume!();
  };

  #serveQueueNextTurn(): void {
    if (this.#isQueueDue || this.#queue.size === 0) return;
    this.#isQueueDue = true;
    this.environment.nextTurn(this.#nextInQueue);
  }

  readonly #nextInQueue = (): void => {
    this.#isQueueDue = false;
    const [resume] = this.#queue;
    if (resume === undefined) return;
    this.#queue.delete(resume);
    this.#serveQueueNextTurn();
    resume();
  };
}

/** Work totals, for metrics. Several pacers may share one set of counters. */
export interface WorkCounters {
  steps: number;
  /** The most steps that one pacer has taken without yielding. */
  peakTurnSteps: number;
}

/** Spreads the work of one connection or job over turns of the event loop, so that it delays neither heartbeats nor other clients. */
export class Pacer {
  /** The steps that one pacer may take in an event-loop turn. A step is about a microsecond. */
  static readonly SLICE_STEPS: number = SLICE_STEPS;
  readonly #scheduler: Scheduler;
  readonly #counters: WorkCounters;
  #steps = 0;
  #busyMs = 0;
  #isWatchingTurn = false;
  #nextSlice: Promise<void> | undefined;

  /** @param environment the node's environment */
  constructor(environment: Environment, counters: WorkCounters = { steps: 0, peakTurnSteps: 0 }) {
    this.#scheduler = schedulerOf(environment);
    this.#counters = counters;
  }

  /** Whether further work has to wait for `nextSlice`. */
  get isSpent(): boolean {
    return this.#hasUsedSlice || this.#scheduler.isFull;
  }

  get #hasUsedSlice(): boolean {
    return this.#steps >= SLICE_STEPS || this.#busyMs >= SLICE_MS;
  }

  /** Counts work without waiting. */
  add(steps: number): void {
    const counters = this.#counters;
    this.#steps += steps;
    counters.steps += steps;
    this.#scheduler.addTime(steps / 1000);
    if (this.#steps > counters.peakTurnSteps) counters.peakTurnSteps = this.#steps;
    if (this.#steps >= SLICE_STEPS / 4) this.#watchTurn();
  }

  /** Counts work that was measured by the clock. */
  addTime(ms: number): void {
    this.#busyMs += ms;
    this.#scheduler.addTime(ms);
    if (this.#busyMs >= SLICE_MS / 4) this.#watchTurn();
  }

  /** Counts work that is about to be done. @returns a promise if it has to wait */
  pace(steps: number): Promise<void> | undefined {
    return this.isSpent ? this.nextSlice().then(() => this.pace(steps)) : void this.add(steps);
  }

  /**
   * Call it between the requests of a client that pipelines them. Otherwise a few requests together would use up the slice, and their
   * client would fall behind the others of a busy node.
   * @returns a promise if the next request has to wait for its turn
   * @internal
   */
  giveWay(): Promise<void> | undefined {
    if (this.#steps < SLICE_STEPS / 4 && this.#busyMs < SLICE_MS / 4) return undefined;
    // Such clients can fill every turn. The queue gets a turn for each of theirs, or it would hardly be served.
    if (!this.#hasUsedSlice) this.#scheduler.promote();
    return this.nextSlice();
  }

  /** Calls `step` until it returns false. Each call counts as the time that it takes, and as one step. */
  async repeat(step: () => boolean): Promise<void> {
    const { monotonic } = this.#scheduler.environment;
    for (let hasMore = true; hasMore; ) {
      while (this.isSpent) await this.nextSlice();
      const start = monotonic();
      hasMore = step();
      this.addTime(monotonic() - start);
      this.add(1);
    }
  }

  /** Visits each item, paced like `repeat`. Other code runs meanwhile, and may change the collection. */
  each<Item>(items: Iterable<Item>, visit: (item: Item) => void): Promise<void> {
    const iterator = items[Symbol.iterator]();
    return this.repeat(() => {
      const next = iterator.next();
      if (!next.done) visit(next.value);
      return !next.done;
    });
  }

  /** A paced `Array.prototype.map`. */
  async map<Item, Result>(items: Iterable<Item>, convert: (item: Item) => Result): Promise<Result[]> {
    const results: Result[] = [];
    await this.each(items, (item) => results.push(convert(item)));
    return results;
  }

  /** A paced `Array.prototype.filter`. */
  async filter<Item>(items: Iterable<Item>, keeps: (item: Item) => boolean): Promise<Item[]> {
    const kept: Item[] = [];
    await this.each(items, (item) => keeps(item) && kept.push(item));
    return kept;
  }

  /** A paced `Array.prototype.toSorted`. */
  async sorted<Item>(items: readonly Item[], compare: (a: Item, b: Item) => number): Promise<Item[]> {
    if (items.length <= SORT_RUN) {
      await this.pace(items.length);
      return [...items].sort(compare);
    }
    const left = await this.sorted(items.slice(0, items.length >> 1), compare);
    const right = await this.sorted(items.slice(left.length), compare);
    const merged: Item[] = [];
    for (let l = 0, r = 0; merged.length < items.length; ) {
      if (merged.length % SORT_RUN === 0) await this.pace(SORT_RUN / 4);
      const isLeft = r === right.length || (l < left.length && compare(left[l]!, right[r]!) <= 0);
      merged.push(isLeft ? left[l++]! : right[r++]!);
    }
    return merged;
  }

  /** Resolves in a later turn. Check `isSpent` again then, since others may have filled that turn. */
  nextSlice(): Promise<void> {
    this.#nextSlice ??= new Promise((resolve) => {
      const resume = (): void => {
        this.#nextSlice = undefined;
        this.#reset();
        resolve();
      };
      if (this.#hasUsedSlice) this.#scheduler.enqueue(resume);
      else this.#scheduler.lineUp(resume);
    });
    return this.#nextSlice;
  }

  /** Resets the pacer's counts in the next event-loop turn, unless its slice is used up. A light client needs this only occasionally. */
  #watchTurn(): void {
    if (this.#isWatchingTurn) return;
    this.#isWatchingTurn = true;
    this.#scheduler.environment.nextTurn(() => {
      this.#isWatchingTurn = false;
      if (!this.#hasUsedSlice) this.#reset();
    });
  }

  #reset(): void {
    this.#steps = 0;
    this.#busyMs = 0;
  }
}
