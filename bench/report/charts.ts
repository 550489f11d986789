/**
 * The page's charts, rendered to SVG by Observable Plot when the page is written, so that the page needs no script. They are
 * about as wide as a phone and take their colours from the page's style sheet. Labelled things get a row each: labels cannot
 * overlap, however close the values are.
 */
import * as Plot from '@observablehq/plot';
import { parseHTML } from 'linkedom';
import type { Tone } from '../../harness/report/elements.js';
import { count } from '../../harness/report/format.js';

/** What a phone has room for, so that text keeps its size there. */
export const WIDTH = 360;
const ROW_HEIGHT = 24;
/** A generous estimate of the average character width. */
const CHARACTER_WIDTH = 6.6;

export function render(name: string, options: Plot.PlotOptions): string {
  const { document } = parseHTML('<html></html>') as unknown as Pick<Plot.PlotOptions, 'document'>;
  return Plot.plot({ document, width: WIDTH, ariaLabel: name, className: 'chart', ...options }).outerHTML;
}

export function colour({ tone }: { readonly tone: Tone }): string {
  return `var(--${tone})`;
}

function widthOf(texts: readonly string[]): number {
  return 12 + CHARACTER_WIDTH * Math.max(...texts.map((text) => text.length));
}

export interface SystemRow {
  readonly label: string;
  readonly recordsPerSecond: number;
  readonly speedText: string;
  readonly lost: number;
  readonly lossText: string;
  readonly isVarve: boolean;
}

/**
 * Draws throughput and loss side by side, as a standalone SVG file with its own colours and background. A horizontal line follows each
 * group of Varve's rows.
 */
export function systemsChart(rows: readonly SystemRow[]): string {
  const fastest = Math.max(1, ...rows.map((row) => row.recordsPerSecond));
  const worst = Math.max(1, ...rows.map((row) => row.lost));
  const lossFrom = 1.25;
  const speed = (row: SystemRow): number => row.recordsPerSecond / fastest;
  const loss = (row: SystemRow): number => lossFrom + (0.6 * row.lost) / worst;
  const beside = { y: 'label', textAnchor: 'start', dx: 5 } as const;
  const heading = { frameAnchor: 'top', textAnchor: 'start', dy: -20, fontWeight: 600 } as const;
  const groupEnds = rows.filter((row, i) => row.isVarve && rows[i + 1]?.isVarve === false);
  const svg = render('throughput and lost records of each system and setting', {
    width: 860,
    height: 44 + ROW_HEIGHT * Math.max(1, rows.length),
    marginTop: 34,
    marginBottom: 10,
    marginLeft: 24 + widthOf(['', ...rows.map((row) => row.label)]),
    marginRight: 10,
    style: { fontSize: '12px', color: '#1f2328' },
    x: { domain: [0, 2.45], axis: null },
    y: { domain: rows.map((row) => row.label), padding: 0.25 },
    marks: [
      Plot.axisY({ label: null, tickSize: 0 }),
      Plot.text(['Records of 1 KiB per second'], { ...heading, x: 0 }),
      Plot.text(['Acknowledged, then lost (worst fault)'], { ...heading, x: lossFrom }),
      Plot.ruleY(groupEnds, { y: 'label', dy: ROW_HEIGHT / 2, stroke: '#d0d7de' }),
      Plot.barX(rows, { x: speed, y: 'label', fill: (row: SystemRow) => (row.isVarve ? '#0969da' : '#8c959f'), rx: 2 }),
      Plot.barX(rows, { x1: lossFrom, x2: loss, y: 'label', fill: '#cf222e', rx: 2 }),
      Plot.text(rows, { ...beside, x: speed, text: 'speedText' }),
      Plot.text(rows, { ...beside, x: loss, text: 'lossText' }),
    ],
  });
  const opening = '<svg xmlns="http://www.w3.org/2000/svg"$1><rect width="100%" height="100%" fill="#fff"/>';
  return `${svg.replace(/^<svg([^>]*)>/, opening)}\n`;
}

export function barChart(name: string, rows: readonly { label: string; value: number; text: string }[]): string {
  return render(name, {
    height: rows.length * ROW_HEIGHT,
    marginTop: 0,
    marginBottom: 0,
    marginLeft: widthOf(rows.map((row) => row.label)),
    marginRight: widthOf(rows.map((row) => row.text)),
    x: { axis: null },
    y: { domain: rows.map((row) => row.label), padding: 0.25, label: null, tickSize: 0 },
    marks: [
      Plot.barX(rows, { x: 'value', y: 'label', fill: 'var(--sync)', rx: 2 }),
      Plot.text(rows, { x: 'value', y: 'label', text: 'text', textAnchor: 'start', dx: 5 }),
    ],
  });
}

export interface CurveLine {
  readonly tone: Tone;
  readonly dashes: string;
  readonly points: readonly { readonly ratePerSecond: number; readonly p99Ms: number; readonly isBehind: boolean }[];
}

/** Draws p99 against the offered rate. A point whose rate was not sustained is a cross beside the line. */
export function curveChart(name: string, lines: readonly CurveLine[]): string {
  const at = { x: 'ratePerSecond', y: 'p99Ms' };
  return render(name, {
    height: 260,
    marginTop: 28,
    marginBottom: 38,
    marginLeft: 50,
    x: { label: 'offered records/s', labelArrow: 'none', zero: true, ticks: 4, tickFormat: count },
    y: { label: 'p99, ms', labelArrow: 'none', grid: true, ticks: 4, type: 'log', nice: true, tickFormat: '~g' },
    marks: lines.flatMap((line) => {
      const kept = line.points.filter(({ isBehind }) => !isBehind);
      const behind = line.points.filter(({ isBehind }) => isBehind);
      return [
        Plot.line(kept, { ...at, stroke: colour(line), strokeDasharray: line.dashes }),
        Plot.dot(kept, { ...at, fill: colour(line), r: 2.5 }),
        Plot.dot(behind, { ...at, stroke: colour(line), symbol: 'times' }),
      ];
    }),
  });
}
