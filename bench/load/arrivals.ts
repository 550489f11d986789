/** Arrival patterns for the open loop. At the same rate, bursts stress a target differently from evenly spaced records. */
export const ARRIVALS = ['constant', 'poisson', 'burst'] as const;

/** 'constant': evenly spaced. 'poisson': independent, as from many clients. 'burst': each 100 ms of records at once. */
export type Arrivals = (typeof ARRIVALS)[number];

export interface OfferedRate {
  /** Records per second, summed over all producers. */
  readonly perSecond: number;
  /** Records overdue by more than this are skipped, so that no burst follows an outage. Default: no limit. */
  readonly backlogMsMax?: number;
  /** The arrival pattern. Default: 'constant'. */
  readonly arrivals?: Arrivals;
}

const BURST_MS = 100;
const SUSTAINED_SHARE = 0.9;
/** A slow load has so few records in a measurement that its rate is uncertain by this much. */
const ROUNDING_PER_SECOND = 4;

/** Whether a load reached the rate that was offered. Only then may its figures be stated as those of that rate. */
export function isSustained(reachedPerSecond: number, offeredPerSecond: number): boolean {
  return reachedPerSecond >= SUSTAINED_SHARE * offeredPerSecond - ROUNDING_PER_SECOND;
}

/** Returns a generator of the delays between a producer's records, in milliseconds, with a mean of `meanMs`. */
export function gapsOf(arrivals: Arrivals, meanMs: number, random: () => number): () => number {
  switch (arrivals) {
    case 'constant':
      return () => meanMs;
    case 'poisson':
      return () => -Math.log(1 - random()) * meanMs;
    case 'burst': {
      const records = Math.max(1, Math.round(BURST_MS / meanMs));
      let sent = 0;
      return () => (++sent % records === 0 ? records * meanMs : 0);
    }
  }
}
