/** Renders a run's timeline as a self-contained HTML page, with dark mode and no scripts. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { escapeHtml } from '../../harness/report/elements.js';
import { STYLE } from '../../harness/report/style.js';
import { about } from './exit.js';
import { BUCKET_MS, type Reach, type TimelineData } from './timeline.js';

const WIDTH = 1000;
const LABEL = 90;
const LANE = 16;
const CHART = 44;
const GAP = 8;
const COLOURS = ['#4e79a7', '#f28e2b', '#59a14f', '#b07aa1', '#9c755f'];
const LOGS_NOTE =
  "Per partition: the leader and its epoch, and below it each node's log end offset (dashed: its high watermark).";
const TIMELINE_STYLE = `
body { max-width: 76rem; }
svg { width: 100%; height: auto; font: 10px system-ui, sans-serif; }
svg text { fill: currentColor; }
.band { fill: var(--bad); opacity: .08; } .fault { fill: var(--bad); opacity: .8; }
.up { fill: var(--good); opacity: .35; } .bars { fill: var(--sync); } .grid { stroke: var(--line); }
.end { fill: none; stroke-width: 1.2; } .committed { fill: none; stroke-width: 1.2; stroke-dasharray: 2 2; opacity: .7; }
`;

export interface TimelineStory {
  readonly title: string;
  readonly isFailed: boolean;
  /** The result, and the command that replays the run. */
  readonly text: string;
}

/** Writes timeline.html, and timeline.json with the same data plus `outcome`. */
export function writeTimeline(folder: string, story: TimelineStory, outcome: object, timeline: TimelineData): void {
  writeFileSync(join(folder, 'timeline.html'), timelinePage(story, timeline));
  writeFileSync(join(folder, 'timeline.json'), JSON.stringify({ ...about(), ...outcome, timeline }));
}

