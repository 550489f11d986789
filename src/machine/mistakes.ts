/** Describes what a state machine's own code has thrown, so that its author can find the line. */
import { VarveError } from '../errors/errors.js';

export function messageOf(cause: unknown): string {
  return cause instanceof Error ? cause.message : String(cause);
}

/** The stack of the exception that Varve's errors wrap. */
export function stackOf(error: unknown): string | undefined {
  if (error instanceof VarveError && error.cause instanceof Error) return stackOf(error.cause);
  return error instanceof Error ? error.stack : undefined;
}

/** Whether an exception says that the state is wrong, whichever callback has thrown it. */
export function isBrokenInvariant(cause: unknown): boolean {
  return cause instanceof VarveError && cause.code === 'INVARIANT_BROKEN';
}

/** Handles the rejection of a callback that was declared `async`, which would otherwise end the host's process. */
export function watched<T>(result: T, onRejection: (cause: unknown) => void): T {
  if (result instanceof Promise) result.catch(onRejection);
  return result;
}
