/** Arrival patterns for the open loop. At the same rate, bursts stress a target differently from evenly spaced records. */
export const ARRIVALS = ['constant', 'poisson', 'burst'] as const;

/** 'constant': evenly spaced. 'poisson': independent, as from many clients. 'burst': each 100 ms of records at once. */
export type Arrivals = (typeof ARRIVALS)[number];

export interface OfferedRate {
  /** Records per second, summed over all producers. */
  readonly perSecond: number;
  /** Records that are overdue by more than this are skipped, so no burst follows an outage. Default: none are. */
  readonly backlogMsMax?: number;
  /** The arrival pattern. Default: 'constant'. */
  readonly arrivals?: Arrivals;
}

const BURST_MS = 100;

/** Milliseconds from one record of a producer to its next one; they are `meanMs` on average. */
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
