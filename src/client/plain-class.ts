/**
 * Creates constructors for plain objects that are allocated once per record.
 *
 * V8 pretenures object literals: once most objects from one literal survive a collection, it allocates all later ones
 * in the old generation, where they keep their buffers alive until a full collection. In some runs that doubles the
 * cost of a record. V8 does not pretenure objects from constructors.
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
