/** Nodes with real sockets, on a clock that a test can hurry through the product's fixed waits. */
import { type Environment, systemEnvironment } from '../../../src/system/environment.js';
import { sleep, TestCluster } from '../../cluster/harness.js';

const STEP_MS = 100;

export function hurriedClock() {
  let skippedMs = 0;
  const timers = new Map();
  const monotonic = () => performance.now() + skippedMs;
  const cancel = (timer) => timers.delete(timer) && clearTimeout(timer);
  const schedule = (repeats) => (ms, task) => {
    const run = () => {
      if (repeats) timers.get(timer).dueAt = monotonic() + ms;
      else cancel(timer);
      task();
    };
    const timer = setInterval(run, ms);
    timers.set(timer, { dueAt: monotonic() + ms, run });
    return timer;
  };
  const times = { now: () => Date.now() + skippedMs, monotonic, after: schedule(false), every: schedule(true), cancel };
  const environment: Environment = { ...systemEnvironment, ...times };

  function skip(ms: number): void {
    skippedMs += ms;
    for (const { dueAt, run } of timers.values()) if (dueAt <= monotonic()) run();
  }

  /** Skips time until `promise` settles, but at most `maxMs`, so that longer timeouts do not expire on a slow machine. */
  async function hurry<T>(maxMs: number, promise: Promise<T>): Promise<T> {
    const settled = Promise.allSettled([promise]);
    for (let leftMs = maxMs; leftMs > 0 && !(await Promise.race([settled, sleep(4)])); leftMs -= STEP_MS) skip(STEP_MS);
    return promise;
  }

  /** Starts a cluster with one queue shard and without topics. */
  function start(size: number, options: object): Promise<TestCluster> {
    const defaults = { topics: [], queueShards: 1, heartbeatMs: 1000, electionMs: 5000 };
    return TestCluster.start(size, { ...defaults, ...options }, () => ({ environment }));
  }
  return { environment, hurry, skip, start };
}
