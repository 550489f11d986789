/** Iterates over a range of a table in pages, all of the revision at which the iterator or its snapshot was created. */
import { AbstractIterator, type AbstractIteratorOptions } from 'abstract-level';
import { type Item, MAX_KEY_BYTES, PAGE_KEYS, type Range, type Read, type Result } from './machine/table-calls.js';
import type { Pin, PinnedReads } from './pinned-reads.js';

/** Pages double in size, since many iterators are left after a few keys. */
const FIRST_PAGE_KEYS = 32;
const EMPTY = Buffer.alloc(0);

export type RangeOptions = AbstractIteratorOptions<Buffer, Buffer>;

type Entry = (Buffer | undefined)[];

/** A copy of a bound. Bytes beyond the longest key do not change what it selects. */
const boundAt = (key: Buffer): Buffer => Buffer.from(key.subarray(0, MAX_KEY_BYTES + 1));
/** The first key after this one. */
const successor = (key: Buffer): Buffer => boundAt(Buffer.concat([key, Buffer.of(0)]));

/** Converts level's options, in which `gte` and `lte` take precedence. */
export function rangeOf({ gt, gte, lt, lte, reverse = false, limit = -1 }: RangeOptions): Range {
  const from = gte ? boundAt(gte) : gt ? successor(gt) : EMPTY;
  const to = lte ? successor(lte) : lt ? boundAt(lt) : null;
  return [from, to, reverse, Math.min(limit < 0 ? Infinity : limit, Number.MAX_SAFE_INTEGER)];
}

/** Copies bytes out of a reply, so that one kept value does not keep the whole reply. */
export function owned(bytes: Buffer | null): Buffer | undefined {
  return bytes === null ? undefined : Buffer.from(bytes);
}

/** What is left of a range after these of its first items. */
export function rangeAfter([from, to, isReverse, limit]: Range, items: readonly Item[]): Range {
  const last = items.at(-1)![0]!;
  const left = limit - items.length;
  return isReverse ? [from, boundAt(last), true, left] : [successor(last), to, false, left];
}

export class TableIterator extends AbstractIterator<object, Buffer, Buffer> {
  readonly #pin: Pin;
  readonly #ownsPin: boolean;
  readonly #range: Range;
  readonly #withKeys: boolean;
  readonly #withValues: boolean;
  /** The part of the range that has not been read. */
  #rest: Range | undefined;
  #pageKeys = FIRST_PAGE_KEYS;
  #items: Item[] = [];
  #nextItem = 0;

  constructor(table: object, reads: PinnedReads, options: RangeOptions) {
    const shared = reads.pinOf(options);
    super(table, options);
    this.#range = this.#rest = rangeOf(options);
    this.#withKeys = options.keys !== false;
    this.#withValues = options.values !== false;
    this.#pin = shared ?? reads.pin();
    this.#ownsPin = shared === undefined;
  }

  async *pages(): AsyncGenerator<{ revision: number; items: Item[] }> {
    while (this.#rest !== undefined) {
      const [revision, , items] = await this.#readPage(PAGE_KEYS);
      yield { revision, items };
    }
  }

  async _next(): Promise<Entry | undefined> {
    if (this.#needsPage) await this.#readPage(1);
    return this.#nextItem < this.#items.length ? this.#take() : undefined;
  }

  async _nextv(size: number): Promise<Entry[]> {
    if (this.#needsPage) await this.#readPage(size);
    return Array.from({ length: Math.min(size, this.#items.length - this.#nextItem) }, () => this.#take());
  }

  _seek(target: Buffer): void {
    const [from, to, isReverse, limit] = this.#range;
    const left = limit - this.count;
    this.#items = [];
    this.#nextItem = 0;
    this.#pageKeys = FIRST_PAGE_KEYS;
    if (from.compare(target) > 0 || (to !== null && to.compare(target) <= 0)) this.#rest = undefined;
    else this.#rest = isReverse ? [from, successor(target), true, left] : [boundAt(target), to, false, left];
  }

  async _close(): Promise<void> {
    if (this.#ownsPin) this.#pin.release();
  }

  get #needsPage(): boolean {
    return this.#nextItem === this.#items.length && this.#rest !== undefined;
  }

  #take(): Entry {
    const item = this.#items[this.#nextItem++]!;
    return [this.#withKeys ? owned(item[0]) : undefined, owned(item[1])];
  }

  async #readPage(wantedKeys: number): Promise<Result> {
    const rest = this.#rest!;
    const [from, to, isReverse, left] = rest;
    const keys = Math.min(Math.max(wantedKeys, this.#pageKeys), PAGE_KEYS, left);
    const read: Read = ['scan', [from, to, isReverse, keys], this.#withValues];
    const result = await this.#pin.read(read);
    const [, isPartial, items] = result;
    const isLast = items.length === left || (!isPartial && items.length < keys);
    this.#rest = isLast ? undefined : rangeAfter(rest, items);
    this.#pageKeys = 2 * keys;
    this.#items = items;
    this.#nextItem = 0;
    return result;
  }
}
