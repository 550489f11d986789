/** `npm test` runs each test at the smallest size that shows its property; `npm run test:long -- full-size` at the large one. */
export function sized<T>(small: T, full: T): T {
  return process.env['FULL_SIZE'] === undefined ? small : full;
}

/** Tests that count their seeds start at this one. `npm run check -- NAME --seed N` sets it. */
export const FIRST_SEED = Number(process.env['FIRST_SEED'] ?? 1);

export function seedsOf(count: number | string): number[] {
  return Array.from({ length: Number(count) }, (_, i) => FIRST_SEED + i);
}
