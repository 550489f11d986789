/**
 * A table's keys in order, each with the location of its value in the log: an ordered map of packed pages (key-page.ts).
 *
 * `freeze` gives a view of the present keys in constant time. It begins a new generation, and a page of an earlier one is copied
 * before it is changed. So a view costs only the pages that are written while it is held.
 */
import { BTree, bytesOf, compareKeys, type KeyMap, keyMap, keyOf } from './key-map.js';
import { KeyPage, PAGE_BYTES, type Row as PageRow } from './key-page.js';
import {
  isLarge,
  type LargeValue,
  type Location,
  lengthOf,
  MAX_KEY_BYTES,
  type Place,
  type Range,
} from './table-calls.js';

/** The memory of a key besides its bytes. Commands are refused by this estimate, so only a new machine version may change it. */
const KEY_BYTES = 68;
/** The memory of a key's place in the order of expiry, besides a second copy of its bytes. */
const EXPIRY_BYTES = 128;
/** The memory of each piece of a large value. */
export const PIECE_BYTES = 128;
/** The memory of a page's copy besides its buffer: its order, and the nodes above it. */
const COPY_BYTES = 2048;
const PART_BYTES = 64 * 1024;
/** Stands in a page for a large value. No command is this long. */
const LARGE: Place = [0, 0, 0xff_ffff];

export type Row = PageRow<Location>;
export type IndexPart = readonly ['keys', Buffer] | readonly ['large', key: Buffer, LargeValue];

interface Expiry {
  readonly at: number;
  readonly key: string;
}

/** The memory that a key takes in the index. */
export function memoryOf(keyLength: number, expires: boolean): number {
  return KEY_BYTES + keyLength + (expires ? EXPIRY_BYTES + keyLength : 0);
}

export class KeyView {
  /** Each page under the lowest key that it may hold. Invariant: there is one under the empty key. */
  protected readonly pages: KeyMap<KeyPage>;
  protected readonly largeValues: KeyMap<LargeValue>;

  constructor(pages: KeyMap<KeyPage>, largeValues: KeyMap<LargeValue>) {
    this.pages = pages;
    this.largeValues = largeValues;
  }

  get(key: string): Row | undefined {
    const [, page] = this.pages.getPairOrNextLower(key)!;
    const index = page.search(key);
    return index < 0 ? undefined : this.rowAt(page, index);
  }

  /** The index must not change during the iteration. */
  *range(range: Range): Generator<readonly [Buffer, Row]> {
    for (const { page, first, end, step } of this.spans(range)) {
      for (let i = first; i !== end; i += step) yield [page.keyAt(i), this.rowAt(page, i)];
    }
  }

  /** Like `range`, without a generator's cost for each key. It stops when a visit returns false. */
  every(range: Range, visit: (key: Buffer, row: Row) => boolean): boolean {
    for (const { page, first, end, step } of this.spans(range)) {
      for (let i = first; i !== end; i += step) if (!visit(page.keyAt(i), this.rowAt(page, i))) return false;
    }
    return true;
  }

  /** The parts depend on the content alone, not on how it is paged. Each overwrites the one before. */
  *parts(): Generator<IndexPart> {
    const part = Buffer.allocUnsafe(PART_BYTES + 2 * MAX_KEY_BYTES);
    let at = 0;
    for (const page of this.pages.values()) {
      for (let i = 0; i < page.count; i++) {
        at = page.copyEntry(i, part, at);
        if (at < PART_BYTES) continue;
        yield ['keys', part.subarray(0, at)];
        at = 0;
      }
    }
    yield ['keys', part.subarray(0, at)];
    for (const [key, value] of this.largeValues.entries()) yield ['large', bytesOf(key), value];
  }

  /** The indexes that a range has in each page. */
  protected *spans([lower, upper, isReverse, limit]: Range): Generator<{
    lowest: string;
    page: KeyPage;
    first: number;
    end: number;
    step: number;
  }> {
    const from = keyOf(lower);
    const to = upper === null ? undefined : keyOf(upper);
    const [firstPage] = this.pages.getPairOrNextLower(from)!;
    const pages = isReverse ? this.pages.entriesReversed(to, undefined, true) : this.pages.entries(firstPage);
    const step = isReverse ? -1 : 1;
    let left = limit;
    for (const [lowest, page] of pages) {
      if (left === 0 || lowest < firstPage || (to !== undefined && lowest >= to)) return;
      const low = lowest === firstPage ? page.countBelow(from) : 0;
      const high = to === undefined ? page.count : page.countBelow(to);
      const count = Math.min(Math.max(0, high - low), left);
      const first = isReverse ? high - 1 : low;
      yield { lowest, page, first, end: first + step * count, step };
      left -= count;
    }
  }

  protected rowAt(page: KeyPage, index: number): Row {
    const row = page.rowAt(index);
    return lengthOf(row.value) === lengthOf(LARGE)
      ? { ...row, value: this.largeValues.get(keyOf(page.keyAt(index)))! }
      : row;
  }
}

export class KeyIndex extends KeyView {
  /** A function of the content alone, so commands may depend on it. */
  memoryBytes = 0;
  /** The memory of all pages that were left to views so far. It differs between replicas. */
  copiedBytes = 0;
  readonly #expiries = new BTree<Expiry, undefined>(undefined, (a, b) => a.at - b.at || compareKeys(a.key, b.key));
  #generation = 0;

