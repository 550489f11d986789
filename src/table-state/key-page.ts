/**
 * A run of neighbouring keys, packed into one buffer, so that the garbage collector sees a few objects for a hundred keys. Snapshots
 * hold the same entries:
 *
 *   | u24 key length | key | u48 offset | u24 position | u24 length | u48 revision | u48 expires at |      big-endian
 *
 * Entries are appended to the buffer, and `starts` has their order. As an argument, a key is a Latin-1 string of its bytes, which sorts
 * as they do.
 */
import type { Place } from './table-calls.js';

const LENGTH_BYTES = 3;
/** The positions of a row's fields after the key, and its size. */
const ROW = { offset: 0, position: 6, length: 9, revision: 12, expiresAt: 18, bytes: 24 };
/** A page is split beyond this size. It is what a write copies while a pin shares the page. */
export const PAGE_BYTES = 4096;
/** A new buffer is this much larger than its entries. */
const GROWTH = 1.5;

export interface Row<Value> {
  readonly value: Value;
  readonly revision: number;
  /** 0 if the key does not expire. */
  readonly expiresAt: number;
}

export class KeyPage {
  /** The index changes a page in place only while this is its own generation. */
  readonly generation: number;
  /** The bytes of the entries that have not been removed. */
  liveBytes = 0;
  #bytes: Buffer;
  #starts: number[] = [];
  #end = 0;

  constructor(generation: number, capacity = 0) {
    this.generation = generation;
    this.#bytes = Buffer.allocUnsafeSlow(Math.ceil(capacity));
  }

  /** Cuts a snapshot's run of entries into pages. */
  static *decode(entries: Buffer, generation: number): Generator<KeyPage> {
    for (let from = 0, to = 0; from < entries.length; from = to) {
      const starts = [];
      for (; to < entries.length && to - from < PAGE_BYTES / GROWTH; to += sizeAt(entries, to)) starts.push(to - from);
      const page = new KeyPage(generation, to - from);
      page.#starts = starts;
      page.#end = page.liveBytes = entries.copy(page.#bytes, 0, from, to);
      yield page;
    }
  }

  get count(): number {
    return this.#starts.length;
  }

  get capacity(): number {
    return this.#bytes.length;
  }

