/** Computes a setting's throughput, latency and loss, for the recommendations, the overview and the tables. */
import type { CellSettings } from '../plan/plan.js';
import { findSetting, type SettingComparison } from '../result/comparisons.js';
import type { BenchResult, CellSummary, LightLoadResult, SurvivalResult } from '../result/result.js';

export type Measurements = Omit<BenchResult, 'advice' | 'recommendation' | 'answers' | 'clientSettings'>;

/** One setting's throughput, latency and loss. Unmeasured values are undefined. */
export interface Figures {
  readonly settings: CellSettings;
  readonly comparison: SettingComparison | undefined;
  readonly summary: CellSummary | undefined;
  readonly one: LightLoadResult | undefined;
  readonly steady: Pick<LightLoadResult, 'p50Ms' | 'p99Ms' | 'consumer'> | undefined;
}

export function figuresOf(
  { plan, cells, comparisons, lightLoads = [] }: Measurements,
  settings: CellSettings,
): Figures {
  const summary = findSetting(cells, settings)?.summary;
  const under = (load: LightLoadResult['load']) =>
    findSetting(
      lightLoads.filter((one) => one.load === load),
      settings,
    );
  const atRate = summary && { p50Ms: summary.p50Ms.median, p99Ms: summary.p99Ms.median };
  return {
    settings,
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
