/** Iterates over a range of a table in pages, all of the revision at which the iterator or its snapshot was created. */
import { AbstractIterator, type AbstractIteratorOptions } from 'abstract-level';
import type { Answer, Found } from './answers.js';
import { iterate } from './iteration.js';
import { MAX_KEY_BYTES, PAGE_KEYS, type Range, type Read } from '../table-state/table-calls.js';
import type { Pin, PinnedReads } from './pinned-reads.js';
import type { TableLink } from './table-link.js';

/** Pages double in size, since many iterators are left after a few keys. */
const FIRST_PAGE_KEYS = 32;
/** Unless the caller asks for more: larger pages live long enough for the garbage collector to move them. */
const USUAL_PAGE_KEYS = 512;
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

/** Copies bytes out of an encoded reply, so that one kept value does not keep all of it. */
export function owned(link: TableLink, bytes: Buffer | null): Buffer | undefined {
  if (bytes === null) return undefined;
  return link.isLocal ? bytes : Buffer.from(bytes);
}

/** What is left of a range after these of its first keys. */
export function rangeAfter([from, to, isReverse, limit]: Range, found: readonly Found[]): Range {
  const last = found.at(-1)!.key!;
  const left = limit - found.length;
  return isReverse ? [from, boundAt(last), true, left] : [successor(last), to, false, left];
}

/** Whether level decodes the values with one of its own encodings that begin with `toString`. */
function decodesText(options: RangeOptions): boolean {
  const encoding: { name: string } | undefined = Reflect.get(options, Reflect.get(AbstractIterator, 'valueEncoding'));
  return encoding?.name === 'utf8+buffer' || encoding?.name === 'json+buffer';
}

export class TableIterator extends AbstractIterator<object, Buffer, Buffer> {
  readonly #link: TableLink;
  readonly #pin: Pin;
  readonly #ownsPin: boolean;
  readonly #range: Range;
  readonly #withKeys: boolean;
  readonly #withValues: boolean;
  readonly #isText: boolean;
  /** The part of the range that has not been read. */
  #rest: Range | undefined;
  #pageKeys = FIRST_PAGE_KEYS;
  #items: Found[] = [];
  #nextItem = 0;

  constructor(table: object, reads: PinnedReads, options: RangeOptions) {
    const shared = reads.pinOf(options);
    super(table, options);
    this.#link = reads.queue.link;
    this.#range = this.#rest = rangeOf(options);
    this.#withKeys = options.keys !== false;
    this.#withValues = options.values !== false;
    this.#isText = decodesText(options);
    this.#pin = shared ?? reads.pin();
    this.#ownsPin = shared === undefined;
  }

  override [Symbol.asyncIterator](): AsyncGenerator<[Buffer, Buffer], void> {
    return iterate(this);
  }

  async *pages(): AsyncGenerator<Answer> {
    while (this.#rest !== undefined) yield await this.#readPage(PAGE_KEYS);
  }

  _next(): Entry | undefined | Promise<Entry | undefined> {
    if (this.#needsPage) return this.#readPage(1).then(() => this._next());
    this.#pin.renew();
    return this.#nextItem < this.#items.length ? this.#take() : undefined;
  }

  async _nextv(size: number): Promise<Entry[]> {
    if (this.#needsPage) await this.#readPage(size);
    this.#pin.renew();
    const entries = [];
    while (entries.length < size && this.#nextItem < this.#items.length) entries.push(this.#take());
    return entries;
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
    const { key, value } = this.#items[this.#nextItem++]!;
    return [this.#withKeys ? owned(this.#link, key) : undefined, owned(this.#link, value)];
  }

  async #readPage(wantedKeys: number): Promise<Answer> {
    const rest = this.#rest!;
    const [from, to, isReverse, left] = rest;
    const keys = Math.min(Math.max(wantedKeys, this.#pageKeys), PAGE_KEYS, left);
    const read: Read = ['scan', [from, to, isReverse, keys], this.#withValues];
    const answer = await this.#pin.read(read, this.#isText);
    const { isPartial, found } = answer;
    const isLast = found.length === left || (!isPartial && found.length < keys);
    this.#rest = isLast ? undefined : rangeAfter(rest, found);
    this.#pageKeys = Math.min(2 * keys, USUAL_PAGE_KEYS);
    this.#items = found;
    this.#nextItem = 0;
    return answer;
  }
}
