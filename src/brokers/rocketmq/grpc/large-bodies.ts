/** The large message bodies that calls are about to send, or are sending. Each counts once, however many clients get it. */
import { Budget } from '../../../listener/budget.js';
import { UnsentBodies } from '../../../listener/unsent-bodies.js';

const MAX_BYTES = 64 * 2 ** 20;

export class LargeBodies {
  readonly #budget = new Budget(MAX_BYTES);
  readonly #bodies = new UnsentBodies(this.#budget);

  get isFull(): boolean {
    return this.#budget.isExhausted;
  }

  /** Holds a body until `release` is called. @returns false if there is no memory for it; a body that is already held needs none */
  hold(body: Buffer): boolean {
    const { isFull } = this;
    if (this.#bodies.hold(body) || !isFull) return true;
    this.#bodies.release(body);
    return false;
  }

  release(body: Buffer): void {
    this.#bodies.release(body);
  }
}
