/**
 * Reads Kafka's primitive types from one frame. Every length is checked against the bytes that remain before anything is
 * allocated, and a frame may hold only so many array elements, because one byte on the wire can become an object in memory.
 */
import { VarveError } from '../../../main.js';

/** Over all arrays of one message. */
export const MAX_ELEMENTS = 250_000;
export const MAX_STRING_BYTES = 0x7fff;

export function malformed(problem: string): VarveError {
  return new VarveError('PROTOCOL_ERROR', `malformed Kafka message: ${problem}`);
}

export class Reader {
  readonly #buffer: Buffer;
  #at: number;
  #end: number;
  #elementsLeft = MAX_ELEMENTS;

  constructor(buffer: Buffer, at = 0) {
    this.#buffer = buffer;
    this.#at = at;
    this.#end = buffer.length;
  }

  get remaining(): number {
    return this.#end - this.#at;
  }

  int8(): number {
    return this.#buffer.readInt8(this.skip(1));
  }

  int16(): number {
    return this.#buffer.readInt16BE(this.skip(2));
  }

  int32(): number {
    return this.#buffer.readInt32BE(this.skip(4));
  }

  int64(): number {
    return this.int32() * 2 ** 32 + (this.int32() >>> 0);
  }

  float64(): number {
    return this.#buffer.readDoubleBE(this.skip(8));
  }

  /** Unsigned, at most 32 bits. */
  varint(): number {
    for (let value = 0, shift = 0; shift < 35; shift += 7) {
      const byte = this.#buffer[this.skip(1)]!;
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value >>> 0;
    }
    throw malformed(`varint of more than 5 bytes before byte ${this.#at}`);
  }

  text(bytes: number, encoding: 'utf8' | 'hex'): string {
    if (bytes > MAX_STRING_BYTES) throw malformed(`string of ${bytes} bytes at byte ${this.#at}`);
    return this.#buffer.toString(encoding, this.skip(bytes), this.#at);
  }

  view(bytes: number): Buffer {
    return this.#buffer.subarray(this.skip(bytes), this.#at);
  }

  /** Call before reading an array. Every element takes at least one byte. */
  expectElements(count: number): void {
    if (count > this.remaining)
      throw malformed(`array of ${count} at byte ${this.#at}, with ${this.remaining} bytes left`);
    this.#elementsLeft -= count;
    if (this.#elementsLeft < 0) throw malformed(`more than ${MAX_ELEMENTS} array elements`);
  }

  /** Reads a value that lies within the next `bytes`, and continues after them. */
  within<T>(bytes: number, read: (reader: Reader) => T): T {
    const end = this.#end;
    const start = this.skip(bytes);
    this.#end = this.#at;
    this.#at = start;
    const value = read(this);
    this.#at = this.#end;
    this.#end = end;
    return value;
  }

  /** @returns the position before */
  skip(bytes: number): number {
    const at = this.#at;
    if (bytes > this.#end - at) throw malformed(`${bytes} bytes expected at byte ${at}, ${this.#end - at} left`);
    this.#at = at + bytes;
    return at;
  }
}
