/**
 * The bytes of a page of keys, in memory and in packed snapshots. Entries follow each other in the order of their keys:
 *
 *   | u8 flags and row bytes | shared bytes | suffix bytes | suffix | offset | position | length | revision | expires at |
 *    `----------------------- header ----------------------'        `------------------- row, in varints ----------------'
 *
 * A key is the first `shared bytes` of the key before it, and its suffix. These two counts are u8, or big-endian u24 with the flag `WIDE`.
 * A row has its last field only with the flag `EXPIRES`. If it has bytes left after that, they are a stream record's position in its
 * set's order, and that order's id.
 *
 * Invariant: an entry shares all the bytes that it has in common with the key before it, so the first of a page shares none.
 */
import { invariant } from '../errors/errors.js';
import { sizeOfVarint, VarintReader, writeVarint } from '../record/varint.js';
import { lengthOf, offsetOf, type Place, positionOf, type OrderPoint } from './table-calls.js';

const WIDE = 0x80;
const EXPIRES = 0x40;
const ROW_BYTES_MASK = 0x3f;
const HEADER_BYTES = 3;
const WIDE_HEADER_BYTES = 7;
const USUAL_KEY_BYTES = 64;

export interface Row<Value> {
  readonly value: Value;
  readonly revision: number;
  /** 0 if the key does not expire. */
  readonly expiresAt: number;
  /** Only a record that an append gave to an ordered set has this. */
  readonly point?: OrderPoint | undefined;
}

/** Where a key is in a page, or would be inserted. It is valid until the page changes. */
export interface Spot {
  readonly isFound: boolean;
  /** The index and the start of the first entry that is not below the key. */
  readonly index: number;
  readonly at: number;
  /** The lengths of the prefixes that the key shares with the entry before `index`, and with the entry at `index`. */
  readonly sharedBefore: number;
  readonly sharedAfter: number;
}

/** Reads a page's entries in order, and rebuilds each key from the prefix that it shares with the previous one and its own suffix. */
export class EntryCursor {
  /** The start of the current entry. */
  at = -1;
  keyLength = 0;
  readonly #bytes: Buffer;
  #next = 0;
  #key = Buffer.allocUnsafe(USUAL_KEY_BYTES);

  /** Begins before the first entry. */
  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  /** Moves on by this many entries, which must exist. */
  advance(entries = 1): this {
    const bytes = this.#bytes;
    let at = this.at;
    let next = this.#next;
    let key = this.#key;
    let length = this.keyLength;
    for (let i = 0; i < entries; i++) {
      at = next;
      const tag = bytes[at]!;
      const isNarrow = tag < WIDE;
      length = isNarrow ? bytes[at + 1]! : sharedAt(bytes, at);
      next = at + (isNarrow ? HEADER_BYTES : WIDE_HEADER_BYTES);
      const end = length + (isNarrow ? bytes[at + 2]! : suffixBytesAt(bytes, at));
      if (end > key.length) key = Buffer.concat([key], 2 * end);
      while (length < end) key[length++] = bytes[next++]!;
      next += tag & ROW_BYTES_MASK;
    }
    this.at = at;
    this.#next = next;
    this.#key = key;
    this.keyLength = length;
    return this;
  }

