/** Computes a setting's throughput, latency and loss, for the recommendations, the overview chart and the tables. */
import { median, typicalRatio } from '../../harness/statistics.js';
import { type CellSettings, referencesOf } from '../plan/plan.js';
import { findSetting, ratiosOf, type SettingComparison } from '../result/comparisons.js';
import { worstOf } from '../result/losses.js';
import type { BenchResult, CellSummary, LightLoadResult, SurvivalResult } from '../result/result.js';

export type Measurements = Omit<BenchResult, 'advice' | 'recommendation' | 'answers'>;

/** One setting's throughput, latency and loss. Unmeasured values are undefined. */
export interface Figures {
  readonly settings: CellSettings;
  /** Throughput, computed as the reference's median × the paired ratio. The setting's own median would disagree with that ratio. */
  readonly recordsPerSecond: number | undefined;
  readonly comparison: SettingComparison | undefined;
  readonly summary: CellSummary | undefined;
  readonly one: LightLoadResult | undefined;
  readonly steady: Pick<LightLoadResult, 'p50Ms' | 'p99Ms' | 'perRecord'> | undefined;
}

export function figuresOf(
  { plan, cells, comparisons, lightLoads = [] }: Measurements,
  settings: CellSettings,
): Figures {
  const summary = findSetting(cells, settings)?.summary;
  const reference = referencesOf({ ...plan, recordBytes: [settings.recordBytes] }).find(
    ({ environment }) => environment === settings.environment,
  );
  const ratios = reference === undefined ? [] : ratiosOf(cells, settings, reference);
  const under = (load: LightLoadResult['load']) =>
    findSetting(
      lightLoads.filter((one) => one.load === load),
      settings,
    );
  const atRate = summary && { p50Ms: summary.p50Ms.median, p99Ms: summary.p99Ms.median };
  return {
    settings,
    recordsPerSecond:
      ratios.length === 0
        ? summary?.recordsPerSecond.median
        : median(findSetting(cells, reference!)!.rounds.map((round) => round.recordsPerSecond)) *
          typicalRatio(ratios).ratio,
    comparison: findSetting(comparisons, settings),
    summary,
    one: under('one'),
    steady: plan.ratePerSecond === undefined ? under('steady') : atRate,
  };
}

/** The results of all faults injected with this acks and flush setting, at any rate, batch size and codec. */
export function faultsOf({ survival, lossByBatching }: Measurements, { acks, flush }: CellSettings): SurvivalResult[] {
  return [...survival, ...lossByBatching].filter(({ settings }) => settings.acks === acks && settings.flush === flush);
}

export function worstLoss(result: Measurements, settings: CellSettings): SurvivalResult | undefined {
  const faults = faultsOf(result, settings);
  return faults.length === 0 ? undefined : worstOf(faults);
}
