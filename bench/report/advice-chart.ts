/** The advice's picture: bytes per record against p99 for each codec and linger, with the budget and the records at risk. */
import * as Plot from '@observablehq/plot';
import { legend, type Tone } from '../../harness/report/elements.js';
import { count, milliseconds, whole } from '../../harness/report/format.js';
import type { Compression } from '../../src/record/types.js';
import type { Advice, MeasuredPoint } from '../advice/advise.js';
import { colour, render } from './charts.js';

const TONES: Readonly<Record<Compression, Tone>> = {
  none: 'none',
  lz4: 'async',
  zstd: 'sync',
  gzip: 'one',
  snappy: 'risky',
};
/** The least distance between two labelled lingers, as a share of the axis. */
const LABEL_DISTANCE = 0.13;

/** @returns an HTML figure */
export function adviceChart({ grid, present, advised, codecStep, workload: { p99BudgetMs } }: Advice): string {
  const chosen = advised ?? present;
  const clusterMs = Math.max(0, chosen.measured.p99Ms - chosen.waitP99Ms);
  const maxMs =
    1.1 * Math.max(p99BudgetMs, present.measured.p99Ms, chosen.measured.p99Ms, codecStep?.measured.p99Ms ?? 0);
  const points = grid
    .filter(({ settings }) => settings.batchBytes === chosen.settings.batchBytes)
    .map((one) => ({
      ...one,
      ...one.settings,
      p99Ms: one.waitP99Ms + clusterMs,
      tone: TONES[one.settings.compression],
    }))
    .filter(({ p99Ms }) => p99Ms <= maxMs);
  const line = points.filter(({ compression }) => compression === chosen.settings.compression);
  const labelled = line.filter(({ lingerMs }) => lingerMs === chosen.settings.lingerMs);
  for (const point of line)
    if (labelled.every(({ p99Ms }) => Math.abs(p99Ms - point.p99Ms) >= LABEL_DISTANCE * maxMs)) labelled.push(point);
  const at = { x: 'p99Ms', y: 'bytesPerRecord' };
  const halo = { fill: 'currentColor', stroke: 'var(--paper)', strokeWidth: 4 };
  const marked = (name: string, { measured }: MeasuredPoint, fill: string, dy: number): Plot.Markish[] => [
    Plot.dot([measured], { ...at, r: 7, fill, stroke: 'var(--paper)' }),
    Plot.text([measured], {
      ...{ ...at, ...halo, dy, fontWeight: 700 },
      textAnchor: (['start', 'middle', 'end'] as const)[Math.floor((3 * measured.p99Ms) / maxMs)]!,
      text: () => `${name}: ${whole(measured.bytesPerRecord)} B, ${milliseconds(measured.p99Ms)} ms`,
    }),
  ];
  const topRow = (
    name: string,
    dy: number,
    fill: string,
    text: (point: (typeof line)[number]) => string,
  ): Plot.Markish[] => [
    Plot.text([name], { frameAnchor: 'top-left', textAnchor: 'end', dx: -14, dy, fill }),
    Plot.text(labelled, { x: 'p99Ms', frameAnchor: 'top', dy, fill, text }),
  ];
  const maxBytes = Math.max(present.measured.bytesPerRecord, ...points.map((one) => one.bytesPerRecord));
  const svg = render('bytes per record against p99 latency, by codec and linger', {
    ...{ height: 290, marginTop: 40, marginBottom: 38, marginLeft: 78, marginRight: 12 },
    x: { label: 'p99 latency, ms', labelArrow: 'none', labelAnchor: 'center', domain: [0, maxMs], ticks: 5 },
    y: {
      label: 'bytes per record',
      labelArrow: 'none',
      labelAnchor: 'center',
      domain: [0, 1.25 * maxBytes],
      ticks: 5,
      grid: true,
    },
    marks: [
      Plot.rectX([0], { x1: p99BudgetMs, x2: maxMs, fill: 'var(--floor)', fillOpacity: 0.15 }),
      Plot.ruleX([p99BudgetMs], { strokeDasharray: '4 3' }),
      Plot.text(['budget'], { ...halo, x: p99BudgetMs, frameAnchor: 'top', dy: 2 }),
      Plot.ruleX(labelled, { x: 'p99Ms', strokeOpacity: 0.12 }),
      ...topRow('linger, ms', -34, 'currentColor', ({ lingerMs }) => `${lingerMs}`),
      ...topRow('at risk', -17, 'var(--bad)', ({ unsentRecords }) => count(unsentRecords)),
      Plot.line(points, { ...at, z: 'compression', stroke: colour, marker: 'dot' }),
      ...marked('present', present, 'var(--ink)', -17),
      ...(codecStep ? marked('codec alone', codecStep, 'var(--sync)', -15) : []),
      ...(advised ? marked('advised', advised, 'var(--good)', 19) : []),
    ],
  });
  const codecs = [...new Set(points.map(({ compression }) => compression))];
  const key = legend(codecs.map((codec) => [TONES[codec], codec === 'none' ? 'no compression' : codec]));
  return `<figure class="advice">${svg}<figcaption class="note">${key}Lines are computed, and large dots are measured. At risk: unsent records that a crash of all producers loses (computed). The advised linger leaves half of the budget to the cluster.</figcaption></figure>`;
}
