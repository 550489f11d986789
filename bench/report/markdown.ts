/** A summary for the page of a CI run or a pull request. */
import { markdownTable } from '../../harness/report/table.js';
import { printable } from '../../src/input/terminal-text.js';
import { workloadText } from '../load/workload.js';
import type { BenchResult } from '../result/result.js';
import { lossTables, type TextTable } from './loss-tables.js';
import { shownAnswers } from './advice.js';
import { speedTables } from './comparison-tables.js';
import { reportOf } from './figures.js';
import { overviewTables } from './overview.js';
import { steadyTables } from './steady-figures.js';
import { inSteps, trialTables } from './workload-advice.js';

export function resultMarkdown(whole: BenchResult): string {
  const result = reportOf(whole);
  const { environment } = result;
  const list = (lines: readonly string[]): string => lines.map((line) => `- ${escaped(line)}`).join('\n');
  const parts = [
    `## varve bench: ${verdictOf(whole)}`,
    list([...result.failures, ...result.problems]),
    result.workloadAdvice
      ? `Workload of the answers on codec and batching: ${workloadText(result.workloadAdvice.workload)}`
      : '',
    ...shownAnswers(result).flatMap(({ question, choice, reasons }) => [
      `### ${question}`,
      choice && `**${escaped(choice)}**`,
      list(reasons),
    ]),
    ...[...overviewTables(result), ...steadyTables(result), ...trialTables(result)].flatMap(section),
    ...(result.clientSettings ?? [])
      .flatMap(inSteps)
      .flatMap(({ title, text, notes }) => [`### ${title}`, `~~~\n${text}\n~~~`, list(notes)]),
    ...[...lossTables(result), ...speedTables(result)].flatMap(section),
    list(result.warnings),
    escaped(
      `${result.command}; varve ${environment.varve}, ${environment.cpu} × ${environment.cores}, ${environment.fileSystem}`,
    ),
  ];
  return `${parts.filter((part) => part !== '').join('\n\n')}\n`;
}

function verdictOf({ failed, valid, unfinished }: BenchResult): string {
  if (failed) return 'a guarantee was violated';
  if (!valid) return 'invalid run';
  return unfinished ? 'interrupted' : 'all guarantees held';
}

export function section({ title, head, rows, leftColumns, note }: TextTable): string[] {
  const cells = [head, ...rows].map((row) => row.map(escaped));
  return [`### ${title}`, markdownTable(cells, leftColumns), escaped(note)];
}

export function escaped(text: string): string {
  return printable(text.replaceAll('\n', ' ')).replace(/[\\|<>*_`[\]&~$]/g, '\\$&');
}
