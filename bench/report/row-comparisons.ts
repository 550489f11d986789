/** Says what a setting costs, by comparing the recommended row with each row that differs from it in nothing else. */
import { count } from '../../harness/report/format.js';
import type { Interval } from '../../harness/statistics.js';
import { NODES } from '../cluster/cluster.js';
import { type Column, columnsOf, mainRows, SLOW_LINK_MBPS, type SlicedLoad } from '../plan/main-table.js';
import { type BenchPlan, type CellSettings, cellName } from '../plan/plan.js';
import type { SettingMeasurement } from '../result/measurement.js';
import {
  compareRates,
  isInPercent,
  percentOf,
  type RateComparison,
  type Rates,
  SAME_WITHIN_PERCENT,
} from '../result/rate-comparison.js';
import type { Limit, RateCost } from '../result/result.js';
import { type Report, slicedIn } from './figures.js';
import { differences, type RowSetting } from './row-settings.js';

/** These settings make a writer wait longer and send no more, so only a producer that does not wait can judge them. */
const OF_BATCHING: readonly RowSetting['name'][] = ['batch', 'lingerMs', 'compression'];

export const LIMIT_NAMES: Readonly<Record<Limit, string>> = {
  network: 'the network',
  disk: 'the disk',
  client: "the producer's CPU",
  node: "this machine's CPU",
  cluster: 'the cluster',
};

/** Two rows' rates in one column. */
export interface ColumnCost extends RateCost {
  readonly column: Column;
  readonly measured: readonly [subject: SettingMeasurement | undefined, base: SettingMeasurement | undefined];
}

/** One change of the recommended row. */
export interface RowChange {
  readonly changed: RowSetting;
  /** The row whose cost is stated. */
  readonly subject: CellSettings;
  readonly base: CellSettings;
  readonly costs: readonly ColumnCost[];
}

export function isOfBatching({ changed }: RowChange): boolean {
  return OF_BATCHING.includes(changed.name);
}

/** The first row has the safest acks and flush, and the first value of every other list. Three replicas are preferred to that. */
function recommendedRow(plan: BenchPlan): CellSettings {
  const rows = mainRows(plan);
  const isUsual = (row: CellSettings): boolean =>
    row.replicas === NODES && differences(row, rows[0]!).every(({ name }) => name === 'replicas');
  return rows.find(isUsual) ?? rows[0]!;
}

/** An invalid run has none, since it draws no conclusion from its speeds. */
export function rowChangesOf(report: Report): RowChange[] {
  const columns = columnsOf(report.plan);
  const pipelined = columns.find(({ kind }) => kind === 'pipelined');
  if (pipelined === undefined || !report.valid) return [];
  const recommended = recommendedRow(report.plan);
  return pipelined.loads.flatMap(({ row }): RowChange[] => {
    const [changed, ...more] = differences(recommended, row);
    if (changed === undefined || more.length > 0) return [];
    // It is safety that has a cost.
    const isSafer = changed.name === 'acks' || changed.name === 'flush' || row.replicas! < recommended.replicas!;
    const [subject, base] = isSafer ? [recommended, row] : [row, recommended];
    const judging = columns.filter(({ kind }) =>
      kind === 'slow-link' ? changed.name === 'compression' : kind !== 'writers' || !OF_BATCHING.includes(changed.name),
    );
    return [
      { changed, subject, base, costs: judging.flatMap((column) => costIn(report, column, subject, base) ?? []) },
    ];
  });
}

export function loadOf({ loads }: Column, row: CellSettings): SlicedLoad | undefined {
  return loads.find((load) => cellName(load.row) === cellName(row));
}

/** @returns undefined unless the column has both rows */
function costIn(
  report: Report,
  column: Column,
  subjectRow: CellSettings,
  baseRow: CellSettings,
): ColumnCost | undefined {
  const [settings, base] = [loadOf(column, subjectRow)?.settings, loadOf(column, baseRow)?.settings];
  if (settings === undefined || base === undefined) return undefined;
  const { writers } = column;
  const measured = [slicedIn(report, settings, writers), slicedIn(report, base, writers)] as const;
  return {
    settings,
    base,
    writers,
    comparison: compareRates(ratesOf(measured[0]), ratesOf(measured[1])),
    column,
    measured,
  };
}

