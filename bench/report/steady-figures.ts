/** The latencies at a fixed rate: until a record is acknowledged and until a consumer has it, also with one slow follower. */
import { whole } from '../../harness/report/format.js';
import { type CellSettings, cellName } from '../plan/plan.js';
import { type MetricName, type SettingMeasurement, valuesOf } from '../result/measurement.js';
import { measured, type Report, under } from './figures.js';
import { NO_SAMPLES, type TextTable } from './loss-tables.js';
import { extraTime, type Ranged, rangedTime } from './ranges.js';
import { listedSettings, rowLabel } from './row-settings.js';

const KAFKA_WAITS = 'On Kafka, acks=all waits for all in-sync replicas';

/** A figure is undefined if it was not measured. */
export interface SteadyFigures {
  readonly ackP50: Ranged | undefined;
  readonly ackP99: Ranged | undefined;
  readonly consumerP50: Ranged | undefined;
  readonly consumerP99: Ranged | undefined;
}

export function steadyRateOf(result: Report): number | undefined {
  return under(result, 'steady')[0]?.overall?.offeredPerSecond;
}

export function steadyFigures(load: SettingMeasurement | undefined): SteadyFigures {
  // With acks=0 there is no acknowledgement to time.
  const acknowledged = load?.settings.acks === 0 ? undefined : load;
  return {
    ackP50: timeOf(acknowledged, 'p50Ms'),
    ackP99: timeOf(acknowledged, 'p99Ms'),
    consumerP50: timeOf(load, 'consumerP50Ms'),
    consumerP99: timeOf(load, 'consumerP99Ms'),
  };
}

/** A round without samples has percentiles of 0. */
function timeOf(load: SettingMeasurement | undefined, metric: MetricName): Ranged | undefined {
  const roundsMs = valuesOf(load, metric);
  if (roundsMs.length === 0) return undefined;
  return rangedTime(roundsMs.filter((ms) => ms > 0)) ?? { median: 0, low: 0, high: 0, text: NO_SAMPLES };
}

export function followerDelayMs(result: Report): number | undefined {
  return under(result, 'slow-follower')[0]?.overall?.followerDelayMs;
}

export interface SlowFollowerRow {
  readonly settings: CellSettings;
  readonly waitsFor: string;
  readonly healthy: SteadyFigures;
  readonly slow: SteadyFigures;
}

export function slowFollowerRows(result: Report): SlowFollowerRow[] {
  return under(result, 'slow-follower').map((slow) => ({
    settings: slow.settings,
    waitsFor: slow.settings.minInSyncReplicas === undefined ? 'majority' : 'all three',
    healthy: steadyFigures(measured(result, 'steady', slow.settings)),
    slow: steadyFigures(slow),
  }));
}

/** How Kafka's acks=all differs from Varve's, and what that did here with a slow follower. */
export function kafkaSentence(result: Report): string {
  const [majority, all] = slowFollowerRows(result)
    .filter(({ settings }) => settings.flush === 'none')
    .map(({ slow }) => slow.ackP99!);
  if (majority === undefined || all === undefined)
    return `${KAFKA_WAITS}, and for an fsync only with flush.messages=1.`;
  const figures = `Varve's p99 until the ack was ${all.text} when it waited for all three, and ${majority.text} for a majority (flush=none)`;
  const doubt = extraTime(all, majority) ? '' : ': too noisy to compare';
  return `${KAFKA_WAITS}. With one follower ${followerDelayMs(result)}\u00a0ms slower, ${figures}${doubt}.`;
}

export function slowFollowerNote(result: Report): string {
  return (
    `A follower ${followerDelayMs(result)} ms slower stays in sync. "All three" is minInSyncReplicas=3. ` +
    "Varve's consumers wait for a majority, and Kafka's for all in-sync replicas, whatever the acks."
  );
}

const FIGURES_HEAD = ['ack,\np50', 'ack,\np99', 'consumer,\np50', 'consumer,\np99'];

function figureCells({ ackP50, ackP99, consumerP50, consumerP99 }: SteadyFigures): string[] {
  return [ackP50, ackP99, consumerP50, consumerP99].map((figure) => figure?.text ?? '–');
}

/** The details of the steady loads. */
export function steadyTables(result: Report): TextTable[] {
  const { oneChange, mainTableOnly } = result.plan;
  const loads = under(result, 'steady').filter(
    ({ rounds, settings }) => rounds.length > 0 && (mainTableOnly || settings.minInSyncReplicas === undefined),
  );
  if (loads.length === 0) return [];
  const at = `at ${whole(steadyRateOf(result)!)} records/s`;
  const method = 'From when a record was due. A range spans all rounds.';
  const listed = listedSettings(loads.map(({ settings }) => settings));
  const nameOf = (row: CellSettings): string => (oneChange ? rowLabel(listed, row) : cellName(row));
  // The rounds of a short run have too few records to rank a p99, unless a slow follower sets it.
  const shown = (cells: readonly string[]): string[] => cells.filter((_, i) => !oneChange || i % 2 === 0);
  const bySetting = {
    title: `Latency ${at}`,
    head: ['setting', ...shown(FIGURES_HEAD)],
    rows: loads.map((one) => [nameOf(one.settings), ...shown(figureCells(steadyFigures(one)))]),
    leftColumns: 1,
    note: `${method} A consumer gets only committed records, whatever the producer's acks.`,
  };
  if (followerDelayMs(result) === undefined) return [bySetting];
  const rows = slowFollowerRows(result).flatMap(({ settings, waitsFor, healthy, slow }) => [
    [waitsFor, settings.flush, 'healthy', ...figureCells({ ...healthy, ackP99: undefined, consumerP99: undefined })],
    [waitsFor, settings.flush, 'slow', ...figureCells(slow)],
  ]);
  const head = ['acks=all\nwaits for', 'flush', 'follower', ...FIGURES_HEAD];
  const note = `${method} ${slowFollowerNote(result)}`;
  return [bySetting, { title: `Latency with one slow follower, ${at}`, head, rows, leftColumns: 3, note }];
}
