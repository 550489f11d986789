/** Detailed throughput and cost tables, shared by all output formats. */
import { bytes, count, milliseconds, ratio, whole } from '../../harness/report/format.js';
import { type Interval, PAIRS_MIN } from '../../harness/statistics.js';
import { environmentLabel } from '../plan/environments.js';
import { batchText, type CellSettings, showsCellRates } from '../plan/plan.js';
import { CONFIDENCE } from '../result/comparisons.js';
import { groupBy } from '../result/losses.js';
import { type Measurement, type SettingMeasurement, valuesOf } from '../result/measurement.js';
import { CHANGES, candidatesOf, changeText } from './advice.js';
import { type Report, under } from './figures.js';
import type { TextTable } from './loss-tables.js';

const SETTING_HEAD = ['acks', 'flush', 'batch', 'codec'];

const QUANTITIES = { latency: "one writer's p50", bytes: 'bytes stored', throughput: 'records/s' };

/** Builds one comparison table for each environment that has comparisons. */
export function decisionTables(result: Report): TextTable[] {
  return candidatesOf(result).flatMap((candidates) => {
    const rows = CHANGES.flatMap((change) =>
      candidates[change].flatMap(({ settings, peak }) => {
        const one = peak?.comparison?.decision;
        if (one === undefined || (one.pairs < PAIRS_MIN && !showsCellRates(result.plan))) return [];
        const figures = [ratio(one.ratio), shown(one.interval, intervalText), `${one.pairs}`];
        return [[changeText(change, settings), QUANTITIES[one.quantity], one.verdict, ...figures]];
      }),
    );
    if (rows.length === 0) return [];
    const decided = rows.filter((row) => !row.includes('undecided')).length;
    return {
      title: `Comparisons: ${environmentLabel(candidates.reference.settings.environment)}, ${decided} of ${rows.length} decided`,
      head: ['change', 'decided on', 'verdict', 'ratio', `${100 * CONFIDENCE} % interval`, 'rounds'],
      rows,
      leftColumns: 3,
      note: 'Each change ÷ the reference, in the quantity that it is made for. The throughput tables have their own verdicts.',
    };
  });
}

function intervalText({ low, high }: Interval): string {
  return `${ratio(low)}–${ratio(high)}`;
}

/** Builds two speed tables for each environment and record size. */
export function speedTables(result: Report): TextTable[] {
  return groupBy(under(result, 'peak'), ({ settings }) => `${settings.environment} ${settings.recordBytes}`).flatMap(
    (cells) => {
      const { environment, recordBytes } = cells[0]!.settings;
      const where = `${environmentLabel(environment)}, records of ${bytes(recordBytes)}${result.plan.wholeEvents ? ' on average' : ''}`;
      const rates = showsCellRates(result.plan) ? [throughputTable(result, cells, where)] : [];
      return [...rates, costTable(cells, where)].map(withoutEmptyColumns);
    },
  );
}

function throughputTable(result: Report, cells: readonly SettingMeasurement[], where: string): TextTable {
  const { environment, recordBytes } = cells[0]!.settings;
  const rows = cells.map(({ settings, overall = {}, rounds, comparison }) => [
    ...settingCells(settings),
    ...[count(overall.recordsPerSecond!), count(overall.mbPerSecond!), shown(comparison?.ratio, ratio)],
    ...[shown(comparison?.interval, intervalText), shown(comparison?.verdict, String), `${rounds.length}`],
    ...[overall.p50Ms!, overall.p99Ms!, overall.p999Ms!].map(milliseconds),
  ]);
  const baselines = result.measurements
    .filter(({ load }) => (load === 'baseline' || load === 'fsync-loop') && environment === undefined)
    .filter(({ settings }) => settings.recordBytes === recordBytes)
    .map((one) => `${baselineName(one)} ${count(one.overall!.recordsPerSecond!)}`);
  const { seconds, ratePerSecond } = result.plan;
  return {
    title: `Throughput: ${where}`,
    head: [
      ...SETTING_HEAD,
      'records/s',
      'MB/s',
      'ratio',
      `${100 * CONFIDENCE} %\ninterval`,
      'verdict',
      'rounds',
      'p50\nms',
      'p99\nms',
      'p99.9\nms',
    ],
    rows,
    leftColumns: 4,
    note:
      `Rounds of ${seconds} s ${ratePerSecond ? `at ${count(ratePerSecond)} records/s` : 'at the maximum rate, where latency is mostly queueing'}. ` +
      'Rates are medians. Ratios are to the reference in the same round, so they can differ from the ratio of medians; "same" is within 10 %.' +
      (cells.filter(({ limitedBy }) => limitedBy === 'network').length > 1
        ? ' Rows that the network limited (see the next table) have the rate of the link, whatever their setting costs.'
        : '') +
      (baselines.length === 0 ? '' : ` Baselines in records/s: ${baselines.join(', ')}.`),
  };
}

function costTable(cells: readonly SettingMeasurement[], where: string): TextTable {
  const rows = cells.map(({ settings, limitedBy, overall = {} }) => [
    ...settingCells(settings),
    ...[shown(limitedBy, String), ratio(overall.compressionRatio!)],
    ...[overall.clientCpuUsPerRecord, overall.nodesCpuUsPerRecord].map((us) => shown(us, (value) => value.toFixed(1))),
    ...[overall.deviceBytesPerRecord, overall.networkBytesPerRecord].map((value) => shown(value, whole)),
    shown(overall.fsyncsPerRecord, (each) => count(1000 * each)),
  ]);
  return {
    title: `Cost per record: ${where}`,
    head: [
      ...SETTING_HEAD,
      'limited\nby',
      'compression\nratio',
      'client\nCPU µs',
      'nodes\nCPU µs',
      'disk\nbytes',
      'network\nbytes',
      'fsyncs\nper 1000',
    ],
    rows,
    leftColumns: 5,
    note: 'Summed over all nodes; medians if there were several rounds. Where the client or a node is the limit, more CPU would raise the rate.',
  };
}

function withoutEmptyColumns(table: TextTable): TextTable {
  const isUsed = (_: string, i: number): boolean => i < table.leftColumns || table.rows.some((row) => row[i] !== '–');
  return { ...table, head: table.head.filter(isUsed), rows: table.rows.map((row) => row.filter(isUsed)) };
}

function shown<T>(value: T | undefined, format: (value: T) => string): string {
  return value === undefined ? '–' : format(value);
}

function settingCells(settings: CellSettings): string[] {
  return [
    `${settings.acks}`,
    settings.environment === 'kafka' ? '–' : settings.flush,
    batchText(settings),
    settings.compression,
  ];
}

function baselineName({ load, settings, rounds }: Measurement): string {
  if (load === 'baseline') return `3 minimal servers ${settings.flush === 'sync' ? 'on disk' : 'in memory'}`;
  const [recordsPerSync = 1] = valuesOf({ rounds }, 'recordsPerSync');
  return `write + fsync per ${recordsPerSync === 1 ? 'record' : bytes(recordsPerSync * settings.recordBytes!)}`;
}
