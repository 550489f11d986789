/** Lets long work on the event loop yield to other work. */
import { type Environment, turn } from '../system/environment.js';

const SLICE_MS = 2;

export class TimeSlice {
  readonly #environment: Environment;
  #until: number;

  constructor(environment: Environment) {
    this.#environment = environment;
    this.#until = environment.monotonic() + SLICE_MS;
  }

  get isOver(): boolean {
    return this.#environment.monotonic() >= this.#until;
  }

  async next(): Promise<void> {
    await turn(this.#environment);
    this.#until = this.#environment.monotonic() + SLICE_MS;
  }
}
