/**
 * A table's keys in order, each with the location of its value in the log: an ordered map of packed pages (key-page.ts).
 *
 * `freeze` gives a view of the present keys in constant time. It begins a new generation, and a page of an earlier one is copied
 * before it is changed. So a view costs only the pages that are written while it is held.
 */
import { readFlatRun } from './flat-entries.js';
import { BTree, bytesOf, compareKeys, type KeyMap, keyMap, keyOf } from './key-map.js';
import { KeyPage, PAGE_BYTES } from './key-page.js';
import type { EntryCursor, Row as PageRow } from './page-entries.js';
import { isLarge, type LargeValue, type Location, lengthOf, type Place, type Range } from './table-calls.js';

/**
 * The bytes that each key counts towards the memory limit besides its length; it really takes fewer. All replicas must refuse the same
 * commands by this estimate, so only a new machine version may change it.
 */
const KEY_BYTES = 68;
/** The memory of a key's place in the order of expiry, besides a second copy of its bytes. */
const EXPIRY_BYTES = 128;
/** The memory of each piece of a large value. */
export const PIECE_BYTES = 128;
/** The memory of a page's copy besides its buffer: its objects, and the nodes above it. */
const COPY_BYTES = 2048;
/**
 * The size of the index's parts in a snapshot. It is small compared with a log record, since a restore must copy each part that spans two
 * records.
 */
const PART_BYTES = 32 * 1024;
/** The placeholder that a page holds for a large value, whose pieces are in `largeValues`. No real value has this length. */
const LARGE: Place = [0, 0, 0xff_ffff];

export type Row = PageRow<Location>;
export type IndexPart =
  | readonly ['keys', flatRun: Buffer]
  | readonly ['pages', readonly Buffer[]]
  | readonly ['large', key: Buffer, LargeValue];

/** The consecutive entries of one page that lie in a range of keys. */
interface Span {
  readonly lowest: string;
  readonly page: KeyPage;
  /** The span begins at this position among the page's entries, which are sorted by key. */
  readonly first: number;
  readonly count: number;
}

interface Expiry {
  readonly at: number;
  readonly key: string;
}

/** The memory that a key takes in the index. */
export function memoryOf(keyLength: number, expires: boolean): number {
  return KEY_BYTES + keyLength + (expires ? EXPIRY_BYTES + keyLength : 0);
}

function standsForLarge({ value }: PageRow<Place>): boolean {
  return lengthOf(value) === lengthOf(LARGE);
}

export class KeyView {
  /** The pages, each filed under the lowest key that it may hold. Invariant: there is one under the empty key. */
  protected readonly pages: KeyMap<KeyPage>;
  protected readonly largeValues: KeyMap<LargeValue>;

  constructor(pages: KeyMap<KeyPage>, largeValues: KeyMap<LargeValue>) {
    this.pages = pages;
    this.largeValues = largeValues;
  }

  get(key: string): Row | undefined {
    const [, page] = this.pages.getPairOrNextLower(key)!;
    const spot = page.find(key);
    return spot.isFound ? this.resolved(key, page.rowAt(spot)) : undefined;
  }

  /** The highest key below this one. It costs a fraction of a reverse range. */
  keyBefore(key: string): Buffer | undefined {
    for (let pair = this.pages.nextLowerPair(key); pair !== undefined; pair = this.pages.nextLowerPair(pair[0])) {
      const page = pair[1];
      const { index } = page.find(key);
      if (index > 0) return page.cursor(index).key();
    }
    return undefined;
  }

  /** The index must not change during the iteration. */
  *range(range: Range): Generator<readonly [Buffer, Row]> {
    const [, , isReverse] = range;
    for (const span of this.spans(range)) yield* this.read(span, isReverse, (cursor) => cursor.key());
  }

  /** Like `range`, without a generator's cost for each key. It stops when a visit returns false. */
  every(range: Range, visit: (key: Buffer, row: Row) => boolean): boolean {
    const [, , isReverse] = range;
    for (const span of this.spans(range)) {
      if (isReverse) {
        if (!this.read(span, true, (cursor) => cursor.key()).every(([key, row]) => visit(key, row))) return false;
        continue;
      }
      const cursor = span.page.cursor(span.first);
      for (let i = 0; i < span.count; i++) if (!visit(cursor.advance().key(), this.rowOf(cursor))) return false;
    }
    return true;
  }

  /**
   * Each part must be used before the next is asked for, and before the index changes.
   * The parts hold the pages as they are, which differ between replicas.
   */
  *parts(): Generator<IndexPart> {
    yield* this.#packedParts();
    for (const [key, value] of this.largeValues.entries()) yield ['large', bytesOf(key), value];
  }

  protected *spans([lower, upper, isReverse, limit]: Range): Generator<Span> {
    const from = keyOf(lower);
    const to = upper === null ? undefined : keyOf(upper);
    const [firstPage] = this.pages.getPairOrNextLower(from)!;
    const [lastPage] = to === undefined ? [] : this.pages.getPairOrNextLower(to)!;
    const pages = isReverse ? this.pages.entriesReversed(to, undefined, true) : this.pages.entries(firstPage);
    let left = limit;
    for (const [lowest, page] of pages) {
      if (left === 0 || lowest < firstPage || (to !== undefined && lowest >= to)) return;
      const low = lowest === firstPage ? page.find(from).index : 0;
      const high = lowest === lastPage ? page.find(to!).index : page.count;
      const count = Math.min(high - low, left);
      if (count <= 0) continue;
      yield { lowest, page, first: isReverse ? high - count : low, count };
      left -= count;
    }
  }

