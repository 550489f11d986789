/**
 * A map whose integer keys are added in rising order, for messages in flight.
 *
 * A `Map` with that much turnover replaces its table all the time, and V8 links each old table to the next. One table in the old
 * generation thus keeps every later entry alive until a full collection. This class reuses its arrays instead.
 */

/** The arrays are compacted once deleted entries outnumber live ones by more than this. */
const SLACK = 32;
/** The unused array capacity that is always kept. */
const SPARE = 2048;

export class SequenceMap<Value extends object> {
  size = 0;
  readonly #keys: number[] = [];
  /** The values; undefined where an entry was deleted, and from `#end` on. */
  readonly #values: (Value | undefined)[] = [];
  #start = 0;
  #end = 0;

  /** @param key must be higher than all keys in the map */
  add(key: number, value: Value): void {
    if (this.size > 0 && key <= this.#keys[this.#end - 1]!) throw new RangeError(`key ${key} is out of order`);
    this.#keys[this.#end] = key;
    this.#values[this.#end++] = value;
    this.size++;
  }

  get(key: number): Value | undefined {
    const index = this.#indexFrom(key);
    return index < this.#end && this.#keys[index] === key ? this.#values[index] : undefined;
  }

  delete(key: number): boolean {
    const index = this.#indexFrom(key);
    if (index === this.#end || this.#keys[index] !== key || this.#values[index] === undefined) return false;
    this.#values[index] = undefined;
    this.size--;
    while (this.#start < this.#end && this.#values[this.#start] === undefined) this.#start++;
    if (this.size === 0 || this.#end > 2 * this.size + SLACK) this.#compact();
    return true;
  }

  /** Iterates over the values in the order of their keys. The map may change meanwhile. */
  *values(fromKey = -Infinity): Generator<Value> {
    for (let index = this.#indexFrom(fromKey); index < this.#end; ) {
      const key = this.#keys[index]!;
      const value = this.#values[index];
      if (value !== undefined) yield value;
      index = index < this.#end && this.#keys[index] === key ? index + 1 : this.#indexFrom(key + 1);
    }
  }

  /** Index of the first key at or above `key`. */
  #indexFrom(key: number): number {
    const keys = this.#keys;
    let low = this.#start;
    if (low === this.#end || key <= keys[low]!) return low;
    // Keys are distinct integers, so the index is at most this, and usually equal to it.
    let high = Math.min(this.#end, low + key - keys[low]!);
    if (keys[high - 1]! < key) return high;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (keys[middle]! < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #compact(): void {
    const keys = this.#keys;
    const values = this.#values;
    let end = 0;
    for (let index = this.#start; index < this.#end; index++) {
      const value = values[index];
      if (value === undefined) continue;
      values[index] = undefined;
      keys[end] = keys[index]!;
      values[end++] = value;
    }
    this.#start = 0;
    this.#end = end;
    if (keys.length > SPARE + 8 * end) keys.length = values.length = end;
  }
}
