/**
 * A run of neighbouring keys with their rows, in one buffer (page-entries.ts). The garbage collector thus sees a few objects for a hundred
 * keys, and a snapshot holds the page as it is. As an argument, a key is a Latin-1 string of its bytes, which sorts as they do.
 */
import { invariant } from '../errors/errors.js';
import {
  EntryCursor,
  entryAfter,
  findSpot,
  headerBytesOf,
  type Row,
  rowAt,
  rowBytesOf,
  rowTagAt,
  rowTagOf,
  type Spot,
  sharedAt,
  suffixAt,
  suffixBytesAt,
  summaryOf,
  writeHeader,
  writeRow,
  writeText,
} from './page-entries.js';
import type { Place } from './table-calls.js';

/**
 * A page is split beyond this size. Pages are small because a search scans half of one, and a write copies one that a pinned read shares.
 */
export const PAGE_BYTES = 2048;
/** A page with fewer keys is not split, however long they are, since each page costs a second copy of its first key. */
const MIN_KEYS_TO_SPLIT = 8;
/** The room for further entries in a new buffer. */
const SPARE_BYTES = PAGE_BYTES / 6;
/** The generation of a page that is a view of a snapshot's bytes. No index has it, so such a page is copied before it is changed. */
const SNAPSHOT_GENERATION = -1;
const NO_BYTES = Buffer.alloc(0);

export class KeyPage {
  /**
   * The index changes a page in place only if both have the same generation. Otherwise a frozen view may share the page, so it is copied.
   */
  readonly generation: number;
  count = 0;
  /** How many bytes of the page's buffer its entries take. */
  size = 0;
  #bytes: Buffer = NO_BYTES;

  constructor(generation: number) {
    this.generation = generation;
  }

  /**
   * Makes a page that stays a view of a snapshot's bytes until its first change, since a buffer for each page would slow a restart down.
   * @returns the page, the sum of its keys' lengths, and whether any of them expires
   */
  static restore(entries: Buffer): { page: KeyPage; keyBytes: number; hasExpiry: boolean } {
    const page = new KeyPage(SNAPSHOT_GENERATION);
    const { count, keyBytes, hasExpiry } = summaryOf(entries);
    page.count = count;
    page.#bytes = entries;
    page.size = entries.length;
    return { page, keyBytes, hasExpiry };
  }

  get capacity(): number {
    return this.#bytes.length;
  }

  get isOverfull(): boolean {
    return this.size > PAGE_BYTES && this.count >= MIN_KEYS_TO_SPLIT;
  }

  /** A view of the page's bytes. */
  get entries(): Buffer {
    return this.#bytes.subarray(0, this.size);
  }

  /** The lowest key, which is stored whole since it has no predecessor to share a prefix with. The page must not be empty. */
  get firstKey(): string {
    const start = suffixAt(this.#bytes, 0);
    return this.#bytes.toString('latin1', start, start + suffixBytesAt(this.#bytes, 0));
  }

  /** A cursor before the entry with this index. */
  cursor(index = 0): EntryCursor {
    return new EntryCursor(this.#bytes).advance(index);
  }

  find(key: string): Spot {
    return findSpot(this.#bytes, this.count, key);
  }

  rowAt({ at }: Spot): Row<Place> {
    return rowAt(this.#bytes, at);
  }

  /** Adds a key at its spot, or replaces its row. */
  put({ isFound, at, sharedBefore, sharedAfter }: Spot, key: string, row: Row<Place>): void {
    const rowTag = rowTagOf(row);
    const suffixBytes = key.length - sharedBefore;
    const size = headerBytesOf(sharedBefore, suffixBytes) + suffixBytes + rowBytesOf(rowTag);
    if (isFound) this.#resize(at, entryAfter(this.#bytes, at), size);
    else if (at === this.size) this.#resize(at, at, size);
    else this.#openBefore(at, size, sharedAfter);
    if (!isFound) this.count++;
    const bytes = this.#bytes;
    const suffix = writeHeader(bytes, at, rowTag, sharedBefore, suffixBytes);
    const end = writeRow(bytes, writeText(bytes, suffix, key, sharedBefore), row);
    invariant(end === at + size, 'an entry fills the room that was made for it');
  }

  remove(index: number, count = 1): void {
    const bytes = this.#bytes;
    const cursor = this.cursor(index + 1);
    const { at } = cursor;
    if (index + count === this.count) {
      this.size = at;
    } else {
      // The entry after the removed ones is encoded anew. The prefix that it shares with its new predecessor is the shortest that it or
      // any of them shared.
      let shared = sharedAt(bytes, at);
      for (let i = 0; i < count; i++) shared = Math.min(shared, sharedAt(bytes, cursor.advance().at));
      const rowTag = rowTagAt(bytes, cursor.at);
      const suffixBytes = cursor.keyLength - shared;
      const row = entryAfter(bytes, cursor.at) - rowBytesOf(rowTag);
      this.#resize(at, row, headerBytesOf(shared, suffixBytes) + suffixBytes);
      writeText(this.#bytes, writeHeader(this.#bytes, at, rowTag, shared, suffixBytes), cursor.text(), shared);
    }
    this.count -= count;
    if (this.capacity > 1.5 * this.size + SPARE_BYTES) this.#reallocate(this.size);
  }

  /** Adds the entries of another page from an index on. Their keys must follow all of this page's. */
  append(source: KeyPage, from = 0): void {
    if (from === source.count) return;
    const first = source.cursor(from + 1);
    const rest = source.entries.subarray(entryAfter(source.#bytes, first.at));
    const key = first.text();
    const spot = this.find(key);
    invariant(spot.index === this.count, "appended keys follow the page's own");
    this.put(spot, key, first.row());
    const { size } = this;
    this.#resize(size, size, rest.length);
    this.#bytes.set(rest, size);
    this.count += source.count - from - 1;
  }

  /** Moves the upper half of the keys into a new page. */
  split(): KeyPage {
    const half = this.count >>> 1;
    const upper = new KeyPage(this.generation);
    upper.append(this, half);
    this.remove(half, upper.count);
    return upper;
  }

  clone(generation: number): KeyPage {
    const copy = new KeyPage(generation);
    copy.count = this.count;
    copy.size = this.size;
    copy.#bytes = this.#bytes;
    copy.#reallocate(this.size);
    return copy;
  }

  /**
   * Makes room for a new entry of `size` bytes before the entry at `at`, whose key then shares a prefix of `shared` bytes with the new
   * one.
   */
  #openBefore(at: number, size: number, shared: number): void {
    const bytes = this.#bytes;
    const rowTag = rowTagAt(bytes, at);
    const dropped = shared - sharedAt(bytes, at);
    const suffixBytes = suffixBytesAt(bytes, at) - dropped;
    this.#resize(at, suffixAt(bytes, at) + dropped, size + headerBytesOf(shared, suffixBytes));
    writeHeader(this.#bytes, at + size, rowTag, shared, suffixBytes);
  }

  /** Replaces the bytes [from, to) by `length` bytes, which the caller must write. */
  #resize(from: number, to: number, length: number): void {
    const size = this.size + length - (to - from);
    if (size > this.capacity) this.#reallocate(size);
    if (size !== this.size && to < this.size) this.#bytes.copyWithin(from + length, to, this.size);
    this.size = size;
  }

  #reallocate(neededBytes: number): void {
    const bytes = Buffer.allocUnsafeSlow(Math.ceil(neededBytes + SPARE_BYTES));
    bytes.set(this.entries);
    this.#bytes = bytes;
  }
}
