/** Growable typed arrays, which are the columns of the checker's tables, and lookups in those tables. */
const INITIAL = 1024;

/** Binary search: the first index below `length` from which on `holds` is true, or `length`. */
export function firstWhere(length: number, holds: (index: number) => boolean): number {
  let low = 0;
  let high = length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (holds(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** The map's value for a key, which is created if there is none. */
export function entryOf<K, V>(map: Map<K, V>, key: K, create: () => NoInfer<V>): V {
  return map.get(key) ?? map.set(key, create()).get(key)!;
}

abstract class Column {
  protected abstract data: Float64Array | Int32Array;
  length = 0;

  protected abstract larger(length: number): Float64Array | Int32Array;

  /** Returns the index of the new value. */
  push(value: number): number {
    if (this.length === this.data.length) {
      const data = this.larger(this.length * 2);
      data.set(this.data);
      this.data = data;
    }
    this.data[this.length] = value;
    this.length += 1;
    return this.length - 1;
  }

  at(index: number): number {
    return this.data[index] as number;
  }

  set(index: number, value: number): void {
    this.data[index] = value;
  }
}

export class Numbers extends Column {
  protected data = this.larger(INITIAL);

  protected larger(length: number): Float64Array {
    return new Float64Array(length);
  }
}

export class Integers extends Column {
  protected data = this.larger(INITIAL);

  protected larger(length: number): Int32Array {
    return new Int32Array(length);
  }
}

/** A paged map from offset to int32. Dense logs are cheap, and a distant offset costs one page. */
export class OffsetPages {
  readonly #pages = new Map<number, Int32Array>();
  #latest: Int32Array | undefined;
  #latestNumber = -1;

  /** The value at an offset; −1 where nothing was set. */
  get(offset: number): number {
    const page = this.#page(Math.floor(offset / PAGE));
    return page === undefined ? -1 : (page[offset % PAGE] as number);
  }

  set(offset: number, value: number): void {
    const number = Math.floor(offset / PAGE);
    let page = this.#page(number);
    if (page === undefined) {
      page = new Int32Array(PAGE).fill(-1);
      this.#pages.set(number, page);
      this.#latest = page;
    }
    page[offset % PAGE] = value;
  }

  #page(number: number): Int32Array | undefined {
    if (number !== this.#latestNumber) {
      this.#latestNumber = number;
      this.#latest = this.#pages.get(number);
    }
    return this.#latest;
  }
}

const PAGE = 512;

/**
 * A running maximum over time. `add` must be called in time order, so that the maximum at any earlier moment can be
 * found by binary search.
 */
export class RunningMaximum {
  readonly #times: number[] = [];
  readonly #values: number[] = [];
  readonly #lines: number[] = [];

  add(time: number, value: number, line: number): void {
    if (this.#values.length > 0 && value <= this.latest) return;
    this.#times.push(time);
    this.#values.push(value);
    this.#lines.push(line);
  }

  /** The maximum so far; −1 if nothing was added. */
  get latest(): number {
    return this.#values.at(-1) ?? -1;
  }

  /** The maximum over operations completed before `begin`. */
  before(begin: number): { readonly value: number; readonly line: number } | undefined {
    const low = firstWhere(this.#times.length, (i) => this.#times[i]! >= begin);
    return low === 0 ? undefined : { value: this.#values[low - 1] as number, line: this.#lines[low - 1] as number };
  }

  *steps(): Generator<{ readonly time: number; readonly value: number; readonly line: number }> {
    for (const [i, time] of this.#times.entries()) {
      yield { time, value: this.#values[i] as number, line: this.#lines[i] as number };
    }
  }
}

export function maximumOf<K>(all: Map<K, RunningMaximum>, key: K): RunningMaximum {
  return entryOf(all, key, () => new RunningMaximum());
}

/** The maximum of a range of positions, each of which can be raised: a segment tree. Positions begin at −Infinity. */
export class RangeMaximum {
  readonly #size: number;
  readonly #tree: Float64Array;

  constructor(size: number) {
    this.#size = size;
    this.#tree = new Float64Array(2 * size).fill(Number.NEGATIVE_INFINITY);
  }

  raise(position: number, value: number): void {
    for (let at = position + this.#size; at >= 1 && (this.#tree[at] as number) < value; at >>= 1)
      this.#tree[at] = value;
  }

  /** The maximum over [from, to); −Infinity if empty. */
  maximum(from: number, to: number): number {
    let found = Number.NEGATIVE_INFINITY;
    for (let a = from + this.#size, b = to + this.#size; a < b; a >>= 1, b >>= 1) {
      if (a & 1) found = Math.max(found, this.#tree[a++] as number);
      if (b & 1) found = Math.max(found, this.#tree[--b] as number);
    }
    return found;
  }
}
