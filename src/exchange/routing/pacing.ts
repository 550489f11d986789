/** Runs a search whose size clients decide, through their bindings and routing keys, without stalling the event loop. */
import { AmqpError } from '../format/errors.js';

/** A search that can be paused. Each yield gives the number of steps, of about a microsecond each, taken since the previous yield. */
export type Search<Result = void> = Generator<number, Result, void>;

/** Accounts for steps of work. @returns a promise if the caller must wait before doing more */
export type Pace = (steps: number) => Promise<void> | undefined;

/** The most steps that a search takes between two yields. */
export const STRIDE_STEPS = 1000;
const SEARCH_STEPS_MAX = 10_000_000;

/** @returns a promise only if the search had to wait @throws AmqpError PRECONDITION_FAILED */
export function runSearch<Result>(search: Search<Result>, pace: Pace, totalSteps = 0): Result | Promise<Result> {
  for (let steps = 0; ; ) {
    const next = search.next();
    if (next.done) {
      void pace(steps);
      return next.value;
    }
    steps += next.value;
    if (steps < STRIDE_STEPS) continue;
    totalSteps += steps;
    if (totalSteps > SEARCH_STEPS_MAX) {
      const detail = `routing the message takes more than ${SEARCH_STEPS_MAX} steps: use fewer CC keys or bindings`;
      throw new AmqpError('PRECONDITION_FAILED', detail);
    }
    const waiting = pace(steps);
    if (waiting !== undefined) return waiting.then(() => runSearch(search, pace, totalSteps));
    steps = 0;
  }
}
