/** Light loads for measuring latency. At the maximum rate, queueing hides the cost of acks, flush and linger. */
import { type BenchPlan, type CellSettings, changesOf, durabilitiesOf, referencesOf } from './plan.js';

const RECORDS_PER_SECOND = 5000;
const BYTES_PER_SECOND = 5 * 2 ** 20;
/** The moderate load's share of the maximum rate. */
const MODERATE_SHARE = 0.5;

export interface LightLoad {
  readonly settings: CellSettings;
  /** 'one': a single record in flight. 'steady': one producer at a moderate fixed rate. */
  readonly load: 'one' | 'steady';
}

export function lightLoadsOf(plan: BenchPlan): LightLoad[] {
  if (plan.lightLoads !== true || plan.acks.every((acks) => acks === 0)) return [];
  return referencesOf(plan).flatMap((reference): LightLoad[] => {
    const changes = changesOf(plan, reference);
    // With acks=0 a producer waits for nothing, so it has no latency.
    const durabilities = durabilitiesOf(plan, reference).filter(({ acks }) => acks !== 0);
    // A short run takes its latency under load from the workload.
    const steady = plan.oneChange ? [] : [...durabilities, ...changes.lingerMs];
    return [
      ...steady.map((settings) => ({ settings, load: 'steady' as const })),
      ...durabilities.toReversed().map((settings) => ({ settings, load: 'one' as const })),
    ];
  });
}

export function steadyRate(recordBytes: number, maximumRate: number): number {
  const rate = Math.min(RECORDS_PER_SECOND, BYTES_PER_SECOND / recordBytes, MODERATE_SHARE * maximumRate);
  return Math.max(1, Number(rate.toPrecision(1)));
}
