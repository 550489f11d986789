/** The offset that a test has added to the wall clock of all its nodes. */
import type { TestClock } from '../system/environment.js';

export class ManualClock implements TestClock {
  advancedMs = 0;
  readonly #watchers = new Set<() => void>();

  watch(onAdvance: () => void): () => void {
    this.#watchers.add(onAdvance);
    return () => void this.#watchers.delete(onAdvance);
  }

  advance(ms: number): void {
    this.advancedMs += ms;
    for (const onAdvance of [...this.#watchers]) onAdvance();
  }
}
