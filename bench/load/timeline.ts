/** When the records of a load were acknowledged: one count per step. It shows stalls that a median hides. */

export const TIMELINE_STEP_MS = 50;

export interface TimelineFigures {
  /** Start of the first step, relative to the fault or else to the start of the measurement. */
  readonly startMs: number;
  readonly stepMs: number;
  /** Records acknowledged in each step. */
  readonly records: readonly number[];
}

export class Timeline {
  readonly #startMs: number;
  readonly #counts: number[] = [];

  /** All times are `performance.now()` values. */
  constructor(startMs: number) {
    this.#startMs = startMs;
  }

  add(nowMs: number): void {
    const step = Math.floor((nowMs - this.#startMs) / TIMELINE_STEP_MS);
    this.#counts[step] = (this.#counts[step] ?? 0) + 1;
  }

  /** Returns the counts of the complete steps within [fromMs, toMs), with times relative to `eventMs`. */
  between(fromMs: number, toMs: number, eventMs: number = fromMs): TimelineFigures {
    const first = Math.max(0, Math.ceil((fromMs - this.#startMs) / TIMELINE_STEP_MS));
    const end = Math.max(first, Math.floor((toMs - this.#startMs) / TIMELINE_STEP_MS));
    return {
      startMs: this.#startMs + first * TIMELINE_STEP_MS - eventMs,
      stepMs: TIMELINE_STEP_MS,
      records: Array.from({ length: end - first }, (_, i) => this.#counts[first + i] ?? 0),
    };
  }
}
