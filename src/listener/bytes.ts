/** Big-endian primitives of all wire protocols. A protocol extends the reader and the writer with its own strings and limits. */

export const EMPTY: Buffer = Buffer.alloc(0);

const NAME_BYTES_MAX = 255;
/** A cache of recently read names. Names repeat, and comparing an ASCII one is cheaper than decoding and hashing it. */
const recent: string[] = Array<string>(1024).fill('');

/** Checks every length against the bytes that remain. */
export abstract class ByteReader {
  // The fields are assigned only in the constructor: a field initializer would store `undefined` first, which makes every access slower.
  declare readonly buffer: Buffer;
  declare offset: number;
  declare end: number;

  constructor(buffer: Buffer, offset = 0) {
    this.buffer = buffer;
    this.offset = offset;
    this.end = buffer.length;
  }

  /** The protocol's error for a value that runs past the end. */
  protected abstract malformed(problem: string): Error;

  get remaining(): number {
    return this.end - this.offset;
  }

  /** @returns where the skipped bytes begin */
  skip(length: number): number {
    const at = this.offset;
    if (length < 0 || length > this.end - at) throw this.#cutShort(length);
    this.offset = at + length;
    return at;
  }

  uint8(): number {
    return this.buffer[this.skip(1)]!;
  }

  int8(): number {
    return (this.uint8() << 24) >> 24;
  }

  uint16(): number {
    const at = this.skip(2);
    return (this.buffer[at]! << 8) | this.buffer[at + 1]!;
  }

  int16(): number {
    return (this.uint16() << 16) >> 16;
  }

  int32(): number {
    const { buffer } = this;
    const at = this.skip(4);
    return (buffer[at]! << 24) | (buffer[at + 1]! << 16) | (buffer[at + 2]! << 8) | buffer[at + 3]!;
  }

  uint32(): number {
    return this.int32() >>> 0;
  }

  /** Reads a signed 64-bit integer, rounding values beyond 2^53. */
  int64(): number {
    const high = this.int32();
    const low = this.int32();
    return high === 0 && low >= 0 ? low : high * 2 ** 32 + (low >>> 0);
  }

  /** Reads an unsigned 64-bit integer, rounding values beyond 2^53. */
  uint64(): number {
    return this.uint32() * 2 ** 32 + this.uint32();
  }

  float64(): number {
    return this.buffer.readDoubleBE(this.skip(8));
  }

  /** Reads bytes as a view of the input, without copying them. */
  view(length: number): Buffer {
    return this.buffer.subarray(this.skip(length), this.offset);
  }

  text(length: number, encoding: BufferEncoding = 'utf8'): string {
    return this.buffer.toString(encoding, this.skip(length), this.offset);
  }

  /** Like `text`, for a string that is likely to come again. */
  name(length: number, encoding: 'utf8' | 'latin1' = 'utf8'): string {
    const start = this.skip(length);
    const { buffer, offset: end } = this;
    if (length === 0) return '';
    const slot = (length + 7 * buffer[end - 1]! + 71 * buffer[length > 1 ? end - 2 : start]!) & (recent.length - 1);
    const known = recent[slot]!;
    if (known.length === length) {
      let same = 0;
      while (same < length && buffer[start + same] === known.charCodeAt(same) && buffer[start + same]! < 0x80) same++;
      if (same === length) return known;
    }
    const text = buffer.toString(encoding, start, end);
    if (length <= NAME_BYTES_MAX) recent[slot] = text;
    return text;
  }

  #cutShort(length: number): Error {
    return this.malformed(`${length} bytes expected at byte ${this.offset}, ${this.remaining} left`);
  }
}

/** Writes into a growing slab, which successive outputs share. Integers are signed or unsigned, and wrap around. */
export class ByteWriter {
  protected buffer: Buffer = EMPTY;
  /** The end of the written bytes. A subclass may lower it, to give back what it reserved and did not use. */
  protected end = 0;
  /** The start of the bytes that `take` has not returned yet. */
  #start = 0;
  /** Long byte arrays that were not copied. Each belongs `at` bytes after `#start`. */
  #views: { readonly at: number; readonly view: Uint8Array }[] = [];
  #viewBytes = 0;
  readonly #slabBytes: number;
  readonly #copyBelowBytes: number;

