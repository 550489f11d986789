/** Searches, sorts and pages a list. */
import type { Pacer } from '../../concurrency/scheduler.js';
import type { ListRequest, Page, Sampled } from './contract.js';
import { type Fields, flag, integer, oneOf, optional, text } from './parsers.js';

const DEFAULT_LIMIT = 50;
const MAX_LIMIT = 1000;

/** A value to sort by. Null means unknown, and sorts last in either direction. */
type SortKey = string | number | null;

export class Listing<Item, Sort extends string> {
  readonly fields: Fields<ListRequest<Sort>>;
  readonly #textOf: (item: Item) => string;
  readonly #sorts: Readonly<Record<Sort, (item: Item) => SortKey>>;
  readonly #isLast: (item: Item) => boolean;

  /**
   * @param textOf the text that `search` matches
   * @param sorts the sort keys; the first is the default, and breaks ties
   * @param isLast selects items that come last in every sort order
   */
  constructor(
    textOf: (item: Item) => string,
    sorts: Readonly<Record<Sort, (item: Item) => SortKey>>,
    isLast = (_: Item) => false,
  ) {
    this.#isLast = isLast;
    this.#textOf = textOf;
    this.#sorts = sorts;
    this.fields = {
      search: optional(text(1024)),
      sort: optional(oneOf(...(Object.keys(sorts) as Sort[]))),
      descending: optional(flag),
      offset: optional(integer(0)),
      limit: optional(integer(1, MAX_LIMIT)),
    };
  }

  async page(
    items: readonly Item[],
    request: ListRequest<Sort>,
    { at, unreachable }: Sampled,
    pacer: Pacer,
  ): Promise<Page<Item>> {
    const { search = '', sort, descending, offset = 0, limit = DEFAULT_LIMIT } = request;
    const wanted = search.toLowerCase();
    const matches =
      wanted === '' ? items : await pacer.filter(items, (item) => this.#textOf(item).toLowerCase().includes(wanted));
    const [byDefault] = Object.values<(item: Item) => SortKey>(this.#sorts);
    const keyOf = sort === undefined ? byDefault! : this.#sorts[sort];
    const direction = descending ? -1 : 1;
    const sorted = await pacer.sorted(
      matches,
      (a, b) =>
        Number(this.#isLast(a)) - Number(this.#isLast(b)) ||
        compare(keyOf(a), keyOf(b), direction) ||
        compare(byDefault!(a), byDefault!(b)),
    );
    return { items: sorted.slice(offset, offset + limit), total: matches.length, at, unreachable };
  }
}

export function compare(a: SortKey, b: SortKey, direction = 1): number {
  if (a === b) return 0;
  if (a === null || b === null) return a === null ? 1 : -1;
  return a < b ? -direction : direction;
}

/** Sums the known values; null if there are items but no value is known. */
export function sumOf<Item>(items: readonly Item[], valueIn: (item: Item) => number | null | undefined): number | null {
  let sum = items.length === 0 ? 0 : null;
  for (const item of items) {
    const value = valueIn(item);
    if (value !== null && value !== undefined) sum = (sum ?? 0) + value;
  }
  return sum;
}
