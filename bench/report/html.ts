/**
 * One self-contained HTML page for one run: opens from disk, without a network and without scripts, on a phone, in the dark,
 * and on paper. It holds the whole result once more as JSON, so that the page alone is enough to compare with another run.
 */
import { escapeHtml, legend, type Section, sectionHtml, table } from '../../harness/report/elements.js';
import { bytes, duration, ratio } from '../../harness/report/format.js';
import { STYLE } from '../../harness/report/style.js';
import { environmentLabel } from '../plan/environments.js';
import { remoteOf } from '../plan/plan.js';
import { groupBy } from '../result/losses.js';
import type { Answer, BenchResult } from '../result/result.js';
import { decisionTables, speedTables } from './comparison-tables.js';
import { lossTables, type TextTable, VIOLATED } from './loss-tables.js';
import { type OverviewColumn, overviewOf } from './overview.js';
import { failoverSection, latencySection } from './speed-sections.js';
import { snippetsOf } from './table.js';

export function resultPage(result: BenchResult): string {
  const sections = [
    ...decisionTables(result).map(tableSection),
    ...lossTables(result).map(tableSection),
    failoverSection(result),
    ...speedTables(result).map(tableSection),
    latencySection(result),
    { title: 'Machine and load', note: RERUN_NOTE, body: environment(result) },
  ].filter(({ body }) => body !== '');
  const json = JSON.stringify(result).replaceAll('<', '\\u003c');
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
<div class="answers">${result.answers.map((answer) => answerHtml(result, answer)).join('')}</div>
${picture(result)}
${notice('Warnings', result.warnings, '')}
<h2>Details</h2>
${sections.map(sectionHtml).join('\n')}
</main>
<script type="application/json" id="result">${json}</script>
</body>
</html>
`;
}

const RERUN_NOTE = 'This page contains the whole result: “varve bench --rerun report.html” repeats the run.';

function header({ environment, startedAt, seconds, plan }: BenchResult): string {
  const facts = [
    `varve ${environment.varve}`,
    `${remoteOf(plan) ? 'your cluster, from a client' : '3 nodes on one machine'} with ${environment.cores} cores`,
    `rounds of ${plan.seconds} s`,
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

function answerHtml(result: BenchResult, answer: Answer): string {
  const verdicts = answer.verdicts.map(
    ({ environment, choice, reason }) =>
      `<p><span class="soft">${escapeHtml(environmentLabel(environment))}:</span> <b>${escapeHtml(choice)}.</b> ${escapeHtml(reason)}</p>`,
  );
  const snippets = snippetsOf(result, answer).flatMap(({ where, clients }) =>
    clients.map(([name, text]) => `<dt>${escapeHtml(where + name)}</dt><dd><code>${escapeHtml(text)}</code></dd>`),
  );
  return `<section><h2>${escapeHtml(answer.question)}</h2>${verdicts.join('')}<dl>${snippets.join('')}</dl></section>`;
}

/** The overview chart is an HTML table with a bar behind each figure, so that it can also be copied and read aloud. */
function picture(result: BenchResult): string {
  const { rows, columns, note } = overviewOf(result);
  const bar = ({ unit, entries }: OverviewColumn, row: number): string => {
    const entry = entries[row];
    if (entry === undefined) return '<td></td>';
    const values = columns.flatMap((one) => (one.unit === unit ? one.entries.map((each) => each?.value ?? 0) : []));
    return `<td><span style="--bar:${Math.round((100 * entry.value) / Math.max(...values))}%">${escapeHtml(entry.text)}</span></td>`;
  };
  const groups = groupBy(columns, ({ environment }) => environment).map(
    (same) => `<th scope="colgroup" colspan="${same.length}">${escapeHtml(same[0]!.environment)}</th>`,
  );
  const heads = [
    'one change at a time',
    'lost',
    ...columns.map(({ title, unit }) => (unit === 'ms' ? `ms, ${title}` : title)),
  ];
  const body = rows.map(
    ({ label, lost, isSafe }, i) =>
      `<tr class="${isSafe ? 'good' : 'risky'}"><th scope="row">${escapeHtml(label)}</th>` +
      `<td class="${isSafe ? '' : 'bad'}">${lost}</td>${columns.map((column) => bar(column, i)).join('')}</tr>`,
  );
  const key = legend([
    ['good', remoteOf(result.plan) === 'kafka' ? 'waits for all in-sync replicas' : 'loses no acknowledged record'],
    ['risky', 'can lose records'],
  ]);
  return `<figure class="overview"><div class="scroll" tabindex="0" role="region" aria-label="throughput, latency and loss"><table>
<thead><tr><td colspan="2"></td>${groups.join('')}</tr><tr>${heads.map((text) => `<th scope="col">${escapeHtml(text)}</th>`).join('')}</tr></thead>
<tbody>${body.join('\n')}</tbody></table></div><figcaption class="note">${key}${escapeHtml(note)}</figcaption></figure>`;
}

function tableSection({ title, head, rows, leftColumns, note }: TextTable): Section {
  const marked = rows.map((row) => row.map((text) => (text.includes(VIOLATED) ? { bad: text } : text)));
  return { title, note, body: table(title, head, marked, leftColumns) };
}

function environment(result: BenchResult): string {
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
    ['load', `${result.plan.producers} producers, ${result.plan.window} records in flight each`],
    ['command', result.command],
  ];
  const rows = pairs.flatMap(([name, value]) =>
    value === undefined ? [] : [`<dt>${escapeHtml(name)}</dt><dd>${escapeHtml(value)}</dd>`],
  );
  return `<dl>${rows.join('')}</dl>`;
}

function payloadText({ plan: { payloadFile, compressible } }: BenchResult): string {
  if (compressible !== undefined) return `generated for a compression ratio of ${compressible}`;
  return payloadFile ?? 'the USGS earthquakes that ship with varve';
}