  /**
   * @param slabBytes the smallest allocation
   * @param copyBelowBytes longer byte arrays become parts of their own, and must not change afterwards
   */
  constructor(slabBytes = 256, copyBelowBytes: number = Number.POSITIVE_INFINITY) {
    this.#slabBytes = slabBytes;
    this.#copyBelowBytes = copyBelowBytes;
  }

  get length(): number {
    return this.end - this.#start + this.#viewBytes;
  }

  get copiedBytes(): number {
    return this.end - this.#start;
  }

  int8(value: number): this {
    const at = this.reserve(1);
    this.buffer[at] = value;
    return this;
  }

  int16(value: number): this {
    const at = this.reserve(2);
    this.buffer[at] = value >> 8;
    this.buffer[at + 1] = value;
    return this;
  }

  int32(value: number): this {
    const at = this.reserve(4);
    setInt32(this.buffer, at, value);
    return this;
  }

  /** Writes 2^63 as the largest int64, because the reader rounds that value up to 2^63. */
  int64(value: number): this {
    if (value >= 2 ** 63) return this.int32(0x7fff_ffff).int32(-1);
    return this.int32(Math.floor(value / 2 ** 32)).int32(value);
  }

  float64(value: number): this {
    const at = this.reserve(8);
    this.buffer.writeDoubleBE(value, at);
    return this;
  }

  bytes(view: Uint8Array): this {
    if (view.length < this.#copyBelowBytes) {
      const at = this.reserve(view.length);
      this.buffer.set(view, at);
    } else {
      this.#views.push({ at: this.copiedBytes, view });
      this.#viewBytes += view.length;
    }
    return this;
  }

  /** Writes text without a length prefix. */
  text(value: string, bytes: number = Buffer.byteLength(value), encoding: BufferEncoding = 'utf8'): this {
    const at = this.reserve(bytes);
    const written = this.buffer.write(value, at, bytes, encoding);
    if (written !== bytes) throw new RangeError(`"${value}" is not ${bytes} bytes of ${encoding}`);
    return this;
  }

  /** Leaves room for the 32-bit size of what follows. Pass the result to `endSize`, before anything is taken. */
  beginSize(): number {
    this.reserve(4);
    return this.copiedBytes;
  }

  endSize(mark: number): this {
    const views = this.#views;
    let size = this.copiedBytes - mark;
    for (let i = views.length - 1; i >= 0 && views[i]!.at >= mark; i--) size += views[i]!.view.length;
    setInt32(this.buffer, this.#start + mark - 4, size);
    return this;
  }

  /** Returns the bytes written since the last call, in one buffer. */
  take(): Buffer {
    if (this.#views.length > 0) return Buffer.concat(this.takeParts());
    const taken = this.buffer.subarray(this.#start, this.end);
    // Drop a buffer that has grown for one large write.
    if (this.buffer.length > 8 * this.#slabBytes) [this.buffer, this.end] = [EMPTY, 0];
    this.#start = this.end;
    return taken;
  }

  /** Like `take`, without copying long byte arrays. No part is empty. */
  takeParts(): Buffer[] {
    const views = this.#views;
    if (views.length === 0) return this.length === 0 ? [] : [this.take()];
    this.#views = [];
    this.#viewBytes = 0;
    const copied = this.take();
    const parts: Buffer[] = [];
    let from = 0;
    for (const { at, view } of views) {
      if (at > from) parts.push(copied.subarray(from, at));
      parts.push(Buffer.isBuffer(view) ? view : Buffer.from(view.buffer, view.byteOffset, view.length));
      from = at;
    }
    if (copied.length > from) parts.push(copied.subarray(from));
    return parts;
  }

  /** Reserves room for bytes. It may replace `buffer`, so call it before using that. @returns the position for the bytes */
  protected reserve(length: number): number {
    if (this.end + length > this.buffer.length) this.#grow(length);
    this.end += length;
    return this.end - length;
  }

  #grow(length: number): void {
    const grown = Buffer.allocUnsafe(Math.max(this.#slabBytes, 2 * this.copiedBytes + length));
    this.end = this.copiedBytes === 0 ? 0 : this.buffer.copy(grown, 0, this.#start, this.end);
    this.#start = 0;
    this.buffer = grown;
  }
}

function setInt32(buffer: Buffer, at: number, value: number): void {
  buffer[at] = value >> 24;
  buffer[at + 1] = value >> 16;
  buffer[at + 2] = value >> 8;
  buffer[at + 3] = value;
}
