/**
 * Converts an integer from floating-point arithmetic or a Float64Array to V8's small-integer form, if it fits. In
 * unoptimized code such a value is a heap number. Storing one in a field makes V8 box that field in every object of the
 * class, and each use of an offset then costs a cache miss.
 */
export function unboxed(integer: number): number {
  return Math.trunc(integer);
}