  /** @returns the key's index; if it is absent, the complement (~) of the index that it would get */
  search(key: string): number {
    let low = 0;
    for (let high = this.count; low < high; ) {
      const middle = (low + high) >>> 1;
      const order = this.#compare(middle, key);
      if (order === 0) return middle;
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return ~low;
  }

  countBelow(key: string): number {
    const index = this.search(key);
    return index < 0 ? ~index : index;
  }

  keyLengthAt(index: number): number {
    return readU24(this.#bytes, this.#starts[index]!);
  }

  keyAt(index: number): Buffer {
    const length = this.keyLengthAt(index);
    const key = Buffer.allocUnsafe(length);
    copyBytes(this.#bytes, this.#starts[index]! + LENGTH_BYTES, length, key, 0);
    return key;
  }

  /** The key as a string, which spares a buffer. */
  textAt(index: number): string {
    const start = this.#starts[index]! + LENGTH_BYTES;
    return this.#bytes.toString('latin1', start, start + this.keyLengthAt(index));
  }

  offsetAt(index: number): number {
    return readU48(this.#bytes, this.#rowStart(index) + ROW.offset);
  }

  rowAt(index: number): Row<Place> {
    const bytes = this.#bytes;
    const at = this.#rowStart(index);
    return {
      value: [readU48(bytes, at + ROW.offset), readU24(bytes, at + ROW.position), readU24(bytes, at + ROW.length)],
      revision: readU48(bytes, at + ROW.revision),
      expiresAt: readU48(bytes, at + ROW.expiresAt),
    };
  }

  setRow(index: number, [offset, position, length]: Place, revision: number, expiresAt: number): void {
    const bytes = this.#bytes;
    const at = this.#rowStart(index);
    writeU48(bytes, at + ROW.offset, offset);
    writeU24(bytes, at + ROW.position, position);
    writeU24(bytes, at + ROW.length, length);
    writeU48(bytes, at + ROW.revision, revision);
    writeU48(bytes, at + ROW.expiresAt, expiresAt);
  }

  /** Adds a key, whose row must be set next. */
  insert(index: number, key: string): void {
    const start = this.#allocate(LENGTH_BYTES + key.length + ROW.bytes);
    const bytes = this.#bytes;
    writeU24(bytes, start, key.length);
    for (let i = 0; i < key.length; i++) bytes[start + LENGTH_BYTES + i] = key.charCodeAt(i);
    this.#starts.splice(index, 0, start);
  }

  remove(index: number, count = 1): void {
    for (const start of this.#starts.splice(index, count)) this.liveBytes -= sizeAt(this.#bytes, start);
    if (this.capacity > 2 * GROWTH * this.liveBytes) this.#repack(this.liveBytes);
  }

  /** Adds the entries of another page from an index on. Their keys must follow all of this page's. */
  append(source: KeyPage, from = 0): void {
    for (let i = from; i < source.count; i++) {
      const start = this.#allocate(sizeAt(source.#bytes, source.#starts[i]!));
      source.copyEntry(i, this.#bytes, start);
      this.#starts.push(start);
    }
  }

  /** Moves the upper half of the keys into a new page. */
  split(): KeyPage {
    const half = this.count >>> 1;
    const upper = new KeyPage(this.generation, (GROWTH * this.liveBytes) / 2);
    upper.append(this, half);
    this.remove(half, upper.count);
    this.#repack(this.liveBytes);
    return upper;
  }

  clone(generation: number): KeyPage {
    const copy = new KeyPage(generation, this.capacity);
    copy.#starts = this.#starts.slice();
    copy.#end = this.#bytes.copy(copy.#bytes, 0, 0, this.#end);
    copy.liveBytes = this.liveBytes;
    return copy;
  }

  /** @returns the end of the copy */
  copyEntry(index: number, target: Buffer, at: number): number {
    const bytes = this.#bytes;
    const start = this.#starts[index]!;
    const size = sizeAt(bytes, start);
    copyBytes(bytes, start, size, target, at);
    return at + size;
  }

  #rowStart(index: number): number {
    return this.#starts[index]! + LENGTH_BYTES + this.keyLengthAt(index);
  }

  #compare(index: number, key: string): number {
    const bytes = this.#bytes;
    const start = this.#starts[index]! + LENGTH_BYTES;
    const length = this.keyLengthAt(index);
    for (let i = 0, shared = Math.min(length, key.length); i < shared; i++) {
      const order = bytes[start + i]! - key.charCodeAt(i);
      if (order !== 0) return order;
    }
    return length - key.length;
  }

  #allocate(size: number): number {
    if (this.#end + size > this.capacity) this.#repack(this.liveBytes + size);
    this.liveBytes += size;
    this.#end += size;
    return this.#end - size;
  }

  #repack(neededBytes: number): void {
    const bytes = Buffer.allocUnsafeSlow(Math.ceil(neededBytes + (GROWTH - 1) * Math.min(neededBytes, PAGE_BYTES)));
    this.#end = 0;
    for (let i = 0; i < this.count; i++) {
      const start = this.#end;
      this.#end = this.copyEntry(i, bytes, start);
      this.#starts[i] = start;
    }
    this.#bytes = bytes;
  }
}

function sizeAt(bytes: Buffer, start: number): number {
  return LENGTH_BYTES + readU24(bytes, start) + ROW.bytes;
}

// Buffer's own methods check their arguments, which costs more than the access to so few bytes.
function copyBytes(source: Buffer, start: number, length: number, target: Buffer, at: number): void {
  for (let i = 0; i < length; i++) target[at + i] = source[start + i]!;
}

function readU24(bytes: Buffer, at: number): number {
  return (bytes[at]! << 16) | (bytes[at + 1]! << 8) | bytes[at + 2]!;
}

function readU48(bytes: Buffer, at: number): number {
  return readU24(bytes, at) * 2 ** 24 + readU24(bytes, at + 3);
}

function writeU24(bytes: Buffer, at: number, value: number): void {
  bytes[at] = value >>> 16;
  bytes[at + 1] = value >>> 8;
  bytes[at + 2] = value;
}

function writeU48(bytes: Buffer, at: number, value: number): void {
  writeU24(bytes, at, Math.floor(value / 2 ** 24));
  writeU24(bytes, at + 3, value);
}
