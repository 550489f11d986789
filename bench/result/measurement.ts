/** An entry of the list of measurements: one setting under one load in one environment, with the metrics of each round and what limited it. */
import type { EnvironmentName } from '../plan/environments.js';
import type { Fault } from '../plan/fault.js';
import type { LossPromise } from '../plan/guarantee.js';
import type { CellSettings } from '../plan/plan.js';
import type { StrikeRate } from '../plan/strikes.js';
import type { SettingComparison } from './comparisons.js';
import type { LatencyMs, Limit, RecordCosts } from './result.js';
import type { RoundMark } from './round-marks.js';

/** The loads whose measurements have complete `CellSettings`. docs/reference/benchmarks.md describes each load. */
export type SettingLoad = 'peak' | 'one-write' | 'writers' | 'pipelined' | 'steady' | 'slow-follower' | 'curve' | Fault;
export type LoadName =
  | SettingLoad
  | 'baseline'
  | 'fsync-loop'
  | 'workload'
  | 'workload-peak'
  | 'kill-producer'
  | 'bad-byte';

export type MetricName =
  | ('offeredPerSecond' | 'recordsPerSecond' | 'mbPerSecond' | 'records' | 'verified' | 'errors' | 'deletedRecords')
  | (keyof LatencyMs | 'consumerP50Ms' | 'consumerP99Ms' | 'behindMs' | 'followerDelayMs')
  | ('ratioToFloor' | `ratioToReference${'' | 'Low' | 'High'}`)
  | ('compressionRatio' | 'recordsPerBatch' | 'bytesPerRecord' | 'computedBytesPerRecord' | 'journalBytesPerByte')
  | ('syncsPerSecond' | 'recordsPerSync' | 'syncP50Ms' | 'syncP99Ms' | 'yardstickMs' | 'othersCpuPercent')
  | `${keyof RecordCosts | 'cpuUs'}PerRecord`
  | ('lost' | 'lostSpanMs' | 'unavailableMs' | 'neverArrived' | 'unsentRecords');

/** A metric that was not measured is absent or undefined. */
export type Metrics = { readonly [Name in MetricName]?: number | undefined };

export interface MeasuredRound {
  readonly round: number;
  /** @see CellRound.extra */
  readonly extra?: number | undefined;
  readonly limitedBy?: Limit | undefined;
  readonly marks?: readonly RoundMark[] | undefined;
  /** The load during a fault. */
  readonly rate?: StrikeRate;
  readonly metrics: Metrics;
}

export interface Measurement {
  /** Only some of the settings are present for a baseline, and for the measurements behind the workload advice. */
  readonly settings: Partial<CellSettings>;
  readonly environment: EnvironmentName;
  readonly load: LoadName;
  /** Set for the load 'writers'. */
  readonly writers?: number;
  /** The bottleneck that more than half of the rounds had. */
  readonly limitedBy?: Limit | undefined;
  readonly rounds: readonly MeasuredRound[];
  /** The metrics over all rounds together. Absent if no report shows them. */
  readonly overall?: Metrics;
  /** How a peak rate compares with that of the safest setting. */
  readonly comparison?: SettingComparison;
  /**
   * The part that these settings play in the workload advice: the user's present settings, a candidate that was rejected, the present
   * settings with only the codec changed, or the advised settings.
   */
  readonly role?: 'present' | 'rejected' | 'codec' | 'advised';
}

export interface SettingMeasurement extends Measurement {
  readonly settings: CellSettings;
  readonly load: SettingLoad;
}

/**
 * The measurement of one kind of fault. Each injection of the fault is a round, and `overall` and `rate` are those of the worst injection.
 * The metric `lost` is absent if the log could not be read back.
 */
export interface FaultMeasurement extends SettingMeasurement {
  readonly load: Fault;
  readonly overall: Metrics;
  readonly rate: StrikeRate;
  readonly mayLose: LossPromise['mayLose'];
  /** Whether the partition stayed offline until an operator accepted a loss. */
  readonly wasOffline: boolean;
  /** Describes the violated guarantee, if any. */
  readonly violation: string | undefined;
}

/** A metric's value in each round that has it. */
export function valuesOf(measurement: Pick<Measurement, 'rounds'> | undefined, metric: MetricName): number[] {
  return measurement?.rounds.flatMap(({ metrics }) => metrics[metric] ?? []) ?? [];
}
