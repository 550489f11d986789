/** Each record's send and acknowledgement times, for computing the time span of a loss. */
import type { LoadObserver } from '../load/load.js';
import type { RecordIdentity } from '../payload/record-source.js';

export interface LossWindow {
  /** Time between the acknowledgements of the first and last lost record. */
  readonly ms: number;
  /** A lower bound on the loss window that excludes client delay: from the first lost record's acknowledgement to the last one's send. */
  readonly provenMs: number;
}

export class SendTimes implements LoadObserver {
  readonly #sent: readonly number[][];
  readonly #answered: readonly number[][];

  constructor(producers: number) {
    this.#sent = Array.from({ length: producers }, () => []);
    this.#answered = Array.from({ length: producers }, () => []);
  }

  completed(producer: number, sequence: number, sentMs: number): void {
    this.#sent[producer]![sequence] = sentMs;
    this.#answered[producer]![sequence] = performance.now();
  }

  windowOf(lost: Iterable<RecordIdentity>): LossWindow {
    let [firstAnswer, lastAnswer, lastSent] = [Number.POSITIVE_INFINITY, 0, 0];
    for (const { producer, sequence } of lost) {
      const answered = this.#answered[producer]?.[sequence] as number;
      firstAnswer = Math.min(firstAnswer, answered);
      lastAnswer = Math.max(lastAnswer, answered);
      lastSent = Math.max(lastSent, this.#sent[producer]?.[sequence] as number);
    }
    if (lastAnswer === 0) return { ms: 0, provenMs: 0 };
    return { ms: lastAnswer - firstAnswer, provenMs: Math.max(0, lastSent - firstAnswer) };
  }
}
