/**
 * Finds out how much load an existing cluster can be given, so that a slow one gets a small figure and no time-out. It sends growing bursts,
 * and stops at the first that takes long to be acknowledged. No later load has more in flight than that burst.
 */

/** Sends that many bytes to a topic at once. @returns the milliseconds until all are acknowledged */
export type Burst = (topic: string, bytes: number) => Promise<number>;

/** Any cluster gets this much in flight without a test. */
const FIRST_BYTES = 64 * 1024;
/** A burst is long if it takes this time, and also `LONG_ROUND_TRIPS` times that of a single record. It then keeps a long link full. */
const LONG_MS = 1000;
const LONG_ROUND_TRIPS = 4;
/** Compressed records take less of a link, so this many times as many may be in flight. */
const CODEC_ALLOWANCE = 4;
/** Above this rate, the buffers of a socket are emptied within about a second. */
const QUICK_BYTES_PER_SECOND = 10 * 2 ** 20;

export class Capacity {
  readonly #burst: Burst;
  #oneRecordMs: number | undefined;
  /** The largest burst so far, and the time that it took. */
  #shown = { bytes: FIRST_BYTES / 2, ms: 0 };

  constructor(burst: Burst) {
    this.#burst = burst;
  }

  /** The record bytes that a load may have in flight, which are at most `wantedBytes`. */
  async inFlightBytes(topic: string, wantedBytes: number, isCompressed: boolean): Promise<number> {
    if (wantedBytes <= FIRST_BYTES) return wantedBytes;
    await this.#probe(topic, wantedBytes);
    return Math.min(wantedBytes, this.#shown.bytes * (isCompressed ? CODEC_ALLOWANCE : 1));
  }

  /**
   * The bytes a second that a slow cluster has taken. Nothing limits what acks=0 has in flight but the buffers of its sockets, which hold
   * minutes of a slow link's traffic, so such a load must be paced.
   * @returns undefined if the cluster is quick enough to need no pacing
   */
  async slowBytesPerSecond(topic: string): Promise<number | undefined> {
    await this.#probe(topic, QUICK_BYTES_PER_SECOND);
    const bytesPerSecond = (1000 * this.#shown.bytes) / this.#shown.ms;
    return bytesPerSecond < QUICK_BYTES_PER_SECOND ? bytesPerSecond : undefined;
  }

  async #probe(topic: string, wantedBytes: number): Promise<void> {
    this.#oneRecordMs ??= await this.#burst(topic, 1);
    const longMs = Math.max(LONG_MS, LONG_ROUND_TRIPS * this.#oneRecordMs);
    while (this.#shown.bytes < wantedBytes && this.#shown.ms < longMs) {
      const growth = 0 < this.#shown.ms && this.#shown.ms < longMs / 4 ? 4 : 2;
      const bytes = growth * this.#shown.bytes;
      this.#shown = { bytes, ms: await this.#burst(topic, bytes) };
    }
  }
}
