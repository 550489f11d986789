/** `npm test` runs each test at the smallest size that shows its property; `npm run test:long -- full-size` at the large one. */
export function sized<T>(small: T, full: T): T {
  return process.env['FULL_SIZE'] === undefined ? small : full;
}
