/** The result as text for a terminal of 100 columns. */
import { plainTable } from '../../harness/report/table.js';
import { printableLines } from '../../src/input/terminal-text.js';
import type { ClientName, SettingsBlock } from '../clients/client-settings.js';
import { workloadText } from '../load/workload.js';
import type { BenchResult } from '../result/result.js';
import { shownAnswers } from './advice.js';
import { speedTables } from './comparison-tables.js';
import { lossTables, type TextTable } from './loss-tables.js';
import { overviewTables, trialTables } from './overview.js';
import { inSteps } from './workload-advice.js';

const COLUMNS = 100;

/**
 * Formats a result for the terminal, ending with the recommendations. Details come first, and only if the run has more settings than the
 * overview shows.
 * @param client the client whose settings to paste are printed
 */
export function resultText(result: BenchResult, client?: ClientName): string {
  const { oneChange, variants = [], recordBytes } = result.plan;
  const isBrief = oneChange && variants.length <= 1 && recordBytes.length === 1;
  const { workloadAdvice, clientSettings = [] } = result;
  const topic = client === 'varve' ? 'varve-topic' : 'kafka-topic';
  const blocks = client ? clientSettings.filter(({ name }) => name === client || name === topic) : [];
  const [durabilityAnswer = '', ...workloadAnswers] = shownAnswers(result).map(({ question, choice, reasons }) =>
    [`${question}  ${choice}`, ...reasons.map((reason) => wrap(reason, '  '))].join('\n'),
  );
  const [durability, ...batching] = overviewTables(result);
  const workload = workloadAdvice ? [wrap(`Workload: ${workloadText(workloadAdvice.workload)}`, '')] : [];
  const parts = [
    ...(isBrief ? [] : [...lossTables(result), ...speedTables(result), ...trialTables(result)].map(tableText)),
    bulletList('Warnings', result.warnings),
    // A terminal shows the end of the output, so the main table comes last.
    ...[...batching, durability].map(tableText),
    durabilityAnswer,
    [...workload, ...workloadAnswers].join('\n'),
    ...blocks.flatMap(inSteps).map(settingsText),
    clientSettings.length > 0 && !client
      ? 'The page has the settings to paste for each client. --client prints them here.'
      : '',
    bulletList('FAILED: guarantees were violated', result.failures),
    bulletList('Invalid run: do not quote these figures', result.problems),
  ];
  return printableLines(`\n${parts.flatMap((part) => part.replace(/^\n|\n$/g, '') || []).join('\n\n')}\n`);
}

export function settingsText({ title, text, notes }: SettingsBlock): string {
  return [title, wrap(text, '    '), ...notes.map((note) => wrap(note, '  '))].join('\n');
}

export function tableText({ title, head, rows, leftColumns, note }: TextTable): string {
  const plain = plainTable([head, ...rows], leftColumns);
  const fits = plain.split('\n').every(({ length }) => length <= COLUMNS);
  // A loss that names its own rate is too long for its column, so the rate gets a line of its own.
  const broken = rows.map((row) => row.map((cell) => cell.replace(/( at \S+\/s)(.*)/, '$2\n$1')));
  return `${title}\n${fits ? plain : plainTable([head, ...broken], leftColumns)}\n${wrap(note, '')}`;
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
