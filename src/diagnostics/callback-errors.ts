/** Makes sure that an error of a user's callback is seen, and that it does not stop the code that has called it. */
import { shown } from '../errors/shown.js';
import type { NodeEvent } from './node-event.js';

/** The events that may carry the error of a user's callback or a mistake in the user's code, besides those with a `stack`. */
const CALLBACK_EVENTS: ReadonlySet<string> = new Set([
  'authorize-failed',
  'queue-work-failed',
  'queue-settings-differ',
]);

/** Turns whatever a callback has thrown into an Error, since JavaScript can throw any value. */
export function asError(thrown: unknown): Error {
  if (thrown instanceof Error) return thrown;
  const message = typeof thrown === 'string' ? thrown : (thrown as Partial<Error> | null | undefined)?.message;
  return new Error(typeof message === 'string' ? message : `a callback threw ${shown(thrown)}`, { cause: thrown });
}

export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function';
}

/** Emits an error as a process warning. This is the last resort, for an error that has no handler or whose handler has thrown. */
export function warn(error: Error): void {
  process.emitWarning(error.message, { type: 'VarveWarning', detail: error.stack ?? '' });
}

/** Calls a callback, and reports what it throws or its promise rejects with. */
export function callSafely(callback: () => unknown, report: (error: Error) => void = warn): void {
  try {
    const result = callback();
    if (isThenable(result)) result.then(undefined, (thrown) => report(asError(thrown)));
  } catch (thrown) {
    report(asError(thrown));
  }
}

/** The event that reports an exception of a user's callback, unless that callback has an event of its own. */
export function callbackFailed(callback: string, { message, stack }: Error): NodeEvent {
  return { level: 'error', event: 'callback-failed', details: { callback, message, stack } };
}

/** The `onEvent` of a node that was given none. It drops all events but the errors of callbacks, which become warnings of the process. */
export function warnOfCallbackErrors({ event, details }: NodeEvent): void {
  if (!CALLBACK_EVENTS.has(event) && !('stack' in details)) return;
  const detail = typeof details['stack'] === 'string' ? details['stack'] : '';
  const job = `a job of queue ${shown(details['queue'])}${details['id'] === undefined ? '' : ` with the id ${shown(details['id'])}`}`;
  const subject = event === 'job-failed' ? `${job} is ${details['outcome']}: ` : '';
  process.emitWarning(`${event}: ${subject}${details['message']}`, { type: 'VarveWarning', detail });
}
