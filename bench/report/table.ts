/** The result as text for a terminal: 80 columns for the main tables and the recommendations, and 100 for the details of a long run. */
import { plainTable } from '../../harness/report/table.js';
import { printableLines } from '../../src/input/terminal-text.js';
import type { ClientName, SettingsBlock } from '../clients/client-settings.js';
import type { BenchResult } from '../result/result.js';
import { shownAnswers, workloadIntroduction } from './advice.js';
import { speedTables } from './comparison-tables.js';
import { type Report, reportOf } from './figures.js';
import { lossTables, type TextTable } from './loss-tables.js';
import { overviewTables } from './overview.js';
import { LIMIT_HEAD } from './ranking-tables.js';
import { inSteps, trialTables } from './workload-advice.js';

const INVALID = 'Invalid run: do not quote these figures';
const COLUMNS = 100;
const SCREEN_COLUMNS = 80;
const OWN_LOAD = 'For yours, add --rate, --partitions, --p99 and --payload.';

/**
 * Which tables to print during a run. 'details' are the tables of all settings, which a short run does not have.
 */
export type TablesToShow = 'none' | 'main' | 'details';

/** Formats the tables of a run as they are measured, and then its report. A table is repeated only if it has changed. */
export class Screen {
  readonly #shown = new Set<string>();

  tables(result: BenchResult, which: TablesToShow): string {
    if (which === 'none') return '';
    const soFar = reportOf(result);
    if (which === 'details') return paragraphs(this.#unseen(detailTables(soFar).map(tableText)));
    const [main] = overviewTables(soFar);
    // A short run repeats its table within minutes, so the notes wait until then.
    const note = soFar.plan.oneChange
      ? 'A first look, after one round. The end of the run explains each column.'
      : main.note;
    const [table] = this.#unseen([narrowText({ ...main, note })]);
    return table === undefined ? '' : paragraphs([invalidText(soFar), table]);
  }

  /** The report ends with the main table and the recommendations. @param client the client whose settings to paste are printed */
  report(whole: BenchResult, client?: ClientName): string {
    const result = reportOf(whole);
    const { workloadAdvice, clientSettings = [] } = result;
    const topic = client === 'varve' ? 'varve-topic' : 'kafka-topic';
    const blocks = client ? clientSettings.filter(({ name }) => name === client || name === topic) : [];
    const [durabilityAnswer = '', ...workloadAnswers] = shownAnswers(result).map(({ question, choice, reasons }) =>
      [`${question}  ${choice}`.trim(), ...reasons.map((reason) => bullet(reason, SCREEN_COLUMNS))].join('\n'),
    );
    const [main, ...batching] = overviewTables(result);
    const workload = workloadAdvice
      ? [wrap(`${workloadIntroduction(workloadAdvice)} ${OWN_LOAD}`, '', SCREEN_COLUMNS)]
      : [];
    return paragraphs([
      ...this.#unseen(detailTables(result).map(tableText)),
      bulletList('Warnings', result.warnings, SCREEN_COLUMNS),
      ...this.#unseen(batching.map(narrowText)),
      clientSettings.length > 0 && !client
        ? "The page has each client's settings to paste. --client prints them here."
        : '',
      invalidText(result),
      // A terminal shows the end of the output, so the main table comes last.
      narrowText(main),
      durabilityAnswer,
      [...workload, ...workloadAnswers].join('\n'),
      ...blocks.flatMap(inSteps).map(settingsText),
      bulletList('FAILED: guarantees were violated', result.failures, SCREEN_COLUMNS),
      result.valid ? '' : `${INVALID}. The reasons stand above the table.`,
    ]);
  }

  #unseen(tables: readonly string[]): string[] {
    const unseen = tables.filter((table) => !this.#shown.has(table));
    for (const table of unseen) this.#shown.add(table);
    return unseen;
  }
}

/** The whole report of a run, of which nothing has been shown yet. */
export function resultText(result: BenchResult, client?: ClientName): string {
  return new Screen().report(result, client);
}

/** This comes before the figures, so that nobody reads them first. */
function invalidText({ problems }: Report): string {
  return bulletList(INVALID, problems, SCREEN_COLUMNS);
}

/** Empty unless the run has more settings than the overview shows. */
function detailTables(result: Report): TextTable[] {
  const { oneChange, variants = [], recordBytes, mainTableOnly } = result.plan;
  const isBrief = mainTableOnly || (oneChange && variants.length <= 1 && recordBytes.length === 1);
  return isBrief ? [] : [...lossTables(result), ...speedTables(result), ...trialTables(result)];
}

function paragraphs(parts: readonly string[]): string {
  const texts = parts.flatMap((part) => part.replace(/^\n|\n$/g, '') || []);
  return texts.length === 0 ? '' : printableLines(`\n${texts.join('\n\n')}\n`);
}

/** A table within 80 columns. The columns that do not fit continue in a further block, which repeats the left-aligned ones. */
function narrowText({ title, head, rows, leftColumns, breakColumn, note }: TextTable): string {
  const cells = [head, ...rows];
  const block = (from: number, to: number): string =>
    plainTable(
      cells.map((row) => [...row.slice(0, leftColumns), ...row.slice(from, to)]),
      leftColumns,
    );
  const fits = (text: string): boolean => text.split('\n').every(({ length }) => length <= SCREEN_COLUMNS);
  const blocks: string[] = [];
  for (let from = leftColumns, to = head.length; from < head.length; from = to, to = head.length) {
    if (breakColumn !== undefined && from < breakColumn && !fits(block(from, to))) to = breakColumn;
    while (to > from + 1 && !fits(block(from, to))) to -= 1;
    // A limit stays beside its rate.
    if (head[to] === LIMIT_HEAD && to > from + 1) to -= 1;
    blocks.push(block(from, to));
  }
  return `${title}\n${blocks.join('\n\n')}\n${hanging(note)}`;
}

/** Wraps each line of a note, and indents its continuation, so that the subjects stand out. */
function hanging(note: string): string {
  return note
    .split('\n')
    .map((line) => wrap(line, '  ', SCREEN_COLUMNS).trimStart())
    .join('\n');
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
export function bulletList(title: string, items: readonly string[], columns = COLUMNS): string {
  const lines = items.map((item) => `${bullet(printableLines(item), columns)}\n`);
  return items.length === 0 ? '' : `\n${title}\n${lines.join('')}`;
}

function bullet(text: string, columns: number): string {
  return wrap(text, '    ', columns).replace('    ', '  - ');
}

/** Wraps text at spaces; a word longer than a line stays whole. */
function wrap(text: string, indent: string, columns = COLUMNS): string {
  const line = new RegExp(`[^ \\n].{0,${columns - indent.length - 1}}(?= |$)|[^ \\n]+`, 'gm');
  return (text.match(line) ?? []).map((part) => indent + part).join('\n');
}
