/**
 * Makes a constructor of plain objects, for those that are created for every record.
 *
 * V8 watches object literals: once most objects of one have survived a collection, it allocates all later ones in the old generation,
 * where they keep their buffers alive until a full collection. That doubles the cost of a record, in some runs and not in others. It
 * does not watch constructors.
 */
export function plainClass<T, Args extends unknown[]>(
  initialize: (this: { -readonly [Key in keyof T]: T[Key] }, ...args: Args) => void,
): new (
  ...args: Args
) => T {
  initialize.prototype = Object.prototype;
  return initialize as unknown as new (
    ...args: Args
  ) => T;
}
