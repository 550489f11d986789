/** Times each record from when it was due at its producer until a consumer has it. Both run in this process, and share its clock. */
import type hdr from 'hdr-histogram-js';
import type { RecordIdentity } from '../payload/record-source.js';
import { latencyHistogram, type LoadObserver, recordLatency } from './load.js';

export class Deliveries implements LoadObserver {
  /** Microseconds, of the records that were due in the measured interval, however late they arrive. */
  readonly latency: hdr.Histogram = latencyHistogram();
  /** When each record was due, by producer and sequence. */
  readonly #dueMs: number[][] = [];
  #fromMs = Number.POSITIVE_INFINITY;
  #untilMs = Number.POSITIVE_INFINITY;

  sending(producer: number, sequence: number, dueMs: number): void {
    this.#dueMs[producer] ??= [];
    this.#dueMs[producer][sequence] = dueMs;
  }

  /** Makes the time that `interval` takes the measured interval. */
  async during<T>(interval: () => Promise<T>): Promise<T> {
    this.#fromMs = performance.now();
    const outcome = await interval();
    this.#untilMs = performance.now();
    return outcome;
  }

  delivered({ producer, sequence }: RecordIdentity, atMs: number): void {
    const dueMs = this.#dueMs[producer]![sequence]!;
    if (dueMs >= this.#fromMs && dueMs < this.#untilMs) recordLatency(this.latency, atMs - dueMs);
  }
}
