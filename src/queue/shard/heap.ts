/** A binary min-heap whose items store their own index, so that any item can be moved or removed. */

export interface HeapItem {
  /** When the item is due; Infinity if it is not in the heap. */
  due: number;
  /** The item's index in the heap; −1 if it is not in the heap. */
  heapIndex: number;
}

export class Heap<Item extends HeapItem> {
  readonly #items: Item[] = [];
  readonly #rank: (item: Item) => number;

  /** @param rank breaks ties. No two items may share one, so that `first` does not depend on the heap's history */
  constructor(rank: (item: Item) => number) {
    this.#rank = rank;
  }

  get first(): Item | undefined {
    return this.#items[0];
  }

  get due(): number {
    return this.#items[0]?.due ?? Infinity;
  }

  /** Adds or moves an item; removes it if `due` is Infinity. */
  set(item: Item, due: number): void {
    if (due === item.due) return;
    const items = this.#items;
    item.due = due;
    if (due !== Infinity) {
      this.#sift(item, item.heapIndex < 0 ? items.push(item) - 1 : item.heapIndex);
      return;
    }
    const last = items.pop()!;
    if (last !== item) this.#sift(last, item.heapIndex);
    item.heapIndex = -1;
  }

  #sift(item: Item, from: number): void {
    const items = this.#items;
    let at = from;
    for (;;) {
      let next = (at - 1) >> 1;
      if (at === 0 || !this.#isBefore(item, items[next]!)) {
        next = 2 * at + 1;
        if (next + 1 < items.length && this.#isBefore(items[next + 1]!, items[next]!)) next++;
        if (next >= items.length || !this.#isBefore(items[next]!, item)) break;
      }
      this.#place(items[next]!, at);
      this.#place(item, next);
      at = next;
    }
    this.#place(item, at);
  }

  #place(item: Item, at: number): void {
    this.#items[at] = item;
    item.heapIndex = at;
  }

  #isBefore(a: Item, b: Item): boolean {
    return a.due < b.due || (a.due === b.due && this.#rank(a) < this.#rank(b));
  }
}
