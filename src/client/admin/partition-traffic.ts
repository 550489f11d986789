/** Measures how fast partitions are written to, from the statuses of their leaders. */
import type { PartitionStatus } from '../../cluster/status.js';
import { NOTABLE_BYTES_PER_SECOND } from '../../controller/balance/traffic-plan.js';
import { type Environment, sleep } from '../../system/environment.js';

type Sample = ReadonlyMap<string, Pick<PartitionStatus, 'logStart' | 'logEnd' | 'sizeBytes'>>;

/** A cluster that is nearly idle for this long is not measured further. */
const PROBE_MS = 1000;
/** A rate is the median of several intervals, so that one burst or pause moves no data. */
const INTERVALS = 5;
const INTERVAL_MS = 2000;

/**
 * @param takeSample reads the status of each partition that has a leader
 * @returns bytes a second, under the keys of the samples
 */
export async function measureTraffic(
  environment: Environment,
  takeSample: () => Promise<Sample>,
): Promise<Map<string, number>> {
  let sample = await takeSample();
  const ratesOver = async (ms: number): Promise<Map<string, number>> => {
    const before = sample;
    const beganAt = environment.monotonic();
    await sleep(environment, ms);
    sample = await takeSample();
    return ratesBetween(before, sample, (environment.monotonic() - beganAt) / 1000);
  };
  const total = [...(await ratesOver(PROBE_MS)).values()].reduce((sum, rate) => sum + rate, 0);
  if (total < NOTABLE_BYTES_PER_SECOND) return new Map();
  const intervals: Map<string, number>[] = [];
  while (intervals.length < INTERVALS) intervals.push(await ratesOver(INTERVAL_MS));
  const medianOf = (key: string): number => {
    const rates = intervals.flatMap((each) => each.get(key) ?? []).sort((a, b) => a - b);
    return rates[Math.floor(rates.length / 2)] ?? 0;
  };
  return new Map(Array.from(sample.keys(), (key) => [key, medianOf(key)]));
}

function ratesBetween(earlier: Sample, later: Sample, seconds: number): Map<string, number> {
  const rates = new Map<string, number>();
  for (const [key, { logStart, logEnd, sizeBytes = 0 }] of later) {
    const before = earlier.get(key);
    if (before === undefined) continue;
    const grownBytes = sizeBytes - (before.sizeBytes ?? 0);
    // Retention and compaction hide the growth. The new records are then taken to be of the log's mean size.
    const isTrimmed = logStart !== before.logStart || grownBytes < 0;
    const estimatedBytes = (Math.max(0, logEnd - before.logEnd) * sizeBytes) / Math.max(1, logEnd - logStart);
    rates.set(key, Math.round((isTrimmed ? estimatedBytes : grownBytes) / seconds));
  }
  return rates;
}
