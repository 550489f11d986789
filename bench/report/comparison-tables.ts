/** Detailed throughput and cost tables, shared by all output formats. */
import { bytes, count, milliseconds, ratio, whole } from '../../harness/report/format.js';
import { type Interval, PAIRS_MIN } from '../../harness/statistics.js';
import { environmentLabel } from '../plan/environments.js';
import { batchText, type CellSettings, showsCellRates } from '../plan/plan.js';
import { CONFIDENCE } from '../result/comparisons.js';
import { groupBy } from '../result/losses.js';
import type { BenchResult, CellResult, FloorResult } from '../result/result.js';
import { CHANGES, candidatesOf, changeText } from './advice.js';
import { figuresOf } from './figures.js';
import type { TextTable } from './loss-tables.js';

const SETTING_HEAD = ['acks', 'flush', 'batch', 'codec'];

const QUANTITIES = { latency: "one writer's p50", bytes: 'bytes stored', throughput: 'records/s' };

/** Builds one comparison table for each environment that has comparisons. */
export function decisionTables(result: BenchResult): TextTable[] {
  return candidatesOf(result).flatMap((candidates) => {
    const rows = CHANGES.flatMap((change) =>
      candidates[change].flatMap(({ settings, comparison }) => {
        const one = comparison?.decision;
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
export function speedTables(result: BenchResult): TextTable[] {
  return groupBy(result.cells, ({ settings }) => `${settings.environment} ${settings.recordBytes}`).flatMap((cells) => {
    const { environment, recordBytes } = cells[0]!.settings;
    const where = `${environmentLabel(environment)}, records of ${bytes(recordBytes)}${result.plan.wholeEvents ? ' on average' : ''}`;
    const rates = showsCellRates(result.plan) ? [throughputTable(result, cells, where)] : [];
    return [...rates, costTable(cells, where)].map(withoutEmptyColumns);
  });
}

function throughputTable(result: BenchResult, cells: readonly CellResult[], where: string): TextTable {
  const { environment, recordBytes } = cells[0]!.settings;
  const rows = cells.map(({ settings, summary, rounds }) => {
    const { comparison } = figuresOf(result, settings);
    const recordsPerSecond = summary.recordsPerSecond.median;
    return [
      ...settingCells(settings),
      ...[count(recordsPerSecond), count((recordsPerSecond * recordBytes) / 1e6), shown(comparison?.ratio, ratio)],
      shown(comparison?.interval, intervalText),
      ...[shown(comparison?.verdict, String), `${rounds.length}`],
      ...[summary.p50Ms, summary.p99Ms, summary.p999Ms].map(({ median }) => milliseconds(median)),
    ];
  });
  const baselines = result.floors
    .filter((floor) => floor.recordBytes === recordBytes && environment === undefined)
    .map((floor) => `${baselineName(floor)} ${count(floor.summary.recordsPerSecond.median)}`);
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
      (cells.filter(({ summary }) => summary.limitedBy === 'network').length > 1
        ? ' Rows that the network limited (see the next table) have the rate of the link, whatever their setting costs.'
        : '') +
      (baselines.length === 0 ? '' : ` Baselines in records/s: ${baselines.join(', ')}.`),
  };
}

function costTable(cells: readonly CellResult[], where: string): TextTable {
  const rows = cells.map(({ settings, summary: { perRecord = {}, limitedBy, compressionRatio } }) => [
    ...settingCells(settings),
    ...[shown(limitedBy, String), ratio(compressionRatio.median)],
    ...[perRecord.clientCpuUs, perRecord.nodesCpuUs].map((us) => shown(us, (value) => value.toFixed(1))),
    ...[perRecord.deviceBytes, perRecord.networkBytes].map((value) => shown(value, whole)),
    shown(perRecord.fsyncs, (each) => count(1000 * each)),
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

function baselineName({ kind, storage, recordsPerSync = 1, recordBytes }: FloorResult): string {
  if (kind === 'server') return `3 minimal servers ${storage === 'disk' ? 'on disk' : 'in memory'}`;
  return `write + fsync per ${recordsPerSync === 1 ? 'record' : bytes(recordsPerSync * recordBytes)}`;
}
