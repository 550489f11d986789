/**
 * One self-contained HTML page for one run: opens from disk, without a network and without scripts, on a phone, in the dark,
 * and on paper. It holds the whole result once more as JSON, so that the page alone is enough to compare with another run.
 */
import { escapeHtml, type Section, sectionHtml, table } from '../../harness/report/elements.js';
import { bytes, duration, ratio } from '../../harness/report/format.js';
import { STYLE } from '../../harness/report/style.js';
import type { SettingsBlock } from '../clients/client-settings.js';
import { NODES } from '../cluster/cluster.js';
import { workloadText } from '../load/workload.js';
import { remoteOf } from '../plan/plan.js';
import type { BenchResult } from '../result/result.js';
import { adviceChart } from './advice-chart.js';
import { costsOf, OWN_WORKLOAD, type ShownAnswer, shownAnswers } from './advice.js';
import { decisionTables, speedTables } from './comparison-tables.js';
import { type Report, reportOf } from './figures.js';
import { lossTables, type TextTable, VIOLATED } from './loss-tables.js';
import { overviewTables } from './overview.js';
import { briefComparisonText } from './row-comparisons.js';
import { safetyChart } from './safety-chart.js';
import { safetyCosts } from './safety-cost.js';
import { curvesFigure, failoverSection, latencySection } from './speed-sections.js';
import { steadyTables } from './steady-figures.js';
import { gridTable, inSteps, trialTables } from './workload-advice.js';

