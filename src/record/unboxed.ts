/**
 * An integer that came out of floating-point arithmetic or an array of doubles, in V8's small form if it fits. Until code is optimized,
 * such a value is a heap number. Once one is stored in a field, V8 keeps that field of every object of the class in a box of its own,
 * and each use of an offset then costs a cache miss.
 */
export function unboxed(integer: number): number {
  return Math.trunc(integer);
}
