/**
 * Reads Kafka's primitive types from one frame. Every length is checked against the bytes that remain before anything is
 * allocated, and a frame may hold only so many array elements and so much text, because one byte on the wire can become an object in memory.
 */
import { VarveError } from '../../../main.js';
import { ByteReader } from '../../../listener/bytes.js';

/** The most elements of one message, counted over all its arrays and tagged fields. */
export const MAX_ELEMENTS = 250_000;
export const MAX_STRING_BYTES = 0x7fff;
/** The limit on bytes copied from one message, counted over all strings and byte arrays except records. */
export const MAX_COPIED_BYTES = 16 * 1024 * 1024;
/** V8 hashes a string slightly longer than this by its length alone, so a map of many such strings takes quadratic time. */
export const HASHED_LENGTH_MAX = 16_000;
export const MAX_UNHASHED_STRINGS = 100;

export function malformed(problem: string): VarveError {
  return new VarveError('PROTOCOL_ERROR', `malformed Kafka message: ${problem}`);
}

export function fitsString(text: string): boolean {
  return 3 * text.length <= MAX_STRING_BYTES || Buffer.byteLength(text) <= MAX_STRING_BYTES;
}

export class Reader extends ByteReader {
  elements = 0;
  copiedBytes = 0;
  /** The name of a field whose string is too long to echo, because each invalid UTF-8 byte decodes to three bytes. */
  overlongField: string | undefined;
  readonly #isLimited: boolean;
  #unhashedStrings = 0;

  /** @param isLimited false for a broker's response, which is as large as what it describes */
  constructor(buffer: Buffer, at = 0, isLimited = true) {
    super(buffer, at);
    this.#isLimited = isLimited;
  }

  protected malformed(problem: string): VarveError {
    return malformed(problem);
  }

  /** Reads an unsigned varint of at most 32 bits. */
  varint(): number {
    for (let value = 0, shift = 0; shift < 35; shift += 7) {
      const byte = this.uint8();
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value >>> 0;
    }
    throw malformed(`varint of more than 5 bytes before byte ${this.offset}`);
  }

  uuid(): string {
    return this.text(16, 'hex');
  }

  string(bytes: number, field: string): string {
    if (bytes > MAX_STRING_BYTES) throw malformed(`string of ${bytes} bytes at byte ${this.offset}`);
    const text = this.text(bytes);
    this.#countCopy(bytes);
    if (!fitsString(text)) this.overlongField = field;
    if (text.length > HASHED_LENGTH_MAX && ++this.#unhashedStrings > MAX_UNHASHED_STRINGS)
      this.#exceed(`${MAX_UNHASHED_STRINGS} strings of over ${HASHED_LENGTH_MAX} characters`);
    return text;
  }

  copy(bytes: number): Buffer {
    const view = this.view(bytes);
    this.#countCopy(bytes);
    return Buffer.from(view);
  }

  /** Checks an array's element count before it is read. Every element takes at least one byte. */
  expectElements(count: number): void {
    if (count > this.remaining)
      throw malformed(`array of ${count} at byte ${this.offset}, with ${this.remaining} bytes left`);
    this.countElements(count);
  }

  countElements(count: number): void {
    this.elements += count;
    if (this.elements > MAX_ELEMENTS) this.#exceed(`${MAX_ELEMENTS} array elements`);
  }

  #countCopy(bytes: number): void {
    this.copiedBytes += bytes;
    if (this.copiedBytes > MAX_COPIED_BYTES) this.#exceed(`${MAX_COPIED_BYTES} bytes of strings and byte arrays`);
  }

  #exceed(limit: string): void {
    if (this.#isLimited) throw malformed(`more than ${limit}`);
  }

  /** Reads a value that lies within the next `bytes`, and continues after them. */
  within<T>(bytes: number, read: (reader: Reader) => T): T {
    const end = this.end;
    const start = this.skip(bytes);
    this.end = this.offset;
    this.offset = start;
    const value = read(this);
    this.offset = this.end;
    this.end = end;
    return value;
  }
}
