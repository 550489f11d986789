/**
 * Merges duplicates in a request, so that a few bytes cannot ask for a large answer many times. An array keeps the
 * first of equal values. Structures that differ only in their arrays are merged by joining those arrays; a null array,
 * which means "all", wins.
 */
import { createHash } from 'node:crypto';
import { HASHED_LENGTH_MAX } from './reader.js';
import { type Field, type Fields, parseFields } from './schema.js';

type Struct = Record<string, unknown>;

const shapes = new WeakMap<Fields, { readonly arrays: readonly Field[]; readonly others: readonly Field[] }>();

function shapeOf(fields: Fields): NonNullable<ReturnType<typeof shapes.get>> {
  if (!shapes.has(fields)) {
    const all = parseFields(fields);
    shapes.set(fields, { arrays: all.filter(({ isArray }) => isArray), others: all.filter(({ isArray }) => !isArray) });
  }
  return shapes.get(fields)!;
}

/** Merges duplicates in a decoded message, in place. @returns the number of array elements that are left */
export function mergeRepeats(fields: Fields, message: Struct): number {
  let elements = 0;
  for (const { name, type } of shapeOf(fields).arrays) {
    let values = message[name] as unknown[] | null;
    if (values === null) continue;
    if (values.length > 1) values = typeof type === 'string' ? [...new Set(values)] : merged(type, values as Struct[]);
    message[name] = values;
    elements += values.length;
    if (typeof type !== 'string') for (const value of values) elements += mergeRepeats(type, value as Struct);
  }
  return elements;
}

function keyOf(fields: readonly Field[], value: Struct): string {
  const key = JSON.stringify(fields.map(({ name }) => value[name]));
  return key.length > HASHED_LENGTH_MAX ? createHash('sha256').update(key).digest('hex') : key;
}

function merged(fields: Fields, values: readonly Struct[]): Struct[] {
  const { arrays, others } = shapeOf(fields);
  const firsts = new Map<unknown, Struct>();
  for (const value of values) {
    const key = others.length === 1 ? value[others[0]!.name] : keyOf(others, value);
    const first = firsts.get(key);
    if (first === undefined) firsts.set(key, value);
    else {
      for (const { name } of arrays) {
        if (value[name] === null) first[name] = null;
        else if (first[name] !== null)
          for (const each of value[name] as unknown[]) (first[name] as unknown[]).push(each);
      }
    }
  }
  return [...firsts.values()];
}
