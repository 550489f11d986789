/**
 * Checks batches below the durable end against facts that their CRC does not cover: the log's epochs and known batch boundaries.
 * A batch with a valid CRC that contradicts them is misplaced or corrupted.
 */
import type { EpochIndex } from '../../index/epoch-index.js';

/** A known batch boundary: a batch begins, or the durable bytes end, at this position and offset. */
export interface BatchBoundary {
  readonly position: number;
  readonly offset: number;
}

export class DurableBatches {
  readonly #epochs: EpochIndex;
  readonly #boundaries: readonly BatchBoundary[];
  /** Index of the first boundary after the last batch checked. */
  #next = 0;

  /** @param boundaries sorted by position */
  constructor(epochs: EpochIndex, boundaries: readonly BatchBoundary[]) {
    this.#epochs = epochs;
    this.#boundaries = boundaries;
  }

  /** How a batch contradicts the known epochs or boundaries; undefined if it does not. Positions must not decrease. */
  contradiction(
    position: number,
    size: number,
    baseOffset: number,
    lastOffset: number,
    epoch: number,
  ): string | undefined {
    const known = this.#epochs.epochAt(baseOffset);
    if (known >= 0 && known !== epoch) return "a batch has an epoch that does not match the log's epoch history";
    const boundaries = this.#boundaries;
    while (this.#next < boundaries.length && boundaries[this.#next]!.position <= position) this.#next++;
    const boundary = boundaries[this.#next];
    if (boundary === undefined) return undefined;
    const isBefore = position + size < boundary.position && lastOffset < boundary.offset;
    const isUpTo = position + size === boundary.position && lastOffset + 1 === boundary.offset;
    if (isBefore || isUpTo) return undefined;
    return `a batch reaches offset ${lastOffset}, though offset ${boundary.offset} begins at position ${boundary.position}`;
  }
}
