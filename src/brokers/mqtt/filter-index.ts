/**
 * Items by topic filter. The *shape* of a filter says which of its levels are wildcards. A topic matches at most one
 * filter of each shape, so matching takes one lookup per shape, and clients with thousands of filters have only a few
 * shapes.
 */
import { matches } from './topics.js';

/** Up to this many filters are compared one by one. */
const FEW = 4;
const NONE: readonly never[] = [];

export class FilterIndex<Item extends { readonly filter: string }> {
  size = 0;
  readonly #items = new Map<string, readonly Item[]>();
  /** How many items have each filter shape, such as `x/+/x/#`. A filter without wildcards has the empty shape. */
  readonly #shapes = new Map<string, number>();

  add(item: Item): void {
    this.#items.set(item.filter, this.get(item.filter).concat(item));
    this.#count(item, 1);
  }

  /** @param item an item that is in the index */
  delete(item: Item): void {
    const others = this.get(item.filter).filter((each) => each !== item);
    if (others.length > 0) this.#items.set(item.filter, others);
    else this.#items.delete(item.filter);
    this.#count(item, -1);
  }

  get(filter: string): readonly Item[] {
    return this.#items.get(filter) ?? NONE;
  }

  /** Whether adding this filter keeps the number of shapes within the limit. @param planned shapes about to be added */
  fits(filter: string, planned: Set<string>, maxShapes: number): boolean {
    const shape = shapeOf(filter);
    if (this.#shapes.has(shape) || planned.has(shape)) return true;
    if (this.#shapes.size + planned.size >= maxShapes) return false;
    planned.add(shape);
    return true;
  }

  matching(topic: string): readonly Item[] {
    let found: readonly Item[] = NONE;
    for (const filter of this.size <= FEW ? this.#items.keys() : this.#candidates(topic)) {
      const items = this.#items.get(filter);
      if (items !== undefined && matches(filter, topic)) found = found === NONE ? items : found.concat(items);
    }
    return found;
  }

  #candidates(topic: string): string[] {
    const levels = topic.split('/');
    const fill = (level: string, at: number): string => (level === 'x' ? (levels[at] ?? '') : level);
    return Array.from(this.#shapes.keys(), (shape) => (shape === '' ? topic : shape.split('/').map(fill).join('/')));
  }

  #count({ filter }: Item, change: 1 | -1): void {
    const shape = shapeOf(filter);
    const count = (this.#shapes.get(shape) ?? 0) + change;
    if (count > 0) this.#shapes.set(shape, count);
    else this.#shapes.delete(shape);
    this.size += change;
  }
}

function shapeOf(filter: string): string {
  const levels = filter.split('/').map((level) => (level === '+' || level === '#' ? level : 'x'));
  return levels.every((level) => level === 'x') ? '' : levels.join('/');
}
