/**
 * Reloads settings from files while the node runs. Valid contents replace the old value, and invalid ones change nothing. Each
 * outcome is reported once, as an event.
 */
import { VarveError } from '../errors/errors.js';
import type { NodeEvent } from '../diagnostics/node-event.js';

export interface RenewedFilesOptions<T> {
  /** The prefix of the event names `<name>-renewed` and `<name>-refused`. */
  readonly name: string;
  /** @param known the value in use @throws VarveError if the files are invalid */
  readonly read: (known?: T) => T;
  readonly isSame: (a: T, b: T) => boolean;
  readonly onRenewed?: (value: T) => void;
  readonly onEvent: (event: NodeEvent) => void;
}

export class RenewedFiles<T> {
  readonly #options: RenewedFilesOptions<T>;
  #value: T;
  /** The last error reported. */
  #refused = '';

  /** @throws what `read` throws */
  constructor(options: RenewedFilesOptions<T>) {
    this.#options = options;
    this.#value = options.read();
  }

  get value(): T {
    return this.#value;
  }

  /** Why the files as they are now cannot be used; undefined if they can. */
  get refusal(): string | undefined {
    return this.#refused || undefined;
  }

  renew(): void {
    const { name, read, isSame, onRenewed, onEvent } = this.#options;
    try {
      const value = read(this.#value);
      this.#refused = '';
      if (isSame(value, this.#value)) return;
      onRenewed?.(value);
      this.#value = value;
      onEvent({ level: 'info', event: `${name}-renewed`, details: {} });
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      if (error.message === this.#refused) return;
      this.#refused = error.message;
      const message = `${error.message}. The previous version stays in use`;
      onEvent({ level: 'warn', event: `${name}-refused`, details: { message } });
    }
  }
}
