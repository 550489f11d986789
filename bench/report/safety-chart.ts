/** The page's first picture: each setting's rate against the writers, and its loss and latency as bars. Each part is as wide as a phone. */
import * as Plot from '@observablehq/plot';
import { escapeHtml } from '../../harness/report/elements.js';
import { whole } from '../../harness/report/format.js';
import type { CellSettings } from '../plan/plan.js';
import { render, WIDTH } from './charts.js';
import { FAULT_TITLES, lossNote, lossOf, shownFaults } from './fault-losses.js';
import type { Report } from './figures.js';
import { NOT_MEASURED, OFFLINE } from './loss-tables.js';
import type { Ranged } from './ranges.js';
import { listedSettings, rowLabel } from './row-settings.js';
import { NO_ACK, type SafetyCosts, speedNote } from './safety-cost.js';
import { writersChart } from './writers-chart.js';
import { followerDelayMs, slowFollowerNote, slowFollowerRows, steadyRateOf } from './steady-figures.js';

const LABEL_WIDTH = 116;
const HEAD_HEIGHT = 34;
const ROW_HEIGHT = 35;
/** The room between a bar of full length and the next column. */
const GAP = 12;
/** The share of a column's width that a bar may take if a `detail` text follows it. */
const DETAILED_SHARE = 0.4;
const SMALL = { fontSize: 11, fill: 'var(--soft)' };

/** A bar ends at the median, and a line spans the range. */
interface Bar extends Ranged {
  readonly detail?: string;
}

/** A column of bars, one for each row. */
interface Column {
  readonly title: string;
  readonly bars: readonly Bar[];
  /** The value of a bar of full length. */
  readonly full: number;
}

interface Row {
  readonly label: string;
  readonly settings: CellSettings;
}

/** @returns an HTML figure, whose parts stand below each other on a phone, and the paragraph that describes its loads */
export function safetyChart(result: Report, costs: SafetyCosts): string {
  const listed = listedSettings(costs.rows.map(({ settings }) => settings));
  const isOfDurability = listed.every(({ name }) => name === 'acks' || name === 'flush');
  // Only acks and flush are short enough to be named in a label. Other rows have their values, in the order that the caption gives.
  const rows = costs.rows.map(
    ({ settings }): Row => ({
      settings,
      label: isOfDurability ? rowLabel(listed, settings) : listed.map(({ value }) => value(settings)).join(', '),
    }),
  );
  const of = (name: 'ackP50' | 'consumerP50'): Bar[] =>
    costs.rows.map((row) => row[name] ?? plainBar(0, row.settings.acks === 0 ? NO_ACK : NOT_MEASURED));
  const rate = steadyRateOf(result);
  const parts = [
    writersChart(
      costs,
      rows.map(({ label }) => label),
    ),
    lossPart(result, rows),
    rate === undefined
      ? ''
      : part(
          `At ${whole(rate)} records/s`,
          'var(--sync)',
          rows,
          scaled({ 'p50 until\nthe ack': of('ackP50'), 'p50 until\nconsumed': of('consumerP50') }),
        ),
    slowFollowerPart(result),
  ];
  const names = listed.map(({ head }) => head.replace(/-\n/, '').replace('\n', ' ')).join(', ');
  const caption = `Rows: ${names}. A bar is the median of the rounds, and its line their range.\n${lossNote(
    result,
    rows.map(({ settings }) => settings),
  )}`;
  return `<figure class="safety">${parts.join('')}<figcaption class="note">${escapeHtml(caption)}</figcaption></figure>
<p class="note method">${escapeHtml(speedNote(result, costs))}</p>`;
}

/** Leaves room after each bar for its detail. */
function narrowed(columns: readonly Column[]): Column[] {
  return columns.map((one) => ({ ...one, full: one.full / DETAILED_SHARE }));
}

function lossPart(result: Report, rows: readonly Row[]): string {
  const columns = shownFaults(result).map((fault): [string, Bar[]] => [
    FAULT_TITLES[fault],
    rows.map(({ settings }) => {
      const { amount, bareText, atRate, wasOffline } = lossOf(result, settings, fault);
      const detail = atRate ? `${atRate.trim()}${wasOffline ? OFFLINE : ''}` : wasOffline ? `offline${OFFLINE}` : '';
      return { ...plainBar(amount?.spanMs ?? 0, bareText), detail };
    }),
  ]);
  if (columns.length === 0) return '';
  return part('Records lost after the ack', 'var(--bad)', rows, narrowed(scaled(Object.fromEntries(columns))));
}

