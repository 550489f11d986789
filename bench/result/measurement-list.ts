/**
 * A result's figures as one list. An entry is one setting under one load in one environment, with the metrics of each round and what
 * limited it. The main table, the CSV, `compare` and the JSON's `measurements` read this list. It is computed from the released fields of
 * a result, so the results of earlier releases have it too.
 */
import type { MeasuredPoint } from '../advice/advise.js';
import type { Batching } from '../clients/client-settings.js';
import type { EnvironmentName } from '../plan/environments.js';
import type { Fault } from '../plan/fault.js';
import { type CellSettings, cellName } from '../plan/plan.js';
import { findSetting } from './comparisons.js';
import { groupBy, lostSpanMs, offeredIn } from './losses.js';
import type { Ranking } from './rankings.js';
import type {
  BatchingRisk,
  BenchResult,
  CellResult,
  CellRound,
  LatencyMs,
  LightLoadResult,
  Limit,
  SurvivalResult,
} from './result.js';
import type { RoundMark } from './round-marks.js';

type Result = Omit<BenchResult, 'advice' | 'answers'>;

/** docs/reference/benchmarks.md describes each load. */
export type LoadName =
  | ('peak' | 'one-write' | 'pipelined' | 'steady' | 'slow-follower' | 'curve' | 'baseline' | 'fsync-loop')
  | ('workload' | 'workload-peak' | 'kill-producer' | 'bad-byte' | Fault);

/** Values by the name of their metric. A metric that was not measured is absent or undefined. */
export type Metrics = Readonly<Record<string, number | undefined>>;

export interface MeasuredRound {
  readonly round: number;
  /** @see CellRound.extra */
  readonly extra?: number | undefined;
  readonly limitedBy?: Limit | undefined;
  readonly marks?: readonly RoundMark[] | undefined;
  readonly metrics: Metrics;
}

export interface Measurement {
  /** A baseline and the advice have only some of the settings. */
  readonly settings: Partial<CellSettings>;
  readonly environment: EnvironmentName;
  readonly load: LoadName;
  /** The limit of most rounds. */
  readonly limitedBy?: Limit | undefined;
  readonly rounds: readonly MeasuredRound[];
  /** The metrics of all rounds together, where a report shows such. */
  readonly overall?: Metrics;
}

/** A measurement of Varve or of the user's cluster, under a load that sets everything. */
export type SettingMeasurement = Measurement & { readonly settings: CellSettings };

export function measurementsOf(result: Result): Measurement[] {
  const { lightLoads = [], slowFollower, curves = [], survival, lossByBatching = [], batchingRisks = [] } = result;
  return [
    ...speedsOf(result),
    ...lightLoads.filter(({ load }) => load === 'steady').map((one) => steady('steady', one)),
    ...(slowFollower?.loads ?? []).map((one) => steady('slow-follower', one)),
    ...curves.map(({ settings, points }) =>
      entry(
        'curve',
        settings,
        points.map(({ ratePerSecond, consumer, ...point }) => ({
          offeredPerSecond: ratePerSecond,
          ...point,
          ...ofConsumer(consumer),
        })),
      ),
    ),
    ...[...survival, ...lossByBatching].map(fault),
    ...batchingRisks.flatMap(risks),
    ...workload(result),
    ...result.floors.map(({ kind, storage, recordBytes, recordsPerSync, rounds, summary }) => ({
      ...entry(
        kind === 'server' ? 'baseline' : 'fsync-loop',
        { flush: storage === 'disk' ? 'sync' : 'none', recordBytes },
        rounds.map(({ round: _, ...figures }) => ({ ...figures, recordsPerSync })),
      ),
      overall: { recordsPerSecond: summary.recordsPerSecond.median },
    })),
  ];
}

/** The part of the list whose producers send as fast as they can, or at the plan's own rate. */
export function speedsOf(result: Result): SettingMeasurement[] {
  return [...result.cells.map((cell) => peak(result, cell)), ...oneWrites(result), ...pipelined(result.rankings ?? [])];
}

export function findMeasurement(
  list: readonly SettingMeasurement[],
  load: LoadName,
  settings: CellSettings,
): SettingMeasurement | undefined {
  return findSetting(
    list.filter((one) => one.load === load),
    settings,
  );
}

