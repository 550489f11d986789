/**
 * A node's sources of nondeterminism: time, timers, event-loop turns and randomness. The store, replication and connections get them only
 * here, so that a simulator can replace them and make a run a function of its seed. The equivalents for the network and for files are
 * src/rpc/transport.ts and src/disk/disk.ts.
 *
 * An implementation must never run a task inside the call that schedules it. Tasks of `nextTurn` run in the order in which they were
 * scheduled, after the promise callbacks that are due.
 */
import { randomBytes } from 'node:crypto';

/** A timer handle, which can be passed to `cancel`. */
export interface Timer {
  /** Keeps the process alive, which is the default. */
  ref(): unknown;
  /** Lets the process exit before the timer fires. */
  unref(): unknown;
}

/** A wall clock that a test moves forward, for all nodes of its cluster at once. */
export interface TestClock {
  /** How far `now` is ahead of the clients' clocks. */
  readonly advancedMs: number;
  /** Calls back whenever the clock is advanced, so that wall-clock waits can be rechecked. @returns a function that ends the watch */
  watch(onAdvance: () => void): () => void;
}

/** The clock, timers and randomness of a node. */
export interface Environment {
  /** Wall clock: milliseconds since 1970. May jump in either direction. */
  readonly now: () => number;
  /** Reports a timestamp seen in a log. If the nodes' clocks disagree, `now` then prefers a clock that is not behind that timestamp. */
  readonly observe?: (time: number) => void;
  /** Whether a majority of the nodes agrees on `now`; false until this node has heard from them. Absent if there is only one clock. */
  readonly isTimeAgreed?: () => boolean;
  /**
   * What supports `now`: a `majority` of the nodes' clocks, only the earliest of `disputed` clocks, nothing yet, or this clock `alone`,
   * which is the default. @internal
   */
  readonly clockEvidence?: () => 'majority' | 'disputed' | 'uncompared' | 'alone';
  /** Returns a promise while a starting node waits for the first of its peers' clocks. @internal */
  readonly whenClockCompared?: () => Promise<void> | undefined;
  /** A clock that tests can advance. Only a broker of `varve/testing` has one. */
  readonly testClock?: TestClock;
  /** Monotonic clock, in milliseconds. Only differences are meaningful. */
  readonly monotonic: () => number;
  /** Runs `task` once, after at least `ms` milliseconds. */
  readonly after: (ms: number, task: () => void) => Timer;
  /** Runs `task` again and again, at least `ms` milliseconds apart. */
  readonly every: (ms: number, task: () => void) => Timer;
  readonly cancel: (timer: Timer | undefined) => void;
  /** Runs `task` after pending I/O has been handled, as `setImmediate` does. */
  readonly nextTurn: (task: () => void) => void;
  /** Runs `task` when the promise callbacks that are due have run, before any I/O. Default: `nextTurn`. */
  readonly afterPromises?: (task: () => void) => void;
  /** Returns a uniformly distributed random number in [0, 1). */
  readonly random: () => number;
  /** Cryptographically secure random bytes. */
  readonly randomBytes: (length: number) => Buffer;
}

/** The real clock, timers and randomness. */
export const systemEnvironment: Environment = Object.freeze({
  now: () => Date.now(),
  monotonic: () => performance.now(),
  after: (ms: number, task: () => void) => setTimeout(task, ms),
  every: (ms: number, task: () => void) => setInterval(task, ms),
  cancel: (timer: Timer | undefined) => clearTimeout(timer as NodeJS.Timeout | undefined),
  nextTurn: (task: () => void) => void setImmediate(task),
  afterPromises: (task: () => void) => process.nextTick(task),
  random: () => Math.random(),
  randomBytes: (length: number) => randomBytes(length),
});

/** Yields to the event loop. */
export function turn(environment: Environment): Promise<void> {
  return new Promise((resolve) => environment.nextTurn(resolve));
}

/** Waits on the environment's timers. @throws the signal's reason, when it comes first */
export function sleep(environment: Environment, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      environment.cancel(timer);
      reject(signal!.reason);
    };
    const timer = environment.after(ms, () => {
      signal?.removeEventListener('abort', abort);
      resolve();
    });
    if (signal?.aborted) abort();
    else signal?.addEventListener('abort', abort, { once: true });
  });
}
