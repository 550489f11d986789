/**
 * Lowers V8's optimization threshold. With batches of a megabyte, a busy node runs its request path only a hundred
 * times a second, and the V8 of Node.js 20, which has no middle tier, would take minutes to optimize it. With the lower
 * threshold, three nodes needed 0.88 of the CPU time for each 1 KiB record of Kafka's Java client (median of 10 paired
 * rounds; quartiles 0.74 and 1.05). Only `varve node` sets it, never the library.
 *
 * A lower threshold also makes V8 compile election and catch-up code while it runs, which on few cores doubles the
 * failover time. So the threshold is lowered only once a node has run for a while and carries bulk traffic.
 */
import { readFileSync } from 'node:fs';
import { setFlagsFromString } from 'node:v8';

const LOOK_MS = 10_000;
const BULK_BYTES = 100 * 2 ** 20;

/** Bytes moved through all sockets and files of this process; 0 if the OS does not report them. */
export function transferredBytes(): number {
  try {
    const counters = readFileSync('/proc/self/io', 'latin1').matchAll(/^[rw]char: (\d+)$/gm);
    return Array.from(counters).reduce((sum, [, bytes]) => sum + Number(bytes), 0);
  } catch {
    return 0;
  }
}

/** Calls `onBulk` once, after the first interval with bulk traffic. */
export function whenBulk(transferred: () => number, onBulk: () => void): void {
  let before = transferred();
  const timer = setInterval(() => {
    const now = transferred();
    if (now - before >= BULK_BYTES) {
      clearInterval(timer);
      onBulk();
    }
    before = now;
  }, LOOK_MS).unref();
}

export function compileEagerlyUnderLoad(): void {
  // Later V8 versions do not have the flag that is set here.
  if (!process.versions.v8.startsWith('11.')) return;
  whenBulk(transferredBytes, () => setFlagsFromString('--interrupt-budget=12000'));
}