  constructor() {
    super(keyMap([['', new KeyPage(0)]]), keyMap());
  }

  /** The key that expires first. */
  get nextExpiry(): Expiry | undefined {
    return this.#expiries.minKey();
  }

  freeze(): KeyView {
    this.#generation++;
    return new KeyView(this.pages.clone(), this.largeValues.clone());
  }

  /** @returns the row that was replaced */
  set(key: string, { value, revision, expiresAt }: Row): Row | undefined {
    const page = this.#writable(...this.pages.getPairOrNextLower(key)!);
    const found = page.search(key);
    const index = found < 0 ? ~found : found;
    const old = found < 0 ? undefined : this.#forget(key, this.rowAt(page, index));
    if (found < 0) page.insert(index, key);
    page.setRow(index, isLarge(value) ? LARGE : value, revision, expiresAt);
    if (isLarge(value)) this.#addLarge(key, value);
    if (expiresAt > 0) this.#expiries.set({ at: expiresAt, key }, undefined);
    this.memoryBytes += memoryOf(key.length, expiresAt > 0);
    if (page.liveBytes > PAGE_BYTES && page.count > 1) this.#addPage(page.split());
    return old;
  }

  delete(key: string): Row | undefined {
    const [lowest, shared] = this.pages.getPairOrNextLower(key)!;
    const index = shared.search(key);
    if (index < 0) return undefined;
    const page = this.#writable(lowest, shared);
    const old = this.#forget(key, this.rowAt(page, index));
    page.remove(index);
    if (page.liveBytes < PAGE_BYTES / 4) this.#mergeDown(lowest, page);
    return old;
  }

  /**
   * Deletes the keys of a range in its order, a page at a time, until `take` refuses one. It must not use the index.
   * @returns false if a key was refused
   */
  deleteWhile(range: Range, take: (key: string, row: Row) => boolean): boolean {
    const cuts: { lowest: string; page: KeyPage; from: number; count: number }[] = [];
    let isComplete = true;
    for (const { lowest, page, first, end, step } of this.spans(range)) {
      let i = first;
      for (; i !== end; i += step) {
        const key = page.textAt(i);
        const row = this.rowAt(page, i);
        if (!take(key, row)) break;
        this.#forget(key, row);
      }
      if (i !== first) cuts.push({ lowest, page, from: step > 0 ? first : i + 1, count: Math.abs(i - first) });
      isComplete = i === end;
      if (!isComplete) break;
    }
    for (const { lowest, page, from, count } of cuts) this.#writable(lowest, page).remove(from, count);
    // Merge only now, since it moves keys between the pages.
    for (const { lowest } of cuts) {
      const page = this.pages.get(lowest)!;
      if (page.liveBytes < PAGE_BYTES / 4) this.#mergeDown(lowest, page);
    }
    return isComplete;
  }

  /** The rows of a range whose value, or a piece of it, is before this offset. @returns the last key that was looked at */
  findBefore(offset: number, range: Range, visit: (key: string, row: Row) => void): string | undefined {
    let last: string | undefined;
    for (const { page, first, end } of this.spans(range)) {
      // A large value has the offset 0 in its page.
      for (let i = first; i < end; i++) if (page.offsetAt(i) < offset) visit(page.textAt(i), this.rowAt(page, i));
      if (end > first) last = page.textAt(end - 1);
    }
    return last;
  }

  /** Takes the parts of a snapshot in order. */
  restore(part: IndexPart): void {
    if (part[0] === 'large') this.#addLarge(keyOf(part[1]), part[2]);
    else for (const page of KeyPage.decode(part[1], this.#generation)) this.#restorePage(page);
  }

  #restorePage(page: KeyPage): void {
    this.#addPage(page);
    for (let i = 0; i < page.count; i++) {
      const { expiresAt } = page.rowAt(i);
      if (expiresAt > 0) this.#expiries.set({ at: expiresAt, key: keyOf(page.keyAt(i)) }, undefined);
      this.memoryBytes += memoryOf(page.keyLengthAt(i), expiresAt > 0);
    }
  }

  #addPage(page: KeyPage): void {
    this.pages.set(keyOf(page.keyAt(0)), page);
  }

  #writable(lowest: string, page: KeyPage): KeyPage {
    if (page.generation === this.#generation) return page;
    const copy = page.clone(this.#generation);
    this.pages.set(lowest, copy);
    this.copiedBytes += COPY_BYTES + page.capacity;
    return copy;
  }

  /** Moves a small page's keys into the page before it, if they fit. */
  #mergeDown(lowest: string, page: KeyPage): void {
    const before = this.pages.nextLowerPair(lowest);
    if (before === undefined || (page.count > 0 && before[1].liveBytes + page.liveBytes > PAGE_BYTES)) return;
    this.#writable(...before).append(page);
    this.pages.delete(lowest);
  }

  #addLarge(key: string, value: LargeValue): void {
    this.largeValues.set(key, value);
    this.memoryBytes += key.length + PIECE_BYTES * value.pieces.length;
  }

  #forget(key: string, row: Row): Row {
    if (isLarge(row.value)) {
      this.largeValues.delete(key);
      this.memoryBytes -= key.length + PIECE_BYTES * row.value.pieces.length;
    }
    if (row.expiresAt > 0) this.#expiries.delete({ at: row.expiresAt, key });
    this.memoryBytes -= memoryOf(key.length, row.expiresAt > 0);
    return row;
  }
}