/** A metric's value in each round that has it. */
export function valuesOf({ rounds }: Pick<Measurement, 'rounds'>, metric: string): number[] {
  return rounds.flatMap(({ metrics }) => metrics[metric] ?? []);
}

function entry<Settings extends Partial<CellSettings>>(load: LoadName, settings: Settings, rounds: readonly Metrics[]) {
  const environment = settings.environment ?? 'local';
  return { settings, environment, load, rounds: rounds.map((metrics, round): MeasuredRound => ({ round, metrics })) };
}

function latency({ p50Ms, p99Ms, p999Ms, maxMs }: LatencyMs): Metrics {
  return { p50Ms, p99Ms, p999Ms, maxMs };
}

function ofConsumer(consumer: LatencyMs | undefined): Metrics {
  return { consumerP50Ms: consumer?.p50Ms, consumerP99Ms: consumer?.p99Ms };
}

function perRecord(costs: Metrics = {}): Metrics {
  return Object.fromEntries(Object.entries(costs).map(([name, cost]) => [`${name}PerRecord`, cost]));
}

function peak({ comparisons = [] }: Result, { settings, rounds, summary }: CellResult): SettingMeasurement {
  const comparison = findSetting(comparisons, settings);
  return {
    ...entry('peak', settings, []),
    limitedBy: summary.limitedBy,
    rounds: rounds.map((one) => ({
      round: one.round,
      extra: one.extra,
      limitedBy: one.limitedBy,
      marks: one.marks,
      metrics: peakMetrics(one),
    })),
    overall: {
      recordsPerSecond: summary.recordsPerSecond.median,
      mbPerSecond: (summary.recordsPerSecond.median * settings.recordBytes) / 1e6,
      p50Ms: summary.p50Ms.median,
      p99Ms: summary.p99Ms.median,
      p999Ms: summary.p999Ms.median,
      compressionRatio: summary.compressionRatio.median,
      ...perRecord(summary.perRecord),
      ratioToReference: comparison?.ratio,
      ratioToReferenceLow: comparison?.interval?.low,
      ratioToReferenceHigh: comparison?.interval?.high,
    },
  };
}

function peakMetrics(round: CellRound): Metrics {
  const { recordsPerSecond, mbPerSecond, syncsPerSecond, recordsPerSync, compressionRatio, recordsPerBatch } = round;
  const { ratioToFloor, errors, yardstickMs, othersCpuPercent, processes, syncs, writtenPerByte, verified } = round;
  return {
    ...{
      recordsPerSecond,
      mbPerSecond,
      ...latency(round),
      syncsPerSecond,
      recordsPerSync,
      compressionRatio,
      recordsPerBatch,
    },
    ...{ ratioToFloor, errors, yardstickMs, othersCpuPercent },
    cpuUsPerRecord: processes?.reduce((sum, { cpuUsPerRecord }) => sum + cpuUsPerRecord, 0),
    syncP50Ms: syncs?.p50Ms,
    syncP99Ms: syncs?.p99Ms,
    journalBytesPerByte: writtenPerByte?.journal,
    verified: verified.verified,
    lost: verified.lost,
    ...perRecord({ ...round.perRecord }),
  };
}

/** A ranking times a single writer's rate in the same rounds as its latency. With acks=0 it has only the rate. */
function oneWrites({ lightLoads = [], rankings = [] }: Result): SettingMeasurement[] {
  const writers = lightLoads.filter(({ load }) => load === 'one');
  const rows = rankings.find(({ subject }) => subject === 'durability')?.rows ?? [];
  return groupBy([...writers, ...rows], ({ settings }) => cellName(settings)).map(([first]) => {
    const { settings } = first!;
    const writer = findSetting(writers, settings);
    const rates = findSetting(rows, settings)?.rates ?? [];
    const times = writer ? (writer.roundsP50Ms ?? [writer.p50Ms]) : [];
    const length = Math.max(times.length, rates.length);
    const rounds = Array.from({ length }, (_, i) => ({ recordsPerSecond: rates[i], p50Ms: times[i] }));
    return { ...entry('one-write', settings, rounds), ...(writer && { overall: latency(writer) }) };
  });
}

