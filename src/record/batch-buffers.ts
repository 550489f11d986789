/**
 * A bounded pool of buffers for building record batches. A buffer, or any view from its start, may be returned once nothing reads
 * it. Buffers from elsewhere are ignored, so callers need not know where a batch came from. Returning a buffer too early corrupts
 * the batch, which only its CRC reveals.
 */
export class BatchBuffers {
  readonly #maxBytes: number;
  readonly #stock: Buffer[] = [];
  /** The buffers currently handed out. Only these can be returned, and only once. */
  readonly #lent = new WeakSet<ArrayBufferLike>();
  #stockBytes = 0;

  /** @param maxBytes memory kept for reuse. Default 8 MiB */
  constructor(maxBytes = 8 * 1024 * 1024) {
    this.#maxBytes = maxBytes;
  }

  /** A buffer of at least `bytes`; its contents are arbitrary. */
  take(bytes: number): Buffer {
    // The newest buffer is the most likely to be in the CPU cache.
    for (let i = this.#stock.length - 1; i >= 0; i--) {
      const buf = this.#stock[i]!;
      if (buf.length >= bytes && buf.length <= 4 * bytes) {
        this.#stock.splice(i, 1);
        this.#stockBytes -= buf.length;
        this.#lent.add(buf.buffer);
        return buf;
      }
    }
    const buf = Buffer.allocUnsafeSlow(bytes);
    this.#lent.add(buf.buffer);
    return buf;
  }

  give(view: Buffer): void {
    if (!this.#lent.delete(view.buffer)) return;
    if (this.#stockBytes + view.buffer.byteLength > this.#maxBytes) return;
    this.#stock.push(Buffer.from(view.buffer, 0, view.buffer.byteLength));
    this.#stockBytes += view.buffer.byteLength;
  }

  get stockBytes(): number {
    return this.#stockBytes;
  }
}