export function resultPage(whole: BenchResult): string {
  const result = reportOf(whole);
  const { workloadAdvice: advice, clientSettings = [], answers } = result;
  const [durability, ...batching] = overviewTables(result);
  const [durabilityAnswer = '', ...workloadAnswers] = shownAnswers(result, briefComparisonText).map(answerHtml);
  const costs = safetyCosts(result);
  // Only the table of throughput is narrow enough for half of the page.
  const besideChart = batching.splice(0, costs ? 1 : 0);
  const sections = [
    ...(costs
      ? [tableSection(durability), { title: 'Each change, in every column', note: '', body: list(costsOf(result)) }]
      : []),
    ...steadyTables(result).map(tableSection),
    ...trialTables(result).map(tableSection),
    ...(advice ? [tableSection(gridTable(advice))] : []),
    ...decisionTables(result).map(tableSection),
    ...lossTables(result).map(tableSection),
    failoverSection(result),
    ...speedTables(result).map(tableSection),
    latencySection(result),
    { title: 'Machine and load', note: RERUN_NOTE, body: environment(result) },
  ].filter(({ body }) => body !== '');
  const json = JSON.stringify(whole).replaceAll('<', '\\u003c');
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>varve bench · ${escapeHtml(result.startedAt)}</title>
<style>${STYLE}</style>
</head>
<body>
<header>${header(result)}</header>
<main>
${notice('Guarantees were violated', result.failures, 'bad')}
${notice('Invalid run: do not quote these figures', result.problems, 'bad')}
<div class="answers first">${durabilityAnswer}</div>
${result.plan.sustainedSeconds ? curvesFigure(result) : ''}
${costs ? safetyChart(result, costs) : figuresHtml(durability)}
${advice ? `<p class="workload">The next two answers have a workload of their own: <b>${escapeHtml(workloadText(advice.workload))}</b></p><p class="soft">${escapeHtml(OWN_WORKLOAD)}</p>` : ''}
<div class="columns answers">${workloadAnswers.join('')}</div>
<div class="columns">${advice && result.valid && answers.length > 0 ? adviceChart(advice) : ''}${besideChart.map(figuresHtml).join('')}</div>
${batching.map(figuresHtml).join('\n')}
${notice('Warnings', result.warnings, '')}
${clientSettings.length > 0 ? `<h2>Settings to paste</h2><div class="columns">${clientSettings.map(settingsHtml).join('')}</div>` : ''}
<h2>Details</h2>
${sections.map(sectionHtml).join('\n')}
</main>
<script type="application/json" id="result">${json}</script>
</body>
</html>
`;
}

const RERUN_NOTE = 'This page contains the whole result: “varve bench --rerun report.html” repeats the run.';

function header({ environment, startedAt, seconds, plan }: Report): string {
  const facts = [
    `varve ${environment.varve}`,
    `${remoteOf(plan) ? 'your cluster, from a client' : `${plan.nodes ?? NODES} nodes on one machine`} with ${environment.cores} cores`,
    `${startedAt.slice(0, 10)}, took ${duration(seconds)}`,
  ];
  return `<h1>What each setting costs, and what it loses</h1>\n<p class="soft">${escapeHtml(facts.join(' · '))}</p>`;
}

function list(lines: readonly string[]): string {
  return `<ul>${lines.map((line) => `<li>${escapeHtml(line)}</li>`).join('\n')}</ul>`;
}

function notice(title: string, lines: readonly string[], kind: string): string {
  return lines.length === 0 ? '' : `<div class="status ${kind}"><b>${title}</b>${list(lines)}</div>`;
}

function answerHtml({ question, choice, reasons }: ShownAnswer): string {
  const paragraphs = reasons.map((reason) => `<p>${escapeHtml(reason)}</p>`);
  return `<section><h2>${escapeHtml(question)} <b>${escapeHtml(choice)}</b></h2>${paragraphs.join('')}</section>`;
}

function figuresHtml(figures: TextTable): string {
  return `<section class="figures"><h3>${escapeHtml(figures.title)}</h3>${tableSection(figures).body}<p class="note">${escapeHtml(figures.note)}</p></section>`;
}

function settingsHtml(block: SettingsBlock): string {
  const steps = inSteps(block).map(({ title, text, notes }, i) => {
    const tag = i === 0 ? 'h3' : 'p';
    return `<${tag}>${escapeHtml(title)}</${tag}><pre>${escapeHtml(text)}</pre><p class="note">${escapeHtml(notes.join(' '))}</p>`;
  });
  return `<section>${steps.join('')}</section>`;
}

function tableSection({ title, head, rows, leftColumns, note }: TextTable): Section {
  const marked = rows.map((row) => row.map((text) => (text.includes(VIOLATED) ? { bad: text } : text)));
  return { title, note, body: table(title, head, marked, leftColumns) };
}

function environment(result: Report): string {
  const { environment: e } = result;
  const readings = result.yardstick.map((reading) => reading.medianMs.toFixed(3)).join(', ');
  const pairs: [string, string | undefined][] = [
    ['CPU', `${e.cpu}, ${e.cores} cores`],
    ['memory', bytes(e.memoryBytes)],
    ['system', `${e.platform}, kernel ${e.kernel}`],
    ['Node.js', e.node],
    ['file system', e.mount ?? e.fileSystem],
    ['disk', e.disk],
    ['fsync latency (4 KiB), by round', `${readings} ms`],
    ['load average at the start', e.loadAverage.toFixed(2)],
    ['varve', e.gitCommit === undefined ? e.varve : `${e.varve}, commit ${e.gitCommit}`],
    ['seed', `${result.plan.seed}`],
    ['payload', payloadText(result)],
    ['payload read as', result.payload[0]?.readAs],
    [
      'zstd ratio',
      result.payload.map((one) => `${ratio(one.recordsRatio)} (source: ${ratio(one.sourceRatio)})`).join(', '),
    ],
    ['peak load', `${result.plan.producers} producers, ${result.plan.window} records in flight each`],
    ['command', result.command],
  ];
  const rows = pairs.flatMap(([name, value]) =>
    value === undefined ? [] : [`<dt>${escapeHtml(name)}</dt><dd>${escapeHtml(value)}</dd>`],
  );
  return `<dl>${rows.join('')}</dl>`;
}

function payloadText({ plan: { payloadFile, compressible } }: Report): string {
  if (compressible !== undefined) return `generated for a compression ratio of ${compressible}`;
  return payloadFile ?? 'the USGS earthquakes that ship with varve';
}
