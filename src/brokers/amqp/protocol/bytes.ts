/** Bounds-checked reading and growable writing of AMQP's big-endian primitives. */
import { AmqpError } from './errors.js';

export const EMPTY: Buffer = Buffer.alloc(0);
export const SHORT_STRING_BYTES_MAX = 255;

/** Recently read strings, by length and last byte. Names repeat, and comparing an ASCII one is cheaper than decoding and hashing it. */
const recent: string[] = Array<string>(256).fill('');

/** Throws FRAME_ERROR when a value runs past the end. Returned buffers are views. */
export class Reader {
  readonly bytes: Buffer;
  offset: number;

  constructor(bytes: Buffer, offset = 0) {
    this.bytes = bytes;
    this.offset = offset;
  }

  get isAtEnd(): boolean {
    return this.offset === this.bytes.length;
  }

  /** @returns the offset of the skipped bytes */
  skip(length: number): number {
    const start = this.offset;
    if (length > this.bytes.length - start)
      throw new AmqpError('FRAME_ERROR', 'a value runs past the end of its frame');
    this.offset = start + length;
    return start;
  }

  octet(): number {
    return this.bytes[this.skip(1)]!;
  }

  short(): number {
    const at = this.skip(2);
    return (this.bytes[at]! << 8) | this.bytes[at + 1]!;
  }

  long(): number {
    return this.short() * 0x10000 + this.short();
  }

  /** Rounds above 2^53, which no valid size or delivery tag reaches. */
  longLong(): number {
    return this.long() * 2 ** 32 + this.long();
  }

  take(length: number): Buffer {
    return this.bytes.subarray(this.skip(length), this.offset);
  }

  shortString(encoding: 'utf8' | 'latin1' = 'utf8'): string {
    const { bytes } = this;
    const length = this.octet();
    const start = this.skip(length);
    if (length === 0) return '';
    const slot = (31 * length + bytes[this.offset - 1]!) & 0xff;
    const known = recent[slot]!;
    let same = known.length === length ? 0 : length + 1;
    while (same < length && bytes[start + same] === known.charCodeAt(same) && bytes[start + same]! < 0x80) same++;
    if (same !== length) recent[slot] = bytes.toString(encoding, start, this.offset);
    return recent[slot]!;
  }
}

export class Writer {
  #bytes: Buffer = EMPTY;
  /** Bytes before it belong to an earlier `take`. */
  #start = 0;
  #end = 0;
  readonly #slabBytes: number;

  /** @param slabBytes the smallest allocation */
  constructor(slabBytes = 256) {
    this.#slabBytes = slabBytes;
  }

  get length(): number {
    return this.#end - this.#start;
  }

  /** Returns what was written since the last call. */
  take(): Buffer {
    const taken = this.#bytes.subarray(this.#start, this.#end);
    // The room that one large write needed is not kept.
    if (this.#bytes.length > 8 * this.#slabBytes) [this.#bytes, this.#end] = [EMPTY, 0];
    this.#start = this.#end;
    return taken;
  }

  octet(value: number): this {
    const at = this.#reserve(1);
    this.#bytes[at] = value;
    return this;
  }

  short(value: number): this {
    const at = this.#reserve(2);
    this.#bytes[at] = value >>> 8;
    this.#bytes[at + 1] = value;
    return this;
  }

  long(value: number): this {
    this.#setLong(this.#reserve(4), value);
    return this;
  }

  longLong(value: number): this {
    return this.long(Math.floor(value / 2 ** 32)).long(value >>> 0);
  }

  raw(bytes: Uint8Array): this {
    const at = this.#reserve(bytes.length);
    this.#bytes.set(bytes, at);
    return this;
  }

  /** Cuts the text to 255 bytes, between characters. */
  shortString(text: string, encoding: 'utf8' | 'latin1' = 'utf8'): this {
    const room = Math.min(SHORT_STRING_BYTES_MAX, text.length * 3);
    const at = this.#reserve(1 + room);
    const bytes = this.#bytes;
    let length = 0;
    // For ASCII, a loop is faster than the native call.
    for (const end = Math.min(room, text.length); length < end && text.charCodeAt(length) < 0x80; length++) {
      bytes[at + 1 + length] = text.charCodeAt(length);
    }
    if (length < text.length) length = bytes.write(text, at + 1, room, encoding);
    bytes[at] = length;
    this.#end -= room - length;
    return this;
  }

  longString(bytes: Uint8Array): this {
    return this.long(bytes.length).raw(bytes);
  }

  /** Writes a placeholder for the 32-bit size of what follows. Pass the result to `endSize`, before any `take`. */
  beginSize(): number {
    return this.long(0).length;
  }

  endSize(mark: number): this {
    this.#setLong(this.#start + mark - 4, this.length - mark);
    return this;
  }

  #setLong(at: number, value: number): void {
    const bytes = this.#bytes;
    bytes[at] = value >>> 24;
    bytes[at + 1] = value >>> 16;
    bytes[at + 2] = value >>> 8;
    bytes[at + 3] = value;
  }

  #reserve(length: number): number {
    if (this.#end + length > this.#bytes.length) {
      const grown = Buffer.allocUnsafe(Math.max(this.#slabBytes, 2 * this.length + length));
      this.#end = this.#bytes.copy(grown, 0, this.#start, this.#end);
      this.#start = 0;
      this.#bytes = grown;
    }
    this.#end += length;
    return this.#end - length;
  }
}
