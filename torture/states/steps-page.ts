/** Draws the operations around a cut as a timeline page: a lane for each file, and a column for each step. */
import { escapeHtml } from '../../harness/report/elements.js';
import { framedPage, type TimelineStory } from '../outcome/timeline-page.js';
import { around, listSteps, type Step } from './story.js';

const SHOWN = { before: 45, after: 10 };
const WIDTH = 1000;
const LABEL = 200;
const LABEL_LENGTH_MAX = 36;
const LANE = 18;
const COLUMN = 14;
const FATES: Readonly<Record<Step['fate'], { readonly color: string; readonly about: string }>> = {
  kept: { color: '#8a8f98', about: 'a change' },
  lost: { color: 'var(--bad)', about: 'lost' },
  torn: { color: '#f28e2b', about: 'torn' },
  sync: { color: '#4e79a7', about: 'a sync returns' },
  promise: { color: 'var(--good)', about: 'an acknowledgement' },
};

export function stepsPage(story: TimelineStory, all: readonly Step[]): string {
  const steps = around(all, SHOWN);
  const lanes = [...new Set(steps.map(({ lane }) => lane))];
  const height = LANE * (lanes.length + 1);
  const yOf = (lane: string): number => LANE * (lanes.indexOf(lane) + 1);
  const cutX = LABEL + COLUMN * steps.filter(({ isAfterCut }) => !isAfterCut).length - 2;
  const labels = lanes.map(
    (lane) => `<text y="${yOf(lane) + 10}">${escapeHtml(lane.slice(-LABEL_LENGTH_MAX))}</text>
<line class="grid" x1="${LABEL}" x2="${WIDTH}" y1="${yOf(lane) + 6}" y2="${yOf(lane) + 6}"/>`,
  );
  const marks = steps.map(({ text, lane, fate, isAfterCut, stack }, i) => {
    const place = `x="${LABEL + COLUMN * i}" y="${yOf(lane)}" width="${COLUMN - 4}" height="12"`;
    const title = escapeHtml([text, ...stack].join('\nat '));
    return `<rect ${place} style="fill:${FATES[fate].color}" opacity="${isAfterCut ? 0.35 : 1}"><title>${title}</title></rect>`;
  });
  const legend = Object.values(FATES).map(
    ({ color, about }) => `<span><i style="background:${color}"></i>${about}</span>`,
  );
  return framedPage(
    story,
    `<p class="legend">${legend.join('')}</p>
<svg viewBox="0 0 ${WIDTH} ${height}" role="img">
${[...labels, ...marks].join('\n')}
<line stroke="currentColor" x1="${cutX}" x2="${cutX}" y1="0" y2="${height}"/><text x="${cutX + 4}" y="10">cut</text>
</svg>
<p class="note">The steps are in order, but not to scale. Pale ones would have followed the cut. Hover for the stack.</p>
<pre>${escapeHtml(listSteps(steps, 1).join('\n'))}</pre>`,
  );
}
