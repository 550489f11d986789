/**
 * When records are due in the open loop. The rate is the same; what a target makes of a thousand records at once is another question
 * than what it makes of one every millisecond.
 */
export const ARRIVALS = ['constant', 'poisson', 'burst'] as const;

/**
 * 'constant': at even distances. 'poisson': independently of each other, as many clients send them together. 'burst': all that is due
 * in a tenth of a second at its beginning.
 */
export type Arrivals = (typeof ARRIVALS)[number];

export interface OfferedRate {
  /** Records, over all producers. */
  readonly perSecond: number;
  /** Records that are overdue by more than this are skipped, so no burst follows an outage. Default: none are. */
  readonly backlogMsMax?: number;
  /** Default: 'constant'. */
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
