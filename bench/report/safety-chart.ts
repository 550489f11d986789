/** The page's first picture: each acks and flush setting's cost and loss as bars. Each part is as wide as a phone. */
import * as Plot from '@observablehq/plot';
import { escapeHtml } from '../../harness/report/elements.js';
import { whole } from '../../harness/report/format.js';
import type { CellSettings } from '../plan/plan.js';
import { render, WIDTH } from './charts.js';
import { FAULT_TITLES, lossOf, shownFaults } from './fault-losses.js';
import type { Report } from './figures.js';
import { OFFLINE } from './loss-tables.js';
import type { Ranged } from './ranges.js';
import { limitText } from './ranking-tables.js';
import { CANNOT_WAIT, type SafetyCosts, safetyNote } from './safety-cost.js';
import { followerDelayMs, slowFollowerNote, slowFollowerRows, steadyRateOf } from './steady-figures.js';

const LABEL_WIDTH = 116;
const HEAD_HEIGHT = 34;
const ROW_HEIGHT = 36;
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

/** @returns an HTML figure, whose parts stand below each other on a phone */
export function safetyChart(result: Report, costs: SafetyCosts): string {
  const rows = costs.rows.map(({ settings }): Row => {
    const { acks, flush, environment } = settings;
    return { settings, label: environment === 'kafka' ? `acks=${acks}` : `acks=${acks}, ${flush}` };
  });
  const of = (name: 'write' | 'ackP99' | 'consumerP99', missing = '–'): Bar[] =>
    costs.rows.map((row) => row[name] ?? plainBar(0, missing));
  const rate = steadyRateOf(result);
  const at = `at ${whole(rate ?? 0)} records/s`;
  const parts = [
    part('Records/s of a producer, and its limit', 'var(--sync)', rows, throughputColumns(costs)),
    lossPart(result, rows),
    part('A producer that waits', 'var(--sync)', rows, scaled({ 'time for\none write': of('write', CANNOT_WAIT) })),
    rate === undefined
      ? ''
      : part(
          `p99 ${at}`,
          'var(--sync)',
          rows,
          scaled({ 'until it is\nacknowledged': of('ackP99'), 'until a consumer\nhas the record': of('consumerP99') }),
        ),
    slowFollowerPart(result),
  ];
  const caption = `A row names acks and flush. A bar is the median of the rounds, and its line their range.\n${safetyNote(result, costs)}`;
  return `<figure class="safety">${parts.join('')}<figcaption class="note">${escapeHtml(caption)}</figcaption></figure>`;
}

function throughputColumns({ rows }: SafetyCosts): Column[] {
  const columns = rows[0]!.throughputs.map(({ batch }, i): [string, Bar[]] => [
    `batches of\n${batch}`,
    rows.map(({ throughputs }) => ({ ...throughputs[i]!, detail: limitText(throughputs[i]!.limitedBy) })),
  ]);
  return narrowed(scaled(Object.fromEntries(columns)));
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
  return part('What it loses after the ack', 'var(--bad)', rows, narrowed(scaled(Object.fromEntries(columns))));
}

function slowFollowerPart(result: Report): string {
  const measured = slowFollowerRows(result);
  if (measured.length === 0) return '';
  const rows = measured.map(({ settings, waitsFor }) => ({ settings, label: `${waitsFor}, ${settings.flush}` }));
  const columns = scaled({
    'p99, all followers\nhealthy': measured.map(({ healthy }) => healthy.ackP99!),
    [`p99, one follower\n${followerDelayMs(result)} ms slower`]: measured.map(({ slow }) => slow.ackP99!),
  });
  return part('What acks=all waits for', 'var(--sync)', rows, columns, slowFollowerNote(result));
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
