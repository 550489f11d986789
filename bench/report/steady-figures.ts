/** The latencies at a fixed rate: until a record is acknowledged and until a consumer has it, also with one slow follower. */
import { whole } from '../../harness/report/format.js';
import { type CellSettings, cellName, durabilityName } from '../plan/plan.js';
import { findSetting } from '../result/comparisons.js';
import type { LightLoadResult } from '../result/result.js';
import type { Measurements } from './figures.js';
import type { TextTable } from './loss-tables.js';
import { extraTime, type Ranged, rangedTime } from './ranges.js';

const KAFKA_WAITS = 'On Kafka, acks=all waits for no fsync';

/** A figure is undefined if it was not measured. */
export interface SteadyFigures {
  readonly ackP50: Ranged | undefined;
  readonly ackP99: Ranged | undefined;
  readonly consumerP50: Ranged | undefined;
  readonly consumerP99: Ranged | undefined;
}

export function steadyRateOf({ lightLoads }: Measurements): number | undefined {
  return lightLoads?.find(({ load }) => load === 'steady')?.ratePerSecond;
}

export function steadyFigures(loads: readonly LightLoadResult[] = [], settings: CellSettings): SteadyFigures {
  const steady = loads.filter(({ load }) => load === 'steady');
  const rounds = findSetting(steady, settings)?.rounds;
  // With acks=0 there is no acknowledgement to time.
  const acknowledged = settings.acks === 0 ? undefined : rounds;
  return {
    ackP50: rangedTime(acknowledged?.map(({ p50Ms }) => p50Ms)),
    ackP99: rangedTime(acknowledged?.map(({ p99Ms }) => p99Ms)),
    consumerP50: rangedTime(rounds?.map(({ consumer }) => consumer.p50Ms)),
    consumerP99: rangedTime(rounds?.map(({ consumer }) => consumer.p99Ms)),
  };
}

export interface SlowFollowerRow {
  readonly settings: CellSettings;
  readonly waitsFor: string;
  readonly healthy: SteadyFigures;
  readonly slow: SteadyFigures;
}

export function slowFollowerRows({ slowFollower, lightLoads }: Measurements): SlowFollowerRow[] {
  return (slowFollower?.loads ?? []).map(({ settings }) => ({
    settings,
    waitsFor: settings.minInSyncReplicas === undefined ? 'majority' : 'all three',
    healthy: steadyFigures(lightLoads, settings),
    slow: steadyFigures(slowFollower!.loads, settings),
  }));
}

/** How Kafka's acks=all differs from Varve's, and what that did here with a slow follower. */
export function kafkaSentence(result: Measurements): string {
  const [majority, all] = slowFollowerRows(result)
    .filter(({ settings }) => settings.flush === 'none')
    .map(({ slow }) => slow.ackP99!);
  if (majority === undefined || all === undefined)
    return `${KAFKA_WAITS} unless the topic has flush.messages=1, but for all in-sync replicas.`;
  const found = extraTime(all, majority)
    ? `that had a p99 of ${all.text}, and a majority ${majority.text}`
    : "this run cannot tell that p99 from a majority's";
  return `${KAFKA_WAITS}, but for all in-sync replicas. With a follower ${result.slowFollower!.delayMs}\u00a0ms slower, ${found}.`;
}

export function slowFollowerNote({ slowFollower }: Measurements): string {
  return (
    `A follower ${slowFollower!.delayMs} ms slower stays in sync. "All three" is minInSyncReplicas=3. ` +
    "Varve's consumers wait for a majority, and Kafka's for all in-sync replicas, whatever the acks."
  );
}

const FIGURES_HEAD = ['ack,\np50', 'ack,\np99', 'consumer,\np50', 'consumer,\np99'];

function figureCells({ ackP50, ackP99, consumerP50, consumerP99 }: SteadyFigures): string[] {
  return [ackP50, ackP99, consumerP50, consumerP99].map((figure) => figure?.text ?? '–');
}

/** The details of the steady loads. */
export function steadyTables(result: Measurements): TextTable[] {
  const { plan, lightLoads = [] } = result;
  const loads = lightLoads.filter(({ rounds, settings }) => rounds && settings.minInSyncReplicas === undefined);
  if (loads.length === 0) return [];
  const at = `at ${whole(steadyRateOf(result)!)} records/s`;
  const method = 'From when a record was due. A range spans all rounds.';
  const nameOf = plan.oneChange ? durabilityName : cellName;
  const bySetting = {
    title: `Latency ${at}`,
    head: ['setting', ...FIGURES_HEAD],
    rows: loads.map(({ settings }) => [nameOf(settings), ...figureCells(steadyFigures(loads, settings))]),
    leftColumns: 1,
    note: `${method} A consumer gets only committed records, whatever the producer's acks.`,
  };
  if (result.slowFollower === undefined) return [bySetting];
  const rows = slowFollowerRows(result).flatMap(({ settings, waitsFor, healthy, slow }) => [
    [waitsFor, settings.flush, 'healthy', ...figureCells(healthy)],
    [waitsFor, settings.flush, 'slow', ...figureCells(slow)],
  ]);
  const head = ['acks=all\nwaits for', 'flush', 'follower', ...FIGURES_HEAD];
  const note = `${method} ${slowFollowerNote(result)}`;
  return [bySetting, { title: `Latency with one slow follower, ${at}`, head, rows, leftColumns: 3, note }];
}
