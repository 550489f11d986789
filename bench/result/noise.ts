/**
 * The noise of a run, learned from all its cells. One cell has some three rounds, too few to know its noise; all cells together
 * have enough: the deviations of all rounds from the middle of their own cell are one pool (in logarithms, so that a factor is
 * a factor for fast and slow cells alike). How far two medians drawn from that pool lie apart by chance says how likely a
 * difference is when there is none.
 */
import { mean, median, quantile, randomFrom } from '../../harness/statistics.js';

const DRAWS = 5000;

export interface ByChance {
  /** That two medians lie so far apart although nothing differs. */
  readonly chance: number;
  /** 95 of 100 differences are smaller. */
  readonly spread: number;
}

export class Noise {
  readonly #pool: readonly number[];
  readonly #drawn = new Map<string, readonly number[]>();

  /** @param cells logarithms of what was measured, the rounds of a cell together */
  constructor(cells: readonly (readonly number[])[]) {
    this.#pool = cells.flatMap(deviations);
  }

  /** Of two medians, over so many rounds each, that lie `difference` apart. Always the same for the same cells. */
  byChance(difference: number, rounds: number, otherRounds: number): ByChance {
    const differences = this.#differences(rounds, otherRounds);
    const asFar = differences.filter((one) => one >= Math.abs(difference)).length;
    // The one that was seen is one of those that are possible.
    return { chance: (asFar + 1) / (differences.length + 1), spread: quantile(differences, 0.95) };
  }

  /** Ascending. */
  #differences(rounds: number, otherRounds: number): readonly number[] {
    const key = `${rounds} ${otherRounds}`;
    const known = this.#drawn.get(key) ?? this.#draw(rounds, otherRounds);
    this.#drawn.set(key, known);
    return known;
  }

  #draw(rounds: number, otherRounds: number): readonly number[] {
    const pool = this.#pool;
    if (pool.length === 0) return [Number.POSITIVE_INFINITY];
    const random = randomFrom(1);
    const draw = (count: number) =>
      median(Array.from({ length: count }, () => pool[Math.floor(random() * pool.length)] as number));
    return Array.from({ length: DRAWS }, () => Math.abs(draw(rounds) - draw(otherRounds))).sort((a, b) => a - b);
  }
}

/** From the middle of the cell; as wide as they would be from its true middle, which few rounds make look nearer. */
function deviations(values: readonly number[]): readonly number[] {
  if (values.length < 2) return [];
  const wider = Math.sqrt(values.length / (values.length - 1));
  return values.map((value) => (value - mean(values)) * wider);
}
