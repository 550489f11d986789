/** A table's keys as Latin-1 strings of their bytes, which sort as the bytes do, and ordered maps of them. */
import sortedBtree from 'sorted-btree';

// The package is CommonJS with a default export, which only some loaders unwrap.
export const BTree = sortedBtree.default ?? sortedBtree;

export type KeyMap<Value> = InstanceType<typeof BTree<string, Value>>;

export const keyOf = (bytes: Buffer): string => bytes.toString('latin1');
export const bytesOf = (key: string): Buffer => Buffer.from(key, 'latin1');
export const compareKeys = (a: string, b: string): number => (a < b ? -1 : a === b ? 0 : 1);

/** An ordered map whose `clone` takes constant time, since nodes are copied on write. */
export function keyMap<Value>(entries?: [string, Value][]): KeyMap<Value> {
  return new BTree<string, Value>(entries, compareKeys);
}
