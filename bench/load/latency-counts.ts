/**
 * Counts latencies to three significant digits, in HdrHistogram's buckets. Recording one is an array increment, as it is in Java;
 * the histograms of Node.js and hdr-histogram-js take several times as long.
 */
const PRECISION_BITS = 10;
const BUCKETS_PER_DOUBLING = 2 ** PRECISION_BITS;
/** Over half an hour. */
const MAX_US = 2 ** 31 - 1;

export class LatencyCounts {
  readonly #counts = new Float64Array(bucketOf(MAX_US) + 1);

  /** @param us a whole number */
  record(us: number): void {
    this.#counts[bucketOf(Math.min(us, MAX_US))]!++;
  }

  reset(): void {
    this.#counts.fill(0);
  }

  /** The highest value of the bucket in which the percentile lies; 0 if nothing was recorded. */
  percentile(percent: number): number {
    let rank = Math.ceil((this.#counts.reduce((sum, count) => sum + count) * percent) / 100);
    let bucket = 0;
    while (rank > this.#counts[bucket]!) rank -= this.#counts[bucket++]!;
    const shift = Math.max(0, (bucket >> PRECISION_BITS) - 1);
    return (bucket - shift * BUCKETS_PER_DOUBLING + 1) * 2 ** shift - 1;
  }
}

function bucketOf(us: number): number {
  const shift = 31 - PRECISION_BITS - Math.clz32(us | BUCKETS_PER_DOUBLING);
  return shift * BUCKETS_PER_DOUBLING + (us >> shift);
}