  key(): Buffer {
    const key = Buffer.allocUnsafe(this.keyLength);
    copyBytes(this.#key, 0, this.keyLength, key, 0);
    return key;
  }

  /** The key as a Latin-1 string, which spares a buffer. */
  text(): string {
    return this.#key.toString('latin1', 0, this.keyLength);
  }

  offset(): number {
    return rowReader(this.#bytes, this.at).next();
  }

  row(): Row<Place> {
    return rowAt(this.#bytes, this.at);
  }
}

/**
 * Finds a key's spot in a page. Most entries need no comparison: one that shares a longer prefix with its predecessor than the key does
 * sorts below the key, as the predecessor did.
 */
export function findSpot(bytes: Buffer, count: number, key: string): Spot {
  let sharedBefore = 0;
  let sharedAfter = 0;
  let isFound = false;
  let index = 0;
  let at = 0;
  for (; index < count; index++) {
    // Every read and write of a key skips some fifty entries here, so the usual case is inlined.
    const tag = bytes[at]!;
    if (tag < WIDE && bytes[at + 1]! > sharedBefore) {
      at += HEADER_BYTES + bytes[at + 2]! + (tag & ROW_BYTES_MASK);
      continue;
    }
    sharedAfter = sharedAt(bytes, at);
    if (sharedAfter < sharedBefore) break;
    const suffix = suffixAt(bytes, at);
    const row = suffix + suffixBytesAt(bytes, at);
    if (sharedAfter === sharedBefore) {
      let next = suffix;
      for (; next < row && sharedAfter < key.length && bytes[next] === key.charCodeAt(sharedAfter); next++)
        sharedAfter++;
      isFound = next === row && sharedAfter === key.length;
      if (sharedAfter === key.length || (next < row && bytes[next]! > key.charCodeAt(sharedAfter))) break;
      sharedBefore = sharedAfter;
    }
    at = row + (tag & ROW_BYTES_MASK);
  }
  return { isFound, index, at, sharedBefore, sharedAfter };
}

/** Counts the entries of a snapshot's page, and the bytes of their keys. */
export function summaryOf(bytes: Buffer): { count: number; keyBytes: number; hasExpiry: boolean } {
  let count = 0;
  let keyBytes = 0;
  let tags = 0;
  let at = 0;
  for (; at < bytes.length; count++) {
    const tag = bytes[at]!;
    tags |= tag;
    keyBytes += tag < WIDE ? bytes[at + 1]! + bytes[at + 2]! : sharedAt(bytes, at) + suffixBytesAt(bytes, at);
    at = tag < WIDE ? at + HEADER_BYTES + bytes[at + 2]! + (tag & ROW_BYTES_MASK) : entryAfter(bytes, at);
  }
  invariant(at === bytes.length && sharedAt(bytes, 0) === 0, "a snapshot's page is a run of whole entries");
  return { count, keyBytes, hasExpiry: (tags & EXPIRES) !== 0 };
}

export function sharedAt(bytes: Buffer, at: number): number {
  return bytes[at]! < WIDE ? bytes[at + 1]! : bytes.readUIntBE(at + 1, 3);
}

export function suffixBytesAt(bytes: Buffer, at: number): number {
  return bytes[at]! < WIDE ? bytes[at + 2]! : bytes.readUIntBE(at + 4, 3);
}

export function suffixAt(bytes: Buffer, at: number): number {
  return at + (bytes[at]! < WIDE ? HEADER_BYTES : WIDE_HEADER_BYTES);
}

export function entryAfter(bytes: Buffer, at: number): number {
  return suffixAt(bytes, at) + suffixBytesAt(bytes, at) + (bytes[at]! & ROW_BYTES_MASK);
}

function expires(bytes: Buffer, at: number): boolean {
  return (bytes[at]! & EXPIRES) !== 0;
}

export function rowAt(bytes: Buffer, at: number): Row<Place> {
  const reader = rowReader(bytes, at);
  const value: Place = [reader.next(), reader.next(), reader.next()];
  const revision = reader.next();
  const expiresAt = expires(bytes, at) ? reader.next() : 0;
  if (reader.pos === reader.limit) return { value, revision, expiresAt };
  return { value, revision, expiresAt, point: { position: reader.next(), orderId: reader.next() } };
}

/** The part of a header's first byte that describes this row. */
export function rowTagOf({ value, revision, expiresAt, point }: Row<Place>): number {
  const placeBytes = sizeOfVarint(offsetOf(value)) + sizeOfVarint(positionOf(value)) + sizeOfVarint(lengthOf(value));
  const pointBytes = point === undefined ? 0 : sizeOfVarint(point.position) + sizeOfVarint(point.orderId);
  return placeBytes + sizeOfVarint(revision) + pointBytes + (expiresAt > 0 ? EXPIRES + sizeOfVarint(expiresAt) : 0);
}

export function rowTagAt(bytes: Buffer, at: number): number {
  return bytes[at]! & ~WIDE;
}

export function rowBytesOf(rowTag: number): number {
  return rowTag & ROW_BYTES_MASK;
}

export function headerBytesOf(shared: number, suffixBytes: number): number {
  return (shared | suffixBytes) > 0xff ? WIDE_HEADER_BYTES : HEADER_BYTES;
}

/** @returns the start of the suffix */
export function writeHeader(bytes: Buffer, at: number, rowTag: number, shared: number, suffixBytes: number): number {
  if (headerBytesOf(shared, suffixBytes) === WIDE_HEADER_BYTES) {
    bytes[at] = WIDE | rowTag;
    return bytes.writeUIntBE(suffixBytes, bytes.writeUIntBE(shared, at + 1, 3), 3);
  }
  bytes[at] = rowTag;
  bytes[at + 1] = shared;
  bytes[at + 2] = suffixBytes;
  return at + HEADER_BYTES;
}

/** Writes a Latin-1 string from an index on. @returns the end of what was written */
export function writeText(bytes: Buffer, at: number, text: string, from = 0): number {
  for (let i = from; i < text.length; i++) bytes[at + i - from] = text.charCodeAt(i);
  return at + text.length - from;
}

/** @returns the end of the row */
export function writeRow(bytes: Buffer, at: number, { value, revision, expiresAt, point }: Row<Place>): number {
  let end = writeVarint(bytes, at, offsetOf(value));
  end = writeVarint(bytes, end, positionOf(value));
  end = writeVarint(bytes, end, lengthOf(value));
  end = writeVarint(bytes, end, revision);
  if (expiresAt > 0) end = writeVarint(bytes, end, expiresAt);
  return point === undefined ? end : writeVarint(bytes, writeVarint(bytes, end, point.position), point.orderId);
}

function rowReader(bytes: Buffer, at: number): VarintReader {
  const start = suffixAt(bytes, at) + suffixBytesAt(bytes, at);
  return new VarintReader(bytes, start, start + rowBytesOf(bytes[at]!));
}

// Buffer's own method checks its arguments, which costs more than copying so few bytes.
function copyBytes(source: Buffer, start: number, length: number, target: Buffer, at: number): void {
  for (let i = 0; i < length; i++) target[at + i] = source[start + i]!;
}