function ratesOf(measurement: SettingMeasurement | undefined): Rates {
  return {
    rates: measurement?.rounds.map(({ metrics }) => metrics.recordsPerSecond) ?? [],
    limitedBy: measurement?.limitedBy,
  };
}

/** Such as `acks=all instead of acks=1`. */
export function changeName({ changed, subject, base }: RowChange): string {
  return `${changed.phrase(subject)} instead of ${changed.phrase(base)}`;
}

export function columnName({ kind, writers }: Column): string {
  if (kind === 'writers') return `${writers} writer${writers === 1 ? '' : 's'}`;
  if (kind === 'slow-link') return `no waiting, at ${SLOW_LINK_MBPS} Mbit/s`;
  return kind === 'java' ? "no waiting, Java's defaults" : 'no waiting';
}

/** The column that a summary quotes. Fewer writers are rare in a service, and more begin to measure this machine. */
const QUOTED_WRITERS = 16;

/** @returns undefined for a change that no writers measure */
export function quotedCost({ costs }: RowChange): RowChange['costs'][number] | undefined {
  return costs.findLast(({ writers = Infinity }) => writers <= QUOTED_WRITERS);
}

/** Like `comparisonText`, with only the quoted column. */
export function briefComparisonText(change: RowChange): string {
  const cost = quotedCost(change);
  return comparisonText(cost === undefined ? change : { ...change, costs: [cost] });
}

/** The change, and a line for each column. */
export function comparisonText(change: RowChange): string {
  const lines = change.costs.map((cost) => `${columnName(cost.column)}: ${costText(change, cost.comparison)}`);
  const ofCodec = change.changed.name === 'compression' ? codecTexts(change) : [];
  return `${changeName(change)}:\n${[...lines, ...ofCodec].join(';\n')}.`;
}

/** The bytes that a codec saves, and the producer's CPU that it takes. Empty if either row had no samples. */
export function codecTexts({ costs }: RowChange): string[] {
  const [subject, base] = costs.find(({ column }) => column.kind === 'pipelined')!.measured.map((one) => one?.overall);
  if (subject === undefined || base === undefined) return [];
  const percent = percentOf(base.compressionRatio! / subject.compressionRatio!);
  return [
    `${Math.abs(percent)}\u00a0% ${percent > 0 ? 'more' : 'fewer'} bytes`,
    `${count(subject.clientCpuUsPerRecord!)} instead of ${count(base.clientCpuUsPerRecord!)}\u00a0µs of the producer's CPU per record`,
  ];
}

export function costText({ changed, subject, base }: RowChange, comparison: RateComparison): string {
  switch (comparison.verdict) {
    case 'too-few-pairs':
      return 'too few rounds with samples to compare';
    case 'same':
      return `the same records/s, within ${SAME_WITHIN_PERCENT}\u00a0%`;
    case 'unclear': {
      const { low, high } = comparison.interval;
      return `no clear change (${-percentOf(low)}\u00a0% fewer to ${percentOf(high)}\u00a0% more records/s)`;
    }
    case 'capped':
      return `cannot tell, since ${LIMIT_NAMES[comparison.limit]} limited both`;
    case 'differs':
      return gapText(comparison.interval, (least, most) => `${least}–${most}`);
    case 'at-least': {
      const faster = changed.phrase(comparison.interval.low > 1 ? subject : base);
      return `at least ${gapText(comparison.interval, String)}, as ${LIMIT_NAMES[comparison.limit]} limited ${faster}`;
    }
  }
}

/** @param interval it does not include 1 */
function gapText(interval: Interval, range: (least: number, most: number) => string): string {
  const { low, high } = interval;
  if (isInPercent(interval)) {
    return low > 1
      ? `${range(percentOf(low), percentOf(high))}\u00a0% more records/s`
      : `${range(-percentOf(high), -percentOf(low))}\u00a0% fewer records/s`;
  }
  const inverse = (ratio: number): number => Number((1 / ratio).toPrecision(2));
  return low > 1
    ? `${range(low, high)} times the records/s`
    : `${range(inverse(high), inverse(low))} times fewer records/s`;
}
