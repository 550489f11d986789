/** Counters of a process, and how a probe inside the process hands them to the benchmark. */
import { writeSync } from 'node:fs';

/** Counters by name. A name is a kind, such as `promises`, or a kind and its part, such as `system calls: read`. */
export type Counts = Readonly<Record<string, number>>;

export const PROBE_SIGNAL = 'SIGUSR2';
/** Begins the line of output that has a probe's counts as JSON. */
export const PROBE_MARK = 'probe counts ';

/** Makes this process print its cumulative counts whenever it gets PROBE_SIGNAL. */
export function reportOnSignal(read: () => Counts): void {
  process.on(PROBE_SIGNAL, () => writeSync(1, `${PROBE_MARK}${JSON.stringify(read())}\n`));
}

/** `(a − b) ÷ divisor` for each counter. A missing counter is 0. */
export function difference(a: Counts, b: Counts, divisor = 1): Counts {
  return Object.fromEntries(
    Object.keys({ ...a, ...b }).map((name) => [name, ((a[name] ?? 0) - (b[name] ?? 0)) / divisor]),
  );
}
