/**
 * Estimates how many uncompressed bytes fit in a batch, as Kafka's Java client does. That client's `batch.size` counts compressed bytes,
 * which are unknown until the batch is closed, so it estimates the compression ratio from the topic's earlier batches. The estimate moves
 * slowly towards a better ratio, and quickly towards a worse one.
 */
const IMPROVING_STEP = 0.005;
const WORSENING_STEP = 0.05;
/** The client expects a batch to compress this much worse than its estimate. */
const MARGIN = 1.05;

export class CompressionEstimate {
  /** Compressed ÷ uncompressed bytes. */
  #share = 1;

  plainBytesIn(batchBytes: number): number {
    return batchBytes / (MARGIN * this.#share);
  }

  observe(plainBytes: number, compressedBytes: number): void {
    const share = compressedBytes / plainBytes;
    if (share !== this.#share)
      this.#share = Math.max(share, this.#share + (share > this.#share ? WORSENING_STEP : -IMPROVING_STEP));
  }
}
