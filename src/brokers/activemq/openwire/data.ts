/**
 * Java's `DataInput` and `DataOutput`: big-endian numbers, and text in modified UTF-8, which encodes each UTF-16 code unit by
 * itself and NUL in two bytes. A `long` is read as a number, since OpenWire's are counters and times.
 */
import { isUtf8 } from 'node:buffer';
import { VarveError } from '../../../main.js';
import { ByteReader, ByteWriter } from '../../../listener/bytes.js';

const MAX_UTF_BYTES = 0xffff;
/** ASCII text up to this length is copied without a call into native code. */
const SHORT_LENGTH = 255;
const SLAB_BYTES = 16 * 1024;
/** Longer buffers are passed on without a copy. */
const COPY_BYTES = 4096;

export function malformed(what: string): VarveError {
  return new VarveError('PROTOCOL_ERROR', `malformed OpenWire data: ${what}`);
}

/** Each method throws VarveError PROTOCOL_ERROR if the bytes end first. */
export class DataReader extends ByteReader {
  protected malformed(problem: string): VarveError {
    return malformed(problem);
  }

  boolean(): boolean {
    return this.uint8() !== 0;
  }

  utf(length = this.uint16()): string {
    const text = this.name(length);
    return text.includes('\ufffd') ? decodeModified(this.buffer.subarray(this.offset - length, this.offset)) : text;
  }
}

export class DataWriter extends ByteWriter {
  constructor(slabBytes = SLAB_BYTES) {
    super(slabBytes, COPY_BYTES);
  }

  boolean(value: boolean): this {
    return this.int8(value ? 1 : 0);
  }

  zeros(count: number): this {
    for (let at = this.reserve(count); at < this.end; at++) this.buffer[at] = 0;
    return this;
  }

  bigInt64(value: bigint): this {
    const at = this.reserve(8);
    this.buffer.writeBigInt64BE(value, at);
    return this;
  }

  /** Writes a string. Text from other protocols may exceed the limit of 65,535 bytes, and is cut between characters. */
  utf(text: string): this {
    const { length } = text;
    if (length <= SHORT_LENGTH) {
      const at = this.reserve(2 + length);
      const { buffer } = this;
      let bits = 0;
      buffer[at] = 0;
      buffer[at + 1] = length;
      for (let i = 0; i < length; i++) {
        const unit = text.charCodeAt(i);
        bits |= unit;
        buffer[at + 2 + i] = unit;
      }
      if (bits < 0x80) return this;
      this.end = at;
    }
    const bytes = encodeModified(text);
    let end = Math.min(bytes.length, MAX_UTF_BYTES);
    while (((bytes[end] ?? 0) & 0xc0) === 0x80) end--;
    return this.int16(end).bytes(bytes.subarray(0, end));
  }

  /** Writes the output of `content`, prefixed with its length. */
  sized(content: () => void): this {
    const mark = this.beginSize();
    content();
    return this.endSize(mark);
  }
}

/**
 * Converts modified UTF-8 to UTF-8. Text with a lone surrogate is returned unchanged.
 * @throws VarveError PROTOCOL_ERROR
 */
export function modifiedToUtf8(bytes: Buffer): Buffer {
  if (isUtf8(bytes)) return bytes;
  const units = unitsOf(bytes);
  if (units === undefined) throw notModified();
  const utf8 = Buffer.allocUnsafe(bytes.length);
  let end = 0;
  for (let at = 0; at < units.length; at += 2) {
    let point = units[at]! | (units[at + 1]! << 8);
    if (point >> 11 === 0x1b) {
      at += 2;
      const low = (units[at] ?? 0) | ((units[at + 1] ?? 0) << 8);
      if (point >= 0xdc00 || low >> 10 !== 0x37) return bytes;
      point = 0x10000 + ((point & 0x3ff) << 10) + (low & 0x3ff);
    }
    const more = point < 0x80 ? 0 : point < 0x800 ? 1 : point < 0x10000 ? 2 : 3;
    utf8[end++] = more === 0 ? point : (0xff80 >> more) | (point >> (6 * more));
    for (let shift = 6 * more - 6; shift >= 0; shift -= 6) utf8[end++] = 0x80 | ((point >> shift) & 0x3f);
  }
  return utf8.subarray(0, end);
}

/** The inverse of `modifiedToUtf8`. Invalid bytes become replacement characters. */
export function utf8ToModified(bytes: Buffer): Buffer {
  if (!isUtf8(bytes)) return unitsOf(bytes) === undefined ? encodeModified(bytes.toString()) : bytes;
  if (![0xf0, 0xf1, 0xf2, 0xf3, 0xf4].some((lead) => bytes.includes(lead))) return bytes;
  return encodeModified(bytes.toString());
}

export function encodeModified(text: string): Buffer {
  const bytes = Buffer.allocUnsafe(3 * text.length);
  let at = 0;
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit >= 0x800) {
      bytes[at++] = 0xe0 | (unit >> 12);
      bytes[at++] = 0x80 | ((unit >> 6) & 0x3f);
    } else if (unit >= 0x80 || unit === 0) bytes[at++] = 0xc0 | (unit >> 6);
    bytes[at++] = unit > 0 && unit < 0x80 ? unit : 0x80 | (unit & 0x3f);
  }
  return bytes.subarray(0, at);
}

function decodeModified(bytes: Buffer): string {
  const units = unitsOf(bytes);
  if (units === undefined) throw notModified();
  return units.toString('utf16le');
}

function notModified(): VarveError {
  return malformed('text is not in modified UTF-8');
}

/** The text in UTF-16LE, or undefined if it is not in modified UTF-8. */
function unitsOf(bytes: Buffer): Buffer | undefined {
  const units = Buffer.allocUnsafe(2 * bytes.length);
  let end = 0;
  for (let at = 0; at < bytes.length; ) {
    let unit = bytes[at++]!;
    if (unit >= 0x80) {
      if (unit < 0xc0 || unit >= 0xf0) return undefined;
      let more = unit < 0xe0 ? 1 : 2;
      for (unit &= 0x3f >> more; more > 0; more--) {
        const next = bytes[at++] ?? 0;
        if ((next & 0xc0) !== 0x80) return undefined;
        unit = (unit << 6) | (next & 0x3f);
      }
    }
    units[end++] = unit;
    units[end++] = unit >> 8;
  }
  return units.subarray(0, end);
}
