/**
 * Records what a run's clients, nodes and fault injectors observe, as a history for `varve check`
 * (docs/reference/history.md). Times are milliseconds since this process started.
 */
import { closeSync, openSync, writeFileSync } from 'node:fs';
import type { Operation, TimedOperation } from '../../checker/operation.js';

const WRITE_CHARACTERS = 1024 * 1024;

type Untimed<T> = T extends { readonly time: number } ? Omit<T, 'time'> : never;

export class HistoryRecorder {
  readonly path: string;
  readonly #file: number;
  #text = '';
  #isClosed = false;
  /** Why the file is incomplete. Not thrown, since lines are added from the clients' callbacks. */
  writeError: Error | undefined;
  readonly #onOperation: (operation: Operation) => void;

  /** @param stuckMs how long all operations may fail while no fault is active @param onOperation called for each line */
  constructor(path: string, stuckMs: number, onOperation: (operation: Operation) => void = () => {}) {
    this.path = path;
    this.#onOperation = onOperation;
    this.#file = openSync(path, 'w');
    this.write({ op: 'history', version: 1, stuckMs });
  }

  get now(): number {
    return performance.now();
  }

  /** Records an operation that has just completed. */
  add(operation: Untimed<TimedOperation>): void {
    this.write({ ...operation, time: this.now } as Operation);
  }

  write(operation: Operation): void {
    if (this.#isClosed) return;
    this.#onOperation(operation);
    this.#text += `${JSON.stringify(operation)}\n`;
    if (this.#text.length >= WRITE_CHARACTERS) this.flush();
  }

  close(): void {
    if (this.#isClosed) return;
    this.flush();
    this.#isClosed = true;
    closeSync(this.#file);
  }

  flush(): void {
    try {
      writeFileSync(this.#file, this.#text);
    } catch (error) {
      this.writeError ??= error as Error;
    }
    this.#text = '';
  }
}
