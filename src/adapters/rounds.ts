/** Lets many callers share the runs of one task. */
import { setImmediate } from 'node:timers/promises';

/** Returns a function that resolves with a run of `task` which began after the call. Runs never overlap. */
export function inRounds<T>(task: () => Promise<T>): () => Promise<T> {
  let previous: Promise<unknown> = Promise.resolve();
  let next: Promise<T> | undefined;
  const run = async (): Promise<T> => {
    await previous;
    await setImmediate();
    previous = next!.catch(() => {});
    next = undefined;
    return task();
  };
  return () => (next ??= run());
}
