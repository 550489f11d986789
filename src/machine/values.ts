/**
 * The encoding of commands, snapshots, questions and answers: msgpack, restricted to values that decode equal. Anything
 * else is refused, with its path. The one exception is a plain Uint8Array, which decodes as a Buffer.
 *
 * msgpackr decodes. Its encoder converts what it cannot represent (a Map to an object, −0 to 0) without notice, so the common
 * types are encoded here, in the same pass that checks them.
 *
 * "msgpackr/pack" is the package without its optional addon, which speeds up long strings but takes long to load. Importing "msgpackr"
 * anywhere turns that on for the whole process, as nodes and embedded machines do.
 */
import { Packr, Unpackr } from 'msgpackr/pack';
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';

/** The deepest nesting allowed. The decoder is recursive, and must not run out of stack on any replica. */
const MAX_DEPTH = 2000;
const MAX_PATH_LENGTH = 200;
/** Shorter ASCII strings are copied faster in JavaScript than by a native call. */
const SHORT_STRING_LENGTH = 32;
const ITEM_PREFIX_BYTES = 4;
/** As large as Node's own pool, so that a small result that is kept holds on to no more than any small Buffer does. */
const PACK_SLAB_BYTES = 8192;
const LONE_SURROGATE = /\p{Surrogate}/u;
const BOM = 0xfeff;

/** Types that msgpackr's extensions carry unchanged. */
const EXTENSION_TYPES: ReadonlySet<unknown> = new Set([
  Date.prototype,
  ...[
    Int8Array,
    Uint8ClampedArray,
    Int16Array,
    Uint16Array,
    Int32Array,
    Uint32Array,
    Float32Array,
    Float64Array,
    BigInt64Array,
    BigUint64Array,
  ].map(({ prototype }) => prototype),
]);

// Record definitions are off, so that each stored value can be decoded on its own, even years later.
const extensions = new Packr({ useRecords: false, moreTypes: true });
const unpackr = new Unpackr({ useRecords: false });
const copyingUnpackr = new Unpackr({ useRecords: false, copyBuffers: true });
/** A reused buffer for decoding short values, for which a new buffer and msgpackr's DataView of it cost more than the decoding. */
const scratch = Buffer.alloc(128);

/** Decodes a value. The result may hold views of `bytes`, so do not reuse them. */
export function unpack(bytes: Buffer): unknown {
  return unpackr.unpack(bytes);
}

/** Decodes a range of the bytes, and keeps no view of them. */
export function unpackCopy(bytes: Buffer, start: number, end = bytes.length): unknown {
  const length = end - start;
  if (length > scratch.length) return unpack(Buffer.from(bytes.subarray(start, end)));
  for (let i = 0; i < length; i++) scratch[i] = bytes[start + i]!;
  return copyingUnpackr.unpack(scratch, length);
}

/**
 * The writer that all calls of `pack` share, since allocating an ArrayBuffer costs more than encoding a request. It is undefined while it is
 * in use, because a getter of the value may call `pack` too.
 */
let idleWriter: ValueWriter | undefined;

/** Encodes one value, as `ValueWriter.value` does. @throws VarveError INVALID_ARGUMENT */
export function pack(value: unknown, name = 'value', isOwn = false): Buffer {
  const writer = idleWriter ?? new ValueWriter(PACK_SLAB_BYTES);
  idleWriter = undefined;
  writer.value(value, name, isOwn);
  // A writer that has grown for a large value is dropped with that value.
  if (writer.length <= PACK_SLAB_BYTES / 2) idleWriter = writer;
  return writer.take();
}

/** Thrown by the encoder for a value that is not plain data. Each enclosing container adds itself to the path. */
class UnsupportedValue {
  path = '';
  readonly problem: string;

  constructor(problem: string) {
    this.problem = problem;
  }
}

/** A buffer that encoded values are appended to. Bytes that were handed out are never overwritten. */
export class ValueWriter {
  readonly #slabBytes: number;
  #buffer: Buffer = Buffer.alloc(0);
  #start = 0;
  #end = 0;

  /** @param slabBytes the smallest allocation */
  constructor(slabBytes = 8192) {
    this.#slabBytes = slabBytes;
  }

  /** Bytes written and not yet taken. */
  get length(): number {
    return this.#end - this.#start;
  }

  take(maxBytes = this.length): Buffer {
    const start = this.#start;
    this.#start = Math.min(this.#end, start + maxBytes);
    return this.#buffer.subarray(start, this.#start);
  }

  /** Drops what was written after the first `length` bytes. */
  truncate(length: number): void {
    this.#end = this.#start + length;
  }

  byte(byte: number): void {
    this.#room(1)[this.#end++] = byte;
  }

  bytes(bytes: Uint8Array): void {
    this.#room(bytes.length).set(bytes, this.#end);
    this.#end += bytes.length;
  }