  /** A page can be read only forwards, so this collects the entries of a span. */
  protected read<Key>(span: Span, isReverse: boolean, keyAt: (cursor: EntryCursor) => Key): [Key, Row][] {
    const cursor = span.page.cursor(span.first);
    const entries: [Key, Row][] = [];
    for (let i = 0; i < span.count; i++) entries.push([keyAt(cursor.advance()), this.rowOf(cursor)]);
    return isReverse ? entries.reverse() : entries;
  }

  protected rowOf(cursor: EntryCursor): Row {
    const row = cursor.row();
    return standsForLarge(row) ? this.resolved(cursor.text(), row) : row;
  }

  protected resolved(key: string, row: PageRow<Place>): Row {
    return standsForLarge(row) ? { ...row, value: this.largeValues.get(key)! } : row;
  }

  *#packedParts(): Generator<IndexPart> {
    const pages: Buffer[] = [];
    let bytes = 0;
    for (const page of this.pages.values()) {
      if (page.count > 0) pages.push(page.entries);
      bytes += page.size;
      if (bytes < PART_BYTES) continue;
      yield ['pages', pages.splice(0)];
      bytes = 0;
    }
    yield ['pages', pages];
  }
}

export class KeyIndex extends KeyView {
  /** The index's estimated memory. It depends only on the content, so it is equal on all replicas and may decide a command's outcome. */
  memoryBytes = 0;
  /** The total memory of the pages that were copied because a frozen view shared them. It differs between replicas. */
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
  set(key: string, row: Row): Row | undefined {
    const { value, expiresAt } = row;
    const pair = this.pages.getPairOrNextLower(key)!;
    const page = this.#writable(pair[0], pair[1]);
    const spot = page.find(key);
    const old = spot.isFound ? this.#forget(key, this.resolved(key, page.rowAt(spot))) : undefined;
    page.put(spot, key, isLarge(value) ? { ...row, value: LARGE } : (row as PageRow<Place>));
    if (isLarge(value)) this.#addLarge(key, value);
    if (expiresAt > 0) this.#expiries.set({ at: expiresAt, key }, undefined);
    this.memoryBytes += memoryOf(key.length, expiresAt > 0);
    if (page.isOverfull) this.#addPage(page.split());
    return old;
  }

  delete(key: string): Row | undefined {
    const [lowest, shared] = this.pages.getPairOrNextLower(key)!;
    const spot = shared.find(key);
    if (!spot.isFound) return undefined;
    const old = this.#forget(key, this.resolved(key, shared.rowAt(spot)));
    const page = this.#writable(lowest, shared);
    page.remove(spot.index);
    if (page.size < PAGE_BYTES / 4) this.#mergeDown(lowest, page);
    return old;
  }

  /**
   * Deletes the keys of a range in the range's order, a page at a time, until `take` returns false. `take` must not use the index.
   * @returns false if `take` has refused a key
   */
  deleteWhile(range: Range, take: (key: string, row: Row) => boolean): boolean {
    const [, , isReverse] = range;
    const cuts: Span[] = [];
    let isComplete = true;
    for (const span of this.spans(range)) {
      let count = 0;
      for (const [key, row] of this.read(span, isReverse, (cursor) => cursor.text())) {
        if (!take(key, row)) break;
        this.#forget(key, row);
        count++;
      }
      if (count > 0) cuts.push({ ...span, first: isReverse ? span.first + span.count - count : span.first, count });
      isComplete = count === span.count;
      if (!isComplete) break;
    }
    for (const { lowest, page, first, count } of cuts) this.#writable(lowest, page).remove(first, count);
    // Small pages are merged only after all removals, since a merge moves keys and would invalidate the positions in `cuts`.
    for (const { lowest } of cuts) {
      const page = this.pages.get(lowest)!;
      if (page.size < PAGE_BYTES / 4) this.#mergeDown(lowest, page);
    }
    return isComplete;
  }

  /** The rows of a range whose value, or a piece of it, is before this offset. @returns the last key that was looked at */
  findBefore(offset: number, range: Range, visit: (key: string, row: Row) => void): string | undefined {
    let cursor: EntryCursor | undefined;
    for (const { page, first, count } of this.spans(range)) {
      cursor = page.cursor(first);
      // A large value's placeholder has the offset 0, so its key is always visited.
      for (let i = 0; i < count; i++) if (cursor.advance().offset() < offset) visit(cursor.text(), this.rowOf(cursor));
    }
    return cursor?.text();
  }

  /** Takes the parts of a snapshot in order. It keeps views of their bytes, and never writes to them. */
  restore(part: IndexPart): void {
    if (part[0] === 'large') this.#addLarge(keyOf(part[1]), part[2]);
    else if (part[0] === 'pages') for (const entries of part[1]) this.#restorePage(entries);
    else readFlatRun(part[1], (key, row) => this.set(key, row));
  }

  #restorePage(entries: Buffer): void {
    const { page, keyBytes, hasExpiry } = KeyPage.restore(entries);
    this.#addPage(page);
    this.memoryBytes += page.count * memoryOf(0, false) + keyBytes;
    if (!hasExpiry) return;
    const cursor = page.cursor();
    for (let i = 0; i < page.count; i++) {
      const { expiresAt } = cursor.advance().row();
      if (expiresAt === 0) continue;
      this.#expiries.set({ at: expiresAt, key: cursor.text() }, undefined);
      this.memoryBytes += memoryOf(cursor.keyLength, true) - memoryOf(cursor.keyLength, false);
    }
  }

  #addPage(page: KeyPage): void {
    this.pages.set(page.firstKey, page);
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
    if (before === undefined || (page.count > 0 && before[1].size + page.size > PAGE_BYTES)) return;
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
