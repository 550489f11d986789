/**
 * Assigns sequence numbers to the administrative changes of one caller, for their `ChangeId`s. A caller is one of Varve's own clients, or a
 * node that acts for clients that send no `ChangeId`.
 */
import type { Environment } from '../system/environment.js';
import { CHANGE_WINDOW, type ChangeId } from './change-origin.js';

export class ChangeNumbers {
  readonly #environment: Environment;
  #caller: string | undefined;
  #next = 0;
  /** The sequence numbers of the changes that have begun and not ended, in ascending order. */
  readonly #awaited = new Set<number>();
  /** The sequence numbers of changes that failed while an earlier one was unfinished. A request for each may still be on its way. */
  #failed: number[] = [];
  /** The changes that may not begin yet because of `CHANGE_WINDOW`, in call order. */
  readonly #waiting: (() => void)[] = [];

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /** @param change makes all attempts at one change. It is given a function that completes the identity with the cluster's time. */
  run<T>(change: (idAt: (since: number) => ChangeId) => Promise<T>): Promise<T> {
    return new Promise((resolve) => {
      this.#waiting.push(() => resolve(this.#begin(change)));
      this.#admit();
    });
  }

  get #firstAwaited(): number {
    const [first = this.#next] = this.#awaited;
    return first;
  }

  #admit(): void {
    while (this.#waiting.length > 0 && this.#next - this.#firstAwaited < CHANGE_WINDOW) this.#waiting.shift()!();
  }

  async #begin<T>(change: (idAt: (since: number) => ChangeId) => Promise<T>): Promise<T> {
    this.#caller ??= this.#environment.randomBytes(12).toString('hex');
    const caller = this.#caller;
    const firstAwaited = this.#firstAwaited;
    this.#failed = this.#failed.filter((each) => each > firstAwaited);
    const failed = [...this.#failed];
    const sequence = this.#next++;
    this.#awaited.add(sequence);
    try {
      return await change((since) => [caller, since, sequence, firstAwaited, failed]);
    } catch (error) {
      this.#failed.push(sequence);
      throw error;
    } finally {
      this.#awaited.delete(sequence);
      this.#admit();
    }
  }
}
