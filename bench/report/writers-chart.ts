/** Draws each row's rate against the number of writers. It ends with the producer that does not wait, where the rows meet. */
import * as Plot from '@observablehq/plot';
import { escapeHtml, legend, type Tone } from '../../harness/report/elements.js';
import { count } from '../../harness/report/format.js';
import { colour, render } from './charts.js';
import type { SafetyCosts } from './safety-cost.js';

const TITLE = 'Records/s, by waiting writers';
const HEIGHT = 175;
/** Rows beyond these share a colour, and are dashed. */
const TONES: readonly Tone[] = ['sync', 'async', 'none', 'one', 'good', 'floor'];

/** @param labels one for each row */
export function writersChart({ rows, columns }: SafetyCosts, labels: readonly string[]): string {
  const drawn = columns.flatMap(({ kind, writers }, i) =>
    kind === 'writers' || kind === 'pipelined' ? { i, load: writers === undefined ? 'no waiting' : `${writers}` } : [],
  );
  const toneOf = (row: number): Tone => TONES[row % TONES.length]!;
  const marks = rows.flatMap(({ rates }, row) => {
    const points = drawn.flatMap(({ i, load }) => {
      const rate = rates[i]?.measured?.overall?.recordsPerSecond;
      return rate === undefined ? [] : { load, rate };
    });
    const style = { x: 'load', y: 'rate', stroke: colour({ tone: toneOf(row) }) };
    const dashes = row < TONES.length ? {} : { strokeDasharray: `${2 * Math.floor(row / TONES.length)} 3` };
    return [Plot.line(points, { ...style, ...dashes, strokeWidth: row === 0 ? 3 : 1.5 }), Plot.dot(points, style)];
  });
  const svg = render(TITLE, {
    height: HEIGHT,
    marginLeft: 48,
    x: { type: 'point', domain: drawn.map(({ load }) => load), label: null, padding: 0.4 },
    y: { type: 'log', label: null, grid: true, ticks: 4, tickFormat: count },
    marks,
  });
  return `<div><h3>${escapeHtml(TITLE)}</h3>${svg}${legend(labels.map((label, row) => [toneOf(row), label]))}</div>`;
}
