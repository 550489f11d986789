/**
 * Drives a simulation. Events run in slices, and the microtask queue is drained after each event, so that no event
 * begins while the previous one is half done.
 *
 * The real event loop runs only between slices, since one turn of it costs as much as an event. A simulated process
 * must therefore wait only for simulated events: a promise that the real event loop settles makes a run
 * nondeterministic.
 */
import { setFlagsFromString } from 'node:v8';

setFlagsFromString('--allow-natives-syntax');

/** A V8 intrinsic that drains the microtask queue. It does nothing inside a microtask. */
const runMicrotasks = new Function('%PerformMicrotaskCheckpoint()') as () => void;

const EVENTS_PER_SLICE = 1000;

/**
 * Calls `step` until it returns false, with the promise callbacks of each call run before the next.
 * @throws what `step` throws
 */
export function runToEnd(step: () => boolean): Promise<void> {
  return new Promise((resolve, reject) => {
    const slice = (): void => {
      try {
        for (let count = 0; count < EVENTS_PER_SLICE; count++) {
          if (!step()) {
            resolve();
            return;
          }
          runMicrotasks();
        }
      } catch (error) {
        reject(error);
        return;
      }
      setImmediate(slice);
    };
    setImmediate(slice);
  });
}
