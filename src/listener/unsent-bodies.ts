/** Charges a large buffer to the output budget once, however many connections have yet to send it. */
import type { Budget } from './budget.js';

export class UnsentBodies {
  readonly #budget: Budget;
  /** The number of connections that hold each body, keyed by its memory range, since each may have its own view of the bytes. */
  readonly #holders = new Map<ArrayBufferLike, Map<string, number>>();

  constructor(budget: Budget) {
    this.#budget = budget;
  }

  /** Holds a body until `release` is called. @returns how many other connections hold it */
  hold(body: Buffer): number {
    const others = this.#count(body, 1) - 1;
    if (others === 0) this.#budget.add(body.length);
    return others;
  }

  release(body: Buffer): void {
    if (this.#count(body, -1) === 0) this.#budget.release(body.length);
  }

  #count({ buffer, byteOffset, length }: Buffer, change: 1 | -1): number {
    const ranges = this.#holders.get(buffer) ?? new Map<string, number>();
    const range = `${byteOffset} ${length}`;
    const count = (ranges.get(range) ?? 0) + change;
    if (count > 0) ranges.set(range, count);
    else ranges.delete(range);
    if (ranges.size > 0) this.#holders.set(buffer, ranges);
    else this.#holders.delete(buffer);
    return count;
  }
}
