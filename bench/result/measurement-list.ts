/**
 * Builds one list of all measurements in a result. The terminal report, the HTML page, the CSV, `compare` and the JSON's `measurements` all
 * read this list. It is computed from fields that earlier releases also wrote, so it can be built for their results too.
 */
import { median } from '../../harness/statistics.js';
import type { Batching } from '../clients/client-settings.js';
import type { CellSettings } from '../plan/plan.js';
import { findSetting } from './comparisons.js';
import { lostSpanMs, offeredIn, worstStrike } from './losses.js';
import type {
  FaultMeasurement,
  LoadName,
  MeasuredRound,
  Measurement,
  Metrics,
  SettingMeasurement,
} from './measurement.js';
import type {
  BatchingRisk,
  CellResult,
  CellRound,
  LatencyMs,
  LightLoadResult,
  RecordCosts,
  StrikeFigures,
  SurvivalResult,
  UnansweredResult as Result,
} from './result.js';
import type { SlicedRates } from './sliced-rates.js';

export function measurementsOf(result: Result): Measurement[] {
  const { lightLoads = [], slowFollower, curves = [], survival, lossByBatching = [], batchingRisks = [] } = result;
  return [
    ...peaksOf(result),
    ...lightLoads.filter(({ load }) => load === 'one').map(oneWrite),
    ...(result.slicedRates ?? []).map(sliced),
    ...lightLoads.filter(({ load }) => load === 'steady').map((one) => steady('steady', one)),
    ...(slowFollower?.loads ?? []).map((one) => steady('slow-follower', one, slowFollower!.delayMs)),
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
    ...[...survival, ...lossByBatching].map(faultMeasurement),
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

/** The measurements in which all producers send as fast as they can, or at the plan's fixed rate. */
export function peaksOf(result: Result): SettingMeasurement[] {
  return result.cells.map((cell) => peak(result, cell));
}

function entry<Load extends LoadName, Settings extends Partial<CellSettings>>(
  load: Load,
  settings: Settings,
  rounds: readonly Metrics[],
) {
  const environment = settings.environment ?? 'local';
  return { settings, environment, load, rounds: rounds.map((metrics, round): MeasuredRound => ({ round, metrics })) };
}

function latency({ p50Ms, p99Ms, p999Ms, maxMs }: LatencyMs): Metrics {
  return { p50Ms, p99Ms, p999Ms, maxMs };
}

function ofConsumer(consumer: LatencyMs | undefined): Metrics {
  return { consumerP50Ms: consumer?.p50Ms, consumerP99Ms: consumer?.p99Ms };
}

function perRecord(costs: Partial<RecordCosts> = {}): Metrics {
  return Object.fromEntries(Object.entries(costs).map(([name, cost]) => [`${name}PerRecord`, cost]));
}

function peak({ comparisons = [] }: Result, { settings, rounds, summary }: CellResult): SettingMeasurement {
  const comparison = findSetting(comparisons, settings);
  return {
    ...entry('peak', settings, []),
    ...(comparison && { comparison }),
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
    ...perRecord(round.perRecord),
  };
}

function oneWrite(writer: LightLoadResult): SettingMeasurement {
  const rounds = (writer.roundsP50Ms ?? [writer.p50Ms]).map((p50Ms) => ({ p50Ms }));
  return { ...entry('one-write', writer.settings, rounds), overall: latency(writer) };
}

/** Each slice is a round. One without samples has no rate. */
function sliced({ settings, writers, rates, limitedBy, clientCpuUs, ...batches }: SlicedRates): SettingMeasurement {
  const rounds = rates.map((rate) => (rate > 0 ? { recordsPerSecond: rate } : {}));
  return {
    ...entry(writers === undefined ? 'pipelined' : 'writers', settings, rounds),
    ...(writers !== undefined && { writers }),
    limitedBy,
    overall: {
      recordsPerSecond: median(rates.filter((rate) => rate > 0)),
      ...batches,
      clientCpuUsPerRecord: clientCpuUs,
    },
  };
}

function steady(load: 'steady' | 'slow-follower', one: LightLoadResult, followerDelayMs?: number): SettingMeasurement {
  const metricsOf = (figures: LatencyMs & { readonly consumer?: LatencyMs; readonly records?: number }): Metrics => ({
    offeredPerSecond: one.ratePerSecond,
    records: figures.records,
    ...latency(figures),
    ...ofConsumer(figures.consumer),
  });
  return {
    ...entry(load, one.settings, (one.rounds ?? []).map(metricsOf)),
    overall: { ...metricsOf(one), followerDelayMs },
  };
}

export function faultMeasurement(result: SurvivalResult): FaultMeasurement {
  const { fault, settings, strikes, verified, windowMs = 0, unavailableMs } = result;
  const metricsOf = (strike: StrikeFigures): Metrics => {
    const { recordsPerSecond, lost, windowMs } = strike;
    const offeredPerSecond = offeredIn(strike, settings);
    if (lost === null) return { offeredPerSecond, recordsPerSecond };
    return { offeredPerSecond, recordsPerSecond, lost, lostSpanMs: lostSpanMs(lost, windowMs ?? 0, offeredPerSecond) };
  };
  const worst = worstStrike(result);
  return {
    ...entry(fault, settings, []),
    rounds: strikes.map((strike, round) => ({ round, rate: strike.rate, metrics: metricsOf(strike) })),
    overall: { ...metricsOf({ ...worst, lost: verified?.lost ?? null, windowMs }), unavailableMs },
    rate: worst.rate,
    mayLose: result.promise.mayLose,
    wasOffline: result.offlineUntilOperator,
    violation: result.broken,
  };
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
    { ...entry('kill-producer', safe, kills), overall: { offeredPerSecond } },
    ...flips.map(({ replicas, unreadable: lost }) =>
      entry('bad-byte', { ...safe, replicas }, [{ offeredPerSecond, lost }]),
    ),
  ];
}

function workload({ workloadAdvice: advice }: Result): Measurement[] {
  if (advice === undefined) return [];
  const { present, rejected, codecStep, advised, environment } = advice;
  const roles = [
    ['present', present] as const,
    ...rejected.map((one) => ['rejected', one] as const),
    ['codec', codecStep] as const,
    ['advised', advised] as const,
  ];
  return roles.flatMap(([role, point]) => {
    if (point === undefined) return [];
    const { settings: batching, measured, unsentRecords } = point;
    const settings = { ...batchingOf(batching), ...(environment !== 'local' && { environment }) };
    const { p50Ms, p99Ms, recordsPerBatch, bytesPerRecord, computedBytesPerRecord, nodesCpuUs, peakRates } = measured;
    const overall = {
      ...{ offeredPerSecond: advice.workload.ratePerSecond, p50Ms, p99Ms, recordsPerBatch, bytesPerRecord },
      ...{ computedBytesPerRecord, nodesCpuUsPerRecord: nodesCpuUs, unsentRecords },
    };
    const peaks = peakRates.map((recordsPerSecond) => ({ recordsPerSecond }));
    return [
      { ...entry('workload', settings, []), role, overall },
      { ...entry('workload-peak', settings, peaks), role },
    ];
  });
}
