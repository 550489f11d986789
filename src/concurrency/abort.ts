/** Helpers that let a caller's `AbortSignal` end a wait. */
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';

/** The options of a call that can wait. */
export interface AbortOptions {
  /** Ends the wait: the call rejects with the signal's reason. A write that was already accepted may still take effect. */
  readonly signal?: AbortSignal | undefined;
}

/** @throws VarveError INVALID_ARGUMENT; the signal's reason if it is aborted */
export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal === undefined) return;
  if (typeof signal?.throwIfAborted !== 'function')
    throw new VarveError('INVALID_ARGUMENT', `invalid signal ${shown(signal)}: expected an AbortSignal`);
  signal.throwIfAborted();
}

/** The waits that each signal ends. They share one listener: Node.js warns above ten, and searches all of them for each new one. */
const waits = new WeakMap<AbortSignal, { readonly aborts: Set<() => void>; readonly listener: () => void }>();

/** Calls `abort` when the signal is aborted. @returns a function that cancels this */
export function onAbort(signal: AbortSignal, abort: () => void): () => void {
  if (!waits.has(signal)) {
    const aborts = new Set<() => void>();
    const listener = (): void => {
      for (const each of aborts) each();
    };
    waits.set(signal, { aborts, listener });
  }
  const { aborts, listener } = waits.get(signal)!;
  if (aborts.add(abort).size === 1) signal.addEventListener('abort', listener, { once: true });
  return () => {
    if (aborts.delete(abort) && aborts.size === 0) signal.removeEventListener('abort', listener);
  };
}

/** Settles like `wait`, unless the signal is aborted first: then it calls `cancel`, and rejects with the signal's reason. */
export function abortable<T>(wait: Promise<T>, signal: AbortSignal | undefined, cancel?: () => void): Promise<T> {
  if (signal === undefined) return wait;
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      reject(signal.reason);
      cancel?.();
    };
    if (signal.aborted) abort();
    wait.finally(signal.aborted ? undefined : onAbort(signal, abort)).then(resolve, reject);
  });
}

/**
 * Starts a call unless the signal is aborted, and waits for it until the signal is. The call itself continues.
 * @throws the signal's reason
 */
export function unlessAborted<T>(options: AbortOptions | undefined, call: () => Promise<T>): Promise<T> {
  const signal = options?.signal;
  if (signal === undefined) return call();
  return new Promise((resolve) => {
    checkSignal(signal);
    resolve(abortable(call(), signal));
  });
}
