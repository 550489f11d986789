/** Sections of the page about throughput, latency and failover. */
import { figures, legend, type Section, type Tone, table } from '../../harness/report/elements.js';
import { bytes, count, milliseconds, ratio, whole } from '../../harness/report/format.js';
import type { Spread } from '../../harness/statistics.js';
import { CURVE_LOADS } from '../knee/curve.js';
import { type CellSettings, cellName, gridOf } from '../plan/plan.js';
import { variantText } from '../plan/variants.js';
import { groupBy } from '../result/losses.js';
import type { BenchResult, CellResult, KillResult } from '../result/result.js';
import { findCell } from '../result/summary.js';
import { type BarRow, barChart, lineChart, rangeChart } from './charts.js';
import { sizesOf } from './table.js';

/** acks × flush at the batch size and codec of the grid. */
export function gridCells(result: BenchResult, recordBytes: number): CellResult[] {
  const { batch, compression } = gridOf(result.plan);
  return result.cells.filter(
    ({ settings }) =>
      settings.recordBytes === recordBytes && settings.batch === batch && settings.compression === compression,
  );
}

export function settingLabel(settings: CellSettings): string {
  return `acks=${settings.acks}, flush=${settings.flush}${variantText(settings)}`;
}

/** Charts side by side where there is room. */
export function panels(charts: readonly (readonly [title: string, chart: string])[]): string {
  const shown = charts.filter(([, chart]) => chart !== '');
  if (shown.length === 0) return '';
  return `<div class="panels">${shown.map(([title, chart]) => `<div><h3>${title}</h3>${chart}</div>`).join('')}</div>`;
}

export function throughputSection(result: BenchResult): Section {
  const byAcks = (size: number): string => {
    const cells = gridCells(result, size).map(({ settings, summary }) =>
      rateBar(settingLabel(settings), summary.recordsPerSecond, settings.flush),
    );
    const baselines = result.floors
      .filter((floor) => floor.recordBytes === size && floor.kind === 'server')
      .map((floor) => rateBar(`baseline, ${floor.storage}`, floor.summary.recordsPerSecond, 'floor'));
    return barChart(`throughput by acks and flush, ${bytes(size)}`, [...cells, ...baselines]);
  };
  const byBatch = (size: number): string => {
    const rows = result.cells
      .filter(({ settings }) => settings.recordBytes === size && settings.acks === 'all' && settings.flush === 'sync')
      .map(({ settings, summary }) => {
        const codec = settings.compression === 'none' ? '' : ` ${ratio(summary.compressionRatio.median)}×`;
        const batch = settings.batch === 'record' ? '1 record' : bytes(settings.batch);
        const label = `${batch}, ${settings.compression}${codec}${variantText(settings)}`;
        return rateBar(label, summary.recordsPerSecond, 'sync');
      });
    return rows.length < 2 ? '' : barChart(`throughput by batch size and codec, ${bytes(size)}`, rows);
  };
  return {
    title: 'Throughput',
    note:
      'Median records/s; the whisker spans the slowest and the fastest round. A baseline is what the same client gets from three ' +
      'minimal servers that only forward and store bytes. The factor after a codec is its compression ratio.',
    body: panels(
      sizesOf(result).flatMap((size) => [
        [`By acks and flush, ${bytes(size)} records`, byAcks(size)] as const,
        [`By batch size and codec, ${bytes(size)} records (acks=all, flush=sync)`, byBatch(size)] as const,
      ]),
    ),
  };
}

function rateBar(label: string, { median, min, max }: Spread, tone: Tone): BarRow {
  return { label, value: median, low: min, high: max, text: count(median), tone };
}

