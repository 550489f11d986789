/** Decides from a run's seed which failpoints (src/diagnostics/buggify.ts) fire, and counts them. */
import { Prng } from '../../harness/prng.js';

const FAILPOINT_DICE = 0x66_61_69_6c;
const ACTIVE = 0.5;

export class SeededFailpoints {
  readonly #seed: number;
  readonly #random: Prng;
  readonly #active = new Map<string, boolean>();
  readonly counts: Record<string, number> = {};

  constructor(seed: number) {
    this.#seed = seed ^ FAILPOINT_DICE;
    this.#random = new Prng(this.#seed);
  }

  readonly decide = (name: string, probability: number): boolean => {
    let isActive = this.#active.get(name);
    if (isActive === undefined) {
      // Seed each failpoint by its name, so that adding or reordering failpoints does not affect the others.
      isActive = new Prng(
        [...name].reduce((hash, letter) => Math.imul(hash ^ letter.charCodeAt(0), 0x01000193), this.#seed),
      ).chance(ACTIVE);
      this.#active.set(name, isActive);
    }
    if (!isActive || !this.#random.chance(probability)) return false;
    this.counts[name] = (this.counts[name] ?? 0) + 1;
    return true;
  };
}
