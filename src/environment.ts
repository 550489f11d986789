/**
 * What a node takes from the process and machine it runs on: time, timers, turns of the event loop and randomness. Store,
 * replication and connections ask for these here and nowhere else, so that a simulator can be their environment: then a
 * run is a function of its seed. What travels over the network is src/rpc/transport.ts, files are src/disk/disk.ts.
 *
 * Contract for another environment: no task runs inside the call that asks for it; tasks of `nextTurn` run in the order in
 * which they were given, after the promise callbacks that are due.
 */
import { randomBytes } from 'node:crypto';

/** A timer that was set, for `cancel`; one that is unreferenced does not keep the process alive. */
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
  /** Calls back after each move: what waits for a time of the wall clock must look again. @returns a function that ends the watch */
  watch(onAdvance: () => void): () => void;
}

/** The clock, timers and randomness of a node. */
export interface Environment {
  /** Wall clock: milliseconds since 1970. May jump in either direction. */
  readonly now: () => number;
  /** Reports that a log has reached this time. Among clocks that disagree, `now` then prefers one that is not behind it. */
  readonly observe?: (time: number) => void;
  /** Whether `now` is the time of a majority of the nodes. It is not until a node has heard them. Absent: there is one clock. */
  readonly isTimeAgreed?: () => boolean;
  /** A clock that tests can advance. Only a broker of `varve/testing` has one. */
  readonly testClock?: TestClock;
  /** Milliseconds of a clock that never goes back; only differences count. */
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