  /** Writes an array header. The next `count` values are its elements. */
  beginArray(count: number): void {
    if (count < 16) this.byte(0x90 | count);
    else this.#length(0xdc, count);
  }

  /** Writes an item that decodes as an Error, which no ordinary value does. */
  error(message: string): void {
    this.bytes(extensions.pack(new Error(message)));
  }

  /**
   * @param name what the value is, for messages
   * @param isOwn whether Varve has made the value's arrays, which are then not searched for holes and named properties
   * @throws VarveError INVALID_ARGUMENT: nothing was written
   */
  value(value: unknown, name: string, isOwn = false): void {
    const { length } = this;
    try {
      if (isOwn) this.#writeOwn(value);
      else this.#write(value, 0);
    } catch (cause) {
      this.truncate(length);
      if (!(cause instanceof UnsupportedValue)) {
        throw new VarveError('INVALID_ARGUMENT', `cannot encode ${name}: ${String(cause)}`, { cause });
      }
      const path = cause.path.length > MAX_PATH_LENGTH ? `${cause.path.slice(0, MAX_PATH_LENGTH)}…` : cause.path;
      throw new VarveError('INVALID_ARGUMENT', `cannot encode ${name}${path}: ${cause.problem}`);
    }
  }

  /** Prefixes what `write` appends with its length (u32), for an `ItemReader`. If `write` throws, nothing is written. */
  item(write: () => void): void {
    const { length } = this;
    this.#room(ITEM_PREFIX_BYTES);
    this.#end += ITEM_PREFIX_BYTES;
    try {
      write();
    } catch (error) {
      this.truncate(length);
      throw error;
    }
    this.#buffer.writeUInt32BE(this.length - length - ITEM_PREFIX_BYTES, this.#start + length);
  }

