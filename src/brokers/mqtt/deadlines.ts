/** Items by the time at which they are due: a binary heap in which any item can be moved or removed. */

interface Slot<Item> {
  readonly item: Item;
  readonly time: number;
}

export class Deadlines<Item> {
  readonly #heap: Slot<Item>[] = [];
  readonly #places = new Map<Item, number>();

  /** The earliest time; Infinity without items. */
  get next(): number {
    return this.#heap[0]?.time ?? Infinity;
  }

  /** Sets an item's deadline. An item that is due at Infinity is not kept. */
  set(item: Item, time: number): void {
    this.delete(item);
    if (time < Infinity) this.#settle({ item, time }, this.#heap.length);
  }

  delete(item: Item): void {
    const at = this.#places.get(item);
    if (at === undefined) return;
    this.#places.delete(item);
    const last = this.#heap.pop()!;
    if (at < this.#heap.length) this.#settle(last, at);
  }

  /** Removes and yields the items that are due. Items with the same time come in any order. */
  *takeDue(now: number): Iterable<Item> {
    while (this.next <= now) {
      const { item } = this.#heap[0]!;
      this.delete(item);
      yield item;
    }
  }

  /** Sifts a hole in the heap up or down to where the slot belongs. */
  #settle(slot: Slot<Item>, free: number): void {
    const heap = this.#heap;
    const timeAt = (place: number): number => heap[place]?.time ?? Infinity;
    for (let at = free; ; ) {
      const parent = (at - 1) >> 1;
      const child = 2 * at + (timeAt(2 * at + 2) < timeAt(2 * at + 1) ? 2 : 1);
      const next = at > 0 && timeAt(parent) > slot.time ? parent : timeAt(child) < slot.time ? child : at;
      heap[at] = next === at ? slot : heap[next]!;
      this.#places.set(heap[at]!.item, at);
      if (next === at) return;
      heap[next] = slot;
      at = next;
    }
  }
}
