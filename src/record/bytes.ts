/** Wraps the bytes in a Buffer, without copying them. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** The internal class that Buffer uses for its views. */
const View = (Buffer as unknown as Record<symbol, new (memory: ArrayBufferLike, at: number, length: number) => Buffer>)[
  Symbol.species
]!;

/** Creates buffer views in a third of the time of `subarray`, by caching the underlying ArrayBuffer between calls. */
export class Views {
  #bytes: Buffer | undefined;
  #memory!: ArrayBufferLike;
  #byteOffset = 0;

  /** Makes a view, without checking the range. @param length the view's length; −1 gives null */
  of(bytes: Buffer, start: number, length: number): Buffer | null {
    if (length < 0) return null;
    if (bytes !== this.#bytes) {
      this.#bytes = bytes;
      this.#memory = bytes.buffer;
      this.#byteOffset = bytes.byteOffset;
    }
    return new View(this.#memory, this.#byteOffset + start, length);
  }
}