  #writeOwn(value: unknown): void {
    if (Array.isArray(value)) {
      this.beginArray(value.length);
      for (let i = 0; i < value.length; i++) this.#writeOwn(value[i]);
    } else if (value instanceof Uint8Array) {
      this.#binary(value);
    } else {
      this.#write(value, 0);
    }
  }

  #write(value: unknown, depth: number): void {
    if (typeof value === 'number') this.#number(value);
    else if (typeof value === 'string') this.#string(value);
    else if (typeof value === 'boolean') this.byte(value ? 0xc3 : 0xc2);
    else if (value === null) this.byte(0xc0);
    else if (value === undefined) this.#header(0xd4, 2, 0);
    else if (typeof value === 'bigint') this.bytes(extensions.pack(value));
    else if (typeof value !== 'object') throw new UnsupportedValue(`a ${typeof value} is not data`);
    else if (depth >= MAX_DEPTH)
      throw new UnsupportedValue(`it is circular, or nested more than ${MAX_DEPTH} levels deep`);
    else {
      const prototype: unknown = Object.getPrototypeOf(value);
      if (prototype === Object.prototype) this.#object(value as Record<string, unknown>, depth + 1);
      else if (prototype === Array.prototype) this.#array(value as unknown[], depth + 1);
      else if (prototype === Buffer.prototype || prototype === Uint8Array.prototype) this.#binary(value as Uint8Array);
      else if (EXTENSION_TYPES.has(prototype)) this.bytes(extensions.pack(value));
      else throw new UnsupportedValue(describeClass(value));
    }
  }

  #number(value: number): void {
    if (value >>> 0 === value && !Object.is(value, -0)) {
      if (value < 0x80) this.byte(value);
      else if (value < 0x100) this.#header(0xcc, 1, value);
      else this.#length(0xcd, value);
    } else if (value < 0 && value >> 0 === value) {
      if (value >= -0x20) this.byte(value & 0xff);
      else this.#header(0xd2, 4, value);
    } else {
      this.byte(0xcb);
      this.#end = this.#room(8).writeDoubleBE(value, this.#end);
    }
  }

  #string(text: string): void {
    if (text.length < SHORT_STRING_LENGTH) {
      const buffer = this.#room(SHORT_STRING_LENGTH);
      const start = this.#end + 1;
      let i = 0;
      for (; i < text.length && text.charCodeAt(i) < 0x80; i++) buffer[start + i] = text.charCodeAt(i);
      if (i === text.length) {
        buffer[start - 1] = 0xa0 | i;
        this.#end = start + i;
        return;
      }
    }
    const length = Buffer.byteLength(text);
    if (length !== text.length) checkUnicode(text);
    if (length < 0x100) this.#header(0xd9, 1, length);
    else this.#length(0xda, length);
    this.#room(length).write(text, this.#end, length);
    this.#end += length;
  }

  #binary(bytes: Uint8Array): void {
    if (bytes.length < 0x100) this.#header(0xc4, 1, bytes.length);
    else this.#length(0xc5, bytes.length);
    this.bytes(bytes);
  }

  #array(array: readonly unknown[], depth: number): void {
    const { length } = array;
    this.beginArray(length);
    let i = 0;
    try {
      for (; i < length; i++) {
        const element = array[i];
        if (element === undefined && !(i in array))
          throw new UnsupportedValue('the array has a hole here; fill it with null');
        this.#write(element, depth);
      }
    } catch (error) {
      throw within(`[${i}]`, error);
    }
    if (Object.values(array).length !== length)
      throw new UnsupportedValue('the array has named properties; use an object');
  }

  #object(object: Record<string, unknown>, depth: number): void {
    if (Object.getOwnPropertySymbols(object).some((key) => Object.prototype.propertyIsEnumerable.call(object, key))) {
      throw new UnsupportedValue('it has a symbol as a key');
    }
    const keys = Object.keys(object);
    if (keys.length < 16) this.byte(0x80 | keys.length);
    else this.#length(0xde, keys.length);
    for (const key of keys) {
      try {
        if (key === '__proto__')
          throw new UnsupportedValue('this key is not supported; use an array of [key, value] pairs');
        this.#string(key);
        this.#write(object[key], depth);
      } catch (error) {
        throw within(/^[a-z_$][\w$]*$/i.test(key) ? `.${key}` : `[${shown(key)}]`, error);
      }
    }
  }

  /** @param type the msgpack type byte of the 16-bit form; that of the 32-bit form is one higher */
  #length(type: number, value: number): void {
    if (value < 0x10000) this.#header(type, 2, value);
    else this.#header(type + 1, 4, value);
  }

  #header(type: number, bytes: number, value: number): void {
    const buffer = this.#room(1 + bytes);
    buffer[this.#end++] = type;
    for (let shift = 8 * (bytes - 1); shift >= 0; shift -= 8) buffer[this.#end++] = value >>> shift;
  }

  #room(bytes: number): Buffer {
    if (this.#end + bytes <= this.#buffer.length) return this.#buffer;
    const buffer = Buffer.allocUnsafeSlow(Math.max(this.#slabBytes, 2 * this.length + bytes));
    this.#end = this.#buffer.copy(buffer, 0, this.#start, this.#end);
    this.#start = 0;
    this.#buffer = buffer;
    return buffer;
  }
}

/** Reassembles the length-prefixed items of `ValueWriter.item` from arbitrarily split chunks. */
export class ItemReader {
  #chunks: Buffer[] = [];
  #bytes = 0;
  #neededBytes = ITEM_PREFIX_BYTES;

  /** @returns the items that the chunk completes, which may be views of it */
  push(chunk: Buffer): Buffer[] {
    // Only an item that began in an earlier chunk is copied.
    const missing = this.#neededBytes - this.#bytes;
    if (this.#bytes > 0 && chunk.length > missing)
      return [...this.push(chunk.subarray(0, missing)), ...this.push(chunk.subarray(missing))];
    this.#chunks.push(chunk);
    this.#bytes += chunk.length;
    if (this.#bytes < this.#neededBytes) return [];
    const bytes = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks);
    const items: Buffer[] = [];
    let at = 0;
    for (;;) {
      const rest = bytes.length - at;
      this.#neededBytes = ITEM_PREFIX_BYTES + (rest < ITEM_PREFIX_BYTES ? 0 : bytes.readUInt32BE(at));
      if (rest < this.#neededBytes) break;
      items.push(bytes.subarray(at + ITEM_PREFIX_BYTES, at + this.#neededBytes));
      at += this.#neededBytes;
    }
    this.#bytes = bytes.length - at;
    this.#chunks = this.#bytes === 0 ? [] : [bytes.subarray(at)];
    return items;
  }
}

function within(step: string, error: unknown): unknown {
  if (error instanceof UnsupportedValue) error.path = step + error.path;
  return error;
}

function checkUnicode(text: string): void {
  if (LONE_SURROGATE.test(text)) throw new UnsupportedValue('the string has a lone surrogate, which UTF-8 cannot hold');
  // msgpackr drops a leading BOM from long strings when its optional native addon is missing.
  if (text.charCodeAt(0) === BOM && unpack(extensions.pack(text)) !== text) {
    throw new UnsupportedValue('the string begins with a byte order mark; remove it, or use a Buffer');
  }
}

function describeClass(value: object): string {
  if (Object.getPrototypeOf(value) === null) return 'an object without a prototype is not supported; use { ...object }';
  if (value instanceof Promise) return 'a promise is not data; the method that returns it must not be async';
  const advice = value instanceof Map || value instanceof Set ? 'an array, such as [...value]' : 'a plain object';
  return `an instance of ${value.constructor?.name || 'a class'} is not supported; convert it to ${advice}`;
}