/** A setting that is in several rankings has the same rounds in each. Its gain is over the first row of the batch sizes or codecs. */
function pipelined(rankings: readonly Ranking[]): SettingMeasurement[] {
  const rows = rankings.flatMap(({ subject, rows }) =>
    subject === 'durability' ? [] : rows.map((row) => ({ ...row, subject, first: rows[0]! })),
  );
  return groupBy(rows, ({ settings }) => cellName(settings)).map((same) => {
    const { settings, limitedBy, rates, rounds } = same.toSorted((a, b) => b.rates.length - a.rates.length)[0]!;
    const gainOver = (subject: Ranking['subject'], round: number): number | undefined => {
      const reference = same.find((one) => one.subject === subject)?.first.rates[round];
      return reference && rates[round]! / reference;
    };
    return {
      ...entry('pipelined', settings, []),
      limitedBy,
      rounds: rates.map((recordsPerSecond, round) => {
        const { limitedBy, ...figures } = rounds?.[round] ?? { recordsPerSecond };
        const gains = { batchGain: gainOver('batch', round), codecGain: gainOver('compression', round) };
        return { round, limitedBy, metrics: { ...figures, ...gains } };
      }),
    };
  });
}

function steady(load: LoadName, one: LightLoadResult): SettingMeasurement {
  const metricsOf = (figures: LatencyMs & { readonly consumer?: LatencyMs; readonly records?: number }): Metrics => ({
    offeredPerSecond: one.ratePerSecond,
    records: figures.records,
    ...latency(figures),
    ...ofConsumer(figures.consumer),
  });
  return { ...entry(load, one.settings, (one.rounds ?? []).map(metricsOf)), overall: metricsOf(one) };
}

/** Each injection of a fault is a round. */
function fault({ fault, settings, strikes, unavailableMs }: SurvivalResult): SettingMeasurement {
  const rounds = strikes.map((strike) => {
    const { recordsPerSecond, lost, windowMs } = strike;
    const offeredPerSecond = offeredIn(strike, settings);
    if (lost === null) return { offeredPerSecond, recordsPerSecond };
    return { offeredPerSecond, recordsPerSecond, lost, lostSpanMs: lostSpanMs(lost, windowMs ?? 0, offeredPerSecond) };
  });
  return { ...entry(fault, settings, rounds), overall: { unavailableMs } };
}

function batchingOf({ batchBytes: batch, lingerMs, compression }: Batching): Partial<CellSettings> {
  return { acks: 'all', batch, lingerMs, compression };
}

function risks({ settings, ratePerSecond: offeredPerSecond, producerKills, flips }: BatchingRisk): Measurement[] {
  const safe = { ...batchingOf(settings), flush: 'sync' } as const;
  const kills = producerKills.map(({ neverArrived, acknowledgedLost: lost }) => ({
    offeredPerSecond,
    neverArrived,
    lost,
  }));
  return [
    entry('kill-producer', safe, kills),
    ...flips.map(({ replicas, unreadable: lost }) =>
      entry('bad-byte', { ...safe, replicas }, [{ offeredPerSecond, lost }]),
    ),
  ];
}

function workload({ workloadAdvice: advice }: Result): Measurement[] {
  if (advice === undefined) return [];
  const { present, rejected, codecStep, advised, environment } = advice;
  const points = [present, ...rejected, codecStep, advised].filter((one) => one !== undefined);
  return points.flatMap(({ settings: batching, measured, unsentRecords }: MeasuredPoint) => {
    const settings = { ...batchingOf(batching), ...(environment !== 'local' && { environment }) };
    const { p50Ms, p99Ms, recordsPerBatch, bytesPerRecord, computedBytesPerRecord, nodesCpuUs, peakRates } = measured;
    const overall = {
      ...{ offeredPerSecond: advice.workload.ratePerSecond, p50Ms, p99Ms, recordsPerBatch, bytesPerRecord },
      ...{ computedBytesPerRecord, nodesCpuUsPerRecord: nodesCpuUs, unsentRecords },
    };
    const peaks = peakRates.map((recordsPerSecond) => ({ recordsPerSecond }));
    return [{ ...entry('workload', settings, []), overall }, entry('workload-peak', settings, peaks)];
  });
}
