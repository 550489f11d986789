/** What the JavaScript programs share. Their last two arguments are the bootstrap servers and the prefix of names. */
import { setTimeout as delay } from 'node:timers/promises';

const WAIT_LIMIT_MS = 120_000;

export const T0 = 1_600_000_000_000;
export const [address, prefix] = process.argv.slice(-2);
export const brokers = address.split(',');
export const print = (name, ...words) => console.log(`${name}: ${words.flat().join(' ')}`);
export const range = (count, make) => Array.from({ length: count }, (_, i) => make(i));

export async function until(what, holds) {
  for (const deadline = performance.now() + WAIT_LIMIT_MS; !(await holds()); await delay(20)) {
    if (performance.now() > deadline) throw new Error(`timed out waiting for ${what}`);
  }
}

/** The lowest and highest offset of the records, and their number. */
export function span(offsets) {
  return `${offsets.length} records, offsets ${Math.min(...offsets)}-${Math.max(...offsets)}`;
}