/** A page that opens with the story. */
export function framedPage({ title, isFailed, text }: TimelineStory, body: string): string {
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${escapeHtml(title)}</title>
<style>${STYLE}${TIMELINE_STYLE}</style>
</head>
<body>
<h1>${escapeHtml(title)}</h1>
<pre class="status${isFailed ? ' bad' : ' good'}">${escapeHtml(text)}</pre>
${body}
</body>
</html>
`;
}

function timelinePage(story: TimelineStory, data: TimelineData): string {
  const nodes = Object.keys(data.answered).map(Number);
  const hasLogs = Object.keys(data.logs).length > 0;
  const legend = nodes.map((node) => `<span><i style="background:${colourOf(node)}"></i>node ${node}</span>`).join('');
  return framedPage(
    story,
    `<p class="legend">${hasLogs ? legend : ''}<span><i class="bad"></i>a fault</span></p>
${drawing(data, nodes)}
<p class="note">${hasLogs ? LOGS_NOTE : ''}
Per node: green while it responded. Hover for details.</p>`,
  );
}

function drawing(data: TimelineData, nodes: readonly number[]): string {
  const x = (ms: number): number => round(LABEL + ((WIDTH - LABEL) * ms) / Math.max(1, data.endMs));
  const span = (fromMs: number, toMs: number): string =>
    `x="${x(fromMs)}" width="${Math.max(1.5, round(x(toMs) - x(fromMs)))}"`;
  const parts: string[] = [];
  let y = LANE;
  const label = (text: string): string => `<text x="0" y="${y + 11}">${escapeHtml(text)}</text>`;

  parts.push(label('acknowledged'), ...bars(data.acknowledged, y, x));
  y += CHART + GAP;
  if (data.anomalies !== undefined) {
    parts.push(label('anomalies'));
    for (const [bucket, kinds] of Object.entries(data.anomalies)) {
      const ms = Number(bucket) * BUCKET_MS;
      const title = `<title>${escapeHtml(kinds.join(', '))} at ${seconds(ms)}</title>`;
      parts.push(`<rect fill="currentColor" ${span(ms, ms + BUCKET_MS)} y="${y}" height="${LANE - 4}">${title}</rect>`);
    }
    y += LANE;
  }
  for (const node of nodes) {
    parts.push(label(`node ${node}`));
    for (const [fromMs, toMs] of data.answered[node] ?? [])
      parts.push(
        `<rect class="up" ${span(fromMs, toMs)} y="${y}" height="${LANE - 4}"><title>it answered</title></rect>`,
      );
    for (const { fault, nodes: struck, fromMs, toMs } of data.faults) {
      if (!struck.includes(node)) continue;
      const title = `${escapeHtml(fault)} at ${seconds(fromMs)}, for ${seconds(toMs - fromMs)}`;
      parts.push(
        `<rect class="fault" ${span(fromMs, toMs)} y="${y}" height="${LANE - 4}"><title>${title}</title></rect>`,
      );
    }
    y += LANE;
  }
  y += GAP;
  for (const [partition, logs] of Object.entries(data.logs).sort(([a], [b]) => a.localeCompare(b))) {
    parts.push(label(partition));
    for (const { node, epoch, fromMs, toMs } of data.leaders[partition] ?? []) {
      const title = `node ${node} led in epoch ${epoch}, from ${seconds(fromMs)} to ${seconds(toMs)}`;
      parts.push(
        `<rect fill="${colourOf(node)}" ${span(fromMs, toMs)} y="${y}" height="${LANE - 4}"><title>${title}</title></rect>`,
        `<text x="${x(fromMs) + 2}" y="${y + 10}">${epoch}</text>`,
      );
    }
    y += LANE;
    parts.push(...curves(logs, y, x, data.endMs));
    y += CHART + GAP;
  }
  const bands = data.faults.map(
    ({ fromMs, toMs }) => `<rect class="band" ${span(fromMs, toMs)} y="${LANE}" height="${y}"/>`,
  );
  return `<svg viewBox="0 0 ${WIDTH} ${y}" role="img">\n${[...grid(data.endMs, x, y), ...bands, ...parts].join('\n')}\n</svg>`;
}

function* grid(endMs: number, x: (ms: number) => number, height: number): Generator<string> {
  const everyMs = [1000, 2000, 5000, 10_000, 30_000, 60_000, 300_000].find((ms) => endMs / ms <= 15) ?? 600_000;
  for (let ms = 0; ms <= endMs; ms += everyMs) {
    yield `<line class="grid" x1="${x(ms)}" x2="${x(ms)}" y1="12" y2="${height}"/>`;
    yield `<text x="${x(ms) + 2}" y="9">${seconds(ms)}</text>`;
  }
}

function bars(counts: readonly number[], y: number, x: (ms: number) => number): string[] {
  const most = counts.reduce((a, b) => Math.max(a, b), 1);
  return counts.flatMap((count, i) => {
    if (count === 0) return [];
    const height = round((CHART * count) / most);
    const [from, to] = [x(i * BUCKET_MS), x((i + 1) * BUCKET_MS)];
    const title = `${count} records acknowledged at ${seconds(i * BUCKET_MS)}`;
    return `<rect class="bars" x="${from}" width="${round(to - from)}" y="${y + CHART - height}" height="${height}"><title>${title}</title></rect>`;
  });
}

/** Draws log ends as step curves: each value holds until the next sample. */
function curves(logs: TimelineData['logs'][string], y: number, x: (ms: number) => number, endMs: number): string[] {
  const highest = Object.values(logs)
    .flat()
    .reduce((most, { logEnd }) => Math.max(most, logEnd), 1);
  const at = (offset: number): number => round(y + CHART - (CHART * offset) / highest);
  const line = (reaches: readonly Reach[], of: (reach: Reach) => number): string =>
    `${reaches.map((reach, i) => `${i === 0 ? 'M' : 'H'}${x(reach.ms)}${i === 0 ? ',' : 'V'}${at(of(reach))}`).join('')}H${x(endMs)}`;
  return Object.entries(logs).flatMap(([node, reaches]) => {
    const stroke = `stroke="${colourOf(Number(node))}"`;
    const { logEnd, highWatermark } = reaches.at(-1)!;
    const title = `<title>node ${node}: ends at ${logEnd}, committed up to ${highWatermark}</title>`;
    return [
      `<path class="end" ${stroke} d="${line(reaches, (reach) => reach.logEnd)}">${title}</path>`,
      `<path class="committed" ${stroke} d="${line(reaches, (reach) => reach.highWatermark)}"/>`,
    ];
  });
}

function colourOf(node: number): string {
  return COLOURS[(node - 1) % COLOURS.length]!;
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(ms % 1000 === 0 ? 0 : 1)} s`;
}

function round(value: number): number {
  return Math.round(value * 10) / 10;
}