export function latencySection(result: BenchResult): Section {
  const { ratePerSecond } = result.plan;
  const load = ratePerSecond === undefined ? 'at the maximum rate' : `at ${count(ratePerSecond)} records/s`;
  const percentiles = sizesOf(result).map((size) => {
    const rows = gridCells(result, size).map(({ settings, summary }) => {
      const values = [summary.p50Ms.median, summary.p99Ms.median, summary.p999Ms.median];
      return {
        label: settingLabel(settings),
        values,
        text: values.map(milliseconds).join(' · '),
        tone: settings.flush,
      };
    });
    return [`p50 · p99 · p99.9 ${load}, ${bytes(size)} records`, rangeChart(`latency, ${bytes(size)}`, rows)] as const;
  });
  const loads = CURVE_LOADS.map((part) => Math.round(100 * part)).join(', ');
  return {
    title: 'Latency',
    note: 'Milliseconds from when a record was due until its acknowledgement. With acks=0 it ends when the record is sent.',
    body: panels([...percentiles, [`p99 at ${loads} and 100 % of the maximum rate`, curveChart(result)]]),
  };
}

function curveChart({ curves = [], cells }: BenchResult): string {
  if (curves.length === 0) return '';
  const toneOf = ({ acks, flush }: CellSettings): Tone => (acks === 1 ? 'one' : flush);
  const points = curves.flatMap(({ settings, points }) => {
    const full = findCell(cells, settings)?.summary;
    const last = full === undefined ? [] : [{ ratePerSecond: full.recordsPerSecond.median, p99Ms: full.p99Ms.median }];
    return [...points, ...last].map((point) => ({ x: point.ratePerSecond, y: point.p99Ms, tone: toneOf(settings) }));
  });
  const rows = curves.flatMap(({ settings, points }) =>
    points.map((point) => [
      settingLabel(settings),
      ...[point.ratePerSecond, point.recordsPerSecond].map(count),
      ...[point.p50Ms, point.p99Ms, point.p999Ms].map(milliseconds),
    ]),
  );
  return (
    legend(curves.map(({ settings }) => [toneOf(settings), settingLabel(settings)])) +
    lineChart('latency by rate', points, { xLabel: 'records/s', yLabel: 'p99, ms', isCurve: true }) +
    figures('latency by rate', ['setting', 'offered/s', 'acknowledged/s', 'p50 ms', 'p99 ms', 'p99.9 ms'], rows, 1)
  );
}

export function failoverSection({ survival, kills, plan }: BenchResult): Section {
  // With --survival every there are several per acks and flush.
  const shown = survival.filter(({ fault }) => fault === 'kill-leader');
  const ms = (value: number | undefined): string => (value === undefined ? '–' : whole(value));
  const rows = shown.map(({ settings, verified, ...kill }) => [
    plan.survival === 'every' ? cellName(settings) : settingLabel(settings),
    ...[kill.acknowledged, kill.inFlightAtKill, verified?.lost, verified?.unacknowledged].map(ms),
    ...[kill.unavailableMs, kill.catchUpMs].map(ms),
  ]);
  const head = [
    'setting',
    'acknowledged',
    'in flight',
    'lost',
    'stored, never acknowledged',
    'unavailable, ms',
    'catch-up, ms',
  ];
  const strictest = kills.filter(({ acks }) => acks === 'all');
  const timelines = groupBy(strictest, ({ flush }) => flush).map(([kill]) => timeline(kill as KillResult));
  return {
    title: 'Failover',
    note: 'The worst kill -9 of the leader for each setting. Catch-up is the time from its restart until it is in sync again.',
    body: rows.length === 0 ? '' : table('failover', head, rows, 1) + panels(timelines),
  };
}

function timeline({ flush, timeline }: KillResult): readonly [string, string] {
  const { startMs = 0, stepMs = 1, records = [] } = timeline ?? {};
  const points = records.map((n, i) => ({
    x: (startMs + (i + 0.5) * stepMs) / 1000,
    y: (n * 1000) / stepMs,
    tone: flush,
  }));
  const labels = { xLabel: 'seconds from the kill', yLabel: 'acknowledged records/s', isCurve: false };
  return [`acks=all, flush=${flush}`, points.length === 0 ? '' : lineChart(`failover, flush=${flush}`, points, labels)];
}