function slowFollowerPart(result: Report): string {
  const measured = slowFollowerRows(result);
  if (measured.length === 0) return '';
  const rows = measured.map(({ settings, waitsFor }) => ({ settings, label: `${waitsFor}, ${settings.flush}` }));
  const columns = scaled({
    'p50 until\nthe ack': measured.map(({ slow }) => slow.ackP50!),
    'p99 until\nthe ack': measured.map(({ slow }) => slow.ackP99!),
  });
  return part(
    `acks=all with one follower ${followerDelayMs(result)} ms slower`,
    'var(--sync)',
    rows,
    columns,
    slowFollowerNote(result),
  );
}

function plainBar(value: number, text: string): Bar {
  return { median: value, low: value, high: value, text };
}

/** Puts columns on one scale. @param columns their bars by title */
function scaled(columns: Readonly<Record<string, readonly Bar[]>>): Column[] {
  const full = Math.max(...Object.values(columns).flatMap((bars) => bars.map(({ high }) => high)));
  return Object.entries(columns).map(([title, bars]) => ({ title, bars, full }));
}

function part(title: string, fill: string, rows: readonly Row[], columns: readonly Column[], note = ''): string {
  const columnWidth = (WIDTH - LABEL_WIDTH) / columns.length;
  // A row has two lines: a label or a figure, and below it a detail or a bar.
  const upper = (row: number): number => HEAD_HEIGHT + ROW_HEIGHT * row + 11;
  const lower = (row: number): number => upper(row) + 15;
  const text = (content: string, x: number, y: number, style = {}): Plot.Markish =>
    content === '' ? null : Plot.text([content], { x, y, textAnchor: 'start', ...style });
  const labels = rows.flatMap(({ label, settings }, row) => [
    text(label, 0, upper(row), { fontWeight: row === 0 ? 700 : 400 }),
    text(kafkaLabel(settings), 0, lower(row), SMALL),
  ]);
  const bars = columns.flatMap(({ title: heading, bars, full }, i) => {
    const left = LABEL_WIDTH + i * columnWidth;
    const xOf = (value: number): number => left + (value === 0 ? 0 : Math.max(1, ((columnWidth - GAP) * value) / full));
    return [
      text(heading, left, HEAD_HEIGHT / 2 - 1, { lineHeight: 1.2 }),
      ...bars.flatMap(({ median, low, high, text: figure, detail = '' }, row) => {
        const y = lower(row);
        return [
          text(figure, left, upper(row), { fontWeight: row === 0 ? 700 : 400 }),
          Plot.rect([0], { x1: left, x2: xOf(median), y1: y - 5, y2: y + 5, fill, fillOpacity: 0.65, rx: 2 }),
          ...(low < high
            ? [
                Plot.ruleY([y], { x1: xOf(low), x2: xOf(high) }),
                Plot.ruleX([xOf(low), xOf(high)], { y1: y - 3, y2: y + 3 }),
              ]
            : []),
          text(detail, xOf(high) + (high > 0 ? 4 : 0), y, SMALL),
        ];
      }),
    ];
  });
  const rules = rows.map((_, row) => HEAD_HEIGHT + ROW_HEIGHT * row);
  const svg = render(title, {
    height: HEAD_HEIGHT + ROW_HEIGHT * rows.length,
    margin: 0,
    x: { type: 'identity', axis: null },
    y: { type: 'identity', axis: null },
    marks: [Plot.ruleY(rules, { stroke: 'var(--line)' }), ...labels, ...bars],
  });
  return `<div><h3>${escapeHtml(title)}</h3>${svg}${note && `<p class="note">${escapeHtml(note)}</p>`}</div>`;
}

/** Kafka leaves the fsync to the kernel, and its acks=all waits for all in-sync replicas, never for just a majority. */
function kafkaLabel({ acks, flush, environment, minInSyncReplicas }: CellSettings): string {
  const isSame = flush === 'none' && (acks !== 'all' || minInSyncReplicas !== undefined);
  return isSame && environment !== 'kafka' ? `as Kafka's acks=${acks}` : '';
}
