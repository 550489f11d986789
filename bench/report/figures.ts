/** The view of a benchmark result that the reports read (`Report`), and the functions that look up figures in its list of measurements. */
import { NODES } from '../cluster/cluster.js';
import { FAULT_NAMES } from '../plan/fault.js';
import { type CellSettings, cellName } from '../plan/plan.js';
import { findSetting } from '../result/comparisons.js';
import type { FaultMeasurement, Measurement, Metrics, SettingLoad, SettingMeasurement } from '../result/measurement.js';
import { measurementsOf } from '../result/measurement-list.js';
import type { UnansweredResult } from '../result/result.js';

/**
 * The fields of a result from which the list of measurements is computed. `Report` omits them, so that every output reads the list and no
 * two outputs can disagree.
 */
type ListedField =
  | ('cells' | 'floors' | 'comparisons' | 'curves' | 'lightLoads' | 'slowFollower' | 'slicedRates')
  | ('kills' | 'survival' | 'lossByBatching' | 'batchingRisks');

export type Report<Result = UnansweredResult> = Omit<Result, ListedField | 'measurements'> & {
  readonly measurements: readonly Measurement[];
};

export function reportOf<Result extends UnansweredResult>(result: Result): Report<Result> {
  return { ...result, measurements: measurementsOf(result) };
}

export function under({ measurements }: Report, load: SettingLoad): SettingMeasurement[] {
  return measurements.filter((one): one is SettingMeasurement => one.load === load);
}

export function measured(report: Report, load: SettingLoad, settings: CellSettings): SettingMeasurement | undefined {
  return findSetting(under(report, load), settings);
}

/** The measurement of a load in one of the main table's columns. @param writers undefined for a producer that does not wait */
export function slicedIn(
  report: Report,
  settings: CellSettings,
  writers: number | undefined,
): SettingMeasurement | undefined {
  const column = under(report, writers === undefined ? 'pipelined' : 'writers').filter(
    (one) => one.writers === writers,
  );
  return findSetting(column, settings);
}

/**
 * The measurements of injected node faults.
 * @param rate 'moderate' selects those that compare batching, and 'equal' those that compare acks and flush settings. Default: all
 */
export function faultsIn({ measurements }: Report, rate?: 'moderate' | 'equal'): FaultMeasurement[] {
  const faults = measurements.filter((one): one is FaultMeasurement => FAULT_NAMES.some((name) => name === one.load));
  return faults.filter((one) => rate === undefined || (one.rate === 'moderate') === (rate === 'moderate'));
}

/** The faults of a question's row, or in a preset those with the same acks, flush and replicas, at any rate, batch size and codec. */
export function faultsOf(report: Report, { environment: _, ...row }: CellSettings): FaultMeasurement[] {
  if (report.plan.mainTableOnly)
    return faultsIn(report, 'equal').filter(({ settings }) => cellName(settings) === cellName(row));
  const { acks, flush, replicas = NODES } = row;
  return faultsIn(report).filter(
    ({ settings }) => settings.acks === acks && settings.flush === flush && (settings.replicas ?? NODES) === replicas,
  );
}

/** One setting's throughput and latency. Unmeasured values are undefined. */
export interface Figures {
  readonly settings: CellSettings;
  readonly peak: SettingMeasurement | undefined;
  readonly one: Metrics | undefined;
  readonly steady: Metrics | undefined;
}

export function figuresOf(report: Report, settings: CellSettings): Figures {
  const peak = measured(report, 'peak', settings);
  const steady = report.plan.ratePerSecond === undefined ? measured(report, 'steady', settings) : peak;
  return { settings, peak, one: measured(report, 'one-write', settings)?.overall, steady: steady?.overall };
}
