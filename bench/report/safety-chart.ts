/** The page's first picture: a row for each acks and flush setting, with its cost on the left and its loss on the right. */
import * as Plot from '@observablehq/plot';
import { escapeHtml } from '../../harness/report/elements.js';
import { whole } from '../../harness/report/format.js';
import { durabilityName } from '../plan/plan.js';
import { render } from './charts.js';
import { FAULT_TITLES, lossOf, shownFaults } from './fault-losses.js';
import type { Measurements } from './figures.js';
import { type SafetyCosts, type SettingCost, safetyNote } from './safety-cost.js';

const WIDTH = 520;
const LABEL_WIDTH = 168;
const HEAD_HEIGHT = 36;
const ROW_HEIGHT = 34;
/** The room for the figures after a bar of full length. */
const FIGURE_WIDTH = 90;

/** A column of bars, one for each setting. */
interface Panel {
  readonly title: string;
  readonly bars: readonly { readonly value: number; readonly text: string; readonly detail?: string }[];
  /** The value of a bar of full length. */
  readonly full: number;
}

/** @returns an HTML figure, whose halves stand below each other on a phone */
export function safetyChart(result: Measurements, costs: SafetyCosts): string {
  const { rows } = costs;
  const largest = (bars: Panel['bars']): number => Math.max(...bars.map(({ value }) => value));
  const writes = rows.map(({ writeMs = 0, writeText }) => ({ value: writeMs, text: writeText }));
  const rates = rows.map(({ recordsPerSecond, rateText }) => ({ value: recordsPerSecond, text: rateText }));
  const cost = half('What it costs', 'var(--sync)', rows, [
    { title: 'a producer that waits:\ntime for one write', bars: writes, full: largest(writes) },
    { title: 'one that does not wait:\nrecords per second', bars: rates, full: largest(rates) },
  ]);
  const faults = shownFaults(result).map((fault) => ({
    title: FAULT_TITLES[fault],
    bars: rows.map(({ settings }) => {
      const { amount, text } = lossOf(result, settings, fault);
      if (amount === undefined) return { value: 0, text };
      return {
        value: amount.spanMs,
        text: amount.spanText,
        detail: `${whole(amount.records)}${amount.atRate || ' records'}`,
      };
    }),
  }));
  const full = largest(faults.flatMap(({ bars }) => bars));
  const panels = faults.map((panel) => ({ ...panel, full }));
  const loss = panels.length === 0 ? '' : half('What it loses of the acknowledged writes', 'var(--bad)', rows, panels);
  return `<figure class="safety"><div class="columns">${cost}${loss}</div><figcaption class="note">${escapeHtml(safetyNote(result, costs))}</figcaption></figure>`;
}

function half(title: string, fill: string, rows: readonly SettingCost[], panels: readonly Panel[]): string {
  const y = rows.map(({ settings }) => durabilityName(settings));
  const panelWidth = (WIDTH - LABEL_WIDTH) / panels.length;
  const barWidth = panelWidth - FIGURE_WIDTH;
  const caption = (x: number, row: number, text: string, detail = ''): Plot.Markish[] => {
    const at = { x, y: [y[row]], textAnchor: 'start' } as const;
    return [
      Plot.text([text], { ...at, dy: detail ? -7 : 0, fontWeight: row === 0 ? 700 : 400 }),
      detail ? Plot.text([detail], { ...at, dy: 7, fontSize: 10, fill: 'var(--soft)' }) : null,
    ];
  };
  const labels = rows.map(({ kafka }, row) => caption(0, row, y[row]!, kafka && `as Kafka's ${kafka}`));
  const columns = panels.flatMap(({ title: heading, bars, full }, i) => {
    const left = LABEL_WIDTH + i * panelWidth;
    const ends = bars.map(({ value }) => left + (value === 0 ? 0 : Math.max(1, (barWidth * value) / full)));
    return [
      Plot.text([heading], { x: left, frameAnchor: 'top', textAnchor: 'start', dy: 4 - HEAD_HEIGHT, lineHeight: 1.2 }),
      Plot.barX(bars, { x1: left, x2: ends, y, fill, rx: 2, insetTop: 8, insetBottom: 8 }),
      ...bars.map(({ value, text, detail }, row) => caption(ends[row]! + (value > 0 ? 5 : 0), row, text, detail)),
    ];
  });
  const svg = render(title, {
    width: WIDTH,
    height: HEAD_HEIGHT + ROW_HEIGHT * rows.length,
    margin: 0,
    marginTop: HEAD_HEIGHT,
    x: { type: 'identity', axis: null },
    y: { type: 'band', domain: y, padding: 0, axis: null },
    marks: [Plot.ruleY(y, { dy: -ROW_HEIGHT / 2, stroke: 'var(--line)' }), ...labels, ...columns],
  });
  return `<div><h3>${title}</h3>${svg}</div>`;
}
