/** Runs the filters of a node's consumers. Each has its own pacer, so slow ones do not hold up the others. */
import { type Environment, Pacer } from '../../main.js';

/** How many messages may wait in memory to be filtered: `total` for all filters together, and at least `min` for each. */
const WAITING = { total: 16_384, min: 8 };

export class FilterScans {
  readonly #environment: Environment;
  readonly #pacers = new WeakMap<object, Pacer>();
  #scans = 0;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /** Truncates `rows` to one filter's share of the messages that may wait in memory (`WAITING`), and calls `check`. */
  async page<T>(rows: unknown[], check: () => Promise<T>): Promise<T> {
    rows.splice(Math.max(WAITING.min, WAITING.total / ++this.#scans));
    try {
      return await check();
    } finally {
      this.#scans--;
    }
  }

  /** Calls `step` until it returns false. @param filter the filter that `step` calls */
  run(filter: object, step: () => boolean): Promise<void> {
    if (!this.#pacers.has(filter)) this.#pacers.set(filter, new Pacer(this.#environment));
    return this.#pacers.get(filter)!.repeat(step);
  }
}
