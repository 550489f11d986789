/** The result as text for a terminal of 100 columns. */
import { plainTable } from '../../harness/report/table.js';
import { printableLines } from '../../src/input/terminal-text.js';
import { remoteOf } from '../plan/plan.js';
import { groupBy } from '../result/losses.js';
import type { Answer, BenchResult } from '../result/result.js';
import { verdictText } from './advice.js';
import { speedTables } from './comparison-tables.js';
import { lossTables, type TextTable } from './loss-tables.js';
import { overviewTable } from './overview.js';

const COLUMNS = 100;

/**
 * Formats a result for the terminal, ending with the recommendations. Details come first, and only if the run has more settings than the
 * overview shows.
 */
export function resultText(result: BenchResult): string {
  const { oneChange, variants, recordBytes } = result.plan;
  const isBrief = oneChange && variants === undefined && recordBytes.length === 1;
  const { head, rows, leftColumns, note } = overviewTable(result);
  const answers = result.answers.flatMap((answer) => [
    answer.question,
    ...answer.verdicts.map((verdict) => wrap(verdictText(verdict), '    ').slice(2)),
    ...snippetsOf(result, answer).map(
      ({ where, clients }) =>
        `  > ${where}${clients.map(([name, text]) => `${name}  ${text.replace('\n', ' ')}`).join('   ')}`,
    ),
  ]);
  const parts = [
    ...(isBrief ? [] : [...lossTables(result), ...speedTables(result)].map(tableText)),
    bulletList('Warnings', result.warnings),
    `${plainTable([head, ...rows], leftColumns)}\n${wrap(note, '')}`,
    answers.join('\n'),
    bulletList('FAILED: guarantees were violated', result.failures),
    bulletList('Invalid run: do not quote these figures', result.problems),
  ];
  return printableLines(`\n${parts.flatMap((part) => part.replace(/^\n|\n$/g, '') || []).join('\n\n')}\n`);
}

/** The recommended client configurations: one overall, or one per environment if their recommendations differ. */
export function snippetsOf(
  { plan }: BenchResult,
  { verdicts }: Answer,
): { where: string; clients: [name: string, text: string][] }[] {
  return groupBy(verdicts, ({ choice }) => choice).map(([verdict], _, { length }) => {
    const { environment, varve, kafka } = verdict!;
    const clients = Object.entries(remoteOf(plan) === 'kafka' ? { Kafka: kafka } : { Varve: varve, Kafka: kafka });
    return { where: length === 1 ? '' : `${environment}: `, clients };
  });
}

export function tableText({ title, head, rows, leftColumns, note }: TextTable): string {
  return `${title}\n${plainTable([head, ...rows], leftColumns)}\n${wrap(note, '')}`;
}

/** A paragraph with a title and its items. Empty without items. */
export function bulletList(title: string, items: readonly string[]): string {
  const lines = items.map((item) => `${wrap(printableLines(item), '    ').replace('    ', '  - ')}\n`);
  return items.length === 0 ? '' : `\n${title}\n${lines.join('')}`;
}

/** Wraps text at spaces; a word longer than a line stays whole. */
function wrap(text: string, indent: string): string {
  const line = new RegExp(`[^ \\n].{0,${COLUMNS - indent.length - 1}}(?= |$)|[^ \\n]+`, 'gm');
  return (text.match(line) ?? []).map((part) => indent + part).join('\n');
}
