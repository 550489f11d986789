/**
 * This node's own cursors: how much of its log is written and durable.
 *
 * Progress reports arrive late, so one can describe records that have since been truncated. Offset and epoch cannot
 * tell (after truncating at 10 and appending up to 20 again, "20 is durable" is ambiguous), but the truncation
 * generation can. A truncation lowers the cursors to what certainly survived it, and only reports of later generations
 * count.
 */
import { invariant } from './invariant.js';
import type { LogProgress } from './types.js';

export class Cursors {
  #generation: number;
  /** Reports from a generation below this one describe truncated bytes. */
  #generationMin: number;
  #written: number;
  #durable: number;
  readonly #countBy: 'durable' | 'written';

  constructor(progress: LogProgress, countBy: 'durable' | 'written') {
    this.#generation = progress.generation;
    this.#generationMin = progress.generation;
    this.#written = progress.written;
    this.#durable = progress.durable;
    this.#countBy = countBy;
  }

  get generation(): number {
    return this.#generation;
  }

  get written(): number {
    return this.#written;
  }

  get durable(): number {
    return this.#durable;
  }

  /** The offset that counts for a commit: `durable` or `written`, depending on the flush mode. */
  get counted(): number {
    return this.#countBy === 'durable' ? this.#durable : this.#written;
  }

  /** Lowers the cursors to `to`. The log raises its generation once it has truncated. */
  truncate(to: number): void {
    this.#written = Math.min(this.#written, to);
    this.#durable = Math.min(this.#durable, to);
    this.#generationMin = Math.max(this.#generationMin, this.#generation) + 1;
  }

  update(progress: LogProgress, end: number): void {
    const { generation, written, durable } = progress;
    if (generation < this.#generationMin) return;
    invariant(durable <= written && written <= end, () => `cursors out of order: ${durable} ≤ ${written} ≤ ${end}`);
    if (generation === this.#generation) {
      invariant(
        written >= this.#written && durable >= this.#durable,
        () =>
          `cursors went back within generation ${generation}: written ${this.#written} → ${written}, ` +
          `durable ${this.#durable} → ${durable}`,
      );
    }
    this.#generation = generation;
    this.#generationMin = generation;
    this.#written = written;
    this.#durable = durable;
  }
}
